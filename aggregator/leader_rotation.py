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
from collections import Counter, deque
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum
from math import ceil, log2
from typing import TypeVar

import structlog

from aggregator.admission.control import Admission
from hourglass.certificate.slots import ObservationSlot
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.execution.aggregator_order import preceding_aggregators
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex
from messages.subjects import VERB_OF
from messages.types import Attestation, Refusal

BLOCKS_PER_TURN = 2
"""Minimum length of a leader's turn, in blocks.

The leader's transaction can narrowly miss the next block, and a backup cannot always see that transaction in the
mempool. A backup that took over sooner could send a duplicate, which would revert and waste gas.
"""
QUORUM_LATENCY_WINDOW = 8
"""Number of recent phases that are used to estimate how busy the operators are.

The estimate is the shortest time to quorum among these phases. One slow phase may only mean a lost message. If even the
fastest phase is slow, the operators are overloaded.
"""
MAX_TICK_RETRIES_PER_S = 100
"""The rate to which resends of ticks are slowed when the ticks of many streams are due at once."""
MAX_REQUEST_RETRIES_PER_S = 10
"""Maximum number of unanswered requests that the node repeats per second, across all sessions."""
DAY_S = 86_400.0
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
MAX_COUNTED_FAILURES = 64
"""The most failures that count against an address, so that as many successes always end its backoff."""
INITIAL_READ_BACKOFF_S, MAX_READ_BACKOFF_S = 0.1, 5.0
"""The initial and the maximum delay, in seconds, between two tries in `retry_forever`."""


@dataclass(slots=True)
class OpenTicks:
    """The streams whose current tick has no certificate yet, counted by their workflows' creators."""

    _creators: dict[int, Address] = field(default_factory=dict)
    _counts: Counter[Address] = field(default_factory=Counter)

    def __len__(self) -> int:
        return len(self._creators)

    def add(self, session: int, creator: Address) -> None:
        """Count the session, unless it is counted already."""
        if session not in self._creators:
            self._creators[session] = creator
            self._counts[creator] += 1

    def discard(self, session: int) -> None:
        """Stop counting the session."""
        if (creator := self._creators.pop(session, None)) is not None:
            self._counts[creator] -= 1
            if not self._counts[creator]:
                del self._counts[creator]

    def count_for(self, creator: Address) -> int:
        """Return the number of open ticks without those of the busiest other creator, whose streams may be stalled."""
        others = (count for other, count in self._counts.items() if other != creator)
        return len(self) - max(others, default=0)


@dataclass(slots=True)
class OperatorLoad:
    """An estimate of how busy the operators are. All sessions share it and adapt their retry intervals."""

    unanswered: set[int] = field(default_factory=set)
    """IDs of the sessions that have sent a request and received no response yet."""
    quorum_latencies_s: deque[float] = field(default_factory=lambda: deque(maxlen=QUORUM_LATENCY_WINDOW))
    """Time from request to quorum in the most recent phases, without any wait for confirmations."""
    open_ticks: OpenTicks = field(default_factory=OpenTicks)
    admission: Admission = field(default_factory=Admission)

    @property
    def min_retry_interval_s(self) -> float:
        """The minimum seconds before a request is repeated, given how busy the operators currently are."""
        quickest_s = min(self.quorum_latencies_s, default=0.0)
        return max(2 * quickest_s, self.min_probe_interval_s)

    @property
    def min_probe_interval_s(self) -> float:
        """The same for a request that the operators have answered without beginning their work."""
        return len(self.unanswered) / MAX_REQUEST_RETRIES_PER_S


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
    """Time to wait for more observations and signatures in a phase whose threshold is `none`. A longer wait includes
    more operators. With a short wait, the fastest operator decides the result.
    """
    grace_s: float | None = None
    """Time to wait for late signatures after quorum. Each extra signature saves gas. The wait is capped at 1/20 of the
    phase's duration. By default, the wait is derived from the gas price and the deadline.
    """
    recall_s: float = 5.0
    """Minimum time to wait for a tick's signatures before the tick counts as missed. The wait gives agents time to
    resend their signatures to a restarted aggregator. Set it higher than `solicit_s`.
    """
    resubmit_s: float = 3.0
    """Delay before a failed submission is retried."""
    redeliver_s: float = 15.0
    """Delay before a failed delivery to a consumer contract is retried. It doubles with each failure, up to an hour."""
    block_s: float = 0.0
    """The measured number of seconds per block, or 0 before the first measurement."""
    sends_privately: bool = False
    """True with a private mempool, in which a backup cannot find the leader's pending result."""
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
    event_timeout_s: float = 30.0
    """Seconds to wait for a completed job's events to be confirmed. After this time, the contract is queried again."""
    max_attempts: float = float("inf")
    steady_attempts: int = 0
    """The number of rejections before the backoff begins to grow."""
    max_paid_attempts: float = float("inf")
    """Maximum number of transactions per job that may pass simulation and then revert on-chain.

    Each such revert costs gas, and a malicious contract can cause reverts on purpose.
    """


