"""Finds the executions that a schedule has started for one event: its first, its restarts and its retries."""

from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple

from hourglass.chain.block_time import first_block_since
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.block_ranges import search_in_ranges
from hourglass.chain.executions.authorization import Accounts
from hourglass.chain.executions.miss_causes import read_miss_causes
from hourglass.chain.executions.other_starts import UNSETTLED_BLOCKS, ManualRuns
from hourglass.chain.executions.retries import MAX_RETRIES, as_retry_of, started_logs_reader
from hourglass.chain.port import Chain, ChainLog, ExecutionView
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError
from hourglass.extensions.schedules.contracts.port import Occurrence
from hourglass.reasons import Reason
from hourglass.workflow.definition import RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.execution.events import LoggedEvent, WorkflowRegistered
from hourglass.workflow.execution.recovery import EventRun
from hourglass.workflow.execution.state import (
    ExecutionState,
    ExecutionStatus,
    IllegalTransitionError,
    apply_event,
)
from hourglass.workflow.identifiers import BlockNumber, ExecutionId, PhaseIndex
from hourglass.workflow.starting_event import StartingEvent, decode_event_payload, hash_if_oversized

MAX_PAGES = 50
"""Maximum number of block ranges that one call searches to find an execution that was started before its event."""
CACHE_SIZE = 10_000


class FoundRun(NamedTuple):
    """An execution of an event, as the recovery rule and as the contract see it."""

    run: EventRun
    view: ExecutionView
    version: RegisteredWorkflow


@dataclass(slots=True)
class EventRunReader:
    """Reads events' executions. Its only state is a cache of what can be read from the chain again."""

    manual_runs: ManualRuns = field(default_factory=ManualRuns)
    _events: BoundedCache[ExecutionId, StartingEvent | None] = field(
        default_factory=partial(BoundedCache, CACHE_SIZE)
    )
    _settled_starts: BoundedCache[Occurrence, tuple[BlockNumber, list[ChainLog]]] = field(
        default_factory=partial(BoundedCache, CACHE_SIZE)
    )
    """For each payload, the first block that is not settled, and its starts before that block."""
    _settled_runs: BoundedCache[ExecutionId, FoundRun] = field(
        default_factory=partial(BoundedCache, CACHE_SIZE)
    )
    _searched_to: BoundedCache[Occurrence, BlockNumber] = field(
        default_factory=partial(BoundedCache, CACHE_SIZE)
    )
    """For each event, the block at which an unfinished search for an early execution continues."""

    async def read(self, chain: Chain, accounts: Accounts | None, occurrence: Occurrence) -> list[FoundRun]:
        """Return the executions from the event's block on, in the order in which they replace each other.

        Raises ChainError.
        """
        assert occurrence.event is not None
        head = (await chain.head()).number
        event = occurrence.event
        runs = list[FoundRun]()
        for _ in range(MAX_RETRIES + 1):
            starts = await self._find_starts(
                chain, Occurrence(occurrence.schedule, occurrence.at, event), head
            )
            runs += [await self._read_run(chain, accounts, started, head) for started in starts]
            if not starts or not runs[-1].run.results:
                break
            event = as_retry_of(runs[-1].view.execution_id, occurrence.event)
        return runs

    def forget(self) -> None:
        """Search for starts afresh, because the contract knows one that the endpoint has omitted."""
        self._settled_starts.clear()

    async def find_early_execution(self, chain: Chain, occurrence: Occurrence) -> ExecutionId | None:
        """Search backward for the latest execution that was started for this event before the event occurred.

        An unfinished search returns None too, and continues with the next call. Raises ChainError.
        """
        assert occurrence.event is not None
        read = started_logs_reader(chain, occurrence.schedule, occurrence.event)
        pages = 0
        first = await chain.start_block()
        last = self._searched_to.pop(occurrence, BlockNumber(occurrence.at - 1))
        async for start, logs in search_in_ranges(read, first, last, newest_first=True):
            for log in reversed(logs):
                if await self._is_for_event(chain, log, occurrence.event):
                    return ExecutionId(log.topics[2])
            pages += 1
            if pages == MAX_PAGES:
                self._searched_to[occurrence] = BlockNumber(start - 1)
                break
        return None

    async def _find_starts(self, chain: Chain, payload: Occurrence, head: BlockNumber) -> list[ChainLog]:
        assert payload.event is not None
        first, settled = self._settled_starts.get(payload, (BlockNumber(payload.at), []))
        starts = list(settled)
        read = started_logs_reader(chain, payload.schedule, payload.event)
        async for _, logs in search_in_ranges(read, first, head):
            starts += [log for log in logs if await self._is_for_event(chain, log, payload.event)]
        if (unsettled := BlockNumber(head - UNSETTLED_BLOCKS)) > first:
            self._settled_starts[payload] = unsettled, [log for log in starts if log.block < unsettled]
        return starts

    async def _is_for_event(self, chain: Chain, started: ChainLog, event: StartingEvent) -> bool:
        """Return True if a `Started` log is for exactly this event, and not for another of the same transaction."""
        execution_id = ExecutionId(started.topics[2])
        if execution_id not in self._events:
            view = await _require_execution(chain, execution_id)
            self._events[execution_id] = decode_event_payload(view.payload)
        return self._events[execution_id] == hash_if_oversized(event)

    async def _read_run(
        self, chain: Chain, accounts: Accounts | None, started: ChainLog, head: BlockNumber
    ) -> FoundRun:
        execution_id = ExecutionId(started.topics[2])
        if (known := self._settled_runs.get(execution_id)) is not None:
            return known
        view = await _require_execution(chain, execution_id)
        if (version := await chain.workflow(view.workflow_id)) is None:
            raise ChainError(Reason.ENDPOINT_LAGS, f"The endpoint lacks workflow 0x{view.workflow_id.hex()}.")
        definition = version.definition
        is_sponsored = is_start_reimbursed(started)
        if view.status is ExecutionStatus.RUNNING:
            state = ExecutionState(execution_id, view.workflow_id, view.initiator, view.payload)
            return FoundRun(
                EventRun(state, definition, view.started_at, {}, is_sponsored=is_sponsored), view, version
            )
        state, events = await _read_ended(chain, view, started.block, head)
        causes = await read_miss_causes(chain, definition, events)
        consumers = await _read_consumers(accounts, version) if causes else frozenset()
        found_run = FoundRun(
            EventRun(state, definition, view.started_at, causes, consumers, is_sponsored), view, version
        )
        # An execution that missed nothing is not asked for again.
        if causes and events[-1].block < head - UNSETTLED_BLOCKS:
            self._settled_runs[execution_id] = found_run
        return found_run


