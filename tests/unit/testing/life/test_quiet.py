"""Which stretches of a life are skipped."""

import pytest

from hourglass import Context, Workflow
from hourglass.testing.life.history import Execution, OpenAttempt
from hourglass.testing.life.obstacles import RECOVERY_S, Obstacle, Obstacles
from hourglass.testing.life.quiet import (
    CERTIFYING_S,
    MAX_SKIP_S,
    PATIENCE_S,
    SETTLE_S,
    WAKE_S,
    Situation,
    count_skippable_blocks,
)
from hourglass.testing.life.units import BLOCK_S, DAY, HOUR, MINUTE, format_moment, format_span, parse_seconds

NOW = 10 * HOUR + 9


def running(kind, started_at=0, deadline=2 * DAY, **options):
    workflow = Workflow("service", operator_set=1, threshold="66.67%")

    async def phase(ctx: Context) -> int:
        return 1

    getattr(workflow, kind)(timeout=deadline - started_at, **options)(phase)
    execution = Execution("execution 1", "service", started_at, None)
    execution.attempts[0] = OpenAttempt(workflow.compile().phases[0], started_at, deadline)
    return execution


def wake_time(calm_s=HOUR, awake_s=HOUR, moments=(), executions=(), is_awaited=False):
    situation = Situation(NOW, NOW - awake_s, NOW - calm_s, moments, executions, is_awaited)
    return NOW + BLOCK_S * count_skippable_blocks(situation)


def is_just_before(wake_at, moment, lead_s=WAKE_S):
    return moment - lead_s - BLOCK_S < wake_at <= moment - lead_s


def test_an_idle_service_wakes_once_a_day():
    assert is_just_before(wake_time(), NOW + MAX_SKIP_S)


@pytest.mark.parametrize(
    "situation",
    [
        {"calm_s": SETTLE_S - 1},
        {"awake_s": WAKE_S - 1},
        {"calm_s": PATIENCE_S - 1, "is_awaited": True},
        {"moments": [NOW - SETTLE_S + 1]},
        {"moments": [NOW + 2 * WAKE_S]},
    ],
)
def test_nothing_is_skipped_around_a_change_or_a_due_time(situation):
    assert wake_time(**situation) == NOW


def test_nodes_catch_up_before_a_story_goes_on():
    assert is_just_before(wake_time(moments=[NOW + 5 * HOUR, NOW + HOUR]), NOW + HOUR)


@pytest.mark.parametrize("situation", [{"is_awaited": True}, {"executions": [running("immediate")]}])
def test_unfinished_work_is_probed_after_half_of_its_calm(situation):
    assert wake_time(**situation) == NOW + HOUR // 2


def test_nodes_wake_for_the_end_of_a_window_and_for_an_awaited_time():
    execution = running("immediate", deadline=NOW + 20 * MINUTE)
    assert is_just_before(wake_time(executions=[execution]), NOW + 20 * MINUTE - CERTIFYING_S)
    execution.awaited_times.add(NOW + 10 * MINUTE)
    assert is_just_before(wake_time(executions=[execution]), NOW + 10 * MINUTE)


def test_a_fast_stream_has_a_tick_before_a_story_goes_on():
    stream = running("continuous", interval="1m", keep="latest")
    wake_at = wake_time(moments=[NOW + HOUR], executions=[stream])
    assert is_just_before(wake_at, NOW + HOUR, WAKE_S + 2 * BLOCK_S + MINUTE)


def test_a_slow_streams_tick_is_not_entered_in_its_middle():
    stream = running("continuous", interval="1h", keep="latest")
    assert is_just_before(wake_time(moments=[NOW + 5 * HOUR + 40 * MINUTE], executions=[stream]), 15 * HOUR)


def test_a_series_misses_no_tick():
    series = running(
        "continuous", started_at=NOW - 10 * MINUTE, deadline=NOW + 5 * HOUR, interval="1h", updates=4
    )
    assert is_just_before(wake_time(calm_s=9 * HOUR, executions=[series]), NOW + 50 * MINUTE)


def test_a_time_limit_begins_anew_after_an_obstacle():
    obstacles = Obstacles()
    assert obstacles.find_deadline(100, 60) == 160
    obstacles.past_and_present.append(obstacle := Obstacle(130))
    assert obstacles.is_blocked
    assert obstacles.find_deadline(100, 60) == float("inf")
    obstacle.end = 220
    assert obstacles.find_deadline(100, 60) == 220 + RECOVERY_S + 90 + 60
    assert obstacles.find_deadline(DAY, 60) == DAY + 60


@pytest.mark.parametrize("seconds", [0, 59, 60, 5_400, 90_061])
def test_a_printed_length_can_be_read_back(seconds):
    assert parse_seconds(format_span(seconds), "lasts") == seconds


def test_days_count_from_one():
    assert format_moment(2 * DAY + 14 * HOUR + 5 * MINUTE) == "day 3, 14:05"
