"""The time of a job's next attempt, which only the methods of `RetryState` set. No I/O.

Failed jobs are retried with capped exponential backoff. A job that a contract keeps rejecting can be abandoned,
depending on its policy. Local failures, such as high fees or an unreachable endpoint, never cause a job to be
abandoned. Each job type's numbers are in `retry_policies.py`.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum

from hourglass.common.backoff import backoff_s
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address

FIRST_DELAY_S = 2.0
"""Initial backoff after a local failure, such as high fees, an exhausted budget or an endpoint error."""
SPEND_CAP_RETRY_S = 60.0
"""Seconds before a transaction is retried after it hit the spending limit for unsponsored executions.

The delay is long because thousands of such transactions may be waiting.
"""
FINAL_ATTEMPT_DELAY_S = 600.0
"""Minimum delay before a job's last attempt, after earlier attempts have reverted on-chain.

The delay lets a lagging RPC endpoint catch up, so that the last attempt is simulated against current state.
"""
RECHECK_BACKOFF_FACTOR = 4
"""Factor by which the interval between rechecks of a completed job grows. Rechecks detect if a reorg undid the job."""
MAX_RECHECK_INTERVAL_S = 1_800.0
"""Maximum seconds between two rechecks of a completed job."""
TOP_UP_POLL_S = 12.0
"""Maximum seconds between two tries of a job that waits for a payer's balance or budget."""


@dataclass(frozen=True, slots=True)
class RetryPolicy:
    """The retry policy of a job type. All times are in seconds.

    For example, with an initial backoff of 5, a maximum of 60 and two steady attempts, the delays after successive
    rejections are 5, 5, 5, 10, 20, 40, 60, 60 and so on.
    """

    initial_backoff_s: float
    """Initial backoff after a contract rejects the job."""
    max_backoff_s: float
    """Maximum backoff after a contract rejects the job."""
    max_local_backoff_s: float = 300.0
    """Maximum backoff after a local failure."""
    event_timeout_s: float = 30.0
    """Seconds to wait for a completed job's events to be confirmed. After this time, the contract is queried again."""
    max_attempts: float = float("inf")
    """The number of rejections after which the job is given up."""
    steady_attempts: int = 0
    """The number of rejections before the backoff begins to grow."""
    max_paid_attempts: float = float("inf")
    """Maximum number of transactions per job that may pass simulation and then revert on-chain.

    Each such revert costs gas, and a malicious contract can cause reverts on purpose.
    """


def min_backoff_s(reason: Reason) -> float:
    """Return the minimum retry delay for a transaction that failed for `reason`."""
    return SPEND_CAP_RETRY_S if reason is Reason.STRANGERS_CAPPED else 0.0


class WorkState(Enum):
    """The state of a pending job."""

    DUE = "due"
    FAILING = "failing"
    """A contract rejected the job, and it will be retried."""
    GIVEN_UP = "given up"
    DECLINED = "declined"
    """This node skips the job, because the job is unnecessary or serves only an unsponsored third party."""
    SENT = "sent"
    """An aggregator has completed the job, but this node has not seen the resulting chain event yet."""


TERMINAL_STATES = (WorkState.GIVEN_UP, WorkState.DECLINED)


