"""Grace periods and request backoff for one slot. Performs no I/O.

Each grace period starts when it is first queried, and never restarts. An unresponsive operator therefore delays the
slot only once.

After quorum, the aggregator waits for late signatures, because each extra signature saves gas. A larger saving allows a
longer wait. The wait is capped at 1/20 of the time until the deadline, and at 1/4 of a leader's turn.

Close to the deadline, the aggregator does not wait. It needs the remaining time to mine a transaction and to give every
aggregator a turn. For an operator that missed an earlier phase of the execution, the aggregator waits only
`MIN_GRACE_S`.
"""

from collections.abc import Set
from dataclasses import dataclass, field
from enum import Enum

from aggregator.attempt.events import ProofCostRead
from aggregator.attempt.terms import AttemptContext
from aggregator.operator_load import MAX_TICK_RETRIES_PER_S
from aggregator.timing import TimingConfig
from hourglass.workflow.execution.aggregator_order import fallback_timeout_s, key_wait_s
from hourglass.workflow.identifiers import Address
from hourglass.workflow.streams.phase_tolerance import key_tolerance_of

WEI_PER_SECOND = 10**14
"""The gas saving that justifies waiting one second for late signatures: 0.0001 ether."""
GRACE_S = 0.5
"""Grace period for late signatures while the gas price is unknown."""
MIN_GRACE_S = 0.1
"""Minimum seconds to wait for late signatures, so that small network delays do not exclude an operator."""
GRACE_PHASE_DIVISOR = 20
"""The grace period for late signatures lasts at most 1/20 of the phase's time."""
GRACE_TURN_DIVISOR = 4
"""The grace period lasts at most 1/4 of a leader's turn.

A longer wait could make a backup aggregator take over while the leader is still waiting for late signatures.
"""
KEY_GRACE_DIVISOR = 3
"""Without a tolerance, a keyed tick waits for its keys' quorums for at most 1/3 of its duration."""
MAX_KEY_GRACE_S = 1.0
"""Maximum seconds of that wait.

Together with `gather_s`, the wait must stay below `fallback_hold_s`, after which agents sign a backup's proposal.
"""

MIN_CONDITION_POLLS = 300
"""The minimum number of times that the aggregator aims to poll a phase's condition before the deadline."""
MAX_CONDITION_POLL_INTERVAL_S = 15.0
"""Maximum seconds between two polls of a phase's condition, unless operators respond slowly."""

MAX_BACKOFF_MULTIPLIER = 8
"""Maximum backoff between repeated requests for results, as a multiple of the initial interval."""
START_BLOCKS = 6
"""Blocks within which a healthy operator joins an attempt: two confirmations, two of endpoint lag, and two to spare."""
START_REQUESTS_PER_BLOCK = 3
"""Requests per block during `START_BLOCKS`. Each block may let more operators sign, so backoff must not skip one."""
MIN_REQUESTS_PER_PHASE = 20
"""Minimum number of times that a request is sent during a long phase.

The minimum applies even when operators are overloaded, because messages can be lost.
"""
BURST_TICKS_PER_S = 40
"""The lowest rate at which a burst of ticks is expected to drain. An earlier resend only lengthens the queue."""
QUEUE_POLL_S = 1.0
"""Seconds between two checks of whether a message may still be queued, during an overload."""
MAX_TICK_QUEUE_SHARE = 0.75
"""The largest share of a tick's window for which a burst delays a resend. The rest serves to recover a lost message."""


class GracePeriod(Enum):
    """The kinds of grace period: optional waits before the aggregator proceeds."""

    LAST_OBSERVATIONS = "a quorum has observed: the more are in a value, the better it is"
    KEYS = "a quorum has observed, but some keys need more observations for theirs"
    ANYBODY = "any stake suffices: most stake is to decide, and not haste"
    LAST_SIGNATURES = "stake suffices: each operator that is missing costs gas to prove"
    PROPOSER = "a tick is another aggregator's to propose: it may be down"


