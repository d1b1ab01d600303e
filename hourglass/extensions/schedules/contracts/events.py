"""Finds the events that trigger event schedules, and the executions that were started for those events."""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial

from hourglass.chain.block_time import BlockSpan, estimate_span_start_block, first_block_since
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.chain.endpoints.block_ranges import MAX_RANGE, search_in_ranges
from hourglass.chain.executions.results import add_origin_topics
from hourglass.chain.port import Block, Chain, ChainLog
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError
from hourglass.extensions.schedules.contracts.calls import encode_start
from hourglass.extensions.schedules.contracts.port import (
    CATCH_UP_S,
    EventScan,
    EventSchedule,
    Occurrence,
    OccurrenceOutcome,
    Skip,
    StartedExecution,
    StartOccurrence,
    StartRejection,
)
from hourglass.extensions.schedules.contracts.restarts import EventRestarts
from hourglass.extensions.schedules.contracts.skips import skips_for_free, was_running_at
from hourglass.reasons import Reason
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber, ExecutionId, TxHash
from hourglass.workflow.schedules.occurrences import next_occurrence_after
from hourglass.workflow.schedules.terms import Schedule
from hourglass.workflow.starting_event import (
    EXTENDED_TOPIC_COUNT,
    LOGGED_TOPIC_COUNT,
    StartingEvent,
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


@dataclass(slots=True)
class LogBasedSchedules(ABC):
    """Base implementation of the `port.Schedules` methods that read logs and simulate starts.

    Each scan reads the latest blocks again, because a reorg may have replaced them.
    """

    chain: Chain
    _transaction_logs: dict[Address, dict[TxHash, tuple[ChainLog, ...]]] = field(
        default_factory=dict, init=False
    )
    """For each schedule, a cache of all logs of the transactions in which the last scan found events."""
    _blocks: dict[Address, int] = field(default_factory=dict, init=False)
    """For each schedule, the current number of blocks per log request."""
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

    @abstractmethod
    async def minimum_event_value(self, schedule: Address) -> int | None:
        """Return the minimum value that an event must carry to trigger the schedule.

        Returns None if the schedule comes from the first release of the contract, which does not support a minimum.
        """

    @abstractmethod
    async def timing(self, schedule: Address) -> Schedule:
        """Return a time-based schedule's immutable terms. The number of runs may be out of date."""

    @abstractmethod
    async def last_execution(self, schedule: Address) -> ExecutionId | None:
        """Return a time-based schedule's latest execution. A schedule that allows overlaps records none."""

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
        newest, waiting, found = await self.chain.head(), tuple(waiting), []
        through = head = newest.number
        earliest = await self._catch_up_start_block(newest, waiting) if since is None else since
        for schedule in waiting:
            logs, last = await self._scan_trigger_events(
                schedule, BlockNumber(max(earliest, schedule.since)), head
            )
            through = min(through, last)
            topics = dict(logs)
            by_transaction: dict[TxHash, list[ChainLog]] = {}
            for log, _ in logs:
                by_transaction.setdefault(log.tx_hash, []).append(log)
            known = self._transaction_logs.get(schedule.address, {})
            self._transaction_logs[schedule.address] = kept = {}
            for tx_hash, wanted in by_transaction.items():
                kept[tx_hash] = all_logs = await self._logs_of_transaction(tx_hash, wanted, known)
                for index, log in enumerate(all_logs):
                    if log in wanted:
                        event = StartingEvent(log.emitter, tx_hash, index, topics[log], log.data)
                        found.append(Occurrence(schedule.address, log.block, event))
        return EventScan(through, tuple(found), earliest)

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
        self, schedule: EventSchedule, first: BlockNumber, head: BlockNumber
    ) -> tuple[list[tuple[ChainLog, tuple[bytes, ...]]], BlockNumber]:
        """Scan a block range for the events that trigger a schedule.

        Returns the matching logs and the last block that was scanned. Each log comes with the topics that the
        schedule's `start` function needs. Logs of one block compare equal even if their transactions differ.

        The scan stops after `MAX_EVENTS_PER_SCAN` events, because anyone can create a schedule for a very busy
        contract.
        """
        is_result_trigger, trust = is_phase_result_log(schedule.topics), upstream_trust_of(schedule.topics)
        found: list[tuple[ChainLog, tuple[bytes, ...]]] = []
        while first <= head and len(found) < MAX_EVENTS_PER_SCAN:
            last = BlockNumber(min(head, first + self._blocks.get(schedule.address, INITIAL_BLOCK_RANGE) - 1))
            logs = await self.logs(
                schedule.emitter, schedule.topics[:1] if is_result_trigger else schedule.topics, first, last
            )
            blocks = (
                (last - first + 1) * 2 if len(logs) < MAX_EVENTS_PER_SCAN // 4 else (last - first + 1) // 2
            )
            self._blocks[schedule.address] = min(max(1, blocks), MAX_RANGE)
            first = BlockNumber(last + 1)
            for log in logs:
                if not _meets_minimum(schedule.at_least, log):
                    continue
                if not is_result_trigger:
                    found.append((log, log.topics))
                    continue
                topics = await self._topics_with_origin(log)
                if topics[LOGGED_TOPIC_COUNT:] == schedule.topics[LOGGED_TOPIC_COUNT:EXTENDED_TOPIC_COUNT]:
                    found.append((log, topics + (trust.topics if trust else ())))
        return found, BlockNumber(first - 1)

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
        found = known.get(tx_hash, ())
        return found if all(log in found for log in wanted) else await self.chain.transaction_logs(tx_hash)

    async def logs(
        self, emitter: Address, topics: tuple[bytes | None, ...], first: BlockNumber, last: BlockNumber
    ) -> list[ChainLog]:
        """Return the matching logs of a block range of any size, in order."""
        read = partial(self.chain.logs_matching, emitter, topics)
        return [log async for _, page in search_in_ranges(read, first, last) for log in page]


def _meets_minimum(at_least: int | None, log: ChainLog) -> bool:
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
