"""The days of history that `status` reads for a timer."""

from datetime import UTC, datetime
from itertools import islice, pairwise

import pytest
from cronsim import CronSim
from support.samples import phase

from hourglass.extensions.schedules.contracts.budget import Usage
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.services.reader import MAX_DAYS, _days_to_search
from hourglass.workflow.definition import RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.terms import RecentSpending, build_schedule

OWNER = Address(b"o" * 20)
VERSION = RegisteredWorkflow(bytes(32), OWNER, 1, bytes(32), OWNER, (), WorkflowDefinition("job", (phase(),)))


def count_days(when: str) -> int:
    usage = Usage(0, build_schedule(when), RecentSpending(), 1, 1)
    return _days_to_search(VERSION, [ScheduleOverview(OWNER, OWNER, OWNER, "job", 1, False, 1, usage=usage)])


@pytest.mark.parametrize("when", ["*/5 * 1 * *", "0 * L * *", "0 9 1-7 * *", "0 9-17 1,15 * *"])
def test_the_search_reaches_an_uneven_crons_last_run_just_before_its_next(when: str) -> None:
    starts = islice(CronSim(when, datetime(2026, 1, 1, tzinfo=UTC)), 600)
    assert count_days(when) > max(later - earlier for earlier, later in pairwise(starts)).days


@pytest.mark.parametrize("when", ["*/5 * 1 1 *", "0 0 29 2 *", "365d"])
def test_the_search_for_a_rare_timer_is_bounded(when: str) -> None:
    assert count_days(when) == MAX_DAYS


@pytest.mark.parametrize(
    ("when", "days"),
    [("5m", 8), ("0 8 * * *", 8), ("0 9-17 * * 1-5", 8), ("0 8 * * 1", 15), ("1w", 15), ("10d", 21)],
)
def test_the_search_covers_a_week_or_two_periods_and_an_execution(when: str, days: int) -> None:
    assert count_days(when) == days
