"""Test the workflow on an in-memory network that simulates the operators, the chain and the message bus."""

from collections.abc import Callable
from typing import Any

import pytest
from hourglass.testing.consumers import DeliveredResult
from hourglass.testing.network import memory_network
from hourglass.workflow.identifiers import Tick

from workflow import TREASURY, VAULTS, keeper, watches

START = 10**24


async def moves(steady: Callable[[int], int], bold: Callable[[int], int]) -> list[list[int]]:
    """Return the moves delivered to the treasury, given each vault's share price as a function of the
    tick."""
    calls, now = list[DeliveredResult](), [0]
    chain: dict[Any, Any] = {
        VAULTS["Steady"]: {"convertToAssets(uint256)(uint256)": lambda _: steady(now[0])},
        VAULTS["Bold"]: {"convertToAssets(uint256)(uint256)": lambda _: bold(now[0])},
        TREASURY: {"main()(uint256)": 0, "Moved(address indexed,uint256)": [(VAULTS["Bold"], 1_000)]},
    }
    async with memory_network(keeper, consumers={TREASURY: calls.append}, chain=chain) as network:
        execution = await network.execute()
        for tick in (1, 4):  # operators miss the ticks in between
            for watch in watches:
                await network.certified(execution, watch.index, Tick(tick))
            now[0] += 1
            network.ledger.advance(39 if tick == 1 else 13)
        await network.ended(execution)
    return [call.value for call in calls]


async def test_funds_move_to_the_vault_with_the_highest_yield() -> None:
    prices = [START + 10, START + 100]
    assert await moves(lambda tick: START + 10 * tick, lambda tick: START + 100 * tick) == [[1, *prices]]


@pytest.mark.parametrize("bad_price", [0, 2**256 - 1])
async def test_compromised_vault_does_not_block_the_others(bad_price: int) -> None:
    assert await moves(lambda _: bad_price, lambda tick: START + tick) == [[1, 0, START + 1]]
    assert await moves(lambda tick: START + tick, lambda _: bad_price) == []
