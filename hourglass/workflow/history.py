"""All executions of one state machine, with enough memory to take back what a reorg removed.

It grows both ways: by new events, and by earlier ones, read while the new ones are followed already. Of an execution
whose start has not been read it knows which attempts are open, and no more.
"""

import pickle
import zlib
from bisect import insort
from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import lru_cache
from typing import Any, overload

from hourglass.workflow.events import (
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
from hourglass.workflow.execution import (
    OPEN,
    ExecutionState,
    ExecutionStatus,
    IllegalTransitionError,
    PhaseState,
    apply,
)
from hourglass.workflow.identifiers import BlockNumber, ExecutionId, PhaseIndex, WorkflowId

FAST = 1
"""Higher levels of compression save next to nothing."""
WINDOW_BITS, MEMORY_LEVEL = 14, 7
"""Compression refers 16 kB back. To allocate more would take longer than to compress."""
LATEST = 8
"""Executions that stay unpacked for the next question: mostly it is about the same one."""

Logged = tuple[BlockNumber, ExecutionEvent]


class PackedEvents(Sequence[Logged]):
    """Events in their order, each with its block.

    `like`: the `plain` form of similar ones. What both have, such as addresses, takes no memory again.
    """

    __slots__ = ("_data", "_like")

    def __init__(self, events: Iterable[Logged], like: bytes = b"") -> None:
        packer = zlib.compressobj(FAST, zlib.DEFLATED, WINDOW_BITS, MEMORY_LEVEL, zdict=like)
        self._data = packer.compress(plain(events)) + packer.flush()
        self._like = like

    @property
    def size(self) -> int:
        """The size in memory, in bytes."""
        return len(self._data)

    def _unpacked(self) -> tuple[Logged, ...]:
        return _unpack(self._data, self._like)

    @property
    def phases(self) -> Mapping[PhaseIndex, PhaseState]:
        """The execution's phases, as the events leave them."""
        return _fold(self._data, self._like)

    @overload
    def __getitem__(self, index: int) -> Logged: ...
    @overload
    def __getitem__(self, index: slice) -> Sequence[Logged]: ...
    def __getitem__(self, index: int | slice) -> Logged | Sequence[Logged]:
        return self._unpacked()[index]

    def __iter__(self) -> Iterator[Logged]:
        return iter(self._unpacked())

    def __len__(self) -> int:
        return len(self._unpacked())

    def __eq__(self, other: object) -> bool:
        return isinstance(other, PackedEvents) and self._unpacked() == other._unpacked()

    __hash__ = None  # type: ignore[assignment]


def plain(events: Iterable[Logged]) -> bytes:
    """The events as bytes that are not compressed."""
    # Frozen dataclasses with slots pickle themselves much more slowly.
    rows = [
        (block, type(event), [getattr(event, name) for name in event.__slots__]) for block, event in events
    ]
    return pickle.dumps(rows, pickle.HIGHEST_PROTOCOL)


@lru_cache(LATEST)
def _unpack(data: bytes, like: bytes) -> tuple[Logged, ...]:
    # The data never leaves this process, so nobody else can have written it.
    rows = pickle.loads(zlib.decompressobj(zdict=like).decompress(data))
    return tuple([(block, kind(*values)) for block, kind, values in rows])


@lru_cache(LATEST)
def _fold(data: bytes, like: bytes) -> Mapping[PhaseIndex, PhaseState]:
    execution: ExecutionState | None = None
    for _, event in _unpack(data, like):
        execution = apply(execution, event)
    return {} if execution is None else execution.phases


class PackedPhases(Mapping[PhaseIndex, PhaseState]):
    """The phases of an execution, as its packed events leave them."""

    __slots__ = ("_events",)

    def __init__(self, events: PackedEvents) -> None:
        self._events = events

    def __getitem__(self, index: PhaseIndex) -> PhaseState:
        return self._events.phases[index]

    def __iter__(self) -> Iterator[PhaseIndex]:
        return iter(self._events.phases)

    def __len__(self) -> int:
        return len(self._events.phases)


SIMILAR = 1_000
"""Executions that are packed like the same earlier one."""
MAX_LIKE_BYTES = 2**WINDOW_BITS
"""Compression refers no further back."""


class RewindError(ValueError):
    """A reorg reaches further back than is remembered."""


@dataclass(slots=True)
class History:
    """The fold over every execution, and which of them changed in the latest `rewind_blocks`."""

    executions: dict[ExecutionId, ExecutionState] = field(default_factory=dict)
    """The executions, in the order of their starts."""
    running: dict[ExecutionId, ExecutionState] = field(default_factory=dict)
    """The executions that still run: all that anybody has to look at after each block."""
    events: dict[ExecutionId, Sequence[Logged]] = field(default_factory=dict)
    """What each was folded from, in order, for whoever wants to know when. Packed once it has ended."""
    most_ended: float = float("inf")
    """How many of the latest ended executions are kept, besides those that a reorg may bring back."""
    most_bytes: float = float("inf")
    """The size of the packed events that are kept, with the same exception."""
    names: dict[WorkflowId, str] = field(default_factory=dict)
    """The names of workflows. A reorg takes none back: an id names its workflow for ever."""
    is_whole: bool = True
    """Is all that came before known? Otherwise there may be events of executions whose start has not been read."""
    unread: dict[ExecutionId, dict[PhaseIndex, PhaseStarted]] = field(default_factory=dict)
    """Executions whose start has not been read, with their open attempts."""
    rewind_blocks: int = field(default=MAX_REWIND_BLOCKS, kw_only=True)
    """The depth of reorgs that can be undone."""
    _seen: dict[PhaseStarted, BlockNumber] = field(default_factory=dict)
    """Attempts that the contract said are open, and where they started."""
    _changed: deque[tuple[BlockNumber, ExecutionId]] = field(default_factory=deque)
    _forgotten_through: BlockNumber = BlockNumber(-1)
    _ended: list[tuple[BlockNumber, ExecutionId]] = field(default_factory=list)
    """The ended executions in order, each with the block in which it ended."""
    _packed: int = 0
    """How often events were packed."""
    _packed_bytes: int = 0
    _like: bytes = b""
    """An execution that has ended lately, and that most others resemble."""
    _shared: dict[Any, Any] = field(default_factory=dict)
    """Ids that many executions have, each once in memory."""

    def add(self, block: BlockNumber, event: WorkflowEvent) -> None:
        """One more event, the newest. Raises IllegalTransitionError for one that cannot follow."""
        if isinstance(event, WorkflowRegistered):
            self.names[event.workflow_id] = event.name
            return
        which = event.execution_id
        before = self.executions.get(which)
        if before is None and not (self.is_whole or isinstance(event, WorkflowExecutionStarted)):
            self._append(which, (block, event))
            self.unread[which] = self._open_in(which)
        else:
            after = apply(before, event)
            self._append(which, (block, event))
            self._store(which, after, block)
        self._changed.append((block, which))
        while self._changed[0][0] < block - self.rewind_blocks:
            self._forgotten_through = self._changed.popleft()[0]
        self._forget_oldest(block)

    def add_earlier(self, events: Sequence[tuple[BlockNumber, WorkflowEvent]]) -> None:
        """What happened right before all that is known, in order. Raises IllegalTransitionError if it cannot have."""
        found: dict[ExecutionId, list[Logged]] = {}
        for block, event in events:
            if isinstance(event, WorkflowRegistered):
                self.names.setdefault(event.workflow_id, event.name)
            else:
                found.setdefault(event.execution_id, []).append((block, event))
        later, self.executions = self.executions, {}
        for which, earlier in found.items():
            if which in later:
                raise IllegalTransitionError(f"execution {which.hex()} has events from before its start")
            self._fold(which, [*earlier, *self.events.get(which, ())])
        self.executions |= later
        if events:
            self._forget_oldest(max(events[-1][0], self._changed[-1][0] if self._changed else BlockNumber(0)))

    def add_open(self, block: BlockNumber, started: PhaseStarted) -> None:
        """An attempt that the contract has open, and that started in this block. Events that are known say more."""
        if started.execution_id not in self.executions:
            self._seen[started] = block
            self.unread[started.execution_id] = self._open_in(started.execution_id)

    def rewind(self, first_removed: BlockNumber) -> None:
        """Forget everything from this block on. Raises RewindError if that is further back than is kept."""
        if first_removed <= self._forgotten_through:
            raise RewindError(f"block {first_removed} is more than {self.rewind_blocks} blocks back")
        self._ended = [one for one in self._ended if one[0] < first_removed]
        # A dictionary, since sets have an order of their own in every process.
        changed = {one.execution_id: None for one, block in self._seen.items() if block >= first_removed}
        self._seen = {one: block for one, block in self._seen.items() if block < first_removed}
        while self._changed and self._changed[-1][0] >= first_removed:
            changed[self._changed.pop()[1]] = None
        for which in reversed(changed):
            self._fold(which, [one for one in self.events.get(which, ()) if one[0] < first_removed])

    @property
    def open_attempts(self) -> Iterator[PhaseStarted]:
        """Every phase attempt that the chain has open, as far as events tell, with its gate open or closed."""
        for execution in self.running.values():
            for phase in execution.phases.values():
                if phase.status in OPEN and phase.started is not None:
                    yield phase.started
        for attempts in self.unread.values():
            yield from attempts.values()

    def knows(self, started: PhaseStarted) -> bool:
        """Does this attempt stand, open or over?"""
        execution = self.executions.get(started.execution_id)
        if execution is not None:
            return execution.phase(started.phase_index).started == started
        return self.unread.get(started.execution_id, {}).get(started.phase_index) == started

    def trigger_data(self, execution_id: ExecutionId, index: PhaseIndex) -> bytes | None:
        """What a source has opened the phase's gate with; None if no event that is known tells."""
        found = None
        for _, event in self.events.get(execution_id, ()):
            if isinstance(event, ConditionalTriggerActivated) and event.phase_index == index:
                found = event.data
        return found

    # ── How ───────────────────────────────────────────────────────────────────────────────────────────

    def _fold(self, which: ExecutionId, events: list[Logged]) -> None:
        """Make the execution's state anew from all of its events that are known."""
        self.running.pop(which, None)
        self.unread.pop(which, None)
        self._set_events(which, events)
        if events and isinstance(events[0][1], WorkflowExecutionStarted):
            execution = None
            for _, event in events:
                execution = apply(execution, event)
            assert execution is not None
            self._store(which, execution, events[-1][0])
            return
        self.executions.pop(which, None)
        if events or any(one.execution_id == which for one in self._seen):
            self.unread[which] = self._open_in(which)
        if not events:
            del self.events[which]

    def _append(self, which: ExecutionId, logged: Logged) -> None:
        events = self.events.get(which, ())
        if isinstance(events, list):
            events.append(logged)
        else:
            self._set_events(which, [*events, logged])

    def _set_events(self, which: ExecutionId, events: Sequence[Logged]) -> None:
        for one, sign in ((self.events.get(which), -1), (events, 1)):
            if isinstance(one, PackedEvents):
                self._packed_bytes += sign * one.size
        self.events[which] = events

    def _store(self, which: ExecutionId, execution: ExecutionState, block: BlockNumber) -> None:
        """Store an execution with all its events. `block`: that of the latest event."""
        before = self.executions.get(which)
        if execution.status is ExecutionStatus.RUNNING:
            self.executions[which] = self.running[which] = execution
            return
        if not self._packed % SIMILAR:
            self._like, self._shared = plain(self.events[which])[:MAX_LIKE_BYTES], {}
        self._packed += 1
        packed = PackedEvents(self.events[which], self._like)
        self._set_events(which, packed)
        self.executions[which] = replace(
            execution,
            workflow_id=self._shared.setdefault(execution.workflow_id, execution.workflow_id),
            initiator=self._shared.setdefault(execution.initiator, execution.initiator),
            phases=PackedPhases(packed),
        )
        if before is None or before.status is ExecutionStatus.RUNNING:
            self.running.pop(which, None)
            insort(self._ended, (block, execution.execution_id))

    def _open_in(self, which: ExecutionId) -> dict[PhaseIndex, PhaseStarted]:
        seen = {one.phase_index: one for one in self._seen if one.execution_id == which}
        return open_attempts((event for _, event in self.events.get(which, ())), seen)

    def _forget_oldest(self, newest: BlockNumber) -> None:
        while self._ended and self._ended[0][0] < newest - self.rewind_blocks:
            if len(self._ended) <= self.most_ended and self._packed_bytes <= self.most_bytes:
                return
            _, ended = self._ended.pop(0)
            self._set_events(ended, ())
            del self.executions[ended], self.events[ended]


def open_attempts(
    events: Iterable[ExecutionEvent], before: dict[PhaseIndex, PhaseStarted]
) -> dict[PhaseIndex, PhaseStarted]:
    """The attempts that are open after these events of one execution, which may begin anywhere. `before`: at first."""
    found = dict(before)
    for event in events:
        match event:
            case PhaseStarted(phase_index=index):
                found[index] = event
            case ConditionalTriggerActivated(phase_index=index, inputs_hash=inputs) if index in found:
                found[index] = replace(found[index], inputs_hash=inputs, waiting=False)
            case PhaseCompleted() | PhaseFailed() | PhaseTimedOut() | PhaseSkipped():
                found.pop(event.phase_index, None)
            case WorkflowCompleted() | WorkflowFailed() | WorkflowCancelled():
                found.clear()
            case _:
                pass
    return found
