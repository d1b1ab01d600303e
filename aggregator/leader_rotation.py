"""Leader rotation and retry policy: which aggregator acts first, when a backup takes over, and how failures back off.

There is no election and no communication between aggregators. For each job, every node derives the same order from the
contract's aggregator allowlist, the execution ID and the phase index. The first node is the leader. The node at
position n acts after n turns if the job is still open on-chain, which provides failover. If two nodes act at once, the
contract accepts only one, so a collision wastes gas but does not affect safety.

Failed jobs are retried with capped exponential backoff. A job that a contract keeps rejecting can be abandoned,
depending on its policy. Local failures, such as high fees or an unreachable endpoint, never cause a job to be
abandoned.
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum
from typing import TypeVar

import structlog

from hourglass.certificate.slots import ObservationSlot
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.aggregator_order import preceding_aggregators
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex
from messages.subjects import VERB_OF
from messages.types import Attestation

BLOCKS_PER_TURN = 2
"""Minimum length of a leader's turn, in blocks.

The leader's transaction can narrowly miss the next block, and a backup cannot always see that transaction in the
mempool. A backup that took over sooner could send a duplicate, which would revert and waste gas.
"""
QUORUM_LATENCY_WINDOW = 8
"""Number of recent phases whose time to quorum is used to estimate the operators' load.

The estimate uses the fastest of these phases. Lost messages slow down only some phases, whereas overload slows down all
of them.
"""
MAX_REQUEST_RETRIES_PER_S = 10
"""Maximum rate, across all sessions, of repeating requests that have had no response."""
DAY_S = 86_400.0
FIRST_DELAY_S = 2.0
"""Initial backoff after a local failure, such as high fees, an exhausted budget or an endpoint error."""
SPEND_CAP_RETRY_S = 60.0
"""Retry delay for a transaction that the spending limit for unsponsored executions has blocked.

The delay is long because thousands of such transactions may be waiting.
"""
FINAL_ATTEMPT_DELAY_S = 600.0
"""Minimum delay before a job's last attempt, after earlier attempts have reverted on-chain.

The delay lets a lagging RPC endpoint catch up, so that the last attempt is simulated against current state.
"""
RECHECK_BACKOFF_FACTOR = 4
"""Backoff factor for rechecking a completed job, which a reorg may have undone."""
MAX_RECHECK_INTERVAL_S = 1_800.0
INITIAL_READ_BACKOFF_S, MAX_READ_BACKOFF_S = 0.1, 5.0
"""Initial and maximum backoff for `retry_forever`, which retries a chain read that blocks its caller."""


@dataclass(slots=True)
class OperatorLoad:
    """An estimate of how busy the operators are. All sessions share it and adapt their retry intervals."""

    unanswered: set[int] = field(default_factory=set)
    """IDs of the sessions that have sent a request and received no response yet."""
    quorum_latencies_s: deque[float] = field(default_factory=lambda: deque(maxlen=QUORUM_LATENCY_WINDOW))
    """Time from request to quorum in the most recent phases."""

    @property
    def min_retry_interval_s(self) -> float:
        """The minimum interval between repeated requests. Repeating sooner would only add load."""
        quickest_s = min(self.quorum_latencies_s, default=0.0)
        return max(2 * quickest_s, len(self.unanswered) / MAX_REQUEST_RETRIES_PER_S)


@dataclass(frozen=True, slots=True)
class TimingConfig:
    """The aggregator's timeouts and retry intervals, in seconds of event loop time."""

    solicit_s: float = 2.0
    """Interval between repeated requests to operators that have not responded."""
    turn_s: float = 5.0
    """Time that each aggregator has to submit before the next one takes over. Extended to two blocks on slower chains.
    """
    gather_s: float = 0.1
    """Time to wait for further observations after a quorum of them has arrived."""
    gather_any_s: float = 1.0
    """Time to wait for further observations and signatures when any positive stake suffices (threshold `none`). A
    longer wait includes more operators; a short one lets the fastest decide.
    """
    grace_s: float | None = None
    """Time to wait for late signatures after quorum, because each non-signer costs gas to prove. Capped at 1/20 of the
    phase's duration. By default it is derived from the gas price and the deadline.
    """
    recall_s: float = 5.0
    """Minimum time to wait for responses before a tick without quorum counts as missed. After an aggregator restart,
    agents resend them from their journals. Keep it above `solicit_s`.
    """
    resubmit_s: float = 3.0
    """Delay before a failed submission is retried."""
    redeliver_s: float = 15.0
    """Delay before a failed delivery to a consumer contract is retried. It doubles with each failure, up to an hour."""
    block_s: float = 0.0
    """Seconds per block, measured; 0 until known."""
    load: OperatorLoad = field(default_factory=OperatorLoad)
    """The measured operator load. Requests are repeated less often while operators are busy."""

    @property
    def inclusion_time_s(self) -> float:
        """The time within which a transaction with a sufficient fee is expected to be mined."""
        return BLOCKS_PER_TURN * self.block_s

    def turn_length_s(self, aggregators: int, left_s: float) -> float:
        """Return each aggregator's turn length, given their number and the seconds left until the deadline."""
        mined_s = self.inclusion_time_s
        if left_s >= 0:
            mined_s = min(mined_s, left_s / 2 / max(1, aggregators))
        return max(self.turn_s, mined_s)


