"""Reads what the contract says happened, and when."""

from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

from hourglass.chain.endpoints.block_ranges import in_ranges, wide_ranges
from hourglass.chain.execution_events import events_of_execution
from hourglass.chain.port import Block, Chain
from hourglass.errors import ChainError, ConfigError
from hourglass.reasons import Reason
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.events import LoggedEvent, WorkflowExecutionStarted, WorkflowRegistered
from hourglass.workflow.execution import ExecutionState, IllegalTransitionError, apply
from hourglass.workflow.identifiers import BlockNumber, ChainTime, ExecutionId, WorkflowId

if TYPE_CHECKING:
    from hourglass.records.attempt_events import AttemptEvents

MAY_BE_REPLACED = 64
"""Blocks that are read again: two epochs, after which Ethereum takes nothing back."""


def _no_progress(done: int, total: int) -> None:
    """Ignores the progress, which nobody watches."""


async def _unknown(_block: BlockNumber) -> None:
    """Gives no count, since nobody has counted."""


@dataclass(slots=True)
class EventLog:
    """A state machine's events in the chain's order, as far as they were read."""

    chain: Chain
    events: list[LoggedEvent] = field(default_factory=list)
    now: ChainTime = ChainTime(0)
    """Timestamp of the newest block when they were read."""
    on_progress: Callable[[int, int], None] = _no_progress
    """The function that is told how many blocks of how many were read."""
    count: Callable[[BlockNumber], Awaitable[int | None]] = _unknown
    """How many executions had started by the end of a block; None: not known."""
    is_whole: bool = False
    """Did `read_latest` find every execution?"""
    looked_back_to: BlockNumber = BlockNumber(0)
    """The earliest block that `read_latest` has read."""
    _times: dict[BlockNumber, ChainTime] = field(default_factory=dict)
    _read_to: BlockNumber | None = None

    async def read(self) -> BlockNumber:
        """Read everything; later calls read what is new. Returns the newest block's number.

        Raises ChainError, also for events that cannot have happened in this order. It may be called again then.
        """
        head = await self.chain.head()
        await self._read_forward(self.chain.events, await self.chain.start_block(), head)
        return self._check(head)

    async def read_since(self, first: BlockNumber) -> BlockNumber:
        """Read all events of the executions in which something has happened since this block."""
        head = await self.chain.head()
        await self._read_forward(self.chain.events, first, head)
        await self.complete()
        return self._check(head)

    async def read_execution(self, execution_id: ExecutionId) -> BlockNumber:
        """Read the events of this execution, in few requests whatever its age."""
        head = await self.chain.head()
        if self._read_to is None:
            self.events = list(await events_of_execution(self.chain, execution_id))
            self._read_to, self.now = head.number, head.timestamp
        else:
            await self._read_forward(partial(self.chain.events_about, execution_id), head.number, head)
        return self._check(head)

    async def read_latest(
        self, is_enough: Callable[["EventLog"], Awaitable[bool]], since: BlockNumber = BlockNumber(0)
    ) -> BlockNumber:
        """Read the newest blocks first, and only until `is_enough` says so of what has started in them.

        It goes no further back than `since`. Of executions in which something has happened from there on it reads
        everything. Later calls read what is new, of executions that are known and of new ones.
        """
        head = await self.chain.head()
        if self._read_to is not None:
            await self._read_forward(self.chain.events, head.number, head)
            self.events = self._without(self._unstarted())
            return self._check(head)
        self.now, found, deployed = head.timestamp, list[LoggedEvent](), await self.chain.start_block()
        first, count, started = max(since, deployed), await self.count(head.number), 0
        read = in_ranges(self.chain.events, first, head.number, newest_first=True, size=wide_ranges())
        async for start, events in read:
            self.looked_back_to, found = start, [*events, *found]
            self.events = found
            self.events = self._without(self._unstarted())
            self.on_progress(head.number - start, head.number + 1 - first)
            started += sum(isinstance(one.event, WorkflowExecutionStarted) for one in events)
            self.is_whole = started == count
            if self.is_whole or (events and await is_enough(self)):
                break
        else:
            self.is_whole = first == deployed
            if not self.is_whole:
                self.events = found
                await self.complete()
        self.on_progress(1, 1)
        self._read_to = head.number
        return self._check(head)

    async def _read_forward(
        self,
        read: Callable[[BlockNumber, BlockNumber], Awaitable[tuple[LoggedEvent, ...]]],
        first: BlockNumber,
        head: Block,
    ) -> None:
        """Read events from this block on, or only those that are new since the latest time."""
        if self._read_to is not None:
            first = BlockNumber(max(0, min(self._read_to, head.number) - MAY_BE_REPLACED))
        self.forget(first)
        async for start, events in in_ranges(read, first, head.number, size=wide_ranges()):
            self.events += events
            self.on_progress(start - first, head.number + 1 - first)
        self.on_progress(1, 1)
        self._read_to, self.now = head.number, head.timestamp

    async def complete(self, workflow_id: WorkflowId | None = None) -> None:
        """Add what happened before the first block that was read, in executions that had started before it.

        With a workflow, those of others are left out.
        """
        unstarted = self._unstarted()
        if workflow_id is not None:
            views = {which: await self.chain.execution(which) for which in unstarted}
            mine = [which for which, view in views.items() if view and view.workflow_id == workflow_id]
            self.leave_out(views.keys() - mine)
            unstarted = tuple(mine)
        if unstarted:
            whole = [one for which in unstarted for one in await events_of_execution(self.chain, which)]
            self.events = sorted(
                [*self._without(unstarted), *whole], key=lambda one: (one.block, one.log_index)
            )

    def _check(self, head: Block) -> BlockNumber:
        """Do all events fit together? Raises ChainError."""
        try:
            self.executions()
        except IllegalTransitionError as error:
            raise ChainError(
                Reason.ENDPOINT_REFUSED,
                f"Its events do not fit together: {error}. If blocks were replaced meanwhile, ask again; otherwise the "
                "endpoint holds only a part of the chain's history.",
            ) from error
        return head.number

    def _unstarted(self) -> tuple[ExecutionId, ...]:
        """Executions whose start is not among the events."""
        started = {
            one.event.execution_id for one in self.events if isinstance(one.event, WorkflowExecutionStarted)
        }
        named = (getattr(one.event, "execution_id", None) for one in self.events)
        return tuple(dict.fromkeys(one for one in named if one is not None and one not in started))

    def leave_out(self, executions: Collection[ExecutionId]) -> None:
        """Drop the events of these executions."""
        self.events = self._without(executions)

    def _without(self, executions: Collection[ExecutionId]) -> list[LoggedEvent]:
        left_out = frozenset(executions)
        return [one for one in self.events if getattr(one.event, "execution_id", None) not in left_out]

    @property
    def settled(self) -> BlockNumber:
        """The first block that may still be replaced, as of the latest `read`."""
        return BlockNumber(max(0, (self._read_to or 0) - MAY_BE_REPLACED))

    def forget(self, first_removed: BlockNumber) -> None:
        """Drop what happened from this block on: the block was replaced."""
        self.events = [one for one in self.events if one.block < first_removed]
        self._times = {block: time for block, time in self._times.items() if block < first_removed}

    async def time_of(self, block: BlockNumber) -> ChainTime:
        """A block's timestamp. Raises ConfigError(UNKNOWN_NAME) if a reorg removed it meanwhile."""
        if block not in self._times:
            found = await self.chain.block(block)
            if found is None:
                raise ConfigError(Reason.UNKNOWN_NAME, f"Block {block} was replaced meanwhile; ask again.")
            self._times[block] = found.timestamp
        return self._times[block]

    # ── Executions ────────────────────────────────────────────────────────────────────────────────────

    def executions(self) -> dict[ExecutionId, ExecutionState]:
        """Each as its events leave it, oldest first. Raises IllegalTransitionError."""
        found: dict[ExecutionId, ExecutionState] = {}
        for event in (one.event for one in self.events):
            if not isinstance(event, WorkflowRegistered):
                found[event.execution_id] = apply(found.get(event.execution_id), event)
        return found

    def for_executions(self, wanted: Collection[ExecutionId]) -> "EventLog":
        """The log with only the events of these executions."""
        those = frozenset(wanted)
        mine = [one for one in self.events if getattr(one.event, "execution_id", None) in those]
        return EventLog(self.chain, mine, self.now, _times=self._times)

    def execution(self, execution_id: ExecutionId) -> ExecutionState:
        """The execution as its events leave it. Raises ConfigError(UNKNOWN_NAME) if the chain does not have it."""
        found = self.for_executions({execution_id}).executions()
        if not found:
            raise ConfigError(Reason.UNKNOWN_NAME, f"The chain has no execution 0x{execution_id.hex()}.")
        return found[execution_id]

    async def workflow_of(self, execution: ExecutionState) -> RegisteredWorkflow:
        """The workflow that it executes. Raises ChainError."""
        found = await self.chain.workflow(execution.workflow_id)
        assert found is not None, "it has an execution"
        return found

    def executions_of(self, workflow_id: WorkflowId) -> list[ExecutionId]:
        """The executions of one version of a workflow, oldest first."""
        return [
            one.event.execution_id
            for one in self.events
            if isinstance(one.event, WorkflowExecutionStarted) and one.event.workflow_id == workflow_id
        ]

    def has_registration(self, workflow_id: WorkflowId) -> bool:
        """Has this version's registration been read? No execution of it is older."""
        events = (one.event for one in self.events)
        return any(isinstance(one, WorkflowRegistered) and one.workflow_id == workflow_id for one in events)

    def attempts(self) -> "list[AttemptEvents[LoggedEvent]]":
        """Every phase attempt, by the block in which it started."""
        from hourglass.records.attempt_events import attempts_in

        return sorted(attempts_in(self.events), key=lambda one: one.first.block)
