"""Stake below the tolerance that `validate` prints can neither cause nor prevent an early stop."""

import asyncio
from collections.abc import Sequence

import pytest
from simulation.unequal_network import certified_ticks, unequal_network

from hourglass import Context, EarlyStop, Workflow
from hourglass.devtools.bench.distant_network import BLOCK_S
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.streams.series import TickValue

# The scripts name ticks and times from the stream's start.
pytestmark = pytest.mark.usefixtures("no_confirmations")

STAKES = [(2, 22, 22, 22, 32), (33, 12, 11, 11, 33)]


def monitor(stops: bool, source_s: float = 0.0) -> Workflow:
    workflow = Workflow("monitor")

    @workflow.continuous(operator_set=1, threshold="66.67%", timeout=330, interval=6, updates=50)
    async def watch(ctx: Context) -> int:
        await asyncio.sleep(source_s)
        if stops:
            raise EarlyStop(100)
        return 0

    return workflow


def first_tick(stakes: Sequence[int], is_alarm: bool) -> TickValue:
    """The first operator reports the opposite of the truth. The last one is too slow to be in the proposal."""

    async def main() -> TickValue:
        served = [monitor(not is_alarm), *[monitor(is_alarm)] * 3, monitor(is_alarm, source_s=2)]
        async with unequal_network(served, stakes) as network:
            await asyncio.sleep(BLOCK_S + 6)
            return TickValue.decode(certified_ticks(network)[1].certified.value)

    return run_simulated(main, 0)


@pytest.mark.parametrize("stakes", STAKES)
def test_a_minority_in_a_bare_quorum_cannot_prevent_a_stop(stakes: Sequence[int]) -> None:
    assert first_tick(stakes, is_alarm=True) == TickValue(True, (100).to_bytes(32))


@pytest.mark.parametrize("stakes", STAKES)
def test_a_minority_in_a_bare_quorum_cannot_cause_a_stop(stakes: Sequence[int]) -> None:
    assert first_tick(stakes, is_alarm=False) == TickValue(False, bytes(32))
