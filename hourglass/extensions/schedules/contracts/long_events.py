"""Finds and describes the recent events that match a schedule, but are too long to start an execution."""

from collections.abc import Sequence
from functools import partial

from hourglass.chain.block_time import first_block_since
from hourglass.chain.endpoints.block_ranges import RangeSize, read_in_ranges
from hourglass.chain.port import Block, Chain
from hourglass.chain.reading.scan_cache import narrow_range_of
from hourglass.extensions.schedules.contracts.events import (
    INITIAL_BLOCK_RANGE,
    MAX_EVENTS_PER_SCAN,
    meets_minimum,
)
from hourglass.extensions.schedules.contracts.port import EventScan, EventSchedule, LongEvent
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import BlockNumber
from hourglass.workflow.starting_event import MAX_DATA_BYTES, MAX_EVENT_AGE_S, is_phase_result_log

MAX_RANGES = 16
"""The number of block ranges after which a search stops."""
MAX_LOGS = 2_000
"""The number of logs after which a search stops. Third parties may be able to emit the event."""
MAX_LOG_BYTES = 4 * 2**20
"""The total size of the logs' data after which a search stops."""
MAX_NAMED_TRANSACTIONS = 3


async def find_long_events(
    chain: Chain, schedule: EventSchedule, scan: EventScan, head: Block
) -> tuple[LongEvent, ...]:
    """Return the last day's long events, oldest first. Raises ChainError.

    `scan` is the schedule's catch-up scan. Only the blocks that it has not covered are searched.
    """
    long_events = list(scan.long_events)
    # A result always fits. Narrow ranges would spend the queries that a service's other searches need.
    if is_phase_result_log(schedule.topics) or narrow_range_of(chain):
        return tuple(long_events)
    first = schedule.since
    if first < scan.first:
        first = await first_block_since(chain, head, head.timestamp - MAX_EVENT_AGE_S, first)
    for start, end in ((max(first, scan.through + 1), head.number), (first, scan.first - 1)):
        long_events += await _search(chain, schedule, BlockNumber(start), BlockNumber(end))
    return tuple(sorted(long_events)[-MAX_EVENTS_PER_SCAN:])


async def _search(
    chain: Chain, schedule: EventSchedule, first: BlockNumber, last: BlockNumber
) -> list[LongEvent]:
    read = partial(chain.logs_matching, schedule.emitter, schedule.topics)
    long_events = list[LongEvent]()
    ranges = 0
    log_count = 0
    log_bytes = 0
    async for _, logs in read_in_ranges(
        read, first, last, newest_first=True, size=RangeSize(INITIAL_BLOCK_RANGE)
    ):
        matching = (log for log in logs if meets_minimum(schedule.at_least, log))
        long_events += filter(None, map(LongEvent.from_log, matching))
        ranges = ranges + 1
        log_count = log_count + len(logs)
        log_bytes += sum(len(log.data) for log in logs)
        if ranges >= MAX_RANGES or log_count >= MAX_LOGS or log_bytes >= MAX_LOG_BYTES:
            break
    return long_events


def describe_long_events(events: Sequence[LongEvent]) -> str:
    """Return sentences about at least one event, given oldest first. Their length has a bound."""
    *earlier, latest = events
    text = (
        f"The event in transaction 0x{latest.transaction.hex()} has {latest.data_bytes:,} bytes of data, so it "
        f"started no execution. The limit is {MAX_DATA_BYTES:,} bytes."
    )
    if not earlier:
        return text
    transactions = list(dict.fromkeys(f"0x{event.transaction.hex()}" for event in reversed(earlier)))
    named = ", ".join(transactions[: MAX_NAMED_TRANSACTIONS - 1])
    more = " and other transactions" if len(transactions) >= MAX_NAMED_TRANSACTIONS else ""
    return f"{text} At least {len(earlier):,} more exceeded it, in {named}{more}."


def advise_on_long_events() -> str:
    """Return the remedy, and the way to dismiss the event."""
    return (
        f"{Reason.EVENT_TOO_LONG.advice} `hourglass status` prints the command that dismisses such an event."
    )