@dataclass(slots=True)
class SlotTimers:
    """The grace periods and retry timers of one slot. All times are event loop time in seconds."""

    terms: AttemptContext
    pace: TimingConfig
    length_s: int
    """Duration, in seconds, of this slot's phase attempt or tick."""
    for_results: bool
    """True if the request is for signed results, False if it is for observations or a series."""
    next_request_at: float
    wake_at: float = float("inf")
    """The next time at which the slot needs attention if no event arrives first."""
    proof_cost: ProofCostRead | None = None
    """The gas cost of proving non-signers, or None until the cost has been read from the chain."""
    sent_at: float = float("-inf")
    repeated_at: float | None = None
    """Time of the second request, or None before it."""
    working_since: float = float("-inf")
    """Time of the first request from which a quorum may have been working. Minus infinity before any request."""
    _unloaded_request_at: float = float("inf")
    """The time at which the next request would be due if no other work kept the operators busy."""
    _grace_started_at: dict[GracePeriod, float] = field(default_factory=dict)
    _key_wait_ends_at: float = float("inf")
    _has_requested_cost: bool = False
    _requested_at: float | None = None
    """Time of the oldest request that has had no response yet."""
    _response_latency_s: float = 0.0
    """Latency of the first response to the latest request."""
    _first_request_at: float = float("inf")
    _last_request_at: float | None = None
    """Time of the latest request, or None if the next request must not be delayed."""
    _peak_open_ticks: int = 0
    """The size of the largest burst of ticks that this slot has seen."""
    _result_backoff: int = 1
    """Backoff multiplier for the next request for results."""
    _condition_backoff: float = float("inf")
    """Backoff multiplier for condition polling. It is reset to 1 when an event may have satisfied the condition."""

    def has_grace_period_expired(self, period: GracePeriod, now: float) -> bool:
        """Return True if the grace period has expired. The first call starts the period."""
        gather_s = self.pace.gather_s if self.terms.phase.consensus_threshold else self.pace.gather_any_s
        return self._has_elapsed(period, gather_s, now)

    def has_key_grace_expired(self, now: float, elapsed_s: float) -> bool:
        """Return True if the wait for the quorums of a tick's keys has expired. The first call starts the wait.

        With a tolerance, the wait follows `elapsed_s`, the tick's age, which no operator shortens by responding early.
        """
        grace_s = min(self.length_s / KEY_GRACE_DIVISOR, MAX_KEY_GRACE_S)
        if key_tolerance_of(self.terms.phase) is None:
            return self._has_elapsed(GracePeriod.KEYS, grace_s, now)
        wait_s = key_wait_s(elapsed_s, self.length_s)
        # A short tick stays open for `recall_s`, so it can afford the grace period even after a late quorum.
        if self.length_s + grace_s < self.pace.recall_s:
            wait_s = max(wait_s, grace_s)
        self._key_wait_ends_at = min(self._key_wait_ends_at, now + wait_s)
        return self._has_passed(self._key_wait_ends_at, now)

    def is_proposer_late(self, now: float) -> bool:
        """Return True if the leader of a tick has timed out. The first call starts the timeout."""
        return self._has_elapsed(GracePeriod.PROPOSER, fallback_timeout_s(self.length_s), now)

    def has_signature_grace_expired(self, missing: Set[Address], left_s: float, now: float) -> bool:
        """Return True if the grace period for late signatures has expired. The first call starts the period.

        `missing` holds the operators that may still sign, and `left_s` is the time until the deadline.
        """
        return self._has_elapsed(GracePeriod.LAST_SIGNATURES, self._grace_period_s(missing, left_s), now)

    def should_read_proof_cost(self) -> bool:
        """Return True if the caller should now read the gas price. Only the first call can return True.

        The gas price determines how long the node waits for late signatures.
        """
        is_needed = self.pace.grace_s is None and not self._has_requested_cost
        self._has_requested_cost = True
        return is_needed

    def should_request(self, now: float) -> bool:
        """Return True if a request is due, and schedule the next one with backoff."""
        queue_s = self._measure_tick_queue_s()
        if self._last_request_at is not None:
            # The first ticks of a burst send their requests before the size of the burst is known.
            self.next_request_at = max(self.next_request_at, self._last_request_at + queue_s)
            if now >= self.next_request_at and not self._may_resend(now):
                self.next_request_at = now + QUEUE_POLL_S
        is_time = now >= self.next_request_at
        if is_time:
            if self.repeated_at is None and self._first_request_at < now:
                self.repeated_at = now
            self.sent_at = now
            self._first_request_at = min(self._first_request_at, now)
            self._last_request_at = now
            self._requested_at = now if self._requested_at is None else self._requested_at
            self.working_since = max(self.working_since, self._first_request_at)
            self.next_request_at = now + self._request_interval_s(now, self.pace.load.min_retry_interval_s)
            self._unloaded_request_at = now + self._request_interval_s(
                now, self.pace.load.min_probe_interval_s
            )
            self._result_backoff = min(2 * self._result_backoff, MAX_BACKOFF_MULTIPLIER)
            self._condition_backoff *= 2
        self.wake_at = min(self.wake_at, self.next_request_at)
        return is_time

    def may_propose_again(self, proposed_at: float, now: float, is_due: bool) -> bool:
        """Return False while this node's proposal may still be queued behind other work.

        A burst can outlast a round. Each new round makes every operator verify and sign again, which lengthens the
        queue. `is_due` is True if a later round than the proposal's has begun.
        """
        until = proposed_at + self._measure_tick_queue_s()
        if now >= until and is_due and not self._may_resend(now):
            until = now + QUEUE_POLL_S
        return self._has_passed(until, now)

    def record_response(self, now: float) -> None:
        """Record how long the first response to the latest request took.

        Later responses are ignored, so that slow operators cannot inflate the measured latency.
        """
        if self._requested_at is not None:
            self._response_latency_s = now - self._requested_at
            self._requested_at = None

    def record_wait(self) -> None:
        """Record that the operators had not begun before the latest request, for example for lack of confirmations.

        That wait says nothing about their load. And they begin only when they are asked, so the next request must not
        wait for as long as other phases have taken.
        """
        self.working_since = self.sent_at
        self.next_request_at = min(self.next_request_at, self._unloaded_request_at)
        self.wake_at = min(self.wake_at, self.next_request_at)

    def request_now(self, now: float) -> None:
        """Make the next request due immediately, and reset the backoff for polling the phase's condition.

        The operators may see the condition become true slightly later than this node. The reset ensures that they are
        soon asked again.
        """
        self.next_request_at = now
        self._condition_backoff = 1
        self._last_request_at = None

    def _may_resend(self, now: float) -> bool:
        """Return False while the latest message may be queued. A poll of a condition is no copy, and never waits."""
        terms = self.terms
        return terms.awaits_condition or self.pace.load.admission.may_resend(terms.owner, self.sent_at, now)

    def _has_elapsed(self, period: GracePeriod, lasts_s: float, now: float) -> bool:
        return self._has_passed(self._grace_started_at.setdefault(period, now) + lasts_s, now)

    def _has_passed(self, until: float, now: float) -> bool:
        if now >= until:
            return True
        self.wake_at = min(self.wake_at, until)
        return False

    def _grace_period_s(self, missing: Set[Address], left_s: float) -> float:
        missing = missing - self.terms.absent_before
        if self.pace.grace_s is not None:
            fixed_s = self.pace.grace_s if missing else min(self.pace.grace_s, MIN_GRACE_S)
            return min(fixed_s, self.length_s / GRACE_PHASE_DIVISOR)
        turn_s = self.terms.leader_turn_s(self.pace, left_s)
        needed_s = max(len(self.terms.aggregators) * turn_s, self.pace.inclusion_time_s)
        return min(
            self._gas_saving_wait_s(missing),
            left_s / GRACE_PHASE_DIVISOR,
            turn_s / GRACE_TURN_DIVISOR,
            max(0.0, left_s - needed_s),
        )

    def _gas_saving_wait_s(self, missing: Set[Address]) -> float:
        """Return how many seconds to wait for the missing signatures. The wait grows with the possible gas saving."""
        cost = self.proof_cost
        if cost is None:
            return GRACE_S if missing else MIN_GRACE_S
        saved_wei = len(missing - cost.proven) * cost.operator_gas * cost.gas_price_wei
        return max(MIN_GRACE_S, saved_wei / WEI_PER_SECOND)

    def _measure_tick_queue_s(self) -> float:
        """Return how long a stream's message may be queued behind the open ticks of other streams.

        The peak counts, because the last ticks of a burst have waited for all the others.
        """
        if not self.terms.phase.is_stream:
            return 0.0
        self._peak_open_ticks = max(
            self._peak_open_ticks, self.pace.load.open_ticks.count_for(self.terms.creator)
        )
        queue_s = self._peak_open_ticks / BURST_TICKS_PER_S
        return min(
            queue_s, MAX_TICK_QUEUE_SHARE * self.length_s, MAX_BACKOFF_MULTIPLIER * self.pace.solicit_s
        )

    def _request_interval_s(self, now: float, loaded_s: float) -> float:
        """The interval until the next request, of which the operators' load asks for at least `loaded_s`.

        A condition that may take days is polled less often. The interval also grows with response latency, because
        repeating requests to overloaded operators would slow them further.
        """
        first_s = self.pace.solicit_s
        if self.terms.awaits_condition:
            usual_s = max(first_s, min(MAX_CONDITION_POLL_INTERVAL_S, self.length_s / MIN_CONDITION_POLLS))
            usual_s = min(usual_s, first_s * self._condition_backoff)
        else:
            usual_s = first_s * (self._result_backoff if self.for_results else 1)
            if now - self._first_request_at < START_BLOCKS * self.pace.block_s:
                usual_s = min(usual_s, max(first_s, self.pace.block_s / START_REQUESTS_PER_BLOCK))
        busy_s = max(2 * self._response_latency_s, loaded_s)
        if self.terms.phase.is_stream:
            # The resend must still come within the tick's window.
            busy_s = min(
                max(busy_s, len(self.pace.load.open_ticks) / MAX_TICK_RETRIES_PER_S), self.length_s / 2
            )
        return max(
            usual_s,
            min(busy_s, max(MAX_BACKOFF_MULTIPLIER * first_s, self.length_s / MIN_REQUESTS_PER_PHASE)),
        )
