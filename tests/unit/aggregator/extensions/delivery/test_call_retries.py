"""The pace at which rejected calls are simulated again."""

import asyncio
from itertools import pairwise
from types import SimpleNamespace

import pytest

from aggregator.extensions.delivery.jobs.decisions import Decisions
from aggregator.extensions.delivery.jobs.pending_results import (
    PendingDelivery,
    keep_owed,
    queue_owed,
    retry_policy_for,
)
from aggregator.leader_rotation import DELIVERY_RETRY_POLICY, RetryState, WorkState, delivery_retry_policy
from hourglass import Call
from hourglass.extensions.delivery.contracts.port import DeliveryArguments
from hourglass.workflow.streams.actions import OWED, CallTerms, encode_calls

CALLS = encode_calls(Call(b"\x07" * 20, b"work"))


def retry_times(result, until_s, redeliver_s=15):
    progress, times = RetryState(0, retry_policy_for(result, delivery_retry_policy(redeliver_s))), [0]
    while times[-1] < until_s and progress.state is not WorkState.GIVEN_UP:
        progress.record_rejection(times[-1], "paused")
        times.append(progress.next_try)
    return times


@pytest.mark.parametrize(
    ("result", "lifetime_s"),
    [(CALLS, 600), (CallTerms(300).encode() + CALLS, 300), (CallTerms(3_600).encode() + CALLS, 3_600)],
)
@pytest.mark.parametrize("redeliver_s", [2, 5, 15, 60])
def test_a_decision_is_retried_at_a_steady_pace_until_it_expires(result, lifetime_s, redeliver_s):
    times = retry_times(result, lifetime_s, redeliver_s)
    assert times[-1] == lifetime_s
    assert {later - earlier for earlier, later in pairwise(times)} == {redeliver_s}


@pytest.mark.parametrize("redeliver_s", [0.1, 2, 5, 15, 60])
def test_a_result_is_retried_for_about_a_day_whatever_the_first_delay(redeliver_s):
    assert 86_400 <= retry_times(bytes(32), 10**7, redeliver_s)[-1] < 10**5


def test_calls_without_terms_are_still_retried_for_a_day_and_owed_calls_for_ever():
    assert 86_400 <= retry_times(CALLS, 10**7)[-1] < 10**5
    assert retry_times(CallTerms(OWED).encode() + CALLS, 10**7)[-1] >= 10**7


def test_owed_calls_that_revert_on_chain_are_never_given_up_and_cost_eight_tries_a_month():
    progress = RetryState(0, retry_policy_for(CallTerms(OWED).encode() + CALLS, DELIVERY_RETRY_POLICY))
    while (now := progress.next_try) < 30 * 86_400:
        progress.record_rejection(now, "reverted", is_paid=True)
        keep_owed(progress, now)
        assert progress.state is WorkState.FAILING
    assert progress.paid_failures == 8


def test_other_results_keep_their_policy():
    assert retry_policy_for(bytes(31) + b"\x01", DELIVERY_RETRY_POLICY) is DELIVERY_RETRY_POLICY


def test_a_signed_lifetime_cannot_buy_more_steady_retries_than_an_hour_has():
    assert retry_policy_for(CallTerms(65_535).encode() + CALLS, DELIVERY_RETRY_POLICY).steady_attempts == 240


def test_owed_calls_are_retried_one_a_minute_however_many_wait():
    waiting = [RetryState(0, DELIVERY_RETRY_POLICY, tries=20) for _ in range(200)]
    for progress in waiting:
        queue_owed(progress, (other for other in waiting if other is not progress), 0)
    assert [progress.next_try for progress in waiting] == [60 * number for number in range(1, 201)]


@pytest.mark.parametrize(("paid_failures", "most"), [(0, 3), (1, 1)])
async def test_owed_calls_that_have_reverted_on_chain_are_sent_one_at_a_time(paid_failures, most):
    async def read_workflow(_):
        return SimpleNamespace(definition=None)

    decisions, in_flight, counts = Decisions(None, None, read_workflow), set(), []

    async def send(number):
        arguments = DeliveryArguments(bytes([number]) * 32, 0, number, CallTerms(OWED).encode() + CALLS)
        progress = RetryState(0, DELIVERY_RETRY_POLICY, paid_failures=paid_failures)
        async with decisions.exclusive(PendingDelivery(arguments, bytes(32), 1, progress, is_owed=True)):
            in_flight.add(number)
            await asyncio.sleep(0)
            counts.append(len(in_flight))
            in_flight.remove(number)

    await asyncio.gather(*map(send, range(3)))
    assert max(counts) == most
