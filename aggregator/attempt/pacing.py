"""How long one slot's answers are waited for, and when operators are asked again. Pure.

Each moment begins when it is first asked about, and ends by itself: an operator that says nothing costs time once.

Late signatures are waited for as long as that is worth the gas it may save. The wait is never longer than a twentieth
of the time left until the deadline, nor than a quarter of an aggregator's turn. There is none once the time left is
only enough for every aggregator's turn, or for a transaction to be mined. An operator that was absent from
an earlier phase of the execution gets only the allowance for network jitter.
"""

from collections.abc import Set
from dataclasses import dataclass, field
from enum import Enum

from aggregator.attempt.events import ProofCostRead
from aggregator.attempt.terms import AttemptTerms
from aggregator.leader_rotation import Pace
from hourglass.workflow.identifiers import Address

WEI_PER_SECOND = 10**14
"""What a second's wait must be able to save: 0.0001 ether."""
GRACE_S = 0.5
"""For late signatures while nobody knows what they would save."""
LEAST_GRACE_S = 0.1
"""For late signatures that save next to nothing: a network's jitter should not decide who is in the certificate."""
GRACE_SHARE = 20
"""No more than one part in so many of a phase is spent on waiting for what it can do without."""
TURN_SHARE = 4
"""The same, of an aggregator's turn: the next one may have waited less, and must not step in too early."""
PROPOSER_SHARE = 3
"""The same, of a stream's tick, for its first proposer: a tick may be over before a second round has begun."""

LOOKS = 300
"""How often operators look at a condition until the deadline, at the least."""
MAX_WATCH_S = 15.0
"""However long the phase, a condition is seen to hold this soon."""

RAREST = 8
"""The longest pause between asking again for results, in first pauses."""
LEAST_REQUESTS = 20
"""In the time of a long phase, however busy operators are: messages get lost, too."""


class Grace(Enum):
    """What a moment is granted for, though it could go on without."""

    LAST_OBSERVATIONS = "a quorum has observed: the more are in a value, the better it is"
    ANYBODY = "any stake suffices: most stake is to decide, and not haste"
    LAST_SIGNATURES = "stake suffices: each operator that is missing costs gas to prove"
    PROPOSER = "a stream's tick is another aggregator's to propose: it may be down"


@dataclass(slots=True)
class Patience:
    """One aggregator's, with one slot. All times are loop time, in seconds."""

    terms: AttemptTerms
    pace: Pace
    length_s: int
    """How long what the slot belongs to lasts."""
    for_results: bool
    """Are operators asked for results, and not for observations, of which a value is still to be made?"""
    ask_at: float
    wake_at: float = float("inf")
    """When to look again if nothing happens before."""
    proof_cost: ProofCostRead | None = None
    """Read when the wait for late signatures began; None until the answer is there."""
    _began: dict[Grace, float] = field(default_factory=dict)
    _has_asked_cost: bool = False
    _asked_at: float | None = None
    """The first request that nobody has answered."""
    _answer_s: float = 0.0
    """How soon the latest request was answered."""
    _seldom: int = 1
    """How many first pauses the next one lasts, where results are asked for."""
    _eager: float = float("inf")
    """The same where operators look at a condition: few, since something has happened that it waits for."""

    def is_over(self, moment: Grace, now: float) -> bool:
        """Has it been granted? Begins it if need be."""
        gather_s = self.pace.gather_s if self.terms.phase.consensus_threshold else self.pace.gather_any_s
        return self._has_lasted(moment, gather_s, now)

    def is_proposer_late(self, now: float) -> bool:
        """Has the first proposer of a stream's tick had its time? Begins that if need be."""
        return self._has_lasted(Grace.PROPOSER, self.length_s / PROPOSER_SHARE, now)

    def is_grace_over(self, missing: Set[Address], left_s: float, now: float) -> bool:
        """Have late signatures been waited for? Begins the wait if need be.

        `missing`: who may still sign; `left_s`: until the deadline.
        """
        return self._has_lasted(Grace.LAST_SIGNATURES, self._grace_s(missing, left_s), now)

    def asks_proof_cost(self) -> bool:
        """Does the wait for late signatures depend on a gas price that nobody has asked for? Says so once."""
        asks = self.pace.grace_s is None and not self._has_asked_cost
        self._has_asked_cost = True
        return asks

    def asks(self, now: float) -> bool:
        """Is it time to ask again? Says so once."""
        is_time = now >= self.ask_at
        if is_time:
            self._asked_at = now if self._asked_at is None else self._asked_at
            self.ask_at = now + self._pause_s
            self._seldom = min(2 * self._seldom, RAREST)
            self._eager *= 2
        self.wake_at = min(self.wake_at, self.ask_at)
        return is_time

    def heard(self, now: float) -> None:
        """An operator has answered. The first one counts: others could make an aggregator ask seldom."""
        if self._asked_at is not None:
            self._answer_s, self._asked_at = now - self._asked_at, None

    def ask_at_once(self, now: float) -> None:
        """The condition may hold now. Operators' endpoints may see it a moment later: so soon again, too."""
        self.ask_at, self._eager = now, 1

    def _has_lasted(self, moment: Grace, lasts_s: float, now: float) -> bool:
        until = self._began.setdefault(moment, now) + lasts_s
        if now >= until:
            return True
        self.wake_at = min(self.wake_at, until)
        return False

    def _grace_s(self, missing: Set[Address], left_s: float) -> float:
        missing = missing - self.terms.absent_before
        if self.pace.grace_s is not None:
            fixed_s = self.pace.grace_s if missing else min(self.pace.grace_s, LEAST_GRACE_S)
            return min(fixed_s, self.length_s / GRACE_SHARE)
        turn_s = self.terms.turn_s(self.pace, left_s)
        needed_s = max(len(self.terms.aggregators) * turn_s, self.pace.mined_s)
        return min(
            self._worth_s(missing), left_s / GRACE_SHARE, turn_s / TURN_SHARE, max(0.0, left_s - needed_s)
        )

    def _worth_s(self, missing: Set[Address]) -> float:
        """How long a wait the missing signatures are worth."""
        cost = self.proof_cost
        if cost is None:
            return GRACE_S if missing else LEAST_GRACE_S
        saved_wei = len(missing - cost.proven) * cost.operator_gas * cost.gas_price_wei
        return max(LEAST_GRACE_S, saved_wei / WEI_PER_SECOND)

    @property
    def _pause_s(self) -> float:
        """A condition that may take days is not looked at every other second.

        Answers may be slow because hundreds of phases are being asked for: the more often they are, the slower it gets.
        """
        first_s = self.pace.solicit_s
        if self.terms.awaits_condition:
            usual_s = max(first_s, min(MAX_WATCH_S, self.length_s / LOOKS))
            usual_s = min(usual_s, first_s * self._eager)
        else:
            usual_s = first_s * (self._seldom if self.for_results else 1)
        busy_s = max(2 * self._answer_s, self.pace.load.pause_s)
        return max(usual_s, min(busy_s, max(RAREST * first_s, self.length_s / LEAST_REQUESTS)))