@dataclass(frozen=True, slots=True)
class RetryPolicy:
    """The retry policy of a job type. All times are in seconds."""

    initial_backoff_s: float
    """Initial backoff after a contract rejects the job."""
    max_backoff_s: float
    max_local_backoff_s: float = 300.0
    """Maximum backoff after a local failure."""
    event_timeout_s: float = 30.0
    """Time to wait for a completed job's events, including confirmations, before querying the contract again."""
    max_attempts: float = float("inf")
    max_paid_attempts: float = float("inf")
    """Maximum number of a job's transactions that may revert on-chain after a successful simulation.

    Each such revert costs gas, and a malicious contract can cause one on purpose.
    """


DELIVERY_RETRY_POLICY = RetryPolicy(
    initial_backoff_s=15.0, max_backoff_s=3_600.0, event_timeout_s=60.0, max_attempts=32, max_paid_attempts=3
)
"""Retry policy for deliveries. A failing consumer contract has about a day to recover.

The `redeliver_s` setting overrides `initial_backoff_s`.
"""
MAX_UNSPONSORED_REVERTS = 2
"""Maximum failed transactions for unsponsored results to one consumer since its last successful delivery."""
FEED_RETRY_POLICY = RetryPolicy(initial_backoff_s=5.0, max_backoff_s=60.0, max_local_backoff_s=60.0)
"""Retry policy for stream feeds. A feed is never abandoned, because the next value may succeed."""
SCHEDULE_RETRY_POLICY = RetryPolicy(initial_backoff_s=5.0, max_backoff_s=300.0)
PAYMENT_RETRY_POLICY = RetryPolicy(initial_backoff_s=30.0, max_backoff_s=30.0)
TIMEOUT_RETRY_POLICY = RetryPolicy(
    initial_backoff_s=3.0, max_backoff_s=3_600.0, max_local_backoff_s=10.0, event_timeout_s=6.0
)
SESSION_RETRY_POLICY = RetryPolicy(initial_backoff_s=1.0, max_backoff_s=1.0, max_local_backoff_s=10.0)


def backoff_s(failures: int, first_s: float, longest_s: float) -> float:
    """Return the exponential backoff after `failures` failures, starting at `first_s` and capped at `longest_s`."""
    return float(min(first_s * 2 ** min(max(failures - 1, 0), 64), longest_s))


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
    """The job is not needed, or is needed only by unsponsored third parties."""
    SENT = "sent"
    """This node or another has completed the job, but its event has not been seen yet."""


TERMINAL_STATES = (WorkState.GIVEN_UP, WorkState.DECLINED)


