"""The view model of an execution or TaskMailbox task: each phase's on-chain state and each attempt's responses.

On-chain state is always available. Responses are held in memory only, so they are lost on restart and the oldest are
evicted.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from itertools import groupby
from typing import Any

from aggregator.console.attempt_view import AttemptView
from aggregator.console.delivery_notes import DeliveryNote, phases_with_deliveries, with_deliveries
from aggregator.console.formats import (
    ALARM,
    EXECUTIONS,
    IDLE,
    PHASES,
    WATCHING,
    DisplayState,
    Icon,
    OperatorNames,
)
from aggregator.console.overview import Bar, Events, PhaseGraph, Times, build_gantt_chart, build_phase_graph
from hourglass.chain.reverts.contract_errors import reason_for_failed_start
from hourglass.reasons import Reason
from hourglass.records.approvals import approval_states, parse_approvals
from hourglass.records.names import NO_NAMES, Names
from hourglass.records.result_text import DecodedResult
from hourglass.records.status_answers import (
    Snapshot,
    best_snapshot_per_phase,
    decode_hex,
    describe_progress,
    is_event_confirmed,
)
from hourglass.records.story import Gate
from hourglass.records.typed_results import decode_payload, decode_result
from hourglass.workflow.conditions.stored_waits import has_lapsed
from hourglass.workflow.definition import PhaseDefinition, WorkflowDefinition
from hourglass.workflow.execution.events import (
    PhaseFailed,
    WorkflowCancelled,
    WorkflowCompleted,
    WorkflowFailed,
)
from hourglass.workflow.execution.state import OPEN, ExecutionState, ExecutionStatus, PhaseStatus
from hourglass.workflow.execution.watching import watches_present
from hourglass.workflow.identifiers import Address, ChainTime, ExecutionId, PhaseIndex, TxHash
from hourglass.workflow.limits import SKIPPED_RESULT
from hourglass.workflow.release import release_of
from hourglass.workflow.review.drawing.diagram import format_duration, format_threshold
from hourglass.workflow.starting_event import StartingEvent, decode_event_payload
from hourglass.workflow.streams.alarms import decode_found
from hourglass.workflow.streams.series import alarm_plan_of

EXECUTION_END_EVENTS = WorkflowCompleted | WorkflowFailed | WorkflowCancelled
OPEN_STATES = [PHASES[status] for status in OPEN] + [WATCHING]
ProblemCodes = Mapping[PhaseIndex, Sequence[str]]


QUORUM_FAILING = DisplayState(Icon.FAILED, "Quorum failing")
ACTING = DisplayState(Icon.RUNNING, "Alarm")
MISSED = DisplayState(Icon.FAILED, "Missed its deadline")
PHASE_MISSED = DisplayState(Icon.FAILED, "Phase missed")
"""The display states of a phase that the contract skipped although it should have run, and of its execution."""
RELEASE_DIGITS = 12
"""The length of the digest's prefix that the `hourglass release` commands print and accept."""


@dataclass(frozen=True, slots=True)
class PhaseSection:
    """The section of the execution page that shows one phase."""

    index: int
    name: str
    state: DisplayState
    terms: tuple[str, ...]
    """Labels for the phase's type, operator set, threshold and timeout."""
    attempts: tuple[AttemptView, ...]
    """The attempts that the aggregator still has in memory, latest first."""
    result: DecodedResult | None = None
    bars: tuple[Bar, ...] = ()
    deadline: ChainTime | None = None
    """The deadline, while the phase is waiting for a result."""
    start_failure: Reason | None = None
    """The reason why the phase could not start, if it failed to."""
    notes: tuple[DeliveryNote, ...] = ()
    """The deliveries of the phase's result or values."""
    has_failed: bool = False
    """True if the phase itself failed or timed out, whatever became of its deliveries."""
    approvals: tuple[str, ...] = ()
    """Sentences that list who has and has not approved, while the phase waits for approvals."""
    gate: str = ""
    """The reason why the phase ran, waits or was skipped, such as "90 is below 97"."""
    transaction: TxHash | None = None

    @property
    def telling_attempts(self) -> tuple[AttemptView, ...]:
        """The first attempt, and each later one whose responses differ from its predecessor's."""
        runs = groupby(reversed(self.attempts), key=lambda attempt: (attempt.best, attempt.missing))
        return tuple(next(attempts) for _, attempts in runs)


