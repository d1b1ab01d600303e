"""The view model of a workflow's page: each phase's results over time, with missed results and delivery states.

Chart positions are fractions from 0 to 1, so the chart scales to any screen.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from aggregator.console.execution_state import decode_alarm
from aggregator.console.formats import PHASES, DisplayState
from aggregator.console.overview import Events
from hourglass.records.result_text import DecodedResult, decode_for_display
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.events import PhaseCompleted, PhaseFailed, PhaseTimedOut
from hourglass.workflow.execution import ExecutionState, PhaseStatus
from hourglass.workflow.identifiers import BlockNumber, PhaseIndex

MAX_EXECUTIONS = 200
"""Number of recent executions on a workflow's page. The limit bounds the time spent loading stored executions."""
MAX_TABLE_ROWS = 20
PHASE_END_EVENTS = PhaseCompleted | PhaseTimedOut | PhaseFailed
MISSED = frozenset({PhaseStatus.TIMED_OUT, PhaseStatus.FAILED})


@dataclass(frozen=True, slots=True)
class Outcome:
    """The outcome of one phase in one execution."""

    execution: str
    block: BlockNumber
    state: DisplayState
    result: DecodedResult | None
    """The phase's result, or None if it timed out or failed."""
    delivery: str
    """The state of the result's delivery. Empty if the result has no delivery, or the node no longer remembers the
    state.
    """


@dataclass(frozen=True, slots=True)
class Mark:
    """The position of one outcome in the chart."""

    x: float
    y: float
    """Distance from the top. Not meaningful for an outcome without a result."""
    outcome: Outcome


@dataclass(frozen=True, slots=True)
class PhaseResults:
    """The outcomes of one phase across the workflow's recent executions."""

    name: str
    outcomes: tuple[Outcome, ...]
    """The outcomes, oldest first."""
    marks: tuple[Mark, ...]
    """The chart points. Empty unless most results are numeric."""
    lowest: int = 0
    highest: int = 0

    @property
    def line(self) -> str:
        """The numeric results as SVG polyline points in a 100 by 100 box."""
        return " ".join(
            f"{100 * mark.x:.2f},{100 * mark.y:.2f}" for mark in self.marks if mark.outcome.result
        )

    @property
    def listed(self) -> tuple[Outcome, ...]:
        """The most recent outcomes for the table, newest first."""
        return self.outcomes[: -MAX_TABLE_ROWS - 1 : -1]


def phase_outcomes(
    execution: ExecutionState, events: Events, delivered: Mapping[PhaseIndex, str]
) -> dict[PhaseIndex, Outcome]:
    """Return the outcome of each ended phase of an execution. `delivered` holds each result's delivery state."""
    blocks = {event.phase_index: block for block, event in events if isinstance(event, PHASE_END_EVENTS)}
    return {
        index: Outcome(
            "0x" + execution.execution_id.hex(),
            blocks[index],
            PHASES[phase.status],
            None if phase.completed is None else decode_for_display(phase.completed.result),
            delivered.get(index, ""),
        )
        for index, phase in execution.phases.items()
        if index in blocks and (phase.completed is not None or phase.status in MISSED)
    }


def results_over_time(
    executions: Sequence[Mapping[PhaseIndex, Outcome]], definition: WorkflowDefinition
) -> tuple[PhaseResults, ...]:
    """Group the executions' outcomes by phase, omitting phases that have never ended."""
    found: dict[PhaseIndex, list[Outcome]] = {}
    for outcomes in executions:
        for index, outcome in outcomes.items():
            alarm = outcome.result and decode_alarm(definition.phases[index], outcome.result.data)
            shown = replace(outcome, state=alarm[0], result=alarm[1]) if alarm else outcome
            found.setdefault(index, []).append(shown)
    return tuple(
        _phase_results(definition.phases[index].name, sorted(outcomes, key=lambda ended: ended.block))
        for index, outcomes in sorted(found.items())
    )


def _phase_results(name: str, outcomes: Sequence[Outcome]) -> PhaseResults:
    numbers = [
        outcome.result.number for outcome in outcomes if outcome.result and outcome.result.number is not None
    ]
    results = sum(outcome.result is not None for outcome in outcomes)
    if len(numbers) < 2 or 2 * len(numbers) <= results:
        return PhaseResults(name, tuple(outcomes), ())
    lowest, highest = min(numbers), max(numbers)
    first, length = outcomes[0].block, max(1, outcomes[-1].block - outcomes[0].block)
    marks = tuple(
        Mark((outcome.block - first) / length, _relative_y_position(outcome, lowest, highest), outcome)
        for outcome in outcomes
        if outcome.result is None or outcome.result.number is not None
    )
    return PhaseResults(name, tuple(outcomes), marks, lowest, highest)


def _relative_y_position(outcome: Outcome, lowest: int, highest: int) -> float:
    if outcome.result is None or outcome.result.number is None or highest == lowest:
        return 0.5
    return (highest - outcome.result.number) / (highest - lowest)
