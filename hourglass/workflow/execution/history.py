"""An in-memory index of the executions on one state machine. Recent changes can be undone after a reorg.

New events are appended at the end. Older events are added at the front in the background, which is called backfilling.
Until the backfill reaches an execution's start, only the execution's open attempts are known.
"""

import pickle
import zlib
from bisect import insort
from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import lru_cache
from typing import Any, overload

from hourglass.workflow.execution.events import (
    MAX_REWIND_BLOCKS,
    ConditionalTriggerActivated,
    ExecutionEvent,
    PhaseCompleted,
    PhaseFailed,
    PhaseSkipped,
    PhaseStarted,
    PhaseTimedOut,
    WorkflowCancelled,
    WorkflowCompleted,
    WorkflowEvent,
    WorkflowExecutionStarted,
    WorkflowFailed,
    WorkflowRegistered,
)
from hourglass.workflow.execution.state import (
    OPEN,
    ExecutionState,
    ExecutionStatus,
    IllegalTransitionError,
    PhaseState,
    apply_event,
)
from hourglass.workflow.identifiers import BlockNumber, ExecutionId, PhaseIndex, WorkflowId

COMPRESSION_LEVEL = 1
"""The zlib compression level. Higher levels save almost no space."""
WINDOW_BITS = 14
"""Gives zlib a 16 kB window. Allocating a larger window would take longer than the compression itself."""
MEMORY_LEVEL = 7
"""The `memLevel` that gives zlib's hash table as many entries as that window has bytes."""
UNPACKED_CACHE_SIZE = 8
"""The number of decompressed executions to cache. Consecutive lookups usually concern the same execution."""

BlockEvent = tuple[BlockNumber, ExecutionEvent]


class PackedEvents(Sequence[BlockEvent]):
    """A compressed sequence of (block, event) pairs.

    `like` holds the serialized events of a similar execution, and serves as zlib's preset dictionary. Data that occurs
    in both executions, such as addresses, therefore takes no extra memory.
    """

    __slots__ = ("_data", "_dictionary")

    def __init__(self, events: Iterable[BlockEvent], like: bytes = b"") -> None:
        packer = zlib.compressobj(COMPRESSION_LEVEL, zlib.DEFLATED, WINDOW_BITS, MEMORY_LEVEL, zdict=like)
        self._data = packer.compress(serialize_events(events)) + packer.flush()
        self._dictionary = like

    @property
    def size(self) -> int:
        """The size in memory, in bytes."""
        return len(self._data)

    def _unpacked_events(self) -> tuple[BlockEvent, ...]:
        return _unpack(self._data, self._dictionary)

    @property
    def phases(self) -> Mapping[PhaseIndex, PhaseState]:
        """The phase states that result from replaying the events."""
        return _replay_packed_events(self._data, self._dictionary)

    @overload
    def __getitem__(self, index: int) -> BlockEvent: ...
    @overload
    def __getitem__(self, index: slice) -> Sequence[BlockEvent]: ...
    def __getitem__(self, index: int | slice) -> BlockEvent | Sequence[BlockEvent]:
        return self._unpacked_events()[index]

    def __iter__(self) -> Iterator[BlockEvent]:
        return iter(self._unpacked_events())

    def __len__(self) -> int:
        return len(self._unpacked_events())

    def __eq__(self, other: object) -> bool:
        return isinstance(other, PackedEvents) and self._unpacked_events() == other._unpacked_events()

    __hash__ = None  # type: ignore[assignment]


def serialize_events(events: Iterable[BlockEvent]) -> bytes:
    """Serialize events to uncompressed bytes."""
    # Pickle plain tuples, because pickling frozen dataclasses with slots is much slower.
    rows = [
        (block, type(event), [getattr(event, name) for name in event.__slots__]) for block, event in events
    ]
    return pickle.dumps(rows, pickle.HIGHEST_PROTOCOL)