@dataclass(frozen=True, slots=True)
class ExecutionPage:
    """The data for the page of an execution or TaskMailbox task. A task has no `execution` or `graph`."""

    execution_id: ExecutionId
    name: str
    state: DisplayState
    phases: tuple[PhaseSection, ...]
    execution: ExecutionState | None = None
    payload: DecodedResult | None = None
    started: ChainTime | None = None
    ended: ChainTime | None = None
    length: str = ""
    """How long the execution took, or has been running so far, as formatted text."""
    graph: PhaseGraph | None = None
    version: int | None = None
    release: str = ""
    """The short digest of the release that the execution runs, if any."""
    failing: tuple[PhaseSection, ...] = ()
    """The open phases, other than streams, whose quorum is out of reach."""
    event: StartingEvent | None = None
    is_event_confirmed: bool = False
    names: Names = NO_NAMES

    @property
    def contracts(self) -> list[tuple[Address, str]]:
        """The named addresses that the page may show. A name is only its author's claim."""
        shown = [self.payload.data] if self.payload else []
        for phase in self.phases:
            shown += [phase.result.data] if phase.result else []
            for attempt in phase.attempts:
                shown += [result.signed.result for result in attempt.results]
                shown += [tick.value.data for tick in attempt.ticks if tick.value]
            shown += [note.receipt.consumer for note in phase.notes if note.receipt]
        data = b"".join(shown)
        return [(address, name) for address, name in self.names.contracts.items() if data.find(address) >= 0]

    @property
    def failed(self) -> tuple[PhaseSection, ...]:
        """The phases that failed or timed out."""
        return tuple(phase for phase in self.phases if phase.has_failed)

    @property
    def undelivered(self) -> tuple[PhaseSection, ...]:
        """The phases with a delivery that has failed or was declined."""
        return tuple(phase for phase in self.phases if any(note.is_problem for note in phase.notes))


def execution_page(
    execution: ExecutionState,
    events: Events,
    name: str,
    definition: WorkflowDefinition | None,
    remembered: Sequence[AttemptView],
    status: Mapping[str, Any],
    notes: Sequence[DeliveryNote],
    times: Times,
    now: ChainTime,
    names: OperatorNames,
    version: int | None,
    failing: Collection[PhaseIndex],
    codes: ProblemCodes,
    authored: Names,
    transactions: Mapping[PhaseIndex, TxHash],
) -> ExecutionPage:
    """Build the page of an execution.

    `definition` is None if the chain read timed out. `status` is the response of `GET /executions/{id}`, and
    `remembered` holds the views of its attempts. `failing` holds the phases whose quorum is failing.
    """
    started, ended = execution_time_span(events, times)
    as_of = now if ended is None else ended
    known = best_snapshot_per_phase(attempt.status for attempt in remembered)
    own_states = tuple(
        _most_advanced_state(state, known.get(index))
        for index, state in enumerate(phase_states(execution, definition, as_of, codes))
    )
    states = phases_with_deliveries(own_states, notes)
    chart = build_gantt_chart(
        events, times, as_of, [attempt.status for attempt in remembered], [state.icon for state in states]
    )

    def phase(index: PhaseIndex, shown: DisplayState) -> PhaseSection:
        state = execution.phase(index)
        attempts = [attempt for attempt in remembered if attempt.status["phase"] == index]
        planned = definition.phases[index] if definition else None
        gate = definition and Gate(execution, definition, index, names=authored)
        is_open = state.status in OPEN
        return PhaseSection(
            index=index,
            name=_name_phase(index, planned, attempts),
            state=shown,
            terms=_phase_labels(planned) if planned else (),
            attempts=tuple(reversed(attempts)),
            result=decode_phase_result(state.completed.result, planned, authored)
            if state.completed
            else None,
            bars=chart.bars.get(index, ()),
            deadline=state.started.deadline if state.started and own_states[index] in OPEN_STATES else None,
            start_failure=_find_start_failure(execution, events, index),
            notes=tuple(note for note in notes if note.phase == index),
            has_failed=own_states[index].icon is Icon.FAILED,
            approvals=_describe_approvals(planned, status, index, names) if is_open else (),
            gate=gate.describe(codes.get(index, ())) if gate else "",
            transaction=None if is_open else transactions.get(index),
        )

    sections = tuple(phase(PhaseIndex(index), state) for index, state in enumerate(states))
    return ExecutionPage(
        execution_id=execution.execution_id,
        name=name,
        state=with_deliveries(execution_display_state(execution, own_states, bool(failing)), notes),
        phases=sections,
        execution=execution,
        payload=decode_payload(execution.payload, authored),
        event=decode_event_payload(execution.payload),
        is_event_confirmed=is_event_confirmed(execution, _list_event_denials(remembered)),
        names=authored,
        started=started,
        ended=ended,
        length=chart.length,
        graph=build_phase_graph(definition, states) if definition else None,
        version=version,
        release=release_label(definition),
        failing=_select_failing(sections, failing, definition),
    )


