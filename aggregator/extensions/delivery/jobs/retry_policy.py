"""The retry policy of deliveries, on the source chain and on destination chains. No I/O.

With the default of `pace.redeliver_s`, a rejected result is retried as follows:

- A plain result: after 15 s, 30 s, 60 s and so on, up to an hour. It is given up after about a day.
- Calls that expire: every 15 s during their lifetime, and then like a plain result.
- Owed calls, which never expire: one a minute for each phase, without end.
- A result of an unsponsored execution: like a plain result, with fewer reverts on-chain.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from functools import cached_property
from math import ceil, log2

from aggregator.timing import DAY_S, DEFAULT_REDELIVER_S
from aggregator.work.address_backoff import AddressBackoff
from aggregator.work.retries import RetryPolicy, RetryState, WorkState
from hourglass.workflow.streams.actions import MAX_LIFETIME_S, holds_calls, is_owed, split_terms

BASE_POLICY = RetryPolicy(
    initial_backoff_s=15.0, max_backoff_s=3_600.0, event_timeout_s=60.0, max_attempts=32, max_paid_attempts=3
)
"""Attempts that last about a day, so that a failing consumer can recover. The setting replaces the initial backoff."""
MAX_UNSPONSORED_REVERTS = 2
"""Maximum number of reverted deliveries of unsponsored results per consumer contract.

A successful delivery to the consumer resets the count.
"""
UNSTATED_LIFETIME_S = 600
"""The time for which calls without terms are retried at a steady pace: their default lifetime after a timer."""
OWED_REVERT_BACKOFF = 4
"""Factor by which the delay of owed calls grows with each further revert on-chain."""
OWED_POLL_BACKOFFS = 4
"""The time between two retries of a phase's owed calls, in initial backoffs: a minute by default."""
SAME_BLOCK_BACKOFF_S = 60.0
"""Initial seconds without same-block delivery to a consumer after such a delivery has reverted."""


@dataclass(frozen=True)
class DeliveryRetryPolicy:
    """Decides when a delivery is tried again, and when it is given up. Times are event loop time."""

    redeliver_s: float = DEFAULT_REDELIVER_S
    """The setting `pace.redeliver_s`: the seconds before the first retry."""

    @cached_property
    def _plain(self) -> RetryPolicy:
        """The policy for a plain result. A shorter first delay gets more attempts, so that retries last as long."""
        doublings = max(0, ceil(log2(BASE_POLICY.initial_backoff_s / self.redeliver_s)))
        return replace(
            BASE_POLICY, initial_backoff_s=self.redeliver_s, max_attempts=BASE_POLICY.max_attempts + doublings
        )

    def begin(self, result: bytes, since: float) -> RetryState:
        """Return the retry state of a result that became due at `since`."""
        return RetryState(since, self._choose_policy(result))

    def _choose_policy(self, result: bytes) -> RetryPolicy:
        if not holds_calls(result):
            return self._plain
        if is_owed(result):
            return replace(self._plain, max_attempts=float("inf"))
        # A decision must not back off past its expiry.
        terms, _ = split_terms(result)
        lifetime_s = UNSTATED_LIFETIME_S if terms is None else min(terms.lifetime_s, MAX_LIFETIME_S)
        steady = int(lifetime_s // self.redeliver_s)
        return replace(self._plain, steady_attempts=steady, max_attempts=self._plain.max_attempts + steady)

    def record_rejection(self, progress: RetryState, now: float, error: str, *, is_paid: bool) -> None:
        """Record that the consumer rejected a sponsored result that is not owed. A paid rejection was mined."""
        progress.record_rejection(now, error, is_paid)

    def record_unsponsored_rejection(
        self, progress: RetryState, now: float, error: str, *, is_paid: bool
    ) -> None:
        """Record the rejection of a third party's result. Its calls get neither steady nor endless retries."""
        progress.adopt_policy(replace(self._plain, max_paid_attempts=MAX_UNSPONSORED_REVERTS))
        progress.record_rejection(now, error, is_paid)

    def record_owed_rejection(
        self, progress: RetryState, now: float, error: str, *, is_paid: bool, others: Iterable[RetryState]
    ) -> None:
        """Record the rejection of owed calls. `others` are the phase's other owed calls that fail in simulations."""
        progress.record_rejection(now, error, is_paid)
        if progress.paid_failures:
            self._keep_owed(progress, now)
        elif progress.tries > 1:
            self._queue_owed(progress, others, now)

    def _keep_owed(self, progress: RetryState, now: float) -> None:
        """Delay owed calls that keep reverting on-chain, instead of giving them up.

        They can still act, so an alert that they were given up would invite a second payment. Each revert costs this
        node gas, so the delay grows fast: a month has five further tries.
        """
        if progress.state is WorkState.GIVEN_UP:
            excess = progress.paid_failures - progress.policy.max_paid_attempts
            progress.revive_at(now + progress.policy.max_backoff_s * OWED_REVERT_BACKOFF**excess)

    def _queue_owed(self, progress: RetryState, others: Iterable[RetryState], now: float) -> None:
        """Put rejected owed calls behind the others of their phase, so that their number does not raise the retries."""
        last = max((other.next_try for other in others), default=now)
        progress.retry_at(max(last, now) + OWED_POLL_BACKOFFS * self.redeliver_s)

    def defer_to(self, progress: RetryState, newer: RetryState, now: float) -> None:
        """Let a newer decision try first, for the length of one initial backoff."""
        progress.retry_at(now + self.redeliver_s)
        newer.retry_no_later_than(now)


def build_same_block_backoff() -> AddressBackoff:
    """Return the backoff of each consumer after a delivery in its result's block has reverted."""
    return AddressBackoff(SAME_BLOCK_BACKOFF_S, DAY_S)
