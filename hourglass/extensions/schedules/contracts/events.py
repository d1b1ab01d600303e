"""Finds the events that trigger event schedules and their executions, and restarts those that can have no result."""

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from typing import NamedTuple

from hourglass.chain.block_time import BlockSpan, estimate_span_start_block, first_block_since
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.chain.endpoints.block_ranges import MAX_RANGE, search_in_ranges
from hourglass.chain.executions.results import add_origin_topics, read_final_phases
from hourglass.chain.executions.retries import completed_phases, started_logs_reader
from hourglass.chain.port import Block, Chain, ChainLog, ExecutionView
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError
from hourglass.extensions.schedules.contracts.calls import encode_replace, encode_restart, encode_start
from hourglass.extensions.schedules.contracts.port import (
    CATCH_UP_S,
    EventScan,
    EventSchedule,
    LongEvent,
    Occurrence,
    OccurrenceOutcome,
    Schedules,
    Skip,
    StartedExecution,
    StartOccurrence,
    StartRejection,
)
from hourglass.extensions.schedules.contracts.skips import skips_for_free, was_running_at
from hourglass.reasons import Reason
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber, ExecutionId, TxHash
from hourglass.workflow.schedules.occurrences import next_occurrence_after
from hourglass.workflow.starting_event import (
    EXTENDED_TOPIC_COUNT,
    LOGGED_TOPIC_COUNT,
    MAX_GUARDED_RESULT_AGE_S,
    StartingEvent,
    decode_event_payload,
    hash_if_oversized,
    is_phase_result_log,
    max_start_delay_s,
    upstream_trust_of,
)

MAX_RESULTS = 10_000
"""Size of the cache that maps result events to their workflow and phase."""
MAX_EVENTS_PER_SCAN = 200
"""A scan for one schedule stops once it has found this many events."""
INITIAL_BLOCK_RANGE = 64
"""Initial number of blocks per log request. The range then adapts to the number of events found."""
MINING_MARGIN_S = 1_800
"""Time allowed for a start transaction to wait in the mempool, up to a third of the event's maximum age."""
ALREADY_STARTED = "AlreadyStarted("
PAYLOAD_TOO_LARGE = "PayloadTooLarge("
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
REREAD_SPAN = BlockSpan(16, 4)
"""The latest blocks that the next scan requests again. A lagging node behind the URL may have omitted their logs."""
REUSE_S, REUSE_BLOCKS = MAX_GUARDED_RESULT_AGE_S // 3, 128
"""When a scan requests all blocks again: before an omitted log expires, or leaves the 256 blocks of the overlap."""

TriggerLogs = list[tuple[ChainLog, tuple[bytes, ...]]]
"""Logs that trigger a schedule, each with the topics that the schedule's `start` function needs."""
Simulate = Callable[[bytes], Awaitable[StartOccurrence | StartRejection]]
"""A function that simulates a call to a schedule. It returns the call to send, or the reason why the call fails."""


class _Matches(NamedTuple):
    """The logs of a block range that match a schedule."""

    logs: TriggerLogs
    long_events: list[LongEvent]


@dataclass(slots=True)
class EventRestarts:
    """Prepares restarts for event schedules. Its only state is a cache of data that can be read again from the chain.

    An execution can end without a result because operators were down. Operators also reject an execution that was
    started before its event occurred.
    """

    _events: BoundedCache[ExecutionId, StartingEvent | None] = field(
        default_factory=lambda: BoundedCache(CACHE_SIZE)
    )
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


