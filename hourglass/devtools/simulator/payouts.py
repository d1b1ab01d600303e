"""The end of a simulation with the at-cost vault: the week until the payouts, and the days for their corrections."""

import asyncio
from collections.abc import Callable
from typing import cast

from hourglass.devtools.simulator.network import BLOCK_S, SimulatedNetwork
from hourglass.devtools.simulator.oracle.vault import COUNTING_S
from hourglass.devtools.simulator.plan import seeded_random
from hourglass.testing.virtual_time import VirtualTimeLoop

HOUR_S, DAY_S = 3_600, 86_400
PAYOUT_WAIT_S, CORRECTION_WAIT_S = 7 * DAY_S, 3 * DAY_S
REACTION_S = 120
"""The time limit for the aggregators to send what is due."""
RESTART_PROBABILITY = 0.5


async def run_payouts(world: SimulatedNetwork) -> None:
    """Skip to the payouts and past their corrections, and check the operators' pay. Operators send nothing."""
    vault, random = world.checker.vault, seeded_random(world.seed, "payouts")
    for agent in world.agents:
        await agent.stop()
    if vault.absentees:
        await asyncio.sleep(COUNTING_S)
    for aggregator in world.aggregators:
        if random.random() < RESTART_PROBABILITY:
            aggregator.kill(0)
    await _skip(PAYOUT_WAIT_S)
    await _wait_while(vault.unpaid_pools)
    # An idle aggregator searches for the others' reports once an hour.
    for seconds in (HOUR_S, CORRECTION_WAIT_S):
        if vault.open_reports():
            await _skip(seconds)
            await _wait_while(vault.open_reports)
    world.checker.check_payouts()


async def _wait_while(is_pending: Callable[[], object]) -> None:
    for _ in range(int(REACTION_S / BLOCK_S)):
        if not is_pending():
            return
        await asyncio.sleep(BLOCK_S)


async def _skip(seconds: int) -> None:
    cast("VirtualTimeLoop", asyncio.get_running_loop()).skip(seconds, grace_s=BLOCK_S)
    await asyncio.sleep(2 * BLOCK_S)
