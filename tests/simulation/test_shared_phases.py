"""Aggregators share the phases, and a lost one's are worked by the next: on virtual time, with two of them."""

import pytest

from aggregator.config import PaceConfig
from aggregator.sources.phases import PhaseSource
from hourglass.devtools.simulator.network import BLOCK_S, SimulatedNetwork
from hourglass.devtools.simulator.plan import Plan
from hourglass.devtools.simulator.simulate import run_scenario, wait_until_ended
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.execution.events import PhaseCompleted, PhaseStarted
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import ExecutionId, PhaseIndex
from hourglass.workflow.phases import PLANS

PLAN = Plan(operators=3, aggregators=2, phases=1, faults=frozenset())
EXECUTIONS = 8

Phase = tuple[ExecutionId, PhaseIndex]


def definition_of(world: SimulatedNetwork, phase: Phase) -> PhaseDefinition:
    state = world.ledger.latest_block.state
    return state.workflows[state.executions[phase[0]].workflow_id].definition.phases[phase[1]]


def have_ticks(world: SimulatedNetwork, phase: Phase) -> bool:
    return PLANS[definition_of(world, phase).phase_type].ticks


def worked(world: SimulatedNetwork, aggregator: int) -> set[Phase]:
    """Those without ticks, which all aggregators work."""
    known = world.aggregators[aggregator].inner.phases.all_drivers()
    slots = [driver.session.terms.slot for driver in known]
    phases = {(slot.execution_id, slot.phase_index) for slot in slots}
    return {phase for phase in phases if not have_ticks(world, phase)}


def durations(world: SimulatedNetwork) -> dict[Phase, int]:
    """Seconds that phases took which wait for nothing but answers."""
    started: dict[Phase, int] = {}
    took: dict[Phase, int] = {}
    for number in range(world.ledger.head.number + 1):
        block = world.ledger.get_block(number)
        for logged in () if block is None else block.events:
            match logged.event:
                case PhaseStarted(which, index) if block is not None:
                    started[which, index] = block.header.timestamp
                case PhaseCompleted(which, index) if block is not None:
                    definition = definition_of(world, (which, index))
                    if not (PLANS[definition.phase_type].ticks or definition.trigger_condition):
                        took[which, index] = block.header.timestamp - started[which, index]
    return took


async def run_all(world: SimulatedNetwork) -> None:
    for _ in range(EXECUTIONS):
        await world.execute()
    await wait_until_ended(world)
    states = world.ledger.latest_block.state.executions.values()
    assert {state.status for state in states} == {ExecutionStatus.COMPLETED}


def test_each_phase_is_worked_by_one_of_two_aggregators() -> None:
    async def script(world: SimulatedNetwork) -> None:
        for node in world.nodes:
            node.start()
        await run_all(world)
        first, second = worked(world, 0), worked(world, 1)
        every = len(first | second)
        assert every > 15
        assert min(len(first - second), len(second - first)) > every / 5
        # The first phase of each workflow, and what waits for a condition for long.
        assert len(first & second) < every / 3

    assert not run_scenario(PLAN, 2, script).violations


def without_the_first_aggregator() -> dict[Phase, int]:
    took: dict[Phase, int] = {}

    async def script(world: SimulatedNetwork) -> None:
        for node in (*world.agents, world.aggregators[1]):
            node.start()
        await run_all(world)
        took.update(durations(world))

    assert not run_scenario(PLAN, 2, script).violations
    return took


def test_failover_is_as_fast_as_both_aggregators_running_every_phase(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    shared = without_the_first_aggregator()
    monkeypatch.setattr(PhaseSource, "can_defer_to_leader", lambda *_: False)
    at_once = without_the_first_aggregator()
    assert len(shared) > 10
    assert max(shared.values()) > PaceConfig().turn_s  # there were turns to wait for
    assert {phase for phase, seconds in shared.items() if seconds > at_once[phase] + BLOCK_S} == set()
