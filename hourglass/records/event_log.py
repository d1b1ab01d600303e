"""Reads the state machine's events, and the timestamps of their blocks."""

from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

from hourglass.chain.endpoints.block_ranges import search_in_ranges
from hourglass.chain.endpoints.one_reading import within_budget
from hourglass.chain.events.execution_events import events_of_execution
from hourglass.chain.port import Block, Chain
from hourglass.chain.reading.scan_cache import forget_scans
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import unknown_name_error
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.execution.events import LoggedEvent, WorkflowExecutionStarted, WorkflowRegistered
from hourglass.workflow.execution.state import ExecutionState, IllegalTransitionError, apply_event
from hourglass.workflow.identifiers import BlockNumber, ChainTime, ExecutionId, WorkflowId

if TYPE_CHECKING:
    from hourglass.records.attempt_events import AttemptEvents

REORG_DEPTH = 64
"""The number of recent blocks that are read again, in case a reorg replaced them.

The value equals two Ethereum epochs, after which a block is usually final.
"""


async def _unknown_execution_count(_block: BlockNumber) -> None:
    """The default execution counter, which returns None for an unknown count."""


@dataclass(slots=True)
class EventLog:
    """The state machine's events that have been read so far, in chain order."""

    chain: Chain
    events: list[LoggedEvent] = field(default_factory=list)
    now: ChainTime = ChainTime(0)
    """Timestamp of the head block at the latest read."""
    count: Callable[[BlockNumber], Awaitable[int | None]] = _unknown_execution_count
    """Returns the number of executions started up to and including a block, or None if unknown."""
    is_complete: bool = False
    """True if `read_latest` found every execution."""
    is_cut_short: bool = False
    """True if `read_latest` stopped at the budget of `one_reading`."""
    earliest_block_read: BlockNumber = BlockNumber(0)
    """The earliest block that `read_latest` has read."""
    _times: dict[BlockNumber, ChainTime] = field(default_factory=dict)
    _last_block_read: BlockNumber | None = None

    async def read(self) -> BlockNumber:
        """Read all events, or on later calls only the new ones, and return the head block number.

        Raises ChainError, including when the events are in an impossible order. The call can be retried after an error.
        """
        head = await self.chain.head()
        await self._read_forward(self.chain.events, await self.chain.start_block(), head)
        return self._validate_events(head)

    async def read_since(self, first: BlockNumber) -> BlockNumber:
        """Read the full history of every execution that has an event at or after block `first`."""
        head = await self.chain.head()
        await self._read_forward(self.chain.events, first, head)
        await self.backfill()
        return self._validate_events(head)

    async def read_execution(self, execution_id: ExecutionId) -> BlockNumber:
        """Read one execution's events, using only a few requests regardless of the execution's age."""
        head = await self.chain.head()
        if self._last_block_read is None:
            self.events = list(await events_of_execution(self.chain, execution_id))
            self._last_block_read = head.number
            self.now = head.timestamp
        else:
            await self._read_forward(partial(self.chain.execution_events, execution_id), head.number, head)
        return self._validate_events(head)

    async def read_latest(
        self, is_enough: Callable[[EventLog], Awaitable[bool]], since: BlockNumber = BlockNumber(0)
    ) -> BlockNumber:
        """Read events backwards from the head block, until `is_enough` returns True or block `since` is reached.

        If block `since` is reached, the executions found so far may have earlier events. Those events are then read
        too. Later calls read only new events.
        """
        head = await self.chain.head()
        if self._last_block_read is not None:
            await self._read_forward(self.chain.events, head.number, head)
            self.events = self._events_excluding(self._missing_start_events())
            return self._validate_events(head)
        deployed = await self.chain.start_block()
        self.now = head.timestamp
        latest_events = list[LoggedEvent]()
        first = max(since, deployed)
        count = await self.count(head.number)
        started = 0
        read = search_in_ranges(self.chain.events, first, head.number, newest_first=True)
        async for start, events in within_budget(read):
            self.earliest_block_read = start
            latest_events = [*events, *latest_events]
            self.events = latest_events
            self.events = self._events_excluding(self._missing_start_events())
            started += sum(isinstance(logged.event, WorkflowExecutionStarted) for logged in events)
            self.is_complete = started == count
            if self.is_complete or (events and await is_enough(self)):
                break
        else:
            self.is_cut_short = self.earliest_block_read > first
            self.is_complete = first == deployed and not self.is_cut_short
            if not (self.is_complete or self.is_cut_short):
                self.events = latest_events
                await self.backfill()
        self._last_block_read = head.number
        return self._validate_events(head)

    async def _read_forward(
        self,
        read: Callable[[BlockNumber, BlockNumber], Awaitable[tuple[LoggedEvent, ...]]],
        first: BlockNumber,
        head: Block,
    ) -> None:
        """Read events from block `first`. On later calls, read only new blocks and those that a reorg may affect."""
        if self._last_block_read is not None:
            first = BlockNumber(max(0, min(self._last_block_read, head.number) - REORG_DEPTH))
        self.rewind_to(first)
        async for _, events in search_in_ranges(read, first, head.number):
            self.events += events
        self._last_block_read = head.number
        self.now = head.timestamp

    async def backfill(self, workflow_id: WorkflowId | None = None) -> None:
        """Complete the log by fetching the earlier events of executions whose start has not been read.

        If `workflow_id` is given, only that workflow's executions are completed. Incomplete executions of other
        workflows are dropped.
        """
        unstarted = self._missing_start_events()
        if workflow_id is not None:
            views = {execution_id: await self.chain.execution(execution_id) for execution_id in unstarted}
            matching = [
                execution_id
                for execution_id, view in views.items()
                if view and view.workflow_id == workflow_id
            ]
            self.drop_executions(views.keys() - matching)
            unstarted = tuple(matching)
        if unstarted:
            histories = [
                logged
                for execution_id in unstarted
                for logged in await events_of_execution(self.chain, execution_id)
            ]
            self.events = sorted(
                [*self._events_excluding(unstarted), *histories],
                key=lambda logged: (logged.block, logged.log_index),
            )

    def _validate_events(self, head: Block) -> BlockNumber:
        """Validate the event sequence and return the head block number. Raises ChainError if the events are
        inconsistent.
        """
        try:
            self.executions()
        except IllegalTransitionError as error:
            forget_scans(self.chain)
            raise ChainError(
                Reason.ENDPOINT_REFUSED,
                f"The endpoint returned inconsistent events: {error}. If a reorg happened during the read, try "
                "again; otherwise the endpoint holds only a part of the chain's history.",
            ) from error
        return head.number

    def _missing_start_events(self) -> tuple[ExecutionId, ...]:
        """Return the executions that have events in the log but no start event."""
        started = {
            logged.event.execution_id
            for logged in self.events
            if isinstance(logged.event, WorkflowExecutionStarted)
        }
        execution_ids = (getattr(logged.event, "execution_id", None) for logged in self.events)
        return tuple(
            dict.fromkeys(
                execution_id
                for execution_id in execution_ids
                if execution_id is not None and execution_id not in started
            )
        )

    def drop_executions(self, executions: Collection[ExecutionId]) -> None:
        """Drop the events of these executions."""
        self.events = self._events_excluding(executions)

    def _events_excluding(self, executions: Collection[ExecutionId]) -> list[LoggedEvent]:
        left_out = frozenset(executions)
        return [
            logged for logged in self.events if getattr(logged.event, "execution_id", None) not in left_out
        ]

    @property
    def first_unsettled_block(self) -> BlockNumber:
        """The first block that a reorg may still replace, as of the latest read."""
        return BlockNumber(max(0, (self._last_block_read or 0) - REORG_DEPTH))

    def rewind_to(self, first_removed: BlockNumber) -> None:
        """Drop the events and cached timestamps from this block on, after a reorg."""
        self.events = [logged for logged in self.events if logged.block < first_removed]
        self._times = {block: time for block, time in self._times.items() if block < first_removed}

    async def block_timestamp(self, block: BlockNumber) -> ChainTime:
        """Return a block's timestamp. Raises ConfigError(UNKNOWN_NAME) if a reorg has removed the block."""
        if block not in self._times:
            header = await self.chain.block(block)
            if header is None:
                raise unknown_name_error(f"Block {block} was removed by a reorg during the read; try again.")
            self._times[block] = header.timestamp
        return self._times[block]

    # ── Executions ────────────────────────────────────────────────────────────────────────────────────

    def executions(self) -> dict[ExecutionId, ExecutionState]:
        """Return each execution's state after applying its events, oldest first. Raises IllegalTransitionError."""
        states: dict[ExecutionId, ExecutionState] = {}
        for event in (logged.event for logged in self.events):
            if not isinstance(event, WorkflowRegistered):
                states[event.execution_id] = apply_event(states.get(event.execution_id), event)
        return states

    def for_executions(self, execution_ids: Collection[ExecutionId]) -> EventLog:
        """Return a new log that contains only the events of the given executions."""
        selected = frozenset(execution_ids)
        selected_events = [
            logged for logged in self.events if getattr(logged.event, "execution_id", None) in selected
        ]
        return EventLog(self.chain, selected_events, self.now, _times=self._times)

    def execution(self, execution_id: ExecutionId) -> ExecutionState:
        """Return the execution's state after applying its events. Raises ConfigError(UNKNOWN_NAME) if it is unknown."""
        states = self.for_executions({execution_id}).executions()
        if not states:
            raise unknown_name_error(f"The chain has no execution 0x{execution_id.hex()}.")
        return states[execution_id]

    async def workflow_of(self, execution: ExecutionState) -> RegisteredWorkflow:
        """Fetch the workflow that the execution runs. Raises ChainError."""
        workflow = await self.chain.workflow(execution.workflow_id)
        assert workflow is not None, "a workflow with an execution is registered"
        return workflow

    def workflow_executions(self, workflow_id: WorkflowId) -> list[ExecutionId]:
        """The executions of one version of a workflow, oldest first."""
        return [
            logged.event.execution_id
            for logged in self.events
            if isinstance(logged.event, WorkflowExecutionStarted) and logged.event.workflow_id == workflow_id
        ]

    def has_registration(self, workflow_id: WorkflowId) -> bool:
        """Return True if the log contains the event that registered this workflow version.

        No execution of the version can be older than that event.
        """
        events = (logged.event for logged in self.events)
        return any(
            isinstance(event, WorkflowRegistered) and event.workflow_id == workflow_id for event in events
        )

    def attempts(self) -> list[AttemptEvents[LoggedEvent]]:
        """Return every phase attempt, ordered by the block in which it started."""
        from hourglass.records.attempt_events import reconstruct_attempts

        return sorted(reconstruct_attempts(self.events), key=lambda attempt: attempt.first.block)