def _name_phase(index: PhaseIndex, planned: PhaseDefinition | None, attempts: Sequence[AttemptView]) -> str:
    if planned:
        return planned.name
    if attempts:
        return str(attempts[0].status["name"])
    return f"phase {index}"


def _find_start_failure(execution: ExecutionState, events: Events, index: PhaseIndex) -> Reason | None:
    if execution.phase(index).status is not PhaseStatus.FAILED:
        return None
    errors = [
        event.error for _, event in events if isinstance(event, PhaseFailed) and event.phase_index == index
    ]
    return reason_for_failed_start(errors[-1]) if errors else None


def _describe_approvals(
    planned: PhaseDefinition | None, status: Mapping[str, Any], index: PhaseIndex, names: OperatorNames
) -> tuple[str, ...]:
    if planned is None:
        return ()
    approvals = approval_states(planned, parse_approvals(status["approvals"], index))
    return tuple(approval.describe(names.given) for approval in approvals)


def _list_event_denials(remembered: Sequence[AttemptView]) -> list[bool]:
    """Return, for each operator in the latest attempt's chart, whether it denies having seen the starting event."""
    if not remembered:
        return []
    return [row.reason == Reason.EVENT_UNSEEN.summary for row in remembered[-1].chart.rows]


def _select_failing(
    sections: Sequence[PhaseSection], failing: Collection[PhaseIndex], definition: WorkflowDefinition | None
) -> tuple[PhaseSection, ...]:
    """Return the sections of the phases whose quorum is failing, other than streams."""
    stuck = [index for index in failing if not (definition and definition.phases[index].is_stream)]
    return tuple(section for section in sections if section.index in stuck)


def phase_states(
    execution: ExecutionState, definition: WorkflowDefinition | None, as_of: ChainTime, codes: ProblemCodes
) -> tuple[DisplayState, ...]:
    """Return the display state of every phase.

    If `definition` is None, the number of phases is unknown, so the result ends with the last started phase.
    """
    if definition is None:
        started = map(PhaseIndex, range(max(execution.phases, default=-1) + 1))
        return tuple(PHASES[execution.status_of(index, as_of)] for index in started)
    gates = (Gate(execution, definition, PhaseIndex(index)) for index in range(len(definition.phases)))
    return tuple(_phase_state(gate, as_of, codes.get(gate.index, ())) for gate in gates)


def _phase_state(gate: Gate, as_of: ChainTime, codes: Sequence[str]) -> DisplayState:
    if gate.is_missed(codes):
        return MISSED
    status = gate.execution.status_of(gate.index, as_of)
    planned = gate.definition.phases[gate.index]
    if status is PhaseStatus.ACTIVE and not planned.dependencies and watches_present(planned):
        return WATCHING
    completed = gate.execution.phase(gate.index).completed
    if completed is not None and completed.result == SKIPPED_RESULT and has_lapsed(planned, completed.result):
        return PHASES[PhaseStatus.SKIPPED]
    alarm = None if completed is None else decode_alarm(planned, completed.result)
    return PHASES[status] if alarm is None else alarm[0]


