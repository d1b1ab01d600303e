"""Starts a new execution for an event whose latest execution can no longer produce a result.

An execution can end without a result because operators were down. Operators also reject an execution that was started
before its event occurred.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field, replace

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.block_ranges import search_in_ranges
from hourglass.chain.executions.results import read_final_phases
from hourglass.chain.executions.retries import completed_phases, started_logs_reader
from hourglass.chain.port import Chain, ChainLog, ExecutionView
from hourglass.common.bounded_cache import BoundedCache
from hourglass.extensions.schedules.contracts.calls import encode_replace, encode_restart
from hourglass.extensions.schedules.contracts.port import Occurrence, StartOccurrence, StartRejection
from hourglass.reasons import Reason
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import BlockNumber, ExecutionId
from hourglass.workflow.starting_event import StartingEvent, decode_event_payload, hash_if_oversized

MAX_PAID_STARTS = 3
"""Maximum number of executions per event that a schedule pays for.

Executions that started before the event do not count, because operators reject them.
"""
INITIAL_BACKOFF_S = 60
"""Minimum seconds before an event's execution is restarted, counted from the start of the first paid execution.

The delay grows tenfold with each restart.
"""
MAX_PAGES = 50
"""Maximum number of block ranges that one call searches to find an execution that was started before its event."""
CACHE_SIZE = 10_000

Simulate = Callable[[bytes], Awaitable[StartOccurrence | StartRejection]]
"""A function that simulates a call to a schedule. It returns the call to send, or the reason why the call fails."""


@dataclass(slots=True)
class EventRestarts:
    """Prepares restarts for event schedules. Its only state is a cache of data that can be read again from the
    chain."""

    _events: BoundedCache[ExecutionId, StartingEvent | None] = field(
        default_factory=lambda: BoundedCache(CACHE_SIZE)
    )
    """The event that triggered each execution."""
    _searched_to: BoundedCache[Occurrence, BlockNumber] = field(
        default_factory=lambda: BoundedCache(CACHE_SIZE)
    )
    """For each event, the block at which an unfinished backward search continues.

    The search looks for an execution that was started before the event occurred.
    """

    async def prepare_restart(
        self, chain: Chain, occurrence: Occurrence, simulated: Simulate
    ) -> StartOccurrence | StartRejection:
        """Prepare a restart for an event that already has an execution, or return the reason not to. Raises
        `ChainError`.
        """
        already_started = StartRejection(Reason.CALL_REFUSED, "AlreadyStarted()", is_over=True)
        pending = replace(already_started, may_restart=True)
        starts = await self._starts_since_event(chain, occurrence)
        latest = (
            ExecutionId(starts[-1].topics[2])
            if starts
            else await self._find_execution_before_event(chain, occurrence)
        )
        execution = None if latest is None else await chain.execution(latest)
        if execution is None:
            return pending
        is_early, paid = not starts, sum(map(_is_start_reimbursed, starts))
        is_running = execution.status is ExecutionStatus.RUNNING
        has_failed = execution.status is ExecutionStatus.FAILED
        if paid >= MAX_PAID_STARTS or not (is_running or await _should_restart(chain, execution, is_early)):
            return replace(already_started, may_restart=is_running, is_abandoned=has_failed)
        if paid and execution.as_of < execution.started_at + INITIAL_BACKOFF_S * 10 ** (paid - 1):
            return pending
        # A running execution may be past its deadline: aggregators time out third parties' executions last.
        ready = await simulated(encode_restart(execution.execution_id))
        if has_failed and isinstance(ready, StartRejection) and await completed_phases(chain, execution):
            return replace(ready, is_abandoned=ready.is_over)
        if isinstance(ready, StartOccurrence):
            return replace(ready, restarted=execution.execution_id)
        if not is_running:
            return ready
        if is_early or (not _is_start_reimbursed(starts[-1]) and await _has_stream(chain, execution)):
            # Schedules of earlier releases revert here, and are restarted once the execution has failed.
            ready = await simulated(encode_replace(execution.execution_id))
            if isinstance(ready, StartOccurrence) or ready.reason is Reason.SCHEDULE_UNPAID:
                return ready
        return pending

    async def _starts_since_event(self, chain: Chain, occurrence: Occurrence) -> list[ChainLog]:
        """Return the schedule's `Started` logs for the event, from the event's block on."""
        assert occurrence.event is not None
        read, head = (
            started_logs_reader(chain, occurrence.schedule, occurrence.event),
            (await chain.head()).number,
        )
        found: list[ChainLog] = []
        async for _, logs in search_in_ranges(read, BlockNumber(occurrence.at), head):
            found += [log for log in logs if await self._matches_occurrence(chain, log, occurrence)]
        return found

    async def _find_execution_before_event(self, chain: Chain, occurrence: Occurrence) -> ExecutionId | None:
        """Search backward for an execution that was started for this event before the event occurred.

        Returns the latest such execution, or None. An unfinished search also returns None, and continues on the next
        call.
        """
        assert occurrence.event is not None
        read, pages = started_logs_reader(chain, occurrence.schedule, occurrence.event), 0
        first = await chain.start_block()
        last = self._searched_to.pop(occurrence, BlockNumber(occurrence.at - 1))
        async for start, logs in search_in_ranges(read, first, last, newest_first=True):
            for log in reversed(logs):
                if await self._matches_occurrence(chain, log, occurrence):
                    return ExecutionId(log.topics[2])
            pages += 1
            if pages == MAX_PAGES:
                self._searched_to[occurrence] = BlockNumber(start - 1)
                break
        return None

    async def _matches_occurrence(self, chain: Chain, started: ChainLog, occurrence: Occurrence) -> bool:
        """Return True if the `Started` log refers to exactly this event, and not to another event in the same
        transaction.
        """
        execution_id, event = ExecutionId(started.topics[2]), occurrence.event
        assert event is not None
        if execution_id not in self._events:
            execution = await chain.execution(execution_id)
            if execution is None:
                return False
            self._events[execution_id] = decode_event_payload(execution.payload)
        return self._events[execution_id] == hash_if_oversized(event)


async def _has_stream(chain: Chain, execution: ExecutionView) -> bool:
    """Return True if the execution's workflow has a stream phase.

    Operators refuse to run a stream if a third party triggered the schedule. Such an execution may therefore need a
    restart.
    """
    workflow = await chain.workflow(execution.workflow_id)
    return workflow is not None and any(phase.is_stream for phase in workflow.definition.phases)


async def _should_restart(chain: Chain, ended: ExecutionView, is_early: bool) -> bool:
    """Return True if an event's ended execution should be replaced by a new execution.

    A failed execution is replaced, and a cancelled execution is not. A completed execution is replaced in two cases:

    - The execution was started before its event occurred (`is_early`).
    - A phase timed out, and no phase has a result.
    """
    if ended.status is not ExecutionStatus.COMPLETED:
        return ended.status is ExecutionStatus.FAILED
    if is_early:
        return True
    # With `on_failure="continue"`, an execution completes even if operators were down, so look for a timed-out phase. A
    # skipped phase is a valid outcome.
    statuses = {phase.status for phase in (await read_final_phases(chain, ended)).values()}
    return PhaseStatus.TIMED_OUT in statuses and PhaseStatus.COMPLETED not in statuses


def _is_start_reimbursed(started: ChainLog) -> bool:
    """Return True if the schedule paid for this start. Only paid starts count toward `MAX_PAID_STARTS`."""
    match load_contract("EventSchedule").event(list(started.topics), started.data):
        case _, {"spent": spent}:
            return bool(spent)
        case _:
            return False
