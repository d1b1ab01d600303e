"""Merges chain events, bus messages, aggregator snapshots and node logs into one timeline.

Each source has its own clock, and block timestamps have only whole seconds. Sorting by time alone could therefore place
a response before its request. These rules correct the order:

- An entry comes after the start of its attempt, unless the attempt ran speculatively.
- An entry from the same second as the end of its attempt comes before the end.
- A response from an aggregator's snapshot has no time. It is placed at the end of its attempt, or last if the attempt
  is still open.
"""

from collections.abc import Container, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, fields, replace
from datetime import UTC, datetime
from typing import Any

from hourglass.certificate.slots import SPECULATIVE_LABEL, format_round, tick_of
from hourglass.reasons import reason_by_code
from hourglass.records.answers import Source
from hourglass.records.node_logs import LogLine
from hourglass.records.participation_record import is_speculative, message_slot
from hourglass.records.read_position import ReadPosition, cursor_key
from hourglass.records.result_text import decode_for_display, format_hex
from hourglass.records.status_answers import Snapshot, parse_responses
from hourglass.workflow.execution.events import (
    LoggedEvent,
    PhaseCompleted,
    PhaseFailed,
    PhaseSkipped,
    PhaseStarted,
    PhaseTimedOut,
    WorkflowRegistered,
)
from hourglass.workflow.identifiers import SETTLED_DEPTH, Address, BlockNumber, ExecutionId, PhaseIndex
from messages.types import (
    Attestation,
    Observation,
    PhaseRequest,
    Proposal,
    Refusal,
    SeriesProposal,
    ShortProposal,
    TickCertificate,
)
from messages.wire import Message

START_EVENT = PhaseStarted.__name__
END_EVENTS = frozenset(
    event_type.__name__ for event_type in (PhaseCompleted, PhaseFailed, PhaseTimedOut, PhaseSkipped)
)
"""Names of the events that end an attempt."""
NOT_COUNTED = "NotCounted"
"""The entry type for a response that an aggregator reports as missing or invalid."""
COLUMN_FIELDS = frozenset({"execution_id", "phase_index", "attempt", "workflow_id"})
"""Event fields that have their own columns in a timeline entry, and are therefore omitted from its details."""

SPECULATIVE_MARKER = (("ahead", True),)
"""The marker in an entry's `data` for a message sent speculatively, before the phase started on-chain."""

AttemptKey = tuple[ExecutionId | None, PhaseIndex | None, int | None]


@dataclass(frozen=True, slots=True)
class TimelineEntry:
    """One entry in an execution's timeline: a chain event, bus message, aggregator report or log line."""

    at: float | None
    """The entry's Unix time, or None for a response from an aggregator snapshot."""
    source: Source
    execution_id: ExecutionId | None
    phase: PhaseIndex | None
    attempt: int | None
    what: str
    who: str = ""
    """The operator, node or account that the entry refers to."""
    detail: str = ""
    block: BlockNumber | None = None
    tx: str = ""
    reason: str = ""
    """The reason code of a log line, if it has one."""
    data: tuple[tuple[str, Any], ...] = field(default=(), compare=False)
    """The full values as (name, value) pairs. `detail` shows them in human-readable, possibly truncated form."""

    @property
    def attempt_key(self) -> AttemptKey:
        """The (execution, phase, attempt) key of the entry."""
        return self.execution_id, self.phase, self.attempt

    @property
    def time(self) -> str:
        """The time in ISO 8601 UTC, with milliseconds except for chain events."""
        if self.at is None:
            return ""
        moment = datetime.fromtimestamp(self.at, UTC)
        text = moment.isoformat(timespec="seconds" if self.source is Source.CHAIN else "milliseconds")
        return text.replace("+00:00", "Z")

    def format_line(self) -> str:
        """Format the entry as text. Execution-level entries show the full ID, and phase entries show a prefix."""
        execution = "" if self.execution_id is None else "0x" + self.execution_id.hex()
        location = [execution] if self.phase is None else [execution[:10], f"phase {self.phase}"]
        if self.attempt:
            location.append(f"attempt {self.attempt}")
        text = " ".join([self.what, self.who]).rstrip() + (f": {self.detail}" if self.detail else "")
        # Indent continuation lines, so that text from operators or contracts cannot pose as a separate entry.
        text = f"\n{'':36}".join(text.splitlines())
        return f"{self.time:25}{self.source.value:11}{' '.join(location)}  {text}"

    def to_row(self) -> dict[str, Any]:
        """Return the entry as a JSON-compatible dict."""
        return {
            "time": self.time,
            "source": self.source.value,
            "execution": "" if self.execution_id is None else "0x" + self.execution_id.hex(),
            "phase": "" if self.phase is None else self.phase,
            "attempt": "" if self.attempt is None else self.attempt,
            "what": self.what,
            "who": self.who,
            "detail": self.detail,
            "block": "" if self.block is None else self.block,
            "transaction": self.tx,
            "data": dict(self.data),
        }