DELIVERY_RETRY_POLICY = RetryPolicy(
    initial_backoff_s=15.0, max_backoff_s=3_600.0, event_timeout_s=60.0, max_attempts=32, max_paid_attempts=3
)
"""The retry policy for deliveries. Retries continue for about a day, so that a failing consumer can recover."""


def delivery_retry_policy(redeliver_s: float) -> RetryPolicy:
    """Return the policy for the setting. A shorter first delay gets more attempts, so that retries last as long."""
    usual = DELIVERY_RETRY_POLICY
    doublings = max(0, ceil(log2(usual.initial_backoff_s / redeliver_s)))
    return replace(usual, initial_backoff_s=redeliver_s, max_attempts=usual.max_attempts + doublings)


MAX_UNSPONSORED_REVERTS = 2
"""Maximum number of reverted deliveries of unsponsored results per consumer contract.

A successful delivery to the consumer resets the count.
"""
FEED_RETRY_POLICY = RetryPolicy(initial_backoff_s=5.0, max_backoff_s=60.0, max_local_backoff_s=60.0)
"""The retry policy for writing stream values to feed contracts. Retries never stop, because a later value may succeed.
"""
TOP_UP_POLL_S = 12.0
"""Maximum seconds between two tries of a job that waits for a payer's balance or budget."""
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
    """This node skips the job, because the job is unnecessary or serves only an unsponsored third party."""
    SENT = "sent"
    """An aggregator has completed the job, but this node has not seen the resulting chain event yet."""


TERMINAL_STATES = (WorkState.GIVEN_UP, WorkState.DECLINED)


@dataclass(slots=True)
class RetryState:
    """The retry state of one pending job. Times are event loop time."""

    since: float
    """The time at which the first aggregator's turn for this job began."""
    policy: RetryPolicy
    state: WorkState = WorkState.DUE
    next_try: float = 0.0
    tries: int = 0
    paid_failures: int = 0
    """Number of rejected attempts that cost gas."""
    delays: int = 0
    rechecks: int = 0
    """Number of rechecks scheduled since the job was completed."""
    error: str = ""
    is_in_flight: bool = False
    turn: tuple[Sequence[Address], int] | None = None
    """The cached position of this node in the leader rotation, and the aggregator allowlist used to compute it."""

    def reset(self, now: float) -> None:
        """Reset the retry state as if the job had just become due."""
        self.state = WorkState.DUE
        self.since = now
        self.next_try = 0.0
        self.error = ""
        self.tries = self.paid_failures = self.delays = self.rechecks = 0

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
        waits = self.policy
        self.tries += 1
        self.paid_failures += is_paid
        self.error = error
        self.next_try = now + backoff_s(
            self.tries - waits.steady_attempts, waits.initial_backoff_s, waits.max_backoff_s
        )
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
        self.state = state
        self.error = error


@dataclass(slots=True)
class _FailureRecord:
    """The recent failures of one address's jobs."""

    failures: int = 0
    """The failed jobs, less one for each success."""
    rounds: int = 0
    """The groups of failed jobs that were in flight together. It sets the delay, and never exceeds `failures`."""
    retry_at: float = 0.0


@dataclass(slots=True)
class AddressBackoff:
    """Per-address backoff: after one job fails, all jobs for the same address are delayed.

    Jobs that were in flight together usually fail for one cause, so they double the delay only once.
    """

    first_s: float
    longest_s: float
    _by_address: dict[Address, _FailureRecord] = field(default_factory=dict)

    def retry_at(self, address: Address) -> float:
        """Return the time at which jobs for the address may be retried."""
        record = self._by_address.get(address)
        return 0.0 if record is None else record.retry_at

    def record_failure(self, address: Address, now: float, began_at: float | None = None) -> None:
        """Count a failure, and extend the backoff unless the job began before the current backoff ended.

        Pass `began_at` for a job that waits for a transaction, because such a job can outlast a backoff.
        """
        record = self._by_address.setdefault(address, _FailureRecord())
        record.failures = min(record.failures + 1, MAX_COUNTED_FAILURES)
        if (now if began_at is None else began_at) >= record.retry_at:
            record.rounds = min(record.rounds + 1, record.failures)
            record.retry_at = now + backoff_s(record.rounds, self.first_s, self.longest_s)

    def clear(self, address: Address) -> None:
        """End the address's backoff, because the cause of its failures may have ended."""
        self._by_address.pop(address, None)

    def record_success(self, address: Address) -> None:
        """Offset one failed job of the address.

        If a success offset a whole round, a contract could avoid the backoff by letting one job of each round succeed.
        """
        if (record := self._by_address.get(address)) is None:
            return
        record.failures -= 1
        record.rounds = min(record.rounds, record.failures)
        if not record.failures:
            del self._by_address[address]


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
MAX_FAILOVER_DELAY_DIVISOR = 4
"""Divisor that limits how long a backup aggregator waits for a leader that is slow but still active.

The leader's activity can extend the wait to at most 1/4 of the time until the phase's deadline.
"""
MAX_TRACKED_PHASES = 4_096
"""Maximum number of phases that this node monitors while another aggregator leads them.

Ended phases count toward the limit, because they stay monitored for late responses.
"""