@lru_cache(UNPACKED_CACHE_SIZE)
def _unpack(data: bytes, like: bytes) -> tuple[BlockEvent, ...]:
    # Unpickling is safe here, because the data never leaves this process.
    rows = pickle.loads(zlib.decompressobj(zdict=like).decompress(data))
    return tuple([(block, kind(*values)) for block, kind, values in rows])


@lru_cache(UNPACKED_CACHE_SIZE)
def _replay_packed_events(data: bytes, like: bytes) -> Mapping[PhaseIndex, PhaseState]:
    execution: ExecutionState | None = None
    for _, event in _unpack(data, like):
        execution = apply_event(execution, event)
    return {} if execution is None else execution.phases


class PackedPhases(Mapping[PhaseIndex, PhaseState]):
    """A read-only mapping of phase states, computed on demand from compressed events."""

    __slots__ = ("_events",)

    def __init__(self, events: PackedEvents) -> None:
        self._events = events

    def __getitem__(self, index: PhaseIndex) -> PhaseState:
        return self._events.phases[index]

    def __iter__(self) -> Iterator[PhaseIndex]:
        return iter(self._events.phases)

    def __len__(self) -> int:
        return len(self._events.phases)


EXECUTIONS_PER_DICTIONARY = 1_000
"""The number of executions that are compressed with one preset dictionary before it is replaced."""
MAX_DICTIONARY_BYTES = 2**WINDOW_BITS
"""The maximum size of the preset dictionary, which equals the zlib window size."""


class RewindError(ValueError):
    """A reorg is deeper than the retained history can undo."""