# ── Entries ───────────────────────────────────────────────────────────────────────────────────────────


def event_to_entry(logged: LoggedEvent, timestamp: int, names: Mapping[str, str]) -> TimelineEntry:
    """Convert a contract event to a timeline entry, using the event's own name and field names."""
    event: Any = logged.event
    account = ""
    details = []
    data = []
    for event_field in fields(event):
        value = getattr(event, event_field.name)
        if event_field.name in COLUMN_FIELDS:
            continue
        data.append((event_field.name, _json_value(event_field.name, value)))
        if isinstance(value, Address):
            account = names.get(str(value), str(value))
        elif value is not False and value != b"":
            is_round = event_field.name == "round"
            details.append(
                format_round(value)
                if is_round
                else f"{event_field.name.replace('_', ' ')} {_display_value(value)}"
            )
    return TimelineEntry(
        float(timestamp),
        Source.CHAIN,
        None if isinstance(event, WorkflowRegistered) else event.execution_id,
        getattr(event, "phase_index", None),
        getattr(event, "attempt", None),
        type(event).__name__,
        account,
        ", ".join(details),
        logged.block,
        "0x" + logged.tx_hash.hex(),
        data=tuple(data),
    )


def _json_value(name: str, value: Any) -> Any:
    """Convert an event field to JSON. Weights are decimal strings, because they can exceed the precision of JSON
    numbers.
    """
    if isinstance(value, bytes) and not isinstance(value, Address):
        return "0x" + value.hex()
    if isinstance(value, bool | int) and not name.endswith("weight"):
        return value
    return str(value)


def _display_value(value: Any) -> str:
    if isinstance(value, bytes):
        return format_hex(value)
    return "yes" if value is True else str(value)


def snapshots_to_entries(
    execution_id: ExecutionId, snapshots: Iterable[Snapshot], names: Mapping[str, str]
) -> list[TimelineEntry]:
    """Convert aggregator snapshots to timeline entries for each operator's responses in each attempt."""
    entries = []
    for phase in snapshots:
        attempt_key = (execution_id, PhaseIndex(phase["phase"]), phase["attempt"])
        for operator, answer in parse_responses(phase).by_operator.items():
            items = [
                (
                    "Attested",
                    f"digest {format_hex(signed_result.digest)}",
                    ("digest", "0x" + signed_result.digest.hex()),
                )
                for signed_result in answer.signed
            ]
            if answer.observed is not None:
                observed = answer.observed
                items.insert(0, ("Observed", format_hex(observed), ("value", "0x" + observed.hex())))
            if answer.problem is not None:
                code = answer.problem.code
                reason = answer.problem.reason
                detail = f": {reason.summary} → {reason.advice}" if reason else ""
                items.append((NOT_COUNTED, code + detail, ("reason", code)))
            entries += [
                TimelineEntry(
                    None,
                    Source.AGGREGATOR,
                    *attempt_key,
                    kind,
                    names.get(str(operator), str(operator)),
                    detail,
                    data=(full_value,),
                )
                for kind, detail, full_value in items
            ]
    return entries


def log_line_to_entry(line: LogLine) -> TimelineEntry:
    """Convert a node's log line to a timeline entry."""
    detail = ": ".join(part for part in (line.reason, line.detail) if part)
    attempt_key = (line.execution_id, line.phase, line.attempt)
    return TimelineEntry(line.at, Source.LOG, *attempt_key, line.event, line.node, detail, reason=line.reason)


