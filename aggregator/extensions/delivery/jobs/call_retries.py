"""Decides how often the delivery of calls is simulated again after their target has rejected them. No I/O."""

from collections.abc import Iterable
from dataclasses import replace

from aggregator.leader_rotation import DELIVERY_RETRY_POLICY, RetryPolicy, RetryState
from hourglass.workflow.streams.actions import MAX_LIFETIME_S, holds_calls, is_owed, split_terms

UNSTATED_LIFETIME_S = 600
"""The time for which calls without terms are retried at a steady pace: their default lifetime after a timer."""
OWED_POLL_BACKOFFS = 4
"""The time between two retries of a phase's owed calls, in initial backoffs: a minute by default."""


def retry_policy_for(result: bytes, usual: RetryPolicy) -> RetryPolicy:
    """Return the policy for a result. A decision must not back off past its expiry, and owed calls never give up."""
    if not holds_calls(result):
        return usual
    if is_owed(result):
        return replace(usual, max_attempts=float("inf"))
    terms, _ = split_terms(result)
    lifetime_s = UNSTATED_LIFETIME_S if terms is None else min(terms.lifetime_s, MAX_LIFETIME_S)
    steady = int(lifetime_s // DELIVERY_RETRY_POLICY.initial_backoff_s)
    return replace(usual, steady_attempts=steady, max_attempts=usual.max_attempts + steady)


def queue_owed(progress: RetryState, others: Iterable[RetryState], now: float) -> None:
    """Put rejected owed calls behind the others of their phase, so that their number does not raise the retries."""
    if progress.tries > 1:
        last = max((other.next_try for other in others), default=now)
        progress.next_try = max(last, now) + OWED_POLL_BACKOFFS * progress.policy.initial_backoff_s
