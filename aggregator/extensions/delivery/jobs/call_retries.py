"""Decides how often the delivery of calls is simulated again after their target has rejected them. No I/O."""

from dataclasses import replace

from aggregator.leader_rotation import DELIVERY_RETRY_POLICY, RetryPolicy
from hourglass.workflow.streams.actions import holds_calls, is_owed, split_terms

UNSTATED_LIFETIME_S = 600
"""The time for which calls without terms are retried at a steady pace: their default lifetime after a timer."""
OWED_POLL_S = 60.0
"""The seconds between two retries of a phase's owed calls, however many of them wait."""


def retry_policy_for(result: bytes, usual: RetryPolicy) -> RetryPolicy:
    """Return the policy for a result. A decision must not back off past its expiry, and owed calls never give up."""
    if not holds_calls(result):
        return usual
    if is_owed(result):
        return replace(usual, max_attempts=float("inf"))
    terms, _ = split_terms(result)
    lifetime_s = UNSTATED_LIFETIME_S if terms is None else terms.lifetime_s
    steady = int(lifetime_s // DELIVERY_RETRY_POLICY.initial_backoff_s)
    return replace(usual, steady_attempts=steady, max_attempts=usual.max_attempts + steady)
