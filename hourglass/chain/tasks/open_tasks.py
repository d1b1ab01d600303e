"""Tracks a mailbox's open tasks, with enough history to undo a reorg. Performs no I/O."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from hourglass.workflow.execution.events import MAX_REWIND_BLOCKS
from hourglass.workflow.execution.history import RewindError
from hourglass.workflow.identifiers import (
    Address,
    BlockNumber,
    ChainTime,
    OperatorSetId,
    ReferenceTimestamp,
)

if TYPE_CHECKING:
    pass
from hourglass.chain.tasks.values import TaskHash


@dataclass(frozen=True, slots=True)
class TaskCreated:
    """The event for a new task. The mailbox accepts a result until `deadline`."""

    creator: Address
    task_hash: TaskHash
    operator_set: OperatorSetId
    reference_timestamp: ReferenceTimestamp
    refund_collector: Address
    avs_fee: int
    deadline: ChainTime
    payload: bytes


@dataclass(frozen=True, slots=True)
class TaskVerified:
    """The event emitted when the mailbox accepts a task's result."""

    aggregator: Address
    """The account that submitted the result."""
    task_hash: TaskHash
    operator_set: OperatorSetId
    certificate: bytes
    """The certificate as it was submitted, ABI-encoded."""
    result: bytes


TaskEvent = TaskCreated | TaskVerified


@dataclass(slots=True)
class TaskIndex:
    """An index of a mailbox's tasks, built from its events.

    Finished tasks are dropped once they are safe from reorgs.
    """

    rewind_blocks: int = field(default=MAX_REWIND_BLOCKS, kw_only=True)
    """The maximum reorg depth that can be undone, in blocks."""
    _created: dict[TaskHash, tuple[BlockNumber, TaskCreated]] = field(default_factory=dict)
    _verified: dict[TaskHash, BlockNumber] = field(default_factory=dict)
    _expired: dict[TaskHash, BlockNumber] = field(default_factory=dict)
    """The expired tasks, each with the number of the head block at which its expiry was first noticed."""
    _newest: BlockNumber = BlockNumber(0)
    _pruned_through: BlockNumber = BlockNumber(-1)
    """The highest block whose events have been dropped."""
    has_full_history: bool = True
    """True if all earlier events are known. If False, a task's result may be seen before its creation."""

    def add(self, block: BlockNumber, event: TaskEvent) -> None:
        """Apply one event. Once the history is complete, results for unknown tasks are ignored."""
        self._newest = block
        match event:
            case TaskCreated():
                self._created[event.task_hash] = (block, event)
            case TaskVerified():
                if event.task_hash in self._created or not self.has_full_history:
                    self._verified[event.task_hash] = block

    def add_backfilled(self, events: Sequence[tuple[BlockNumber, TaskEvent]], is_last: bool = False) -> None:
        """Prepend backfilled events, given in chain order. `is_last` marks the end of the backfill."""
        created = {
            event.task_hash: (block, event) for block, event in events if isinstance(event, TaskCreated)
        }
        verified = {event.task_hash: block for block, event in events if isinstance(event, TaskVerified)}
        self._created = created | {key: entry for key, entry in self._created.items() if key not in created}
        self._verified = verified | self._verified
        self._newest = max(self._newest, *(block for block, _ in events), BlockNumber(0))
        if is_last:
            self.has_full_history = True
            self._verified = {key: block for key, block in self._verified.items() if key in self._created}

    def rewind(self, first_removed: BlockNumber) -> None:
        """Undo all events from this block onward. Raises RewindError if the retained history is too short."""
        if first_removed <= self._pruned_through:
            raise RewindError(f"block {first_removed} is more than {self.rewind_blocks} blocks back")
        for task_hash in [key for key, block in self._verified.items() if block >= first_removed]:
            del self._verified[task_hash]
        for task_hash in [key for key, (block, _) in self._created.items() if block >= first_removed]:
            del self._created[task_hash]

    def open_tasks(self, chain_time: ChainTime) -> tuple[TaskCreated, ...]:
        """Return the tasks that have no result and have not expired, in order of creation."""
        self._prune(chain_time)
        return tuple(task for task in self.tasks_without_result if chain_time <= task.deadline)

    @property
    def tasks_without_result(self) -> tuple[TaskCreated, ...]:
        """All tasks without a result, including expired ones, in order of creation."""
        return tuple(task for _, task in self._created.values() if task.task_hash not in self._verified)

    def has_task(self, task_hash: TaskHash) -> bool:
        """Return True if the task is in the index, whether or not it is open."""
        return task_hash in self._created

    def _prune(self, chain_time: ChainTime) -> None:
        settled_by = self._newest - self.rewind_blocks
        # Keep expired tasks for a while: an endpoint may have reported a wrong time, and the next block may show that
        # the task is still open.
        self._expired = {
            task_hash: self._expired.get(task_hash, self._newest)
            for task_hash, (_, task) in self._created.items()
            if chain_time > task.deadline
        }
        ended = self._expired | self._verified
        over = [
            (task_hash, block)
            for task_hash, (block, _) in self._created.items()
            if ended.get(task_hash, self._newest) < settled_by
        ]
        for task_hash, block in over:
            del self._created[task_hash]
            self._pruned_through = max(self._pruned_through, self._verified.pop(task_hash, block))