def message_to_entry(message: Message, at: float, names: Mapping[str, str]) -> TimelineEntry:
    """Convert a bus message to a timeline entry."""
    slot = message_slot(message)
    tick = tick_of(message.slot)
    speculative = is_speculative(message)
    timing = SPECULATIVE_LABEL if speculative else ""
    sender: Address | None = None
    data: tuple[tuple[str, Any], ...] = ()
    match message:
        case PhaseRequest():
            sender = message.aggregator
            kind = "Asked"
            detail = ""
        case Proposal():
            sender = message.aggregator
            kind = "Proposed"
            timing = timing or format_round(message.slot.round)
            detail = f"of {len(message.observations)} observations"
        case ShortProposal():
            sender = message.aggregator
            kind = "Proposed"
            timing = format_round(message.slot.round)
            detail = f"of {int.from_bytes(message.observers).bit_count()} observations"
        case SeriesProposal():
            sender = message.aggregator
            kind = "Proposed"
            timing = timing or format_round(message.slot.round)
            detail = f"a series of {message.ticks} ticks"
        case TickCertificate():
            kind = "TickCertified"
            detail = f"tick {message.certified.tick}"
        case Observation():
            sender = message.operator
            kind = "Observed"
            observed = message.observation.value
            detail = decode_for_display(observed, of_tick=bool(tick)).short_text
            data = (("value", "0x" + observed.hex()),)
        case Attestation():
            sender = message.operator
            kind = "Attested"
            detail = decode_for_display(message.result, of_tick=bool(tick)).short_text
            data = (("result", "0x" + message.result.hex()),)
        case Refusal():
            reason = reason_by_code(message.reason_code)
            explanation = message.detail or (reason.summary if reason else "")
            sender = message.operator
            kind = "Refused"
            detail = f"{message.reason_code}: {explanation}".rstrip(": ")
            data = ("reason", message.reason_code), ("why", message.detail)
    if isinstance(message, Observation | Attestation) and message.dropped:
        detail = f"{detail}. {message.dropped}"
        data = (*data, ("dropped", message.dropped))
    return TimelineEntry(
        at,
        Source.BUS,
        slot.execution_id,
        slot.phase_index,
        slot.attempt,
        kind,
        "" if sender is None else names.get(str(sender), str(sender)),
        ", ".join(part for part in (f"tick {tick}" if tick else "", timing, detail) if part),
        data=((("tick", tick),) if tick else ()) + (SPECULATIVE_MARKER if speculative else ()) + data,
    )


# ── Their order ───────────────────────────────────────────────────────────────────────────────────────


def deduplicate(entries: Iterable[TimelineEntry]) -> list[TimelineEntry]:
    """Drop repeated timeline entries.

    Repeats are common, because aggregators resend a request to a failing operator, which then reports the same error.
    """
    first: dict[TimelineEntry, TimelineEntry] = {}
    for entry in sorted(entries, key=lambda entry: entry.at or 0.0):
        first.setdefault(replace(entry, at=None), entry)
    return list(first.values())


def merge_timeline(
    events: Sequence[TimelineEntry], answers: Iterable[TimelineEntry], dated: Iterable[TimelineEntry]
) -> list[TimelineEntry]:
    """Merge entries into one timeline.

    Chain events keep their order on the chain. Other entries are sorted by time, except where that would put an effect
    before its cause.
    """
    timeline: list[TimelineEntry] = []
    queue = sorted(dated, key=lambda entry: entry.at or 0.0, reverse=True)
    speculative_attempts = {entry.attempt_key for entry in queue if entry.data[:1] == SPECULATIVE_MARKER}
    unstarted = {entry.attempt_key for entry in events if entry.what == START_EVENT} - speculative_attempts
    undated: dict[AttemptKey, list[TimelineEntry]] = {}
    for entry in answers:
        undated.setdefault(entry.attempt_key, []).append(entry)
    for event in events:
        while (
            queue and not _precedes_attempt_start(queue[-1], unstarted) and _precedes_event(queue[-1], event)
        ):
            timeline.append(queue.pop())
        if event.what in END_EVENTS:
            timeline += undated.pop(event.attempt_key, ())
        if event.what == START_EVENT:
            unstarted.discard(event.attempt_key)
        timeline.append(event)
    return [*timeline, *reversed(queue), *(entry for rest in undated.values() for entry in rest)]


def _precedes_attempt_start(entry: TimelineEntry, unstarted: Container[AttemptKey]) -> bool:
    """Return True if the entry's attempt has not started. A log line with no attempt number counts as attempt 1."""
    return (entry.execution_id, entry.phase, 1 if entry.attempt is None else entry.attempt) in unstarted