async def read_ended_run(chain: Chain, view: ExecutionView, definition: WorkflowDefinition) -> EventRun:
    """Return an ended execution of any schedule, without its consumers. Raises ChainError."""
    head = await chain.head()
    state, events = await _read_ended(
        chain, view, await first_block_since(chain, head, view.started_at), head.number
    )
    return EventRun(state, definition, view.started_at, await read_miss_causes(chain, definition, events))


async def _require_execution(chain: Chain, execution_id: ExecutionId) -> ExecutionView:
    if (view := await chain.execution(execution_id)) is None:
        raise ChainError(Reason.ENDPOINT_LAGS, f"The endpoint lacks execution 0x{execution_id.hex()}.")
    return view


async def _read_ended(
    chain: Chain, view: ExecutionView, first: BlockNumber, last: BlockNumber
) -> tuple[ExecutionState, list[LoggedEvent]]:
    """Return an ended execution's state and events. Raises ChainError if the endpoint omits some."""
    state = None
    events = list[LoggedEvent]()
    lacks_events = ChainError(
        Reason.ENDPOINT_LAGS, f"The endpoint lacks events of execution 0x{view.execution_id.hex()}."
    )
    async for _, page in search_in_ranges(partial(chain.execution_events, view.execution_id), first, last):
        for logged in page:
            assert not isinstance(logged.event, WorkflowRegistered)
            try:
                state = apply_event(state, logged.event)
            except IllegalTransitionError as error:
                raise lacks_events from error
        events += page
        if state is not None and state.status is view.status and all(map(state.is_resolved, view.resolved)):
            return state, events
    raise lacks_events


async def _read_consumers(accounts: Accounts | None, version: RegisteredWorkflow) -> frozenset[PhaseIndex]:
    if accounts is None:
        return frozenset()
    phases = [(version.workflow_id, PhaseIndex(index)) for index in range(len(version.definition.phases))]
    consumed = *await accounts.read_named_consumers(phases), *await accounts.find_remotely_consumed(phases)
    return frozenset(index for _, index in consumed)


def is_start_reimbursed(started: ChainLog) -> bool:
    """Return True if the schedule paid for a start, which it does only for its owner and listed aggregators."""
    match load_contract("EventSchedule").event(list(started.topics), started.data):
        case _, {"spent": spent}:
            return bool(spent)
        case _:
            return False
