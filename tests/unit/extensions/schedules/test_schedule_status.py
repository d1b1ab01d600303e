"""What is said of a schedule that waits, and of one that has not started what was due."""

from dataclasses import replace

import pytest

from hourglass.extensions.schedules.contracts.port import (
    EventSchedule,
    OccurrenceOutcome,
    ScheduleOverview,
    SpendingLimits,
)
from hourglass.extensions.schedules.contracts.status import (
    MissedOccurrence,
    PossibleStart,
    describe_schedule,
    latest_missed_run,
)
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId

NOW, ETHER = 1_790_000_000, 10**18
WHICH, OWNER = Address(b"\x01" * 20), Address(b"\x02" * 20)
HOURLY = ScheduleOverview(
    WHICH, OWNER, OWNER, "prices", NOW + 600, False, ETHER, "1h", limits=SpendingLimits(ETHER, 10**9)
)
AWAITS = EventSchedule(WHICH, "prices", OWNER, (b"\4" * 32,), BlockNumber(0))
BY_EVENTS = replace(
    HOURLY,
    next_at=None,
    starts="event of 0x03",
    awaits=AWAITS,
)
SKIPPED = OccurrenceOutcome(NOW - 3_000, "skipped", ExecutionId(b"\7" * 32))
MISSED = OccurrenceOutcome(NOW - 9_000, "missed", until=NOW - 2_999)
STARTED = OccurrenceOutcome(NOW - 2_000, "started", ExecutionId(b"\7" * 32))
LATE = PossibleStart(NOW - 600)


@pytest.mark.parametrize(
    ("refusal", "words", "cause", "advice"),
    [
        (f"DepositTooSmall({ETHER // 100}, 5)", "a start costs 0.01 ETH", Reason.SCHEDULE_UNPAID, "deposit"),
        (
            f"DailyLimitReached({ETHER}, {2 * ETHER})",
            "daily limit is 1 ETH",
            Reason.SCHEDULE_UNPAID,
            "--per-day",
        ),
        (
            "GasTooDear(3000000000, 1000000000)",
            "gas price is 3 gwei",
            Reason.SCHEDULE_UNPAID,
            "--max-gas-price",
        ),
        (
            "StartsUnpaid(5)",
            "has not yet reimbursed 5 starts",
            Reason.SCHEDULE_UNPAID,
            "Create the schedule again",
        ),
        ("StillRunning(0x07)", "waits for execution 0x07", Reason.NOT_DUE, "why 0x07"),
        (f"NoWorkflow({OWNER}, prices, new)", "a workflow 'prices, new'", Reason.UNKNOWN_NAME, "register"),
        ("EnforcedPause()", "EnforcedPause()", Reason.PAUSED, Reason.PAUSED.advice),
    ],
)
def test_not_ready_reason_is_named_with_its_remedy(
    refusal: str, words: str, cause: Reason, advice: str
) -> None:
    found = describe_schedule(HOURLY, NOW, LATE, refusal)
    assert "has not started the occurrence of 2026-09-21 14:03:20 UTC" in found.sentence
    assert words in found.sentence
    assert found.cause is cause
    assert advice in found.advice


@pytest.mark.parametrize(
    ("one", "due", "before", "words", "cause"),
    [
        (HOURLY, None, None, "waits for its next occurrence, at 2026-09-21 14:23:20 UTC.", None),
        (BY_EVENTS, None, None, "waits for the next event of 0x03.", None),
        (HOURLY, PossibleStart(NOW - 5), None, "is about to start", None),
        (HOURLY, LATE, None, "no aggregator has sent", Reason.SCHEDULE_UNSERVED),
        (
            BY_EVENTS,
            PossibleStart(NOW - 600, 77),
            None,
            "could start the event of block 77",
            Reason.SCHEDULE_UNSERVED,
        ),
        (replace(HOURLY, next_at=NOW - 9_000), None, None, "has missed", Reason.SCHEDULE_UNSERVED),
        (replace(HOURLY, is_paused=True), LATE, None, "is paused", Reason.NOT_DUE),
        (replace(HOURLY, limits=SpendingLimits(10**18, 1)), LATE, None, "is on hold", Reason.SCHEDULE_UNPAID),
        (replace(HOURLY, next_at=None), None, None, "has ended", Reason.NOT_DUE),
        (replace(BY_EVENTS, limits=SpendingLimits(ETHER, 1, 0)), None, None, "has ended", Reason.NOT_DUE),
        (replace(BY_EVENTS, balance_wei=0), None, None, "has no deposit", Reason.SCHEDULE_UNPAID),
        (
            replace(HOURLY, can_pay=False),
            None,
            None,
            "does not cover the cost of a start",
            Reason.SCHEDULE_UNPAID,
        ),
        (replace(HOURLY, is_registered=False), None, None, "has not registered", Reason.UNKNOWN_NAME),
        (
            replace(BY_EVENTS, owner=WHICH, awaits=replace(AWAITS, at_least=None)),
            None,
            None,
            "only after a result",
            Reason.SCHEDULE_UNPAID,
        ),
        (replace(BY_EVENTS, awaits=replace(AWAITS, at_least=None)), None, None, "waits for the next", None),
        (
            replace(HOURLY, lasts_until=NOW + 86_400),
            None,
            None,
            "lasts until about",
            Reason.SCHEDULE_RUNS_DRY,
        ),
        (HOURLY, None, MissedOccurrence(SKIPPED), "was still running", Reason.NOT_DUE),
        (
            HOURLY,
            None,
            MissedOccurrence(MISSED),
            "13:23:20 UTC were missed: nobody",
            Reason.SCHEDULE_UNSERVED,
        ),
        (HOURLY, None, MissedOccurrence(MISSED, ""), "could have been started", Reason.SCHEDULE_UNSERVED),
        (
            HOURLY,
            None,
            MissedOccurrence(MISSED, "DepositTooSmall(9, 1)"),
            "a start costs",
            Reason.SCHEDULE_UNPAID,
        ),
    ],
)
def test_wait_reason_is_one_sentence(
    one: ScheduleOverview,
    due: PossibleStart | None,
    before: MissedOccurrence | None,
    words: str,
    cause: Reason | None,
) -> None:
    found = describe_schedule(one, NOW, due, before=before)
    assert words in found.sentence
    assert found.cause is cause
    assert bool(found.advice) == (cause is not None)


def test_skipped_occurrence_is_reported_until_the_next_start() -> None:
    assert latest_missed_run([STARTED, SKIPPED]) == SKIPPED
    assert latest_missed_run([SKIPPED, MISSED, STARTED]) == MISSED
    assert latest_missed_run([SKIPPED, STARTED]) is None
    assert latest_missed_run([MISSED, STARTED, STARTED]) is None
    assert latest_missed_run([]) is None