@dataclass(slots=True)
class LogBasedSchedules(Schedules, ABC):
    """Base implementation of the `port.Schedules` methods that read logs and simulate starts.

    Consecutive scans overlap, because a reorg may replace blocks. Without a reorg, a scan reuses the last one's logs.
    """

    chain: Chain
    _transaction_logs: dict[Address, dict[TxHash, tuple[ChainLog, ...]]] = field(
        default_factory=dict, init=False
    )
    """For each schedule, a cache of all logs of the transactions in which the last scan found events."""
    _blocks: dict[Address, int] = field(default_factory=dict, init=False)
    """For each schedule, the current number of blocks per log request."""
    _scans: BoundedCache[EventSchedule, tuple[BlockNumber, Block, _Matches]] = field(
        default_factory=lambda: BoundedCache(CACHE_SIZE), init=False
    )
    """For each schedule, the first block, the head and the logs of the last scan that reached the head."""
    _restarts: EventRestarts = field(default_factory=EventRestarts, init=False)
    _results: BoundedCache[tuple[bytes, ...], tuple[bytes, ...]] = field(
        default_factory=lambda: BoundedCache(MAX_RESULTS), init=False
    )
    """A cache of the workflow and phase that each result event belongs to.

    The key is the log's contract address and topics. The value is the same topics, followed by the workflow and phase.
    """

    @abstractmethod
    async def simulate(
        self, sender: Address, schedule: Address, data: bytes
    ) -> StartOccurrence | StartRejection:
        """Simulate a call to a schedule, and return the call to send or the reason why it would fail."""

    async def scan_head(self) -> Block:
        """Return the block at which a scan for events ends."""
        return await self.chain.head()

    def followed_logs(
        self, emitter: Address, topics: tuple[bytes | None, ...], first: BlockNumber, last: BlockNumber
    ) -> list[ChainLog] | None:
        """Return the matching logs of the latest blocks if the node already has them, and otherwise None."""
        return None

    async def prepare_payment(
        self, begun: StartedExecution, sender: Address
    ) -> StartOccurrence | StartRejection:
        """Simulate the `pay` call that reimburses a start. Return the call to send or the reason why it would fail."""
        execution = await self.chain.execution(begun.execution_id)
        if execution is None:
            return StartRejection(Reason.UNKNOWN_EXECUTION, "", is_over=True)
        for index in sorted(execution.resolved):
            data = load_contract("EventSchedule").encode_call("pay", begun.execution_id, index)
            found = await self.simulate(sender, begun.schedule, data)
            if not isinstance(found, StartRejection) or found.reason is Reason.SCHEDULE_UNPAID:
                return found
        return StartRejection(
            Reason.NOT_DUE, "NothingOwed()", execution.status is not ExecutionStatus.RUNNING
        )

    async def prepare_start(
        self, occurrence: Occurrence, sender: Address
    ) -> StartOccurrence | StartRejection:
        """Simulate the start or restart of an occurrence. Return the call to send or the reason why it would fail."""
        found = await self._start_or_restart(occurrence, sender)
        if isinstance(found, StartRejection) and found.is_over:
            return found
        if occurrence.event is not None:
            return await self._check_event_age(occurrence) or found
        if (skip := await self._find_skip(occurrence)) is None:
            return found
        detail = f"StillRunning(0x{skip.execution_id.hex()})"
        return StartRejection(Reason.NOT_DUE, detail, is_over=True, skip=skip)

    async def _find_skip(self, occurrence: Occurrence) -> Skip | None:
        timing = await self.timing(occurrence.schedule)
        # The last occurrence needs its transaction, because no later start would end the schedule.
        next_at = next_occurrence_after(timing, occurrence.at) if skips_for_free(timing) else None
        if next_at is None or (before := await self.last_execution(occurrence.schedule)) is None:
            return None
        return (
            Skip(occurrence.at, before, next_at)
            if await was_running_at(self.chain, before, occurrence.at)
            else None
        )

    async def _start_or_restart(
        self, occurrence: Occurrence, sender: Address
    ) -> StartOccurrence | StartRejection:
        simulated = partial(self.simulate, sender, occurrence.schedule)
        found = await simulated(encode_start(occurrence))
        if occurrence.event is None or (isinstance(found, StartRejection) and not found.is_over):
            return found
        if isinstance(found, StartRejection) and found.detail.startswith(PAYLOAD_TOO_LARGE):
            # The first two builds of the schedule hash no data, so they also reject events that a scan lets through.
            return replace(found, reason=Reason.EVENT_TOO_LONG, is_abandoned=True)
        if await self.minimum_event_value(occurrence.schedule) is None:
            return found if isinstance(found, StartRejection) else replace(found, is_paid=False)
        if isinstance(found, StartRejection) and found.detail.startswith(ALREADY_STARTED):
            return await self._restarts.prepare_restart(self.chain, occurrence, simulated)
        return found

    async def _check_event_age(self, occurrence: Occurrence) -> StartRejection | None:
        """Return a rejection if the event is too old to start an execution.

        Operators refuse executions for old events. The check includes the time that the transaction needs to be mined.
        """
        head, block = await self.chain.head(), await self.chain.block(BlockNumber(occurrence.at))
        if block is None:
            raise ChainError(
                Reason.ENDPOINT_LAGS, f"The RPC endpoint does not have block {occurrence.at} yet."
            )
        age_s = head.timestamp - block.timestamp
        limit_s = max_start_delay_s(occurrence.event.topics if occurrence.event else ())
        if age_s <= limit_s - min(MINING_MARGIN_S, limit_s // 3):
            return None
        detail = f"The event in block {block.number} is {age_s} s old; the limit is {limit_s} s."
        return StartRejection(Reason.EVENT_TOO_OLD, detail, is_over=True, is_abandoned=True)

    async def scan_events(self, waiting: Iterable[EventSchedule], since: BlockNumber | None) -> EventScan:
        """Find the events that trigger the given schedules.

        The scan starts at block `since`. If `since` is None, the scan covers the last `CATCH_UP_S` seconds.
        """
        newest = await self.scan_head()
        waiting = tuple(waiting)
        found, long_events = [], []
        through = newest.number
        earliest = await self._catch_up_start_block(newest, waiting) if since is None else since
        for schedule in waiting:
            first = BlockNumber(max(earliest, schedule.since))
            matches, last = await self._scan_trigger_events(schedule, first, newest)
            if last == newest.number:
                self._scans[schedule] = first, newest, matches
            through = min(through, last)
            long_events += matches.long_events
            topics = dict(matches.logs)
            by_transaction: dict[TxHash, list[ChainLog]] = {}
            for log, _ in matches.logs:
                by_transaction.setdefault(log.tx_hash, []).append(log)
            known = self._transaction_logs.get(schedule.address, {})
            self._transaction_logs[schedule.address] = kept = {}
            for tx_hash, wanted in by_transaction.items():
                kept[tx_hash] = all_logs = await self._logs_of_transaction(tx_hash, wanted, known)
                for index, log in enumerate(all_logs):
                    if log in wanted:
                        event = StartingEvent(log.emitter, tx_hash, index, topics[log], log.data)
                        found.append(Occurrence(schedule.address, log.block, event))
        return EventScan(through, tuple(found), earliest, tuple(long_events))

    async def _catch_up_start_block(self, head: Block, waiting: Iterable[EventSchedule]) -> BlockNumber:
        oldest = min((schedule.since for schedule in waiting), default=head.number)
        return await first_block_since(self.chain, head, head.timestamp - CATCH_UP_S, oldest)

    async def started_executions(
        self, waiting: Iterable[EventSchedule], starter: Address
    ) -> tuple[StartedExecution, ...]:
        """Return the executions that `starter` recently started for these schedules, and whether each was paid for."""
        contract, head = load_contract("EventSchedule"), await self.chain.head()
        first, found = await estimate_span_start_block(self.chain, head, BlockSpan(CATCH_UP_S, 2_000)), []
        for schedule in waiting:
            started, paid = [], set()
            for log in await self.logs(schedule.address, (None,), first, head.number):
                match contract.event(list(log.topics), log.data):
                    case "Started", {"executionId": execution_id, "starter": sender} if sender == starter:
                        started.append(ExecutionId(execution_id))
                    case "Paid", {"executionId": execution_id}:
                        paid.add(execution_id)
            found += [
                StartedExecution(schedule.address, started_id, started_id in paid) for started_id in started
            ]
        return tuple(found)

    async def occurrence_outcomes(
        self, schedule: Address, since: BlockNumber
    ) -> tuple[OccurrenceOutcome, ...]:
        """Return the outcomes of a schedule's occurrences from block `since` on, oldest first."""
        return decode_runs(await self.logs(schedule, (None,), since, (await self.chain.head()).number))

    async def _scan_trigger_events(
        self, schedule: EventSchedule, first: BlockNumber, head: Block
    ) -> tuple[_Matches, BlockNumber]:
        """Scan a block range for the events that trigger a schedule.

        Returns the logs and the last scanned block. Logs of one block compare equal even if their transactions differ.

        The scan stops after `MAX_EVENTS_PER_SCAN` events, because anyone can create a schedule for a very busy
        contract. Long events do not count, so that they cannot hold back the events after them.
        """
        is_result_trigger, trust = is_phase_result_log(schedule.topics), upstream_trust_of(schedule.topics)
        wanted = schedule.topics[:1] if is_result_trigger else schedule.topics
        earliest = first
        (found, long_events), first = await self._reuse_last_scan(schedule, earliest, head)
        # A scan that reuses nothing asks the endpoint, because it must find what the watcher's query has omitted.
        is_reusing = first > earliest
        while first <= head.number and len(found) < MAX_EVENTS_PER_SCAN:
            size = self._blocks.get(schedule.address, INITIAL_BLOCK_RANGE)
            last = BlockNumber(min(head.number, first + size - 1))
            logs = self.followed_logs(schedule.emitter, wanted, first, last) if is_reusing else None
            if logs is None:
                logs = await self.logs(schedule.emitter, wanted, first, last)
            self._blocks[schedule.address] = _next_range_size(size, last - first + 1, len(logs))
            first = BlockNumber(last + 1)
            for log in logs:
                if not meets_minimum(schedule.at_least, log):
                    continue
                if (long_event := LongEvent.from_log(log)) is not None:
                    long_events.append(long_event)
                    continue
                if not is_result_trigger:
                    found.append((log, log.topics))
                    continue
                topics = await self._topics_with_origin(log)
                if topics[LOGGED_TOPIC_COUNT:] == schedule.topics[LOGGED_TOPIC_COUNT:EXTENDED_TOPIC_COUNT]:
                    found.append((log, topics + (trust.topics if trust else ())))
            del long_events[:-MAX_EVENTS_PER_SCAN]
        return _Matches(found, long_events), BlockNumber(first - 1)

    async def _reuse_last_scan(
        self, schedule: EventSchedule, first: BlockNumber, head: Block
    ) -> tuple[_Matches, BlockNumber]:
        """Return the last scan's logs from `first` on that need no request, and the first block that needs one."""
        nothing = _Matches([], [])
        start, end, known = self._scans.get(schedule, (first + 1, head, nothing))
        periods = {(block.timestamp // REUSE_S, block.number // REUSE_BLOCKS) for block in (end, head)}
        if start > first or len(periods) > 1:
            return nothing, first
        is_adjacent = {end.hash, end.parent_hash} & {head.hash, head.parent_hash}
        if not is_adjacent and (end.number > head.number or end != await self.chain.block(end.number)):
            return nothing, first
        block_s = (head.timestamp - end.timestamp) / max(1, head.number - end.number)
        unread = BlockNumber(max(first, end.number + 1 - REREAD_SPAN.to_blocks(block_s)))
        logs = [entry for entry in known.logs if first <= entry[0].block < unread]
        return _Matches(logs, [each for each in known.long_events if first <= each.block < unread]), unread

    async def _topics_with_origin(self, result: ChainLog) -> tuple[bytes, ...]:
        cache_key = result.emitter, *result.topics
        known = self._results.get(cache_key) or (await add_origin_topics(self.chain, result)).topics
        if is_phase_result_log(known):
            self._results[cache_key] = known
        return known

    async def _logs_of_transaction(
        self, tx_hash: TxHash, wanted: list[ChainLog], known: Mapping[TxHash, tuple[ChainLog, ...]]
    ) -> tuple[ChainLog, ...]:
        """Return all logs of a transaction.

        Cached logs are used if they include the log `wanted`. The cache avoids one request per event at every new
        block.
        """
        found = known.get(tx_hash, ())
        return found if all(log in found for log in wanted) else await self.chain.transaction_logs(tx_hash)

    async def logs(
        self, emitter: Address, topics: tuple[bytes | None, ...], first: BlockNumber, last: BlockNumber
    ) -> list[ChainLog]:
        """Return the matching logs of a block range of any size, in order."""
        read = partial(self.chain.logs_matching, emitter, topics)
        return [log async for _, page in search_in_ranges(read, first, last) for log in page]


def _next_range_size(size: int, blocks: int, logs: int) -> int:
    """Return the blocks per request after one for `blocks`, which is less than `size` if it ended at the head."""
    if logs >= MAX_EVENTS_PER_SCAN // 4:
        return max(1, blocks // 2)
    return min(max(size, 2 * blocks), MAX_RANGE)


def meets_minimum(at_least: int | None, log: ChainLog) -> bool:
    """Return True if the first word of the log's data reaches a schedule's minimum, or there is no minimum."""
    return not at_least or (
        len(log.data) >= WORD_BYTES and int.from_bytes(log.data[:WORD_BYTES], "big") >= at_least
    )


def decode_runs(logs: Iterable[ChainLog]) -> tuple[OccurrenceOutcome, ...]:
    """Decode a schedule's logs into the outcomes of its occurrences."""
    contract = load_contract("TimedSchedule")
    return tuple(run for log in logs if (run := _decode_run(contract, log)) is not None)


def _decode_run(contract: Contract, log: ChainLog) -> OccurrenceOutcome | None:
    match contract.event(list(log.topics), log.data):
        case "Started", {"occurrence": at, "executionId": execution_id}:
            return OccurrenceOutcome(at, "started", ExecutionId(execution_id))
        case "Skipped", {"occurrence": at, "executionId": execution_id}:
            return OccurrenceOutcome(at, "skipped", ExecutionId(execution_id))
        case "Missed", {"first": first, "before": before}:
            return OccurrenceOutcome(first, "missed", until=before)
        case _:
            return None
