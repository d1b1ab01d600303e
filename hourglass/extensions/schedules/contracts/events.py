"""Finds the events that trigger event schedules, and prepares the starts of all schedules."""

from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from typing import NamedTuple

from hourglass.chain.block_time import BlockSpan, estimate_span_start_block, first_block_since
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.chain.endpoints.block_ranges import MAX_RANGE, search_in_ranges
from hourglass.chain.executions.authorization import Accounts, Authorization
from hourglass.chain.executions.results import add_origin_topics
from hourglass.chain.port import Block, Chain, ChainLog
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError
from hourglass.extensions.schedules.contracts.calls import encode_start
from hourglass.extensions.schedules.contracts.event_runs import EventRunReader
from hourglass.extensions.schedules.contracts.event_starts import EventStart
from hourglass.extensions.schedules.contracts.past_events import catch_up_ages_s, read_past_starts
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
from hourglass.extensions.schedules.contracts.skips import awaits_timeout, skips_for_free, was_running_at
from hourglass.reasons import Reason
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber, ExecutionId, TxHash
from hourglass.workflow.schedules.occurrences import next_occurrence_after
from hourglass.workflow.schedules.terms import Overlap, ScheduleKind
from hourglass.workflow.starting_event import (
    EXTENDED_TOPIC_COUNT,
    LOGGED_TOPIC_COUNT,
    MAX_GUARDED_RESULT_AGE_S,
    StartingEvent,
    is_phase_result_log,
    upstream_trust_of,
)

MAX_RESULTS = 10_000
"""Size of the cache that maps result events to their workflow and phase."""
MAX_EVENTS_PER_SCAN = 200
"""A scan for one schedule stops once it has found this many events."""
INITIAL_BLOCK_RANGE = 64
"""Initial number of blocks per log request. The range then adapts to the number of events found."""
ALREADY_STARTED = "AlreadyStarted("
PAYLOAD_TOO_LARGE = "PayloadTooLarge("
CACHE_SIZE = 10_000
REREAD_SPAN = BlockSpan(16, 4)
"""The latest blocks that the next scan requests again. A lagging node behind the URL may have omitted their logs."""
REUSE_S = MAX_GUARDED_RESULT_AGE_S // 3
"""The chain time after which a scan requests all blocks again, so that it finds an omitted log before that expires."""
REUSE_BLOCKS = 128
"""The same period in blocks, so that the scan finds the log before it leaves the 256 blocks of the overlap."""

TriggerLogs = list[tuple[ChainLog, tuple[bytes, ...]]]
"""Logs that trigger a schedule, each with the topics that the schedule's `start` function needs."""


