"""The record of a forwarder's attempts, with one check a minute unless a test says otherwise."""

from collections.abc import Callable
from itertools import pairwise

import pytest

from aggregator.extensions.delivery.jobs.call_record import CallRecord, Check
from hourglass import Call
from hourglass.workflow.identifiers import Address
from hourglass.workflow.streams.actions import Action

TARGET, EPOCH, HOUR = Address(b"\1" * 20), 1_800_000_000, 3_600


def check_at(time: int, argument: int | None = 0) -> Check:
    """Return a tick that has read the block before its time, or an idle one for None."""
    calls = (Call(TARGET, b"work" + (argument or 0).to_bytes(32)),)
    return Check(EPOCH + time, Action() if argument is None else Action(calls, block=time))


def act(record: CallRecord, times: range, argument: Callable[[int], int | None] = lambda _: 0) -> list[int]:
    """Send every call that the record does not hold back, and return the times of their ticks."""
    acted = []
    for time in times:
        record.add_check(check := check_at(time, argument(time)), b"")
        if check.action and not record.is_held:
            record.set_acted_in_block(time + 1)
            acted.append(time)
    return acted


@pytest.mark.parametrize("argument", [lambda _: 0, lambda time: EPOCH + time + 300], ids=["same", "deadline"])
def test_repetitions_wait_twice_as_long_each_time_up_to_an_hour(argument) -> None:
    record = CallRecord(60, HOUR)
    acted = act(record, range(0, 4 * HOUR, 60), argument)
    waits = [later - earlier for earlier, later in pairwise(acted)]
    assert waits == [60] * 6 + [120, 240, 480, 960, 1_920, HOUR, HOUR]
    assert (record.held_s, record.missed_needs) == (HOUR, 0)


def test_calls_that_take_turns_back_off_too() -> None:
    record = CallRecord(60, HOUR)
    assert len(act(record, range(0, HOUR, 60), lambda time: time // 60 % 3)) < 15


@pytest.mark.parametrize(
    ("record", "argument"),
    [
        (CallRecord(60, HOUR), lambda time: time),
        (CallRecord(60, HOUR), lambda time: 0 if time % 480 < 420 else None),
        (CallRecord(60, 0), lambda _: 0),
        (CallRecord(60, 60), lambda _: 0),
        (CallRecord(HOUR, HOUR), lambda _: 0),
    ],
    ids=["other calls", "backlogs of seven", "max_backoff=0", "max_backoff=every", "an hourly harvest"],
)
def test_honest_keepers_keep_their_pace(record: CallRecord, argument) -> None:
    times = range(0, 100 * record.interval_s, record.interval_s)
    assert act(record, times, argument) == [time for time in times if argument(time) is not None]
    assert record.held_s == 0


def test_a_new_executions_extra_check_does_not_hold_back_an_hourly_harvest() -> None:
    act(record := CallRecord(HOUR, HOUR), range(0, 97 * HOUR, HOUR))
    assert act(record, range(96 * HOUR + 24, 98 * HOUR, HOUR)) == [96 * HOUR + 24, 97 * HOUR + 24]


@pytest.mark.parametrize("argument", [1, None], ids=["other calls", "an idle tick"])
def test_the_backoff_ends_with_the_need(argument: int | None) -> None:
    act(record := CallRecord(60, HOUR), range(0, HOUR, 60))
    assert act(record, range(HOUR, HOUR + 1), lambda _: argument) == [HOUR] * (argument is not None)
    assert (record.held_s, record.missed_needs) == (0, 0)
    assert act(record, range(HOUR + 60, HOUR + 61)) == [HOUR + 60]


def test_a_stuck_call_between_served_needs_causes_no_backoff() -> None:
    """`omit_failing` returns the stuck call whenever no other is due, so no tick is idle."""
    record = CallRecord(60, HOUR)
    for time in range(60, 4 * HOUR, 60):
        is_stuck = bool(time % 300)
        record.add_check(check_at(time, int(is_stuck)), b"")
        assert (time, record.is_held, record.held_s) == (time, False, 0)
        if not is_stuck:
            record.set_acted_in_block(time + 1)


def test_needs_without_an_action_are_counted_until_one_acts() -> None:
    record = CallRecord(60, HOUR)
    for time, argument in enumerate((0, 0, None, None, 0, None, None)):
        record.add_check(check_at(60 * time + 60, argument), b"no")
    assert (record.missed_needs, record.missed_since, record.missed.time) == (2, EPOCH + 60, EPOCH + 300)
    assert record.missed_error == b"no"
    act(record, range(600, 601))
    assert (record.missed_needs, record.missed.time) == (0, 0)


def test_a_miss_begins_with_the_first_of_its_changing_calls() -> None:
    record = CallRecord(60, HOUR)
    for argument in (1, 2, 3, None):
        record.add_check(check_at(60 * (argument or 4), argument), b"no")
    assert (record.missed_needs, record.missed_since, record.missed.time) == (1, EPOCH + 60, EPOCH + 180)


def test_an_action_that_is_seen_late_is_no_miss() -> None:
    record = CallRecord(60, HOUR)
    record.add_check(check_at(60), b"")
    record.add_check(check_at(120, None), b"")
    record.set_acted_in_block(72)
    assert record.missed_needs == 0


def test_an_old_tick_that_a_restarted_node_recovers_is_no_miss_if_it_has_acted() -> None:
    record = CallRecord(HOUR, HOUR)
    record.add_check(check_at(60), b"")
    record.set_acted_in_block(72)
    record.add_miss(b"")
    assert record.missed_needs == 0