@dataclass(slots=True)
class RetryState:
    """The retry state of one pending job. Times are event loop time."""

    since: float
    """The time from which the leader rotation's turns are counted."""
    policy: RetryPolicy
    state: WorkState = WorkState.DUE
    next_try: float = 0.0
    tries: int = 0
    """Number of rejected attempts."""
    paid_failures: int = 0
    """Number of rejected attempts that cost gas."""
    delays: int = 0
    rechecks: int = 0
    """Number of rechecks scheduled since the job was completed."""
    error: str = ""
    """The error message of the latest failed attempt."""
    is_in_flight: bool = False
    turn: tuple[Sequence[Address], int] | None = None
    """Cache of this node's rotation position, together with the aggregator list that it was computed from."""

    def reset(self, now: float) -> None:
        """Reset the retry state as if the job had just become due."""
        self.state, self.since, self.next_try, self.error = WorkState.DUE, now, 0.0, ""
        self.tries = self.paid_failures = self.delays = self.rechecks = 0

    def mark_done(self, now: float) -> None:
        """Mark the job as completed, and schedule a recheck in case its event never arrives."""
        self.state, self.error = WorkState.SENT, ""
        self.next_try = now + min(
            self.policy.event_timeout_s * RECHECK_BACKOFF_FACTOR**self.rechecks, MAX_RECHECK_INTERVAL_S
        )
        self.rechecks = min(self.rechecks + 1, 8)

    def record_rejection(self, now: float, error: str, is_paid: bool = False) -> None:
        """Record a rejection, and back off or abandon the job. `is_paid` is True if a mined transaction reverted."""
        waits = self.policy
        self.tries += 1
        self.paid_failures += is_paid
        self.error = error
        self.next_try = now + backoff_s(self.tries, waits.initial_backoff_s, waits.max_backoff_s)
        if is_paid and self.paid_failures == waits.max_paid_attempts - 1:
            self.next_try = max(self.next_try, now + FINAL_ATTEMPT_DELAY_S)
        is_exhausted = self.tries >= waits.max_attempts or self.paid_failures >= waits.max_paid_attempts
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
        self.state, self.error = state, error


@dataclass(slots=True)
class AddressBackoff:
    """Per-address backoff: after one job fails, all jobs for the same address are delayed."""

    first_s: float
    longest_s: float
    _by_address: dict[Address, tuple[int, float]] = field(default_factory=dict)
    """The failure count and the end of the backoff, by address."""

    def retry_at(self, address: Address) -> float:
        """Return the time at which jobs for the address may be retried."""
        return self._by_address.get(address, (0, 0.0))[1]

    def record_failure(self, address: Address, now: float) -> None:
        """Count a failure and extend the address's backoff."""
        failures = min(self._by_address.get(address, (0, 0.0))[0] + 1, 64)
        self._by_address[address] = failures, now + backoff_s(failures, self.first_s, self.longest_s)

    def record_success(self, address: Address) -> None:
        """Reduce the address's failure count by one.

        If a success reset the count to zero, a contract could avoid the backoff by alternating between success and
        failure.
        """
        failures, until = self._by_address.pop(address, (0, 0.0))
        if failures > 1:
            self._by_address[address] = failures - 1, until


T = TypeVar("T")

log = structlog.get_logger(__name__)


async def retry_forever(read: Callable[[], Awaitable[T]], **log_fields: object) -> T:
    """Call `read` until it stops raising ChainError, with exponential backoff, and return its result.

    The keyword arguments are added to the warning that is logged, at doubling intervals, while the retries continue.
    """
    failures = 0
    while True:
        try:
            return await read()
        except ChainError as error:
            failures, reason = failures + 1, error.reason
            # Do not log the first failure: one endpoint can report an event before another has its block.
            if failures > 1 == failures.bit_count():
                log.warning(
                    "waiting for the chain",
                    reason=reason.code,
                    detail=error.detail,
                    advice=error.advice,
                    **log_fields,
                )
        await asyncio.sleep(backoff_s(failures, INITIAL_READ_BACKOFF_S, MAX_READ_BACKOFF_S))


FIRST_PHASE = PhaseIndex(0)
ALLOWLIST_POLL_INTERVAL_S = 60.0
"""Interval between reads of the contract's aggregator allowlist."""
MAX_FAILOVER_DELAY_DIVISOR = 4
"""Limits how long an active leader can postpone failover: at most 1/4 of the time until the phase's deadline."""
MAX_TRACKED_PHASES = 4_096
"""Maximum number of tracked phases that other aggregators lead.

A phase stays tracked after it has ended, because operators' responses can arrive late.
"""

ATTESTATION_VERB = VERB_OF[Attestation]


