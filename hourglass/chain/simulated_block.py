"""Runs calls in one simulated block on top of the latest, with `eth_simulateV1`."""

from collections.abc import Mapping, Sequence
from typing import Any

from hourglass.chain.endpoints.rpc import Requests, RpcRefusedError
from hourglass.chain.gas_limits import GAS_CAP

METHOD_NOT_FOUND = -32601


async def simulate_block(rpc: Requests, calls: Sequence[Mapping[str, str]]) -> list[Any] | None:
    """Return each call's outcome, or None if the endpoint cannot simulate the calls. Raises ChainError.

    No single request suits all clients. Some versions of Reth reject gas limits that add up to more than a block's,
    and some of Nethermind reject calls without one (its issues 8412 and 12692). So a rejected request is repeated
    with limits.
    """
    for limit in ({}, {"gas": hex(GAS_CAP)}):
        block = {"calls": [{**call, **limit} for call in calls]}
        try:
            response = await rpc.request("eth_simulateV1", {"blockStateCalls": [block]}, "latest")
        except RpcRefusedError as error:
            if error.code == METHOD_NOT_FOUND:
                break
            continue
        match response:
            case [{"calls": [*outcomes]}] if len(outcomes) == len(calls):
                return outcomes
        break
    return None
