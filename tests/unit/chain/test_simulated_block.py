"""`eth_simulateV1` on clients that treat the calls' gas limits differently."""

from dataclasses import dataclass, field
from typing import Any

import pytest

from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.reading.view_calls import METHOD_NOT_FOUND, simulate_block

CALLS = [{"input": "0x01"}, {"input": "0x02"}]


@dataclass
class Client:
    accepts_gas: bool | None
    """True: only calls with a limit; False: only those without; None: no calls."""
    code: int = -32602
    requests: list[Any] = field(default_factory=list)

    async def request(self, _method: str, question: Any, _block: str) -> Any:
        (block,) = question["blockStateCalls"]
        self.requests.append(block)
        if any(("gas" in call) != self.accepts_gas for call in block["calls"]):
            raise RpcRefusedError({"code": self.code, "message": "Block gas limit exceeded"})
        return [{"calls": [call["input"] for call in block["calls"]]}]


@pytest.mark.parametrize(
    ("client", "outcomes", "requests"),
    [
        (Client(False), ["0x01", "0x02"], 1),
        (Client(True), ["0x01", "0x02"], 2),
        (Client(None), None, 2),
        (Client(None, METHOD_NOT_FOUND), None, 1),
    ],
)
async def test_rejected_simulation_is_repeated_with_gas_limits(
    client: Any, outcomes: Any, requests: int
) -> None:
    assert await simulate_block(client, CALLS) == outcomes
    assert len(client.requests) == requests
