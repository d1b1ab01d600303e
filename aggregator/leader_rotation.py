"""Leader rotation: which aggregator acts first, and when a backup takes over.

There is no election and no communication between aggregators. For each job, every node derives the same order from the
contract's aggregator allowlist, the execution ID and the phase index. The first node is the leader. The node at
position n acts after n turns if the job is still open on-chain, which provides failover. If two nodes act at once, the
contract accepts only one, so a collision wastes gas but does not affect safety.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field, replace

from aggregator.read_retries import retry_forever
from aggregator.timing import TimingConfig
from aggregator.work.retries import (
    RetryState,
)
from hourglass.certificate.slots import ObservationSlot
from hourglass.common.bounded_cache import BoundedCache
from hourglass.workflow.execution.aggregator_order import preceding_aggregators
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex
from messages.subjects import VERB_OF
from messages.types import Attestation, Refusal

FIRST_PHASE = PhaseIndex(0)
ALLOWLIST_POLL_INTERVAL_S = 60.0
"""Seconds between two reads of the contract's aggregator allowlist."""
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