ATTESTATION_VERB = VERB_OF[Attestation]
REFUSAL_VERB = VERB_OF[Refusal]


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
        self,
        progress: RetryState,
        rotation_seed: ExecutionId,
        index: PhaseIndex = FIRST_PHASE,
        not_before: float = 0.0,
    ) -> float:
        """Return the time at which this node's turn for a job starts.

        After a failure, the turns are counted again from the time of the next retry, or from `not_before` if later.
        """
        if not self.allowlist:
            return float("inf")
        if progress.turn is None or progress.turn[0] is not self.allowlist:
            progress.turn = self.allowlist, len(self.predecessors(rotation_seed, index))
        return max(progress.since, progress.next_try, not_before) + progress.turn[1] * self.leader_turn_s

    def set_block_time(self, block_s: float) -> None:
        """Update the measured block time, so that a turn is long enough to mine a transaction."""
        self.pace = replace(self.pace, block_s=block_s)

    async def poll_allowlist(
        self, read: Callable[[], Awaitable[tuple[Address, ...]]], was_read: Callable[[], None]
    ) -> None:
        """Read the contract's aggregator allowlist periodically until cancelled.

        `was_read` is called after each read.
        """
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
    _refused: BoundedCache[str, bool] = field(default_factory=lambda: BoundedCache(MAX_TRACKED_PHASES))
    """The phases for which an operator has sent a refusal, which can arrive before this node sees the phase start."""
    _last_active_at: dict[Address, float] = field(default_factory=dict)
    """The time of the latest sign of activity from each aggregator."""

    def record_submission(self, aggregator: Address, now: float) -> None:
        """Record a submitted phase result as a sign that its aggregator is alive."""
        self._last_active_at[aggregator] = now

    def failover_at(self, seen_at: float, delay_s: float, left_s: float, before: Iterable[Address]) -> float:
        """Return the time at which this node, as a backup, takes over a phase.

        The node normally waits `delay_s` from `seen_at`, the time at which it first saw the phase. `before` lists the
        aggregators that precede this node in the rotation. Any activity of these aggregators restarts the delay,
        because a slow leader may still finish.

        The total wait is at most `delay_s` or a quarter of `left_s`, whichever is longer. `left_s` is the time from
        `seen_at` to the deadline.
        """
        latest = max(
            (self._last_active_at.get(aggregator, seen_at) for aggregator in before), default=seen_at
        )
        longest_s = max(delay_s, left_s / MAX_FAILOVER_DELAY_DIVISOR)
        return min(max(seen_at, latest) + delay_s, seen_at + longest_s)

    def add(self, slot: ObservationSlot, leader: Address) -> None:
        """Start tracking a phase that another aggregator leads."""
        self._phases[_subject_key(slot)] = _TrackedPhase(leader)

    def take_over(self, slot: ObservationSlot, seen_at: float, now: float) -> float:
        """Stop monitoring a phase, because this node now runs the phase itself.

        Returns the seconds for which the preceding aggregators could have submitted. They could not while operators
        only refused, as these do until the phase's start has its confirmations.
        """
        key = _subject_key(slot)
        tracked = self._phases.pop(key, None)
        was_refused = self._refused.pop(key, False)
        if tracked is not None and tracked.signed_at is not None:
            return now - tracked.signed_at
        return 0.0 if was_refused else now - seen_at

    def observe_response(self, subject: str, now: float) -> bool:
        """Return True if a response with this subject belongs to a tracked phase, and record the leader's activity.

        Operators respond only to requests, so a response shows that the phase's leader is alive.
        """
        verb, _, phase = subject.partition(".")
        if not self._phases and verb != REFUSAL_VERB:
            return False
        key = ".".join(phase.split(".")[1:3])
        if verb == REFUSAL_VERB:
            self._refused[key] = True
        if (tracked := self._phases.get(key)) is None:
            return False
        self._last_active_at[tracked.leader] = now
        if verb == ATTESTATION_VERB:
            tracked.signed_at = now
        return True


def _subject_key(slot: ObservationSlot) -> str:
    return f"{slot.execution_id.hex()}.{slot.phase_index}"
