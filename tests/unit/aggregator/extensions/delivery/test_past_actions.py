"""The times of a forwarder's actions show whether aggregators have slowed its calls down."""

from itertools import accumulate

import pytest

from aggregator.extensions.delivery.jobs.call_record import CallRecord
from aggregator.extensions.delivery.jobs.past_actions import PROVING_WAITS, find_streak

LAG_S, HOUR = 60, 3_600


def next_wait_s(gaps, interval_s=60, max_backoff_s=HOUR):
    record = CallRecord(interval_s, max_backoff_s)
    return record.wait_s(find_streak(record, [0, *accumulate(gaps)], LAG_S).actions)


@pytest.mark.parametrize("max_backoff_s", [1_000, HOUR, 24 * HOUR])
@pytest.mark.parametrize("interval_s", [12, 60, 300, 420])
def test_the_wait_after_any_number_of_useless_calls_is_found_again(interval_s, max_backoff_s):
    record, gaps = CallRecord(interval_s, max_backoff_s), []
    for actions in range(1, 40):
        assert next_wait_s(gaps, interval_s, max_backoff_s) == record.wait_s(actions), gaps
        gaps.append(-(-max(LAG_S, record.wait_s(actions)) // interval_s) * interval_s)


def test_the_last_few_waits_are_enough():
    assert next_wait_s([HOUR] * PROVING_WAITS) == HOUR
    assert next_wait_s([240, 480, 960]) == 1_920


@pytest.mark.parametrize(
    "gaps",
    [
        pytest.param([300] * 30, id="work every five minutes"),
        pytest.param([120] * 30, id="work at every second check"),
        pytest.param([3_300] * 5, id="work every 55 minutes"),
        pytest.param([60] * 8 + [900] + [60] * 4, id="two backlogs"),
        pytest.param([5_000, HOUR, HOUR], id="two coincidences"),
    ],
)
def test_a_keeper_that_works_is_not_slowed_down(gaps):
    assert next_wait_s(gaps) == 0