class _Matches(NamedTuple):
    """The logs of a block range that match a schedule."""

    logs: TriggerLogs
    long_events: list[LongEvent]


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
    _runs: EventRunReader = field(default_factory=EventRunReader, init=False)
    _workflows: BoundedCache[Address, tuple[Address, str]] = field(
        default_factory=lambda: BoundedCache(CACHE_SIZE), init=False
    )
    """The creator and the name of each event schedule's workflow."""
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
            simulated = await self.simulate(sender, begun.schedule, data)
            if not isinstance(simulated, StartRejection) or simulated.reason is Reason.SCHEDULE_UNPAID:
                return simulated
        return StartRejection(
            Reason.NOT_DUE, "NothingOwed()", execution.status is not ExecutionStatus.RUNNING
        )

    async def prepare_start(
        self, occurrence: Occurrence, sender: Address, accounts: Accounts | None = None
    ) -> StartOccurrence | StartRejection:
        """Simulate the start or restart of an occurrence. Return the call to send or the reason why it would fail."""
        if occurrence.event is not None:
            return await self._prepare_event_start(occurrence, sender, accounts)
        simulated = await self.simulate(sender, occurrence.schedule, encode_start(occurrence))
        if isinstance(simulated, StartRejection) and simulated.is_over:
            return simulated
        return await self._check_overlap(occurrence, accounts) or simulated

    async def _check_overlap(
        self, occurrence: Occurrence, accounts: Accounts | None
    ) -> StartRejection | None:
        """Return a rejection if the previous execution makes a timer's start needless, or must not be timed out."""
        timing = await self.timing(occurrence.schedule)
        last = None if timing.overlap is Overlap.START else await self.last_execution(occurrence.schedule)
        if last is None or (before := await self.chain.execution(last)) is None:
            return None
        waiting = StartRejection(Reason.NOT_DUE, f"StillRunning(0x{last.hex()})")
        # The last occurrence needs its transaction, because no later start would end the schedule.
        next_at = next_occurrence_after(timing, occurrence.at) if skips_for_free(timing) else None
        skipped = (
            None
            if next_at is None
            else replace(waiting, is_over=True, skip=Skip(occurrence.at, last, next_at))
        )
        if skipped and await was_running_at(self.chain, before, occurrence.at):
            return skipped
        if await awaits_timeout(Authorization(self.chain, accounts), before):
            return skipped or waiting
        return None

    async def _prepare_event_start(
        self, occurrence: Occurrence, sender: Address, accounts: Accounts | None
    ) -> StartOccurrence | StartRejection:
        schedule = occurrence.schedule
        simulate = partial(self.simulate, sender, schedule)
        read_version = partial(self._latest_version, schedule)
        start = EventStart(self.chain, accounts, self._runs, occurrence, simulate, read_version)
        simulated = await simulate(encode_start(occurrence))
        if isinstance(simulated, StartRejection) and not simulated.is_over:
            return await start.check_first(simulated)
        if isinstance(simulated, StartRejection) and simulated.detail.startswith(PAYLOAD_TOO_LARGE):
            # The first two builds of the schedule hash no data, so they also reject events that a scan lets through.
            return replace(simulated, reason=Reason.EVENT_TOO_LONG, is_abandoned=True)
        is_first_release = await self.minimum_event_value(schedule) is None
        if isinstance(simulated, StartOccurrence):
            return await start.check_first(
                replace(simulated, is_paid=simulated.is_paid and not is_first_release)
            )
        if is_first_release or not simulated.detail.startswith(ALREADY_STARTED):
            return simulated
        return await start.prepare_next()

    async def _latest_version(self, schedule: Address) -> RegisteredWorkflow | None:
        if schedule not in self._workflows:
            for overview in await self.read_overviews([schedule], ScheduleKind.EVENT):
                self._workflows[schedule] = overview.creator, overview.workflow
        if (workflow := self._workflows.get(schedule)) is None:
            raise ChainError(Reason.ENDPOINT_LAGS, f"The RPC endpoint does not have schedule {schedule} yet.")
        return await self.chain.latest_workflow(*workflow)

    async def scan_past_events(
        self, schedule: EventSchedule, before: BlockNumber
    ) -> AsyncIterator[Occurrence]:
        """Yield the events before a block that may still need an execution, oldest first."""
        if before <= schedule.since or (version := await self._latest_version(schedule.address)) is None:
            return
        head = await self.chain.head()
        last = BlockNumber(before - 1)
        unstarted_from, first = [
            await first_block_since(self.chain, head, head.timestamp - age_s, schedule.since)
            for age_s in catch_up_ages_s(version.definition, schedule.topics)
        ]
        read = partial(self.chain.logs_matching, schedule.emitter, _wanted_topics(schedule))
        starts = None
        async for _, logs in search_in_ranges(read, first, last):
            for transaction, triggers in _by_transaction((await self._match(schedule, logs)).logs).items():
                starts = starts or await read_past_starts(
                    self.chain, schedule.address, version.definition, first
                )
                is_alive = triggers[0][0].block >= unstarted_from or starts.has_any(transaction)
                if is_alive and not starts.has_served(transaction, len(triggers)):
                    for occurrence in _to_occurrences(
                        schedule, triggers, await self.chain.transaction_logs(transaction)
                    ):
                        yield occurrence

    async def scan_events(self, waiting: Iterable[EventSchedule], since: BlockNumber | None) -> EventScan:
        """Find the events that trigger the given schedules.

        The scan starts at block `since`. If `since` is None, the scan covers the last `CATCH_UP_S` seconds.
        """
        newest = await self.scan_head()
        waiting = tuple(waiting)
        occurrences = list[Occurrence]()
        long_events = list[LongEvent]()
        through = newest.number
        earliest = await self._catch_up_start_block(newest, waiting) if since is None else since
        for schedule in waiting:
            first = BlockNumber(max(earliest, schedule.since))
            matches, last = await self._scan_trigger_events(schedule, first, newest)
            if last == newest.number:
                self._scans[schedule] = first, newest, matches
            through = min(through, last)
            long_events += matches.long_events
            known = self._transaction_logs.get(schedule.address, {})
            self._transaction_logs[schedule.address] = kept = {}
            for tx_hash, triggers in _by_transaction(matches.logs).items():
                kept[tx_hash] = await self._logs_of_transaction(tx_hash, [log for log, _ in triggers], known)
                occurrences += _to_occurrences(schedule, triggers, kept[tx_hash])
        return EventScan(through, tuple(occurrences), earliest, tuple(long_events))

    async def _catch_up_start_block(self, head: Block, waiting: Iterable[EventSchedule]) -> BlockNumber:
        oldest = min((schedule.since for schedule in waiting), default=head.number)
        return await first_block_since(self.chain, head, head.timestamp - CATCH_UP_S, oldest)

    async def started_executions(
        self, waiting: Iterable[EventSchedule], starter: Address
    ) -> tuple[StartedExecution, ...]:
        """Return the executions that `starter` recently started for these schedules, and whether each was paid for."""
        contract = load_contract("EventSchedule")
        head = await self.chain.head()
        first = await estimate_span_start_block(self.chain, head, BlockSpan(CATCH_UP_S, 2_000))
        executions = []
        for schedule in waiting:
            started = []
            paid = set()
            for log in await self.logs(schedule.address, (None,), first, head.number):
                match contract.event(list(log.topics), log.data):
                    case "Started", {"executionId": execution_id, "starter": sender} if sender == starter:
                        started.append(ExecutionId(execution_id))
                    case "Paid", {"executionId": execution_id}:
                        paid.add(execution_id)
            executions += [
                StartedExecution(schedule.address, started_id, started_id in paid) for started_id in started
            ]
        return tuple(executions)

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
        wanted = _wanted_topics(schedule)
        earliest = first
        (trigger_logs, long_events), first = await self._reuse_last_scan(schedule, earliest, head)
        # A scan that reuses nothing asks the endpoint, because it must find what the watcher's query has omitted.
        is_reusing = first > earliest
        while first <= head.number and len(trigger_logs) < MAX_EVENTS_PER_SCAN:
            size = self._blocks.get(schedule.address, INITIAL_BLOCK_RANGE)
            last = BlockNumber(min(head.number, first + size - 1))
            logs = self.followed_logs(schedule.emitter, wanted, first, last) if is_reusing else None
            if logs is None:
                logs = await self.logs(schedule.emitter, wanted, first, last)
            self._blocks[schedule.address] = _next_range_size(size, last - first + 1, len(logs))
            first = BlockNumber(last + 1)
            matches = await self._match(schedule, logs)
            trigger_logs += matches.logs
            long_events += matches.long_events
            del long_events[:-MAX_EVENTS_PER_SCAN]
        return _Matches(trigger_logs, long_events), BlockNumber(first - 1)

    async def _match(self, schedule: EventSchedule, logs: Iterable[ChainLog]) -> _Matches:
        """Apply the parts of a schedule's filter that a log query cannot express."""
        matches = _Matches([], [])
        trust = upstream_trust_of(schedule.topics)
        for log in logs:
            if not meets_minimum(schedule.at_least, log):
                continue
            if (long_event := LongEvent.from_log(log)) is not None:
                matches.long_events.append(long_event)
            elif not is_phase_result_log(schedule.topics):
                matches.logs.append((log, log.topics))
            else:
                topics = await self._topics_with_origin(log)
                if topics[LOGGED_TOPIC_COUNT:] == schedule.topics[LOGGED_TOPIC_COUNT:EXTENDED_TOPIC_COUNT]:
                    matches.logs.append((log, topics + (trust.topics if trust else ())))
        return matches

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
        return _Matches(
            logs, [long_event for long_event in known.long_events if first <= long_event.block < unread]
        ), unread

    async def _topics_with_origin(self, result: ChainLog) -> tuple[bytes, ...]:
        """Return a result log's topics, extended with the result's workflow and phase."""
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
        logs = known.get(tx_hash, ())
        return logs if all(log in logs for log in wanted) else await self.chain.transaction_logs(tx_hash)

    async def logs(
        self, emitter: Address, topics: tuple[bytes | None, ...], first: BlockNumber, last: BlockNumber
    ) -> list[ChainLog]:
        """Return the matching logs of a block range of any size, in order."""
        read = partial(self.chain.logs_matching, emitter, topics)
        return [log async for _, page in search_in_ranges(read, first, last) for log in page]


def _wanted_topics(schedule: EventSchedule) -> tuple[bytes | None, ...]:
    """Return the log filter. A result's other topics are not logged."""
    return schedule.topics[:1] if is_phase_result_log(schedule.topics) else schedule.topics


def _by_transaction(triggers: TriggerLogs) -> dict[TxHash, TriggerLogs]:
    grouped: dict[TxHash, TriggerLogs] = {}
    for log, topics in triggers:
        grouped.setdefault(log.tx_hash, []).append((log, topics))
    return grouped


def _to_occurrences(
    schedule: EventSchedule, triggers: TriggerLogs, all_logs: Iterable[ChainLog]
) -> list[Occurrence]:
    """Return one transaction's triggers with their positions among all of its logs."""
    topics = dict(triggers)
    transaction = triggers[0][0].tx_hash
    return [
        Occurrence(
            schedule.address, log.block, StartingEvent(log.emitter, transaction, index, topics[log], log.data)
        )
        for index, log in enumerate(all_logs)
        if log in topics
    ]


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
