"""An event that is too long to start an execution is reported, and holds back no other event."""

from collections import Counter
from dataclasses import replace
from unittest.mock import patch

import pytest
from support.chain.backends import open_memory_chain

from hourglass.extensions.schedules.contracts import long_events
from hourglass.extensions.schedules.contracts.events import MAX_EVENTS_PER_SCAN
from hourglass.extensions.schedules.contracts.long_events import describe_long_events, find_long_events
from hourglass.extensions.schedules.contracts.port import CATCH_UP_S, EventSchedule, LongEvent
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.schedules import MemorySchedules
from hourglass.workflow.identifiers import Address, BlockNumber, TxHash
from hourglass.workflow.starting_event import MAX_DATA_BYTES, MAX_EVENT_AGE_S

DESK, DUE, LONG = Address(b"\xee" * 20), b"\x4d" * 32, b"\x01" * (MAX_DATA_BYTES + 1)
SCHEDULE = EventSchedule(Address(b"\x5c" * 20), "service", DESK, (DUE,), BlockNumber(0))


@pytest.fixture
async def chain():
    async with open_memory_chain() as world:
        yield world.chain


def emit(chain: MemoryChain, *data: bytes) -> None:
    for each in data:
        chain.ledger.emit_log(DESK, [DUE], each)


async def find(chain: MemoryChain, schedule: EventSchedule = SCHEDULE) -> list[int]:
    scan = await MemorySchedules(chain).scan_events((schedule,), None)
    return [each.data_bytes for each in await find_long_events(chain, schedule, scan, await chain.head())]


async def test_the_longest_event_that_fits_is_an_occurrence(chain) -> None:
    emit(chain, LONG[:-1], LONG)
    scan = await MemorySchedules(chain).scan_events((SCHEDULE,), None)
    assert [len(each.event.data) for each in scan.occurrences] == [MAX_DATA_BYTES]
    assert [each.data_bytes for each in scan.long_events] == [MAX_DATA_BYTES + 1]


async def test_many_long_events_cost_no_receipt_and_hold_back_no_other_event(chain) -> None:
    requests = Counter[str]()

    async def count(method: str) -> None:
        requests[method] += 1

    emit(chain, *[LONG] * 2 * MAX_EVENTS_PER_SCAN, b"short")
    schedules = MemorySchedules(MemoryChain(chain.ledger, count))
    scan = await schedules.scan_events((SCHEDULE,), None)
    assert [each.event.data for each in scan.occurrences] == [b"short"]
    assert (len(scan.long_events), requests["logs_of"]) == (MAX_EVENTS_PER_SCAN, 1)
    assert await schedules.scan_events((SCHEDULE,), None) == scan


async def test_a_long_event_that_a_reorg_removed_is_not_reported(chain) -> None:
    schedules = MemorySchedules(chain)
    emit(chain, LONG)
    assert (await schedules.scan_events((SCHEDULE,), None)).long_events
    chain.ledger.reorg(1)
    assert not (await schedules.scan_events((SCHEDULE,), None)).long_events


@pytest.mark.parametrize(
    ("age_s", "expected"), [(CATCH_UP_S + 60, 1), (MAX_EVENT_AGE_S - 60, 1), (MAX_EVENT_AGE_S + 60, 0)]
)
async def test_a_long_event_is_found_for_a_day(chain, age_s: int, expected: int) -> None:
    emit(chain, LONG)
    chain.ledger.mine(age_s)
    assert len(await find(chain)) == expected


async def test_a_long_event_is_found_after_more_events_than_one_scan_reads(chain) -> None:
    emit(chain, *[b"short"] * 2 * MAX_EVENTS_PER_SCAN, LONG)
    assert await find(chain) == [len(LONG)]


@pytest.mark.parametrize("age_s", [1, CATCH_UP_S + 60])
async def test_a_long_event_that_does_not_match_is_not_reported(chain, age_s: int) -> None:
    emit(chain, LONG)
    later = BlockNumber(chain.ledger.head.number + 1)
    chain.ledger.mine(age_s)
    assert await find(chain, replace(SCHEDULE, at_least=2**255)) == []
    assert await find(chain, replace(SCHEDULE, since=later)) == []


@pytest.mark.parametrize("limit", ["MAX_RANGES", "MAX_LOGS", "MAX_LOG_BYTES"])
async def test_a_search_stops_at_each_limit_with_the_latest_events(chain, limit: str) -> None:
    emit(chain, LONG, *[b"short"] * 100, LONG + b"latest")
    chain.ledger.mine(CATCH_UP_S + 60)
    with patch.object(long_events, limit, 1):
        assert await find(chain) == [len(LONG + b"latest")]


def test_the_description_of_many_events_names_the_latest_three() -> None:
    events = [LongEvent(BlockNumber(n), 0, TxHash(bytes([n]) * 32), 20_000) for n in range(1, 100)]
    text = describe_long_events(events)
    assert [each for each in events if each.transaction.hex() in text] == events[-3:]