@dataclass(slots=True)
class RetryState:
    """The retry state of one pending job. Times are event loop time.

    Other modules read the fields, and change them only through the methods. `tests/unit/aggregator/test_retries.py`
    enforces that. The fields are no properties, because the scheduler reads them for every pending job in each pass.
    """

    since: float
    """The time at which the first aggregator's turn for this job began."""
    policy: RetryPolicy
    state: WorkState = WorkState.DUE
    next_try: float = 0.0
    """The earliest time of the next attempt. The aggregators' turns are counted from this or `since`, if later."""
    tries: int = 0
    """Number of rejected attempts."""
    paid_failures: int = 0
    """Number of rejected attempts that cost gas."""
    delays: int = 0
    """Number of local failures."""
    rechecks: int = 0
    """Number of rechecks scheduled since the job was completed."""
    error: str = ""
    """The error message of the latest failed attempt."""
    is_in_flight: bool = False
    """True while an attempt runs. The scheduler sets it."""
    turn: tuple[Sequence[Address], int] | None = None
    """An aggregator allowlist, and this node's position in the rotation that follows from it. `LeaderRotation` caches
    it here.
    """

    # ── The outcome of an attempt ─────────────────────────────────────────────────────────────────────

    def reset(self, now: float) -> None:
        """Reset the retry state as if the job had just become due."""
        self.state = WorkState.DUE
        self.since = now
        self.next_try = 0.0
        self.error = ""
        self.tries = 0
        self.paid_failures = 0
        self.delays = 0
        self.rechecks = 0

    def mark_done(self, now: float) -> None:
        """Mark the job as completed, and schedule a recheck in case its event never arrives."""
        self.state = WorkState.SENT
        self.error = ""
        self.next_try = now + min(
            self.policy.event_timeout_s * RECHECK_BACKOFF_FACTOR**self.rechecks, MAX_RECHECK_INTERVAL_S
        )
        self.rechecks = min(self.rechecks + 1, 8)

    def record_rejection(self, now: float, error: str, is_paid: bool = False) -> None:
        """Record that a contract rejected the job, then schedule a retry or abandon the job.

        `is_paid` is True if the rejection cost gas, because the transaction was mined and reverted.
        """
        policy = self.policy
        self.tries += 1
        self.paid_failures += is_paid
        self.error = error
        self.next_try = now + backoff_s(
            self.tries - policy.steady_attempts, policy.initial_backoff_s, policy.max_backoff_s
        )
        if is_paid and self.paid_failures == policy.max_paid_attempts - 1:
            self.next_try = max(self.next_try, now + FINAL_ATTEMPT_DELAY_S)
        is_exhausted = self.tries >= policy.max_attempts or self.paid_failures >= policy.max_paid_attempts
        self.state = WorkState.GIVEN_UP if is_exhausted else WorkState.FAILING

    def record_local_failure(self, now: float, error: str, least_s: float = 0.0) -> None:
        """Record a local failure and back off. Local failures do not count toward abandoning the job."""
        self.delays += 1
        self.error = error
        self.next_try = now + max(
            least_s, backoff_s(self.delays, FIRST_DELAY_S, self.policy.max_local_backoff_s)
        )

    def mark_terminal(self, state: WorkState, error: str) -> None:
        """Put the job in a terminal state, so that it is not retried."""
        self.tries += 1
        self.state = state
        self.error = error

    def decline_if_given_up(self) -> None:
        """Count a job that was given up as declined, which raises no alert."""
        if self.state is WorkState.GIVEN_UP:
            self.state = WorkState.DECLINED

    def revive_at(self, time: float) -> None:
        """Try a job that was given up once more, at `time`."""
        self.state = WorkState.FAILING
        self.next_try = time

    def adopt_policy(self, policy: RetryPolicy) -> None:
        """Judge further failures by another policy. The counts of earlier failures stay."""
        self.policy = policy

    def forget_rechecks(self) -> None:
        """Start the rechecks from their shortest interval, because the job has to be completed again."""
        self.rechecks = 0

    # ── The time of the next attempt. None of these methods counts a failure. ─────────────────────────

    def retry_at(self, time: float) -> None:
        """Schedule the next attempt for `time`, whether that is earlier or later than planned."""
        self.next_try = time

    def retry_now(self, now: float) -> None:
        """End any backoff. The leader tries at once, and the backups' turns are counted from now."""
        self.next_try = now

    def retry_no_later_than(self, time: float) -> None:
        """Shorten a backoff that would end after `time`."""
        self.next_try = min(self.next_try, time)

    def retry_no_earlier_than(self, time: float) -> None:
        """Extend a backoff that would end before `time`."""
        self.next_try = max(self.next_try, time)

    def poll_for_top_up(self, now: float) -> None:
        """Shorten the backoff of a job that waits for a payer's funds, because no event announces a top-up."""
        self.retry_no_later_than(now + TOP_UP_POLL_S)

    def hold_until(self, time: float) -> None:
        """Delay a job that would succeed. Its earlier error is dropped, or it would be reported as still failing."""
        self.next_try = time
        self.error = ""

    def clear_backoff(self) -> None:
        """End the backoff of a waiting job. The turns are counted from `since`, as if no attempt had been made."""
        self.next_try = 0.0

    def continue_in_turn(self) -> None:
        """Let the next attempt follow the running one as soon as this node's turn, counted from `since`, has come."""
        # Not 0, which may be the current value. The scheduler delays a job whose attempt left its time unchanged.
        self.next_try = float("-inf")

    # ── The leader rotation ───────────────────────────────────────────────────────────────────────────

    def restart_turns(self, time: float) -> None:
        """Begin the first aggregator's turn at `time`. A backoff that ends later still applies."""
        self.since = time

    def forget_position(self) -> None:
        """Drop this node's cached position in the rotation, because the job has a new leader."""
        self.turn = None
