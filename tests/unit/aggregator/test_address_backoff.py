"""Tests of the backoff that all jobs for one address share."""

import pytest

from aggregator.work.address_backoff import AddressBackoff
from hourglass.workflow.identifiers import Address

SCHEDULE, OTHER = Address(b"\x01" * 20), Address(b"\x02" * 20)


@pytest.fixture
def backoff():
    return AddressBackoff(5, 3_600)


def fail_round(backoff, failures, successes=0):
    """Run jobs together once the backoff has ended, and return the delay that follows them."""
    began_at = backoff.retry_at(SCHEDULE)
    for _ in range(successes):
        backoff.record_success(SCHEDULE)
    for _ in range(failures):
        backoff.record_failure(SCHEDULE, began_at + 12, began_at)
    return backoff.retry_at(SCHEDULE) - began_at - 12


def test_failures_at_one_moment_delay_as_long_as_one_failure(backoff):
    for _ in range(23):
        backoff.record_failure(SCHEDULE, 100)
    assert (backoff.retry_at(SCHEDULE), backoff.retry_at(OTHER)) == (105, 0)


def test_jobs_that_began_together_count_once_although_they_fail_in_different_blocks(backoff):
    for block in range(1, 11):
        backoff.record_failure(SCHEDULE, 100 + 12 * block, began_at=100)
    assert backoff.retry_at(SCHEDULE) == 117


@pytest.mark.parametrize("failures", [1, 30])
def test_each_round_of_failures_doubles_the_delay_up_to_the_limit(backoff, failures):
    delays = [fail_round(backoff, failures) for _ in range(12)]
    assert delays == [5 * 2**doublings for doublings in range(10)] + [3_600] * 2


def test_one_success_in_each_round_of_many_failures_does_not_stop_the_doubling(backoff):
    assert [fail_round(backoff, 30, successes=1) for _ in range(4)] == [5, 10, 20, 40]


def test_as_many_successes_as_failures_end_the_backoff(backoff):
    for _ in range(3):
        fail_round(backoff, 2)
    for _ in range(6):
        assert backoff.retry_at(SCHEDULE)
        backoff.record_success(SCHEDULE)
    assert not backoff.retry_at(SCHEDULE)
    assert fail_round(backoff, 1) == 5
