"""Splits a recording into phase attempts, each with its chain events, bus messages and certified results."""

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass

from aggregator.attempt.terms import AttemptContext
from hourglass.certificate.phase_certificates import CertifiedTick
from hourglass.certificate.slots import ObservationSlot, Slot, phase_slot
from hourglass.records.attempt_events import AttemptEvents, reconstruct_attempts
from hourglass.records.participation_record import message_slot
from hourglass.replay.recording import RecordedEvent, RecordedMessage, Recording
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.events import (
    PhaseCompleted,
    PhaseFellBack,
    WorkflowCancelled,
    WorkflowCompleted,
    WorkflowExecutionStarted,
    WorkflowFailed,
)
from hourglass.workflow.execution.speculation import FIRST_SPECULATIVE_ROUND
from hourglass.workflow.execution.state import PhaseStatus
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, ChainTime, Tick
from hourglass.workflow.streams.series import TickValue, decode_series
from messages.types import SeriesProposal, TickCertificate

TERMINAL_EVENTS = WorkflowCompleted | WorkflowFailed | WorkflowCancelled


@dataclass(frozen=True, slots=True)
class RecordedAttempt:
    """The recorded events and messages of one phase attempt."""

    events: AttemptEvents[RecordedEvent]
    terms: AttemptContext
    """The attempt's parameters.

    `terms.me` is the aggregator whose role the replay takes. This is the account that submitted the result, if that
    account is a listed aggregator. Otherwise it is the first listed aggregator.
    """
    messages: tuple[RecordedMessage, ...]
    """The attempt's bus messages, oldest first."""

    @property
    def status(self) -> PhaseStatus:
        """The phase status after the attempt's last event."""
        return self.events.execution.status_of(self.terms.slot.phase_index, self.events.first.at)

    @property
    def ended_at(self) -> ChainTime | None:
        """The chain time at which the attempt ended, or None if it was still open when recorded."""
        return None if self.events.last is None else self.events.last.at

    @property
    def completion_event(self) -> PhaseCompleted | None:
        """The attempt's `PhaseCompleted` event, or None if the contract accepted no result."""
        return self.events.completion_event

    @property
    def certificate(self) -> bytes:
        """The attempt's ABI-encoded certificate, or empty bytes if the recording does not have it."""
        return b"" if self.events.last is None else self.events.last.certificate


def recorded_attempts(recording: Recording) -> tuple[RecordedAttempt, ...]:
    """Return the recording's attempts in start order. Raises `ValueError` if the events are inconsistent."""
    _check_events(recording)
    tables = {
        (operator_table.operator_set, operator_table.reference_timestamp): operator_table
        for operator_table in recording.tables
    }
    messages: dict[ObservationSlot, list[RecordedMessage]] = defaultdict(list)
    for recorded in sorted(recording.messages, key=lambda recorded: recorded.at_ms):
        messages[message_slot(recorded.message)].append(recorded)
    attempts = []
    for events in reconstruct_attempts(recording.events):
        started = events.started
        phase = recording.workflow.definition.phases[started.phase_index]
        table = tables.get((started.operator_set, started.reference_timestamp))
        if table is None:
            raise ValueError(
                f"the recording lacks the operator table of {started.operator_set} at {started.reference_timestamp}"
            )
        slot = phase_slot(recording.chain_id, recording.state_machine, started)
        inputs = events.inputs(phase)
        completed = events.completion_event
        is_speculative = completed is not None and completed.round >= FIRST_SPECULATIVE_ROUND
        terms = AttemptContext(
            _choose_aggregator(completed, recording.aggregators),
            slot,
            started,
            events.first.at,
            phase,
            inputs.payload,
            inputs.dependency_results,
            inputs.trigger_data,
            table,
            recording.aggregators,
            certified=() if is_speculative else None,
            speculative_round=completed.round
            if completed is not None and is_speculative
            else FIRST_SPECULATIVE_ROUND,
        )
        attempts.append(RecordedAttempt(events, terms, tuple(messages[slot])))
    return tuple(
        sorted(attempts, key=lambda attempt: (attempt.terms.started_at, attempt.terms.slot.phase_index))
    )


def check_recording(recording: Recording) -> None:
    """Raise `ValueError` unless the recording can be replayed and covers exactly one execution."""
    if not recording.events or not isinstance(recording.events[0].event, WorkflowExecutionStarted):
        raise ValueError("the recording's first event does not start an execution")
    recorded_attempts(recording)
    if any(recorded.message.slot.execution_id != recording.execution_id for recorded in recording.messages):
        raise ValueError("the recording contains a message about another execution")


def _choose_aggregator(completed: PhaseCompleted | None, allowlist: tuple[Address, ...]) -> Address:
    if completed is not None and completed.submitter in allowlist:
        return completed.submitter
    return allowlist[0] if allowlist else ZERO_ADDRESS


def _check_events(recording: Recording) -> None:
    definition = recording.workflow.definition
    events = [recorded.event for recorded in recording.events]
    for event in events:
        if event.execution_id != recording.execution_id:
            raise ValueError("the recording contains an event of another execution")
        if getattr(event, "phase_index", 0) >= len(definition.phases):
            raise ValueError(f"the definition has no phase {getattr(event, 'phase_index', 0)}")
        if isinstance(event, PhaseFellBack) and not _is_fallback(event, definition):
            raise ValueError(
                f"the recorded fallback of phase {event.phase_index} differs from the definition"
            )
    if any(isinstance(event, TERMINAL_EVENTS) for event in events[:-1]):
        raise ValueError("the recording contains events after the end of the execution")


def _is_fallback(event: PhaseFellBack, definition: WorkflowDefinition) -> bool:
    return definition.phases[event.phase_index].fallback == event.fallback_phase


# ── Certified results ─────────────────────────────────────────────────────────────────────────────────


@dataclass(frozen=True, slots=True)
class DecidedSlot:
    """A result that a quorum signed, together with the slot that identifies its phase attempt or tick."""

    slot: Slot
    result: bytes


def decided_slots(attempt: RecordedAttempt) -> tuple[DecidedSlot, ...]:
    """Return the results that a quorum signed in this attempt.

    The results of recorded ticks come first, and the phase's own result comes last. Returns nothing if the phase has no
    result.
    """
    completed = attempt.completion_event
    terms = attempt.terms
    if completed is None:
        return ()
    phase_result = DecidedSlot(terms.slot.in_round(completed.round), completed.result)
    if not terms.plan.ticks:
        return (phase_result,)
    try:
        values = decode_series(completed.result).values
    except ValueError:
        return (phase_result,)
    certified: dict[Tick, CertifiedTick] = {}
    for certified_tick in certified_ticks(attempt):
        if (
            certified_tick.tick in values
            and _decode_tick_value(certified_tick) == values[certified_tick.tick]
        ):
            certified.setdefault(certified_tick.tick, certified_tick)
    ticks = (
        DecidedSlot(terms.slot.at_tick(tick).in_round(certified_tick.round), certified_tick.value)
        for tick, certified_tick in sorted(certified.items())
    )
    return (*ticks, phase_result)


def certified_ticks(attempt: RecordedAttempt) -> Iterator[CertifiedTick]:
    """Yield the tick certificates in the recording. They come from the bus, and have not been verified."""
    for recorded in attempt.messages:
        match recorded.message:
            case TickCertificate(certified=tick):
                yield tick
            case SeriesProposal(certified=ticks):
                yield from ticks
            case _:
                pass


def _decode_tick_value(tick: CertifiedTick) -> bytes | None:
    try:
        return TickValue.decode(tick.value).value
    except ValueError:
        return None