@dataclass(slots=True)
class History:
    """The state of all executions, with a change log of the last `rewind_blocks` blocks for undoing reorgs."""

    executions: dict[ExecutionId, ExecutionState] = field(default_factory=dict)
    """All known executions, in start order."""
    running: dict[ExecutionId, ExecutionState] = field(default_factory=dict)
    """The executions that are still running. Only these need to be checked after each block."""
    events: dict[ExecutionId, Sequence[BlockEvent]] = field(default_factory=dict)
    """Each execution's events in order, with block numbers. Compressed once the execution has ended."""
    max_ended: float = float("inf")
    """The maximum number of ended executions to keep. Recent executions are kept beyond this limit while a reorg could
    still affect them.
    """
    max_packed_bytes: float = float("inf")
    """The maximum total size of the compressed events. Recent executions are kept beyond this limit while a reorg could
    still affect them.
    """
    names: dict[WorkflowId, str] = field(default_factory=dict)
    """Maps each workflow ID to the workflow's name. An ID is derived from the name, so the entries stay valid after a
    reorg.
    """
    is_backfilled: bool = True
    """True once the past events have been read. Until then, an event may belong to an execution whose start is still
    unknown.
    """
    unread: dict[ExecutionId, dict[PhaseIndex, PhaseStarted]] = field(default_factory=dict)
    """The open phase attempts of executions whose start event has not been read yet."""
    rewind_blocks: int = field(default=MAX_REWIND_BLOCKS, kw_only=True)
    """The depth of reorgs that can be undone, in blocks."""
    _attempts_from_state: dict[PhaseStarted, BlockNumber] = field(default_factory=dict)
    """Open attempts that were read from contract state, with the blocks in which they started."""
    _changed: deque[tuple[BlockNumber, ExecutionId]] = field(default_factory=deque)
    _pruned_through: BlockNumber = BlockNumber(-1)
    _ended: list[tuple[BlockNumber, ExecutionId]] = field(default_factory=list)
    """The ended executions in order, each with the block in which it ended."""
    _pack_count: int = 0
    """The number of times that events have been compressed."""
    _packed_bytes: int = 0
    _dictionary: bytes = b""
    """The zlib preset dictionary: the serialized events of a recently ended execution."""
    _interned: dict[Any, Any] = field(default_factory=dict)
    """Interned workflow IDs and initiator addresses, which many executions share."""

    def add(self, block: BlockNumber, event: WorkflowEvent) -> None:
        """Append a new event. Raises IllegalTransitionError if it is not valid in the execution's current state."""
        if isinstance(event, WorkflowRegistered):
            self.names[event.workflow_id] = event.name
            return
        execution_id = event.execution_id
        before = self.executions.get(execution_id)
        if before is None and not (self.is_backfilled or isinstance(event, WorkflowExecutionStarted)):
            self._append(execution_id, (block, event))
            self.unread[execution_id] = self._find_open_attempts(execution_id)
        else:
            after = apply_event(before, event)
            self._append(execution_id, (block, event))
            self._store(execution_id, after, block)
        self._changed.append((block, execution_id))
        while self._changed[0][0] < block - self.rewind_blocks:
            self._pruned_through = self._changed.popleft()[0]
        self._evict_oldest(block)

    def add_backfilled(self, events: Sequence[tuple[BlockNumber, WorkflowEvent]]) -> None:
        """Backfill the events that directly precede the known history. Raises IllegalTransitionError on a conflict."""
        events_by_execution: dict[ExecutionId, list[BlockEvent]] = {}
        for block, event in events:
            if isinstance(event, WorkflowRegistered):
                self.names.setdefault(event.workflow_id, event.name)
            else:
                events_by_execution.setdefault(event.execution_id, []).append((block, event))
        later = self.executions
        self.executions = {}
        for execution_id, earlier in events_by_execution.items():
            if execution_id in later:
                raise IllegalTransitionError(
                    f"execution {execution_id.hex()} has events from before its start"
                )
            self._replay_events(execution_id, [*earlier, *self.events.get(execution_id, ())])
        self.executions |= later
        if events:
            self._evict_oldest(max(events[-1][0], self._changed[-1][0] if self._changed else BlockNumber(0)))

    def add_open_attempt(self, block: BlockNumber, started: PhaseStarted) -> None:
        """Record an open attempt read from contract state. Ignored if the execution's start event is already known."""
        if started.execution_id not in self.executions:
            self._attempts_from_state[started] = block
            self.unread[started.execution_id] = self._find_open_attempts(started.execution_id)

    def rewind(self, first_removed: BlockNumber) -> None:
        """Undo all events from block `first_removed` on. Raises RewindError if the change log is not deep enough."""
        if first_removed <= self._pruned_through:
            raise RewindError(f"block {first_removed} is more than {self.rewind_blocks} blocks back")
        self._ended = [entry for entry in self._ended if entry[0] < first_removed]
        # Use a dict as an ordered set, because set iteration order differs between processes.
        changed = {
            started.execution_id: None
            for started, block in self._attempts_from_state.items()
            if block >= first_removed
        }
        self._attempts_from_state = {
            started: block for started, block in self._attempts_from_state.items() if block < first_removed
        }
        while self._changed and self._changed[-1][0] >= first_removed:
            changed[self._changed.pop()[1]] = None
        for execution_id in reversed(changed):
            self._replay_events(
                execution_id,
                [entry for entry in self.events.get(execution_id, ()) if entry[0] < first_removed],
            )

    @property
    def open_attempts(self) -> Iterator[PhaseStarted]:
        """All attempts that are open according to the known events, including those waiting for a trigger."""
        for execution in self.running.values():
            for phase in execution.phases.values():
                if phase.status in OPEN and phase.started is not None:
                    yield phase.started
        for attempts in self.unread.values():
            yield from attempts.values()

    def has_attempt(self, started: PhaseStarted) -> bool:
        """Return True if the given attempt is the latest known attempt of its phase. The attempt may already have
        ended.
        """
        execution = self.executions.get(started.execution_id)
        if execution is not None:
            return execution.phase(started.phase_index).started == started
        return self.unread.get(started.execution_id, {}).get(started.phase_index) == started

    def trigger_data(self, execution_id: ExecutionId, index: PhaseIndex) -> bytes | None:
        """Return the data with which a trigger source activated the phase, or None if no such event is known."""
        data = None
        for _, event in self.events.get(execution_id, ()):
            if isinstance(event, ConditionalTriggerActivated) and event.phase_index == index:
                data = event.data
        return data

    # ── Internals ───────────────────────────────────────────────────────────────────────────────────────

    def _replay_events(self, execution_id: ExecutionId, events: list[BlockEvent]) -> None:
        self.running.pop(execution_id, None)
        self.unread.pop(execution_id, None)
        self._set_events(execution_id, events)
        if events and isinstance(events[0][1], WorkflowExecutionStarted):
            execution = None
            for _, event in events:
                execution = apply_event(execution, event)
            assert execution is not None
            self._store(execution_id, execution, events[-1][0])
            return
        self.executions.pop(execution_id, None)
        if events or any(started.execution_id == execution_id for started in self._attempts_from_state):
            self.unread[execution_id] = self._find_open_attempts(execution_id)
        if not events:
            del self.events[execution_id]

    def _append(self, execution_id: ExecutionId, logged: BlockEvent) -> None:
        events = self.events.get(execution_id, ())
        if isinstance(events, list):
            events.append(logged)
        else:
            self._set_events(execution_id, [*events, logged])

    def _set_events(self, execution_id: ExecutionId, events: Sequence[BlockEvent]) -> None:
        for sequence, sign in ((self.events.get(execution_id), -1), (events, 1)):
            if isinstance(sequence, PackedEvents):
                self._packed_bytes += sign * sequence.size
        self.events[execution_id] = events

    def _store(self, execution_id: ExecutionId, execution: ExecutionState, block: BlockNumber) -> None:
        """Store an execution's state, and compress its events if it has ended. `block` is the block of its latest
        event.
        """
        before = self.executions.get(execution_id)
        if execution.status is ExecutionStatus.RUNNING:
            self.executions[execution_id] = self.running[execution_id] = execution
            return
        if not self._pack_count % EXECUTIONS_PER_DICTIONARY:
            self._dictionary = serialize_events(self.events[execution_id])[:MAX_DICTIONARY_BYTES]
            self._interned = {}
        self._pack_count += 1
        packed = PackedEvents(self.events[execution_id], self._dictionary)
        self._set_events(execution_id, packed)
        self.executions[execution_id] = replace(
            execution,
            workflow_id=self._interned.setdefault(execution.workflow_id, execution.workflow_id),
            initiator=self._interned.setdefault(execution.initiator, execution.initiator),
            phases=PackedPhases(packed),
        )
        if before is None or before.status is ExecutionStatus.RUNNING:
            self.running.pop(execution_id, None)
            insort(self._ended, (block, execution.execution_id))

    def _find_open_attempts(self, execution_id: ExecutionId) -> dict[PhaseIndex, PhaseStarted]:
        seen = {
            started.phase_index: started
            for started in self._attempts_from_state
            if started.execution_id == execution_id
        }
        return open_attempts((event for _, event in self.events.get(execution_id, ())), seen)

    def _evict_oldest(self, newest: BlockNumber) -> None:
        while self._ended and self._ended[0][0] < newest - self.rewind_blocks:
            if len(self._ended) <= self.max_ended and self._packed_bytes <= self.max_packed_bytes:
                return
            _, ended = self._ended.pop(0)
            self._set_events(ended, ())
            del self.executions[ended], self.events[ended]


def open_attempts(
    events: Iterable[ExecutionEvent], before: dict[PhaseIndex, PhaseStarted]
) -> dict[PhaseIndex, PhaseStarted]:
    """Apply `events` to the open attempts in `before`, and return the attempts that are open afterwards.

    All events belong to one execution. They need not begin with the execution's start.
    """
    attempts = dict(before)
    for event in events:
        match event:
            case PhaseStarted(phase_index=index):
                attempts[index] = event
            case ConditionalTriggerActivated(phase_index=index, inputs_hash=inputs) if index in attempts:
                attempts[index] = replace(attempts[index], inputs_hash=inputs, waiting=False)
            case PhaseCompleted() | PhaseFailed() | PhaseTimedOut() | PhaseSkipped():
                attempts.pop(event.phase_index, None)
            case WorkflowCompleted() | WorkflowFailed() | WorkflowCancelled():
                attempts.clear()
            case _:
                pass
    return attempts
