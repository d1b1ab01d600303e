"""A story that sleeps until a block's moment sees that block, whichever timer the seed ends first."""

import asyncio
from types import SimpleNamespace

import pytest

from hourglass.testing.life.clock import Clock
from hourglass.testing.life.story import Life
from hourglass.testing.life.units import BLOCK_S
from hourglass.testing.virtual_time import run_simulated


class EmptyLedger:
    is_idle = True

    def __init__(self):
        self.blocks = SimpleNamespace(head=0)

    def mine(self):
        self.blocks.head += 1


@pytest.mark.parametrize("seconds", [5 * BLOCK_S, 5 * BLOCK_S + 1, 6 * BLOCK_S - 1])
def test_a_sleep_ends_on_the_last_block_that_is_due(seconds):
    async def sleep():
        ledger = EmptyLedger()
        clock = Clock(ledger, print)
        mining = asyncio.create_task(clock.run())
        await Life.sleep(SimpleNamespace(_world=SimpleNamespace(clock=clock)), seconds)
        mining.cancel()
        return ledger.blocks.head, asyncio.get_running_loop().time()

    assert {run_simulated(sleep, seed) for seed in range(10)} == {(5, seconds)}
