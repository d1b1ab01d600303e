"""Stake below the tolerance that `validate` prints can neither cause nor prevent an early stop."""

import asyncio
from collections.abc import Sequence
from runpy import run_path

import pytest
from simulation.unequal_network import MONITOR, certified_ticks, unequal_network

from hourglass import Context, EarlyStop, Workflow, contract_address
from hourglass.devtools.bench.distant_network import BLOCK_S
from hourglass.testing.consumers import DeliveredResult
from hourglass.testing.network import memory_network
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.series import TickValue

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


def shipped_monitor(shortfall: int, always_stops: bool = False) -> Workflow:
    """Return the template's workflow for an operator that reads this shortfall."""

    async def missing(ctx: Context) -> int:
        if always_stops:
            raise EarlyStop(shortfall)
        return shortfall

    template = run_path(str(MONITOR))
    template["missing"].__globals__["missing"] = missing
    return template["guard"]


def test_a_minority_cannot_end_the_shipped_monitors_watch_without_an_alarm() -> None:
    """Half of the honest stake has seen the theft's block. 2% vote to stop as well, but report no shortfall."""
    ahead, behind = shipped_monitor(10**18), shipped_monitor(0)
    others = {0: shipped_monitor(0, always_stops=True), 1: behind}

    async def main() -> None:
        pauses: list[DeliveredResult] = []
        async with memory_network(
            ahead,
            weights=(2, 49, 49),
            others=others,
            consumers={contract_address("Guard"): pauses.append},
            chain={contract_address("Vault"): {"paused()(bool)": True}},
        ) as network:
            execution = await network.execute()
            series = await network.result(execution, ahead.phases[0])
            assert (series.stopped, series.latest) == (True, 0)
        assert [pause.value for pause in pauses] == [True]

    run_simulated(main, 0)
