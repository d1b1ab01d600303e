"""An anvil fork's reads survive a faulty endpoint."""

from dataclasses import dataclass
from typing import Any

import pytest
from support.waiting import on_virtual_time

from hourglass.chain.anvil.relay import (
    BEACON_ROOTS,
    BLOCK_HASHES,
    EMPTY_SLOT,
    HISTORY_WINDOW,
    RETRY_S,
    OverwrittenHashes,
    read_for_fork,
)
from hourglass.chain.endpoints.rpc import RateLimitedError, RpcRefusedError
from hourglass.chain.loop_time import loop_time
from hourglass.errors import ChainError
from hourglass.reasons import Reason

BLOCK, TOKEN = 3 * HISTORY_WINDOW - 2, "0x" + "7a" * 20
DOWN = ChainError(Reason.CHAIN_UNREACHABLE, "HTTP 502")
PRUNED = RpcRefusedError({"code": -32603, "message": "historical state is not available"})


@dataclass
class Endpoint:
    errors: list[Exception]
    url: str = ""

    async def request(self, method: str, *parameters: Any) -> str:
        if self.errors:
            raise self.errors.pop()
        return "0x1"


async def read_slot(errors: list[Exception], contract: str) -> Any:
    parameters = contract, "0x100", hex(BLOCK)
    return await read_for_fork(Endpoint(errors), OverwrittenHashes(BLOCK), "eth_getStorageAt", parameters)


@on_virtual_time
async def test_transient_errors_are_retried() -> None:
    lagging = RpcRefusedError({"code": -32000, "message": "header not found"})
    internal = RpcRefusedError({"code": -32603, "message": "internal error"})
    assert await read_slot([DOWN, RateLimitedError("429"), lagging, internal], TOKEN) == "0x1"


@on_virtual_time
async def test_a_lasting_error_is_passed_on_within_the_limit() -> None:
    began = loop_time()
    with pytest.raises(RpcRefusedError):
        await read_slot([PRUNED], TOKEN)
    assert loop_time() == began
    with pytest.raises(ChainError):
        await read_slot([DOWN] * 100, TOKEN)
    assert loop_time() - began <= RETRY_S


@pytest.mark.parametrize("contract", [BLOCK_HASHES, BEACON_ROOTS])
@on_virtual_time
async def test_a_system_contracts_slot_is_real_if_possible_and_never_an_error(contract: str) -> None:
    assert await read_slot([DOWN], contract) == "0x1"
    assert await read_slot([DOWN] * 100, contract) == await read_slot([PRUNED], contract) == EMPTY_SLOT


def test_only_the_hashes_that_mining_overwrites_are_answered_locally() -> None:
    hashes = OverwrittenHashes(BLOCK)

    def is_local(offset: int, block: int = BLOCK) -> bool:
        return hashes.record(
            "eth_getStorageAt", (BLOCK_HASHES, hex((BLOCK + offset) % HISTORY_WINDOW), hex(block))
        )

    assert [is_local(-1), is_local(2), is_local(0, BLOCK - 1)] == [False] * 3
    # Anvil has cached offset 2. A second fork begins at offset 0 again.
    assert [is_local(offset) for offset in (0, 1, 3, 4, 0)] == [True] * 5
