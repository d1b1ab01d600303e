"""The view model of a workflow's page: each phase's results over time, with missed results and delivery states.

Chart positions are fractions from 0 to 1, so the chart scales to any screen.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from aggregator.console.delivery_notes import DeliveryNote, with_deliveries, worst_delivery
from aggregator.console.execution_view import decode_alarm, decode_phase_result
from aggregator.console.formats import PHASES, DisplayState
from aggregator.console.overview import Events
from hourglass.records.names import NO_NAMES, Names
from hourglass.records.result_text import DecodedResult
from hourglass.workflow.definition import PhaseDefinition, WorkflowDefinition
from hourglass.workflow.execution.events import PhaseEnd
from hourglass.workflow.execution.state import ExecutionState, PhaseState, PhaseStatus
from hourglass.workflow.identifiers import BlockNumber, PhaseIndex

MAX_EXECUTIONS = 200
"""Number of recent executions on a workflow's page. The limit bounds the time spent loading stored executions."""
MAX_TABLE_ROWS = 20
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
    lowest: str = ""
    highest: str = ""
    """The formatted ends of the chart's scale."""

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
    execution: ExecutionState,
    events: Events,
    definition: WorkflowDefinition,
    notes: Sequence[DeliveryNote],
    names: Names = NO_NAMES,
) -> dict[PhaseIndex, Outcome]:
    """Return the outcome of each ended phase of an execution. `notes` holds the execution's deliveries."""
    blocks = {event.phase_index: block for block, event in events if isinstance(event, PhaseEnd)}
    return {
        index: _build_outcome(
            execution,
            phase,
            blocks[index],
            definition.phases[index],
            [note for note in notes if note.phase == index],
            names,
        )
        for index, phase in execution.phases.items()
        if index in blocks and (phase.completed is not None or phase.status in MISSED)
    }


def _build_outcome(
    execution: ExecutionState,
    phase: PhaseState,
    block: BlockNumber,
    planned: PhaseDefinition,
    notes: Sequence[DeliveryNote],
    names: Names,
) -> Outcome:
    result = None if phase.completed is None else phase.completed.result
    alarm = None if result is None else decode_alarm(planned, result)
    unfinished = worst_delivery(notes)
    return Outcome(
        "0x" + execution.execution_id.hex(),
        block,
        with_deliveries(PHASES[phase.status] if alarm is None else alarm[0], notes),
        None if result is None else decode_phase_result(result, planned, names),
        unfinished.word.lower() if unfinished else "delivered" if notes else "",
    )


def results_over_time(
    executions: Sequence[Mapping[PhaseIndex, Outcome]], definition: WorkflowDefinition
) -> tuple[PhaseResults, ...]:
    """Group the executions' outcomes by phase, omitting phases that have never ended."""
    outcomes_by_phase: dict[PhaseIndex, list[Outcome]] = {}
    for outcomes in executions:
        for index, outcome in outcomes.items():
            outcomes_by_phase.setdefault(index, []).append(outcome)
    return tuple(
        _phase_results(definition.phases[index].name, sorted(outcomes, key=lambda ended: ended.block))
        for index, outcomes in sorted(outcomes_by_phase.items())
    )


def _phase_results(name: str, outcomes: Sequence[Outcome]) -> PhaseResults:
    decoded = [outcome.result for outcome in outcomes if outcome.result]
    numbers = [(result.number, result.value) for result in decoded if result.number is not None]
    if len(numbers) < 2 or 2 * len(numbers) <= len(decoded):
        return PhaseResults(name, tuple(outcomes), ())
    (lowest, lowest_text) = min(numbers)
    (highest, highest_text) = max(numbers)
    first = outcomes[0].block
    length = max(1, outcomes[-1].block - outcomes[0].block)
    marks = tuple(
        Mark((outcome.block - first) / length, _relative_y_position(outcome, lowest, highest), outcome)
        for outcome in outcomes
        if outcome.result is None or outcome.result.number is not None
    )
    return PhaseResults(name, tuple(outcomes), marks, lowest_text, highest_text)


def _relative_y_position(outcome: Outcome, lowest: int, highest: int) -> float:
    if outcome.result is None or outcome.result.number is None or highest == lowest:
        return 0.5
    return (highest - outcome.result.number) / (highest - lowest)
