"""Schedules in the simulator: they delay nothing, and whoever checks them notices what is wrong."""

import asyncio
from dataclasses import replace
from typing import Any

import pytest

from agent.node_io import NodeIO
from hourglass.chain.block_time import MEDIAN_BLOCKS
from hourglass.devtools.simulator.network import BLOCK_S, SimulatedNetwork
from hourglass.devtools.simulator.plan import ALL, FaultKind, Plan, schedule_faults
from hourglass.devtools.simulator.simulate import run_scenario, simulate, wait_until_ended
from hourglass.extensions.schedules.contracts.events import LogBasedSchedules
from hourglass.extensions.schedules.contracts.port import EventScan
from hourglass.workflow.execution.events import PhaseCompleted

CALM = frozenset({FaultKind.SCHEDULES})
BURST = 8


@pytest.mark.parametrize("seed", range(4))
def test_schedules_delay_no_phase(seed: int) -> None:
    """In each workflow."""

    def ends(faults: frozenset[FaultKind]) -> dict[int, int]:
        """When each phase was completed, in seconds since the execution began."""
        completed: dict[int, int] = {}

        async def one_execution(world: SimulatedNetwork) -> None:
            for node in world.nodes:
                node.start()
            # The setup's blocks are a second apart, too fast for speculation. While they count toward the measured
            # block time, chance decides whether the second phase shares a block with the first.
            await asyncio.sleep((MEDIAN_BLOCKS + 0.5) * BLOCK_S)
            assert {node.inner.turns.pace.block_s for node in world.aggregators} == {BLOCK_S}
            earlier = len(world.ledger.latest_block.state.executions)
            if world.services is not None:
                world.services.emit_event_burst(BURST)
            which = await world.execute()
            await wait_until_ended(world, [which])
            state = world.ledger.latest_block.state
            assert len(state.executions) - earlier > BURST // 2 or not faults, "others run beside it"
            started_at = state.execution_periods[which].started_at
            for number in range(world.ledger.head.number + 1):
                mined = world.ledger.get_block(number)
                assert mined is not None
                for event in (logged.event for logged in mined.events):
                    if isinstance(event, PhaseCompleted) and event.execution_id == which:
                        completed[event.phase_index] = mined.header.timestamp - started_at

        outcome = run_scenario(Plan(operators=4, aggregators=2, phases=1, faults=faults), seed, one_execution)
        assert outcome.ok, outcome.violations
        return completed

    usual, beside = ends(frozenset()), ends(CALM)
    assert usual
    assert beside.keys() == usual.keys()
    for phase, usual_s in usual.items():
        assert beside[phase] - usual_s <= BLOCK_S, "whether a block was just missed, chance decides"


def test_unwatched_event_is_reported_as_a_violation(monkeypatch: pytest.MonkeyPatch) -> None:
    happened = LogBasedSchedules.scan_events

    async def all_but_the_first(self: LogBasedSchedules, *asked: Any) -> EventScan:
        found = await happened(self, *asked)
        return EventScan(found.through, found.occurrences[1:])

    monkeypatch.setattr(LogBasedSchedules, "scan_events", all_but_the_first)
    (broken,) = simulate(Plan(1, 1, 1, CALM), 1).violations
    assert broken.startswith("A schedule never started an execution for the event 0 of transaction 0x")


def test_work_for_an_event_that_never_happened_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    async def believe(*_: object) -> None:
        return None

    plan = Plan(1, 1, 1, CALM | {FaultKind.FALSE_START})
    assert simulate(plan, 1).ok
    monkeypatch.setattr(NodeIO, "check_cause", believe)
    assert any("never happened" in violation for violation in simulate(plan, 1).violations)


def test_a_command_from_before_there_were_schedules_repeats_the_same_story() -> None:
    before = Plan(4, 2, 2, ALL - CALM - {FaultKind.FALSE_START, FaultKind.WORKLOADS, FaultKind.TICK_RACES})
    outcome = simulate(before, 3)
    assert outcome.ok
    assert not outcome.counts.scheduled
    with_schedules = Plan(4, 2, 2, before.faults | CALM)
    assert schedule_faults(with_schedules, 3, 60.0) == schedule_faults(before, 3, 60.0)
    assert simulate(replace(with_schedules, operators=1), 3).counts.scheduled