def _precedes_event(entry: TimelineEntry, event: TimelineEntry) -> bool:
    """Return True if the entry happened before the chain event.

    Block timestamps are whole seconds. If the event ends the entry's phase, an entry from the same second counts as
    earlier.
    """
    assert entry.at is not None
    assert event.at is not None
    same_phase = entry.attempt_key[:2] == event.attempt_key[:2]
    return entry.at < event.at + (same_phase and event.what in END_EVENTS)


def matches_filter(
    entry: TimelineEntry,
    executions: frozenset[ExecutionId],
    phase: PhaseIndex | None,
    operator: str | None = None,
) -> bool:
    """Return True if the entry belongs to one of the executions, and passes the optional phase and operator filters.

    An entry about a whole execution passes any phase filter. A chain event passes any operator filter.
    """
    matches_operator = operator is None or entry.source is Source.CHAIN or entry.who == operator
    return (
        entry.execution_id in executions
        and (phase is None or entry.phase in (None, phase))
        and matches_operator
    )


CLOCK_SKEW_S = 60.0
"""Tolerance in seconds for clock skew between nodes and for late delivery of their messages."""


@dataclass(frozen=True, slots=True)
class _PositionedEntry:
    """A timeline entry with the block and time that are used to compare it with a cursor.

    A response that has no timestamp gets the block and time at which its attempt ended.
    """

    entry: TimelineEntry
    block: BlockNumber | None
    """The number of the block that the entry belongs to.

    The value is None for bus messages and log lines. It is also None for an aggregator's report on an open attempt.
    """
    at: float | None

    def is_before(self, position: ReadPosition) -> bool:
        """Return True if the entry is older than the cursor's block or time, and has therefore been read already."""
        if self.entry.source in (Source.CHAIN, Source.AGGREGATOR):
            return self.block is not None and self.block < position.block
        return self.at is not None and self.at < position.at

    @property
    def key(self) -> bytes:
        """A hash that identifies the entry in a cursor. It omits values that a reorg or an upgrade could change."""
        entry = self.entry
        execution = None if entry.execution_id is None else bytes(entry.execution_id)
        detail = "" if entry.what == NOT_COUNTED else entry.detail
        location = entry.source.value, execution, entry.phase, entry.attempt
        return cursor_key((*location, entry.what, entry.who, entry.reason, detail, entry.data))


def unread_entries(timeline: Sequence[TimelineEntry], position: ReadPosition) -> list[TimelineEntry]:
    """Return the entries that the cursor has not read yet, in timeline order."""
    placed = _assign_entry_positions(timeline)
    return [item.entry for item in placed if not item.is_before(position) and item.key not in position.keys]


def entries_since(timeline: Sequence[TimelineEntry], moment: float) -> list[TimelineEntry]:
    """Return the entries at or after `moment`, plus all aggregator reports on open attempts."""
    return [item.entry for item in _assign_entry_positions(timeline) if item.at is None or item.at >= moment]


def end_position(
    timeline: Sequence[TimelineEntry], head: BlockNumber, depth: int = SETTLED_DEPTH
) -> ReadPosition:
    """Return a cursor that marks the whole timeline as read, up to block `head`.

    `depth` must be larger than the number of blocks that a reorg can replace.
    """
    off_chain_times = [
        entry.at for entry in timeline if entry.at is not None and entry.source is not Source.CHAIN
    ]
    settled = ReadPosition(
        max(0, head - depth), max(0, int(max(off_chain_times, default=0.0) - CLOCK_SKEW_S))
    )
    keys = frozenset(item.key for item in _assign_entry_positions(timeline) if not item.is_before(settled))
    return replace(settled, keys=keys)


def _assign_entry_positions(timeline: Sequence[TimelineEntry]) -> list[_PositionedEntry]:
    ends = {
        candidate.attempt_key: candidate
        for candidate in timeline
        if candidate.what in END_EVENTS and candidate.block is not None
    }
    placed = []
    for entry in timeline:
        at = ends.get(entry.attempt_key) if entry.source is Source.AGGREGATOR else entry
        placed.append(
            _PositionedEntry(entry, None if at is None else at.block, None if at is None else at.at)
        )
    return placed
