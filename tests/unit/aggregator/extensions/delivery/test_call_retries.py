"""The pace at which rejected calls are simulated again."""

import asyncio
from itertools import pairwise
from types import SimpleNamespace

import pytest

from aggregator.extensions.delivery.jobs.decisions import Decisions
from aggregator.extensions.delivery.jobs.deliveries import DeliveryWork
from aggregator.extensions.delivery.jobs.pending_results import PendingDelivery
from aggregator.extensions.delivery.jobs.retry_policy import BASE_POLICY, DeliveryRetryPolicy
from aggregator.leader_rotation import LeaderRotation
from aggregator.timing import TimingConfig
from aggregator.work.retries import RetryState, WorkState
from hourglass import Call
from hourglass.extensions.delivery.contracts.port import ConsumerSet, DeliveryArguments
from hourglass.workflow.definition import Consumer
from hourglass.workflow.execution.events import PhaseCompleted, WorkflowExecutionStarted
from hourglass.workflow.identifiers import Address
from hourglass.workflow.streams.actions import OWED, CallTerms, encode_calls

CALLS = encode_calls(Call(b"\x07" * 20, b"work"))
OWED_CALLS = CallTerms(OWED).encode() + CALLS
ME = Address(b"\x01" * 20)
WORKFLOW = b"\x02" * 32
EXECUTION = b"\x03" * 32
DEFAULT = DeliveryRetryPolicy()


def retry_times(result, until_s, redeliver_s=15):
    return list_attempts(DeliveryRetryPolicy(redeliver_s).begin(result, 0), until_s)


def list_attempts(progress, until_s):
    times = [0]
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


async def test_the_job_applies_the_setting_to_its_results_also_after_a_rescan():
    turns = LeaderRotation(ME, TimingConfig(redeliver_s=2))
    work = DeliveryWork(turns=turns, deliveries=None, send=None)
    before_rescan = work.pending
    await work.reset_from_block(0)
    for pending in (before_rescan, work.pending):
        pending.set_execution_count(0)
        pending.add(1, ConsumerSet(WORKFLOW, 0, Consumer(ME, 100_000)), 0)
        pending.add(2, WorkflowExecutionStarted(EXECUTION, WORKFLOW, ME, b""), 0)
        pending.add(3, PhaseCompleted(EXECUTION, 0, 0, 0, CallTerms(300).encode() + CALLS, 1, 1, ME), 0)
        (delivery,) = pending.iter_undelivered()
        assert list_attempts(delivery.progress, 300) == list(range(0, 301, 2))


def test_a_third_partys_owed_calls_are_given_up_after_two_reverts_on_chain():
    progress = DEFAULT.begin(OWED_CALLS, 0)
    states = []
    for _ in range(2):
        DEFAULT.record_unsponsored_rejection(progress, progress.next_try, "reverted", is_paid=True)
        states.append(progress.state)
    assert states == [WorkState.FAILING, WorkState.GIVEN_UP]


@pytest.mark.parametrize("redeliver_s", [0.1, 2, 5, 15, 60])
def test_a_result_is_retried_for_about_a_day_whatever_the_first_delay(redeliver_s):
    assert 86_400 <= retry_times(bytes(32), 10**7, redeliver_s)[-1] < 10**5


def test_calls_without_terms_are_still_retried_for_a_day_and_owed_calls_for_ever():
    assert 86_400 <= retry_times(CALLS, 10**7)[-1] < 10**5
    assert retry_times(CallTerms(OWED).encode() + CALLS, 10**7)[-1] >= 10**7


def test_owed_calls_that_revert_on_chain_are_never_given_up_and_cost_eight_tries_a_month():
    progress = DEFAULT.begin(OWED_CALLS, 0)
    while (now := progress.next_try) < 30 * 86_400:
        DEFAULT.record_owed_rejection(progress, now, "reverted", is_paid=True, others=())
        assert progress.state is WorkState.FAILING
    assert progress.paid_failures == 8


def test_other_results_keep_their_policy():
    assert DEFAULT.begin(bytes(31) + b"\x01", 0).policy == BASE_POLICY


def test_a_signed_lifetime_cannot_buy_more_steady_retries_than_an_hour_has():
    assert DEFAULT.begin(CallTerms(65_535).encode() + CALLS, 0).policy.steady_attempts == 240


def test_owed_calls_are_retried_one_a_minute_however_many_wait():
    waiting = [RetryState(0, BASE_POLICY, tries=20) for _ in range(200)]
    for progress in waiting:
        others = (other for other in waiting if other is not progress)
        DEFAULT.record_owed_rejection(progress, 0, "paused", is_paid=False, others=others)
    assert [progress.next_try for progress in waiting] == [60 * number for number in range(1, 201)]


@pytest.mark.parametrize(("paid_failures", "most"), [(0, 3), (1, 1)])
async def test_owed_calls_that_have_reverted_on_chain_are_sent_one_at_a_time(paid_failures, most):
    async def read_workflow(_):
        return SimpleNamespace(definition=None)

    decisions, in_flight, counts = Decisions(None, None, read_workflow), set(), []

    async def send(number):
        arguments = DeliveryArguments(bytes([number]) * 32, 0, number, CallTerms(OWED).encode() + CALLS)
        progress = RetryState(0, BASE_POLICY, paid_failures=paid_failures)
        async with decisions.exclusive(PendingDelivery(arguments, bytes(32), 1, progress, is_owed=True)):
            in_flight.add(number)
            await asyncio.sleep(0)
            counts.append(len(in_flight))
            in_flight.remove(number)

    await asyncio.gather(*map(send, range(3)))
    assert max(counts) == most