@dataclass(slots=True)
class LeaderRotation:
    """This aggregator's view of the leader rotation. The next node takes over when a turn passes without a result."""

    me: Address
    pace: TimingConfig = field(default_factory=TimingConfig)
    allowlist: tuple[Address, ...] = ()
    """The contract's aggregator allowlist. Empty until it has been read."""

    @property
    def leader_turn_s(self) -> float:
        """The time that an aggregator has to act before the next one in the rotation takes over."""
        return max(self.pace.turn_s, self.pace.inclusion_time_s)

    def predecessors(
        self, rotation_seed: ExecutionId, index: PhaseIndex = FIRST_PHASE
    ) -> tuple[Address, ...]:
        """Return the aggregators that precede this node in the rotation. A node that is not allowlisted comes last."""
        return preceding_aggregators(self.me, self.allowlist, rotation_seed, index)

    def turn_starts_at(
        self, progress: RetryState, rotation_seed: ExecutionId, index: PhaseIndex = FIRST_PHASE
    ) -> float:
        """Return the time at which this node's turn for a job starts. The rotation restarts after each failure."""
        if not self.allowlist:
            return float("inf")
        if progress.turn is None or progress.turn[0] is not self.allowlist:
            progress.turn = self.allowlist, len(self.predecessors(rotation_seed, index))
        return max(progress.since, progress.next_try) + progress.turn[1] * self.leader_turn_s

    def set_block_time(self, block_s: float) -> None:
        """Update the measured block time, so that a turn is long enough to mine a transaction."""
        self.pace = replace(self.pace, block_s=block_s)

    async def poll_allowlist(
        self, read: Callable[[], Awaitable[tuple[Address, ...]]], was_read: Callable[[], None]
    ) -> None:
        """Poll the contract's aggregator allowlist until cancelled, calling `was_read` after each read."""
        while True:
            listed = await retry_forever(read, what="aggregators")
            if listed != self.allowlist:
                self.allowlist = listed
            was_read()
            await asyncio.sleep(ALLOWLIST_POLL_INTERVAL_S)


@dataclass(slots=True)
class _TrackedPhase:
    """A phase that another aggregator leads."""

    leader: Address
    """The phase's leader."""
    signed_at: float | None = None
    """The time of the latest operator signature, or None if there has been none."""


@dataclass(slots=True)
class FailoverTracker:
    """Failure detector for the phases that other aggregators lead. Times are event loop time.

    Operators' responses and on-chain submissions serve as heartbeats that show that a leader is alive.
    """

    _phases: BoundedCache[str, _TrackedPhase] = field(
        default_factory=lambda: BoundedCache(MAX_TRACKED_PHASES)
    )
    """The tracked phases, keyed by the part of the bus subject that identifies a phase."""
    _last_active_at: dict[Address, float] = field(default_factory=dict)
    """The time of the latest sign of activity from each aggregator."""

    def record_submission(self, aggregator: Address, now: float) -> None:
        """Record a submitted phase result as a sign that its aggregator is alive."""
        self._last_active_at[aggregator] = now

    def failover_at(self, seen_at: float, delay_s: float, left_s: float, before: Iterable[Address]) -> float:
        """Return the time at which this node takes over a phase from the aggregators that precede it in the rotation.

        The node takes over `delay_s` after it first saw the phase. Each sign of activity from a preceding aggregator
        restarts that delay, so that a slow but working leader is not duplicated. The total wait is limited to `delay_s`
        or a quarter of `left_s`, whichever is longer. `left_s` is the time that remained until the deadline when the
        phase was first seen.
        """
        latest = max(
            (self._last_active_at.get(aggregator, seen_at) for aggregator in before), default=seen_at
        )
        longest_s = max(delay_s, left_s / MAX_FAILOVER_DELAY_DIVISOR)
        return min(max(seen_at, latest) + delay_s, seen_at + longest_s)

    def add(self, slot: ObservationSlot, leader: Address) -> None:
        """Start tracking a phase that another aggregator leads."""
        self._phases[_subject_key(slot)] = _TrackedPhase(leader)

    def take_over(self, slot: ObservationSlot) -> float | None:
        """Stop tracking a phase that this node takes over, and return the time of its latest signature, if any."""
        tracked = self._phases.pop(_subject_key(slot), None)
        return None if tracked is None else tracked.signed_at

    def observe_response(self, subject: str, now: float) -> bool:
        """Return True if a response with this subject belongs to a tracked phase, and record the leader's activity.

        Operators respond only to requests, so a response shows that the phase's leader is alive.
        """
        if not self._phases:
            return False
        verb, _, phase = subject.partition(".")
        tracked = self._phases.get(".".join(phase.split(".")[1:3]))
        if tracked is None:
            return False
        self._last_active_at[tracked.leader] = now
        if verb == ATTESTATION_VERB:
            tracked.signed_at = now
        return True


def _subject_key(slot: ObservationSlot) -> str:
    return f"{slot.execution_id.hex()}.{slot.phase_index}"
