"""An operator is ignored if the others' answers wait for its own, and only then."""

import pytest

from aggregator.operator_intake import (
    BACKLOG_THRESHOLD,
    FREE_BYTES,
    INITIAL_BAN_S,
    MAX_TRACKED_OPERATORS,
    MESSAGE_OVERHEAD_BYTES,
    OTHERS,
    OperatorIntake,
)

MEMBERS = [f"{number:040x}" for number in range(5)]
LOUD, QUIET = MEMBERS[0], MEMBERS[1]
MANY = FREE_BYTES // MESSAGE_OVERHEAD_BYTES + 1


def heard(*senders: str, times: int = MANY, size: int = 1) -> OperatorIntake:
    intake = OperatorIntake()
    for sender in senders:
        for _ in range(times):
            intake.count_message(f"attest.0-1.00.0.{sender}", size, 0.0)
    return intake


def test_one_that_holds_up_the_others_is_ignored_for_a_while() -> None:
    intake = heard(LOUD)
    assert intake.throttled_operators(MEMBERS, BACKLOG_THRESHOLD + 1, 1.0) == {LOUD}
    assert intake.throttled_operators(MEMBERS, 0, INITIAL_BAN_S) == {LOUD}
    assert not intake.is_uncongested(0, INITIAL_BAN_S)
    assert intake.throttled_operators(MEMBERS, 0, INITIAL_BAN_S + 1.0) == frozenset()
    assert intake.is_uncongested(0, INITIAL_BAN_S + 1.0)
    assert (intake.traffic[LOUD].messages, intake.traffic[LOUD].bytes, intake.traffic[LOUD].ignored) == (
        MANY,
        MANY,
        1,
    )


def test_persistent_flooder_is_throttled_longer_each_time() -> None:
    intake, now, lengths = OperatorIntake(), 0.0, []
    for _ in range(4):
        for _ in range(MANY):
            intake.count_message(f"attest.0-1.00.0.{LOUD}", 1, now)
        assert intake.throttled_operators(MEMBERS, BACKLOG_THRESHOLD + 1, now) == {LOUD}
        begun = now
        while intake.throttled_operators(MEMBERS, 0, now):
            now += 10.0
        lengths.append(now - begun)
    assert lengths == [60.0, 240.0, 960.0, 960.0]


def test_few_large_messages_are_as_bad_as_many_small_ones() -> None:
    intake = heard(LOUD, times=2, size=FREE_BYTES // 2)
    assert intake.throttled_operators(MEMBERS, BACKLOG_THRESHOLD + 1, 1.0) == {LOUD}


def test_two_that_send_too_much_do_not_cover_for_each_other() -> None:
    assert heard(LOUD, QUIET).throttled_operators(MEMBERS, BACKLOG_THRESHOLD + 1, 1.0) == {LOUD, QUIET}


@pytest.mark.parametrize(
    ("senders", "members", "waiting"),
    [
        ([LOUD], MEMBERS, BACKLOG_THRESHOLD),
        (MEMBERS, MEMBERS, 10 * BACKLOG_THRESHOLD),
        (MEMBERS[:2], MEMBERS[:2], 10 * BACKLOG_THRESHOLD),
        ([LOUD], [LOUD], 10 * BACKLOG_THRESHOLD),
    ],
    ids=["nobody waits", "all have much to say", "two have much to say", "there is no other"],
)
def test_nobody_else_is_ignored(senders: list[str], members: list[str], waiting: int) -> None:
    assert heard(*senders).throttled_operators(members, waiting, 1.0) == frozenset()


def test_message_counts_expire() -> None:
    intake = heard(LOUD, times=MANY - 2)
    intake.count_message(f"attest.0-1.00.0.{LOUD}", 1, 11.0)
    assert intake.throttled_operators(MEMBERS, BACKLOG_THRESHOLD + 1, 11.0) == frozenset()


def test_invented_names_take_no_memory() -> None:
    intake = heard(*(f"{number:040x}" for number in range(2 * MAX_TRACKED_OPERATORS)), "no address", times=1)
    assert len(intake.traffic) == MAX_TRACKED_OPERATORS + 1
    assert intake.traffic[OTHERS].messages == MAX_TRACKED_OPERATORS + 1
