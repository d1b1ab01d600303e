"""What schedules have due is neither lost nor kept for ever."""

from aggregator.extensions.schedules.jobs.due_starts import MAX_RECHECKED_STARTS, DueStart, DueStarts
from aggregator.work.retries import RetryState, WorkState
from aggregator.work.retry_policies import SCHEDULE_RETRY_POLICY
from hourglass.extensions.schedules.contracts.port import EventScan, EventSchedule, Occurrence
from hourglass.workflow.identifiers import Address, BlockNumber
from hourglass.workflow.starting_event import StartingEvent

FIRST, SECOND, OWN = (Address(bytes([digit]) * 20) for digit in (1, 2, 3))


def event(schedule: Address, block: int, number: int = 0) -> Occurrence:
    return Occurrence(schedule, block, StartingEvent(OWN, number.to_bytes(32, "big"), 0, (), b""))


def waiting(since: int = 0) -> EventSchedule:
    return EventSchedule(FIRST, "service", OWN, (), BlockNumber(since))


def happened(through: int, *found: Occurrence) -> EventScan:
    return EventScan(BlockNumber(through), found)


def due(*occurrences: Occurrence, looks: int = 0, may_restart: bool = False) -> dict[Occurrence, DueStart]:
    """`looks`: since they were started; 0: nobody has."""
    stand = WorkState.SENT if looks else WorkState.DUE
    return {
        occurrence: DueStart(
            occurrence, RetryState(0.0, SCHEDULE_RETRY_POLICY, stand, rechecks=looks), may_restart
        )
        for occurrence in occurrences
    }


def test_an_old_event_is_kept_until_no_reorg_can_take_its_start_back() -> None:
    starts, old = DueStarts(), event(FIRST, 50)
    starts.by_schedule[FIRST] = due(old, looks=2)
    starts.merge_events(waiting(), BlockNumber(100), happened(400), 0.0)
    assert list(starts.by_schedule[FIRST]) == [old]
    starts.by_schedule[FIRST][old].progress.rechecks = 3
    starts.by_schedule[FIRST][old].may_restart = True
    starts.merge_events(waiting(), BlockNumber(100), happened(400), 0.0)
    assert list(starts.by_schedule[FIRST]) == [old], "its execution may fail"
    starts.by_schedule[FIRST][old].may_restart = False
    starts.merge_events(waiting(), BlockNumber(100), happened(400), 0.0)
    assert starts.by_schedule == {}


def test_an_event_that_a_reorg_has_taken_back_starts_nothing_any_more() -> None:
    starts = DueStarts()
    old, stands, replaced, unseen = (event(FIRST, block) for block in (50, 300, 301, 400))
    starts.by_schedule[FIRST] = due(old, stands, replaced, unseen)
    starts.merge_events(waiting(), BlockNumber(100), happened(356, stands), 0.0)
    assert list(starts.by_schedule[FIRST]) == [old, stands, unseen]


def test_events_from_before_a_schedule_was_resumed_start_nothing_any_more() -> None:
    starts, before, after = DueStarts(), event(FIRST, 50), event(FIRST, 70)
    starts.by_schedule[FIRST] = due(before, after)
    starts.merge_events(waiting(since=60), BlockNumber(100), happened(400), 0.0)
    assert list(starts.by_schedule[FIRST]) == [after]


def test_started_events_that_are_looked_at_again_are_limited() -> None:
    starts = DueStarts()
    many = [event(FIRST, 1, number) for number in range(MAX_RECHECKED_STARTS + 5)]
    starts.by_schedule[FIRST] = due(*many, looks=1, may_restart=True)
    starts.merge_events(waiting(), BlockNumber(100), happened(400), 0.0)
    assert list(starts.by_schedule[FIRST]) == many[5:]


def test_occurrence_that_is_no_longer_due_is_dropped_unless_in_flight() -> None:
    starts = DueStarts()
    starts.update_timed_occurrences([FIRST, SECOND], [Occurrence(FIRST, 5), Occurrence(SECOND, 5)], 0.0)
    (begun,) = starts.by_schedule[FIRST].values()
    begun.progress.is_in_flight = True
    starts.update_timed_occurrences([FIRST, SECOND], [Occurrence(SECOND, 10)], 1.0)
    assert {start.at for start in starts.by_schedule[FIRST]} | {
        start.at for start in starts.by_schedule[SECOND]
    } == {
        5,
        10,
    }
    begun.progress.is_in_flight = False
    starts.update_timed_occurrences([FIRST], [], 2.0)
    starts.retain_schedules([SECOND])
    assert list(starts.by_schedule) == [SECOND]


def test_the_limit_drops_no_event_whose_execution_has_just_failed() -> None:
    starts = DueStarts()
    many = [event(FIRST, 1, number) for number in range(MAX_RECHECKED_STARTS + 5)]
    starts.by_schedule[FIRST] = due(*many, looks=1, may_restart=True)
    starts.check_again(many[0], 0.0)
    starts.merge_events(waiting(), BlockNumber(100), happened(400), 0.0)
    assert many[0] in starts.by_schedule[FIRST]
