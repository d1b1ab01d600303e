"""A program that goes on from a cursor is told everything once: over restarts, reorgs, late words and long lists."""

from dataclasses import replace

import pytest
from support.chain.backends import open_memory_chain
from support.samples import EXECUTION

from hourglass.errors import ConfigError
from hourglass.records.answers import Source
from hourglass.records.event_log import EventLog
from hourglass.records.executions import ExecutionFilter, list_executions, next_page
from hourglass.records.read_position import ReadPosition, with_cursor
from hourglass.records.timeline import TimelineEntry, end_position, entries_since, unread_entries
from hourglass.testing.chain_under_test import ONE_PHASE
from hourglass.workflow.identifiers import BlockNumber, PhaseIndex

PHASE = PhaseIndex(0)


def happened(what: str, block: int, attempt: int = 1) -> TimelineEntry:
    return TimelineEntry(
        1_700_000_000.0 + 12 * block,
        Source.CHAIN,
        EXECUTION,
        PHASE,
        attempt,
        what,
        "",
        "",
        BlockNumber(block),
    )


def said(who: str, block: float, what: str = "Attested") -> TimelineEntry:
    return TimelineEntry(1_700_000_000.0 + 12 * block, Source.BUS, EXECUTION, PHASE, 1, what, who)


def remembered(who: str, attempt: int = 1) -> TimelineEntry:
    return TimelineEntry(None, Source.AGGREGATOR, EXECUTION, PHASE, attempt, "Attested", who)


def again(told: ReadPosition) -> ReadPosition:
    """As a program gives it back."""
    parsed = ReadPosition.parse(str(told))
    assert parsed is not None
    return parsed


def test_cursor_skips_reported_entries_and_returns_new_ones() -> None:
    before = [happened("PhaseStarted", 1_000), said("a", 1_000.5), remembered("x")]
    cursor = again(end_position(before, BlockNumber(1_001)))
    assert unread_entries(before, cursor) == []
    late, new = said("b", 1_000.4), happened("PhaseCompleted", 1_002)
    now = [before[0], late, *before[1:], remembered("y"), new]
    assert unread_entries(now, cursor) == [late, remembered("y"), new]
    assert unread_entries(now, again(end_position(now, BlockNumber(9_000)))) == []


def test_entry_moved_by_a_reorg_is_recognized_and_a_changed_one_is_new() -> None:
    done = happened("PhaseCompleted", 1_000)
    cursor = again(end_position([done], BlockNumber(1_001)))
    assert unread_entries([happened("PhaseCompleted", 1_003)], cursor) == []
    other = replace(done, detail="result 0x02")
    assert unread_entries([other], cursor) == [other]


def test_an_answer_about_an_open_attempt_is_told_however_old_the_attempt_is() -> None:
    started = happened("PhaseStarted", 10)
    cursor = again(end_position([started], BlockNumber(5_000)))
    assert unread_entries([started, remembered("slow")], cursor) == [remembered("slow")]
    assert len(str(cursor)) < 40, "what is settled need not be remembered"


def test_a_time_is_a_place_as_well() -> None:
    first, second = happened("PhaseStarted", 10), happened("PhaseTimedOut", 20)
    answer = remembered("x")
    assert first.at is not None
    assert entries_since([first, answer, second], first.at + 1) == [answer, second]


def test_only_the_last_row_has_the_cursor() -> None:
    rows = with_cursor([{"n": 1}, {"n": 2}], ReadPosition(7))
    assert [row["cursor"] for row in rows] == ["", "c1:7:0:"]
    assert with_cursor([], ReadPosition(7)) == []


def test_a_cursor_that_was_cut_is_rejected_and_a_time_is_none() -> None:
    with pytest.raises(ConfigError, match="Copy all of it"):
        ReadPosition.parse("c1:7:0:abc")
    assert ReadPosition.parse("24h") is None


async def test_executions_that_have_changed_come_once_also_if_there_are_more_than_one_page() -> None:
    async with open_memory_chain() as world:
        workflow = await world.register_workflow(ONE_PHASE)
        log = EventLog(world.chain)

        async def page(told: ReadPosition | None, limit: int) -> tuple[list[bytes], ReadPosition]:
            await log.read()
            shown, place = next_page(await list_executions(log, ExecutionFilter()), log, told, limit)
            return [execution.execution.execution_id for execution in shown], again(place)

        old = [await world.execute(workflow) for _ in range(3)]
        shown, place = await page(None, 2)
        assert shown == [old[2], old[1]], "the newest"
        assert await page(place, 2) == ([], place)
        new = [await world.execute(workflow) for _ in range(3)]
        shown, place = await page(place, 2)
        assert shown == new[:2]
        shown, place = await page(place, 2)
        assert shown == new[2:]
        shown, place = await page(place, 2)
        assert shown == []
        await world.send(await world.build_result_submission(old[0], PHASE, b"long" * 1_000))
        assert (await page(place, 2))[0] == [old[0]], "it has ended since"
        (first,) = (
            execution
            for execution in await list_executions(log, ExecutionFilter())
            if execution.execution.execution_id == old[0]
        )
        assert first.result == "0x" + b"long".hex() * 1_000