def _most_advanced_state(state: DisplayState, known: Snapshot | None) -> DisplayState:
    """Return the phase's display state. The state also reflects this aggregator's progress that is not on-chain yet."""
    progress_text = (
        describe_progress(known) if known is not None and state.icon in (Icon.WAITING, Icon.RUNNING) else ""
    )
    return (
        DisplayState(Icon.RUNNING, progress_text[0].upper() + progress_text[1:]) if progress_text else state
    )


def execution_time_span(events: Events, times: Times) -> tuple[ChainTime | None, ChainTime | None]:
    """Return an execution's start and end timestamps. Each is None if it has not happened or is unknown."""
    if not events:
        return None, None
    last_block, last = events[-1]
    return times.get(events[0][0]), times.get(last_block) if isinstance(last, EXECUTION_END_EVENTS) else None


def _phase_labels(phase: PhaseDefinition) -> tuple[str, ...]:
    return (
        phase.phase_type.name,
        f"operator set {phase.operator_set_id}",
        f"{format_threshold(phase.consensus_threshold)} within {format_duration(phase.timeout_s)}",
    )


# ── TaskMailbox tasks ─────────────────────────────────────────────────────────────────────────────────────


def task_state(is_decided: bool, deadline: ChainTime, now: ChainTime) -> DisplayState:
    """Return a task's display state from this aggregator's own data, without querying the mailbox."""
    if is_decided:
        return PHASES[PhaseStatus.COMPLETED]
    return PHASES[PhaseStatus.TIMED_OUT if now > deadline else PhaseStatus.ACTIVE]


def task_page(task: ExecutionId, attempts: Sequence[AttemptView], now: ChainTime) -> ExecutionPage:
    """Build the page of a task, shown as a single phase. `attempts` must not be empty."""
    latest = attempts[-1].status
    state = task_state(latest["decided"] is not None, latest["deadline"], now)
    phase = PhaseSection(
        index=0,
        name=latest["name"],
        state=state,
        terms=(f"operator set {latest['operator_set'].rpartition('/')[2]}",),
        attempts=tuple(reversed(attempts)),
        result=decode_result(decode_hex(latest["result"])) if latest["result"] else None,
        deadline=latest["deadline"] if state.icon is Icon.RUNNING else None,
        has_failed=state.icon is Icon.FAILED,
    )
    return ExecutionPage(task, "TaskMailbox task", state, (phase,))


def execution_display_state(
    execution: ExecutionState, phases: Sequence[DisplayState], is_failing: bool
) -> DisplayState:
    """Return an execution's display state, given the display states of its phases."""
    if execution.status is ExecutionStatus.RUNNING:
        if is_failing:
            return QUORUM_FAILING
        if ALARM in phases:
            return ACTING
        if {state for state in phases if state.icon is Icon.RUNNING} == {WATCHING}:
            return WATCHING
    if execution.status is ExecutionStatus.COMPLETED and MISSED in phases:
        return PHASE_MISSED
    is_idle = IDLE in phases and all(state.icon is Icon.STOPPED for state in phases)
    return IDLE if is_idle and execution.status is ExecutionStatus.COMPLETED else EXECUTIONS[execution.status]


def decode_alarm(phase: PhaseDefinition, result: bytes) -> tuple[DisplayState, DecodedResult] | None:
    """Return the display state and the value of a stream with `until`, or None for any other result."""
    if alarm_plan_of(phase) is None:
        return None
    try:
        value = decode_found(result).value
    except ValueError:
        return None
    return (
        (ALARM, decode_result(value, phase)) if value else (IDLE, DecodedResult(result, "idle", "no alarm"))
    )


def decode_phase_result(result: bytes, planned: PhaseDefinition | None, names: Names) -> DecodedResult:
    """Decode a phase's on-chain result. `planned` is None if the phase's definition is unknown."""
    alarm = None if planned is None else decode_alarm(planned, result)
    return decode_result(result, planned, names=names) if alarm is None else alarm[1]


def release_label(definition: WorkflowDefinition | None) -> str:
    """Return the short digest of the definition's release, or "" if it has none or is unknown."""
    digest = None if definition is None else release_of(definition)
    return "" if digest is None else f"0x{digest.hex()[:RELEASE_DIGITS]}"
