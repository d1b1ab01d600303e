"""Turns and waits: which aggregator does what is due, when it is tried again, and when it is given up.

Each aggregator computes its turn alone, from the contract's list. A pause is twice as long after each further failure,
up to a limit. What others refuse is given up in the end; our own trouble never is a reason for that.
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
from hourglass.workflow.aggregator_order import aggregators_before
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex
from messages.subjects import VERB_OF
from messages.types import Attestation

BLOCKS_A_TURN = 2
"""A transaction may just miss the next block. Not every endpoint shows what waits in the pool, so whoever steps in
sooner may pay for a revert."""
COMPARED = 8
"""Phases. Of so many that lose messages, one is quick; when nodes are busy, none is."""
REPEATS_PER_S = 10
"""Requests that are repeated in a second, at most, while nobody has answered them."""
DAY_S = 86_400.0
FIRST_DELAY_S = 2.0
"""After the first failure for a reason of our own: fees, the budget, the endpoint."""
CAPPED_S = 60.0
"""Until a transaction is tried again that costs more than strangers may: thousands can wait for that."""
LAST_TRY_S = 600.0
"""Before the last transaction that may fail: an endpoint that lags still simulates by an earlier state."""
LONGER_LOOK = 4
"""What was done is looked at again, each time so much later: a reorg may have taken it back."""
LONGEST_LOOK_S = 1_800.0
FIRST_PAUSE_S, LONGEST_PAUSE_S = 0.1, 5.0
"""Between questions to an endpoint, where nothing else can be done meanwhile."""


@dataclass(slots=True)
class OperatorLoad:
    """All sessions of a node share it, so that those that are open follow it, too."""

    unanswered: set[int] = field(default_factory=set)
    """Sessions that have asked, and heard nobody yet."""
    quorums_s: deque[float] = field(default_factory=lambda: deque(maxlen=COMPARED))
    """How soon the latest phases had their quorum."""

    @property
    def pause_s(self) -> float:
        """Before this time a repeated request only adds to the work."""
        quickest_s = min(self.quorums_s, default=0.0)
        return max(2 * quickest_s, len(self.unanswered) / REPEATS_PER_S)


@dataclass(frozen=True, slots=True)
class Pace:
    """How long an aggregator waits, in seconds of loop time."""

    solicit_s: float = 2.0
    """Between requests to operators that have not answered."""
    turn_s: float = 5.0
    """Between one aggregator's turn to submit and the next one's. It is two blocks if they take longer."""
    gather_s: float = 0.1
    """For late observations, once a quorum has observed."""
    gather_any_s: float = 1.0
    """For late observations and signatures where any positive stake suffices (threshold `none`). A longer wait counts
    more operators; a short one lets the fastest decide."""
    grace_s: float | None = None
    """For late signatures, once enough stake has signed: each missing operator costs gas to prove. At most a twentieth
    of the phase. Default: by gas price and deadline."""
    recall_s: float = 5.0
    """For agents to answer about a tick that ended without a quorum, before it counts as missed. After an aggregator's
    restart they answer from their journals. Keep it above `solicit_s`."""
    resubmit_s: float = 3.0
    """Before a failed submission is retried."""
    redeliver_s: float = 15.0
    """Before a failed consumer contract is called again. The pause doubles with each failure, up to an hour."""
    block_s: float = 0.0
    """Seconds per block, measured; 0 until known."""
    load: OperatorLoad = field(default_factory=OperatorLoad)
    """Measured. Requests are repeated less often while operators are busy."""

    @property
    def mined_s(self) -> float:
        """Within this time a transaction is mined, if its fee suffices."""
        return BLOCKS_A_TURN * self.block_s

    def turn_of(self, aggregators: int, left_s: float) -> float:
        """How long each of so many aggregators has to submit, `left_s` before the deadline."""
        mined_s = self.mined_s
        if left_s >= 0:
            mined_s = min(mined_s, left_s / 2 / max(1, aggregators))
        return max(self.turn_s, mined_s)


@dataclass(frozen=True, slots=True)
class Waits:
    """The patience with one kind of work. Times are seconds."""

    first_s: float
    """The pause after the first refusal."""
    longest_s: float
    longest_delay_s: float = 300.0
    """The longest pause for a reason of our own."""
    seen_s: float = 30.0
    """The wait for the events of what was done, confirmations included. After it the contract is asked again."""
    most_tries: float = float("inf")
    most_paid: float = float("inf")
    """Transactions that may fail after their simulation succeeded: each costs gas, and some cause that on purpose."""


DELIVERY = Waits(first_s=15.0, longest_s=3_600.0, seen_s=60.0, most_tries=32, most_paid=3)
"""These pauses give a consumer a day to recover. The settings may change the first one."""
MOST_PAID_FOR_STRANGERS = 2
"""Failed transactions for strangers' results to one consumer, since it last took one."""
FEED = Waits(first_s=5.0, longest_s=60.0, longest_delay_s=60.0)
"""A stream's feed is never given up: each value is another chance."""
START = Waits(first_s=5.0, longest_s=300.0)
PAYMENT = Waits(first_s=30.0, longest_s=30.0)
CLOSING = Waits(first_s=3.0, longest_s=3_600.0, longest_delay_s=10.0, seen_s=6.0)
SESSION = Waits(first_s=1.0, longest_s=1.0, longest_delay_s=10.0)


def pause_s(failures: int, first_s: float, longest_s: float) -> float:
    """The pause after so many failures."""
    return float(min(first_s * 2 ** min(max(failures - 1, 0), 64), longest_s))


def least_pause_s(reason: Reason) -> float:
    """The shortest pause after a transaction has failed for this reason."""
    return CAPPED_S if reason is Reason.STRANGERS_CAPPED else 0.0


class WorkState(Enum):
    """How far something has come that is due."""

    DUE = "due"
    FAILING = "failing"
    """It was refused, and is tried again."""
    GIVEN_UP = "given up"
    DECLINED = "declined"
    """Nobody needs it, or only strangers do."""
    SENT = "sent"
    """It is done, by whomever. No event has told of it yet."""


OVER = (WorkState.GIVEN_UP, WorkState.DECLINED)


@dataclass(slots=True)
class Progress:
    """How one thing stands that is due. Times are loop time."""

    since: float
    """From when on the aggregators' turns count."""
    waits: Waits
    state: WorkState = WorkState.DUE
    next_try: float = 0.0
    tries: int = 0
    """Refusals."""
    paid: int = 0
    """Those that cost gas."""
    delays: int = 0
    looks: int = 0
    """Since it was done."""
    error: str = ""
    """Why the latest try failed."""
    is_under_way: bool = False
    turn: tuple[Sequence[Address], int] | None = None
    """The list of aggregators by which turns were counted last, and how many come before this one."""

    def begin_again(self, now: float) -> None:
        """Treat it as if it had just become due."""
        self.state, self.since, self.next_try, self.error = WorkState.DUE, now, 0.0, ""
        self.tries = self.paid = self.delays = self.looks = 0

    def done(self, now: float) -> None:
        """Somebody has done it. It is looked at again unless events tell of it before."""
        self.state, self.error = WorkState.SENT, ""
        self.next_try = now + min(self.waits.seen_s * LONGER_LOOK**self.looks, LONGEST_LOOK_S)
        self.looks = min(self.looks + 1, 8)

    def refused(self, now: float, error: str, is_paid: bool = False) -> None:
        """Somebody else does not take it. `is_paid`: that was found out by a transaction."""
        waits = self.waits
        self.tries += 1
        self.paid += is_paid
        self.error = error
        self.next_try = now + pause_s(self.tries, waits.first_s, waits.longest_s)
        if is_paid and self.paid == waits.most_paid - 1:
            self.next_try = max(self.next_try, now + LAST_TRY_S)
        is_hopeless = self.tries >= waits.most_tries or self.paid >= waits.most_paid
        self.state = WorkState.GIVEN_UP if is_hopeless else WorkState.FAILING

    def delayed(self, now: float, error: str, least_s: float = 0.0) -> None:
        """It could not be tried, or not be sent, which is nobody else's fault."""
        self.delays += 1
        self.error = error
        self.next_try = now + max(least_s, pause_s(self.delays, FIRST_DELAY_S, self.waits.longest_delay_s))

    def end(self, state: WorkState, error: str) -> None:
        """It is tried no more."""
        self.tries += 1
        self.state, self.error = state, error


@dataclass(slots=True)
class Rests:
    """Pauses for all that somebody has due, after one of them has failed."""

    first_s: float
    longest_s: float
    _of: dict[Address, tuple[int, float]] = field(default_factory=dict)
    """The number of failures, and when the pause ends."""

    def until(self, who: Address) -> float:
        """When it may be tried again."""
        return self._of.get(who, (0, 0.0))[1]

    def failed(self, who: Address, now: float) -> None:
        """Pause."""
        times = min(self._of.get(who, (0, 0.0))[0] + 1, 64)
        self._of[who] = times, now + pause_s(times, self.first_s, self.longest_s)

    def succeeded(self, who: Address) -> None:
        """Forgive one failure: on purpose, one might follow each success."""
        times, until = self._of.pop(who, (0, 0.0))
        if times > 1:
            self._of[who] = times - 1, until


T = TypeVar("T")

log = structlog.get_logger(__name__)


async def insist(read: Callable[[], Awaitable[T]], **what_for: object) -> T:
    """The answer, for whoever has nothing else to do meanwhile.

    `what_for`: for the log, which says ever more seldom why it still waits.
    """
    failures = 0
    while True:
        try:
            return await read()
        except ChainError as error:
            failures, reason = failures + 1, error.reason
            # Not after the first: one endpoint may know an event before the next one knows its block.
            if failures > 1 == failures.bit_count():
                log.warning(
                    "waiting for the chain",
                    reason=reason.code,
                    detail=error.detail,
                    advice=error.advice,
                    **what_for,
                )
        await asyncio.sleep(pause_s(failures, FIRST_PAUSE_S, LONGEST_PAUSE_S))


FIRST = PhaseIndex(0)
LIST_EVERY_S = 60.0
"""Between looks at whom the contract lists."""
LONGEST_SHARE = 4
"""One part in so many of the time until its deadline is the longest that a phase is left to others."""
MAX_LEFT = 4_096
"""Phases that are remembered: late answers come after their end."""

SIGNED = VERB_OF[Attestation]


@dataclass(slots=True)
class Turns:
    """One aggregator's. The next one steps in when a turn has passed and nothing was done."""

    me: Address
    pace: Pace = field(default_factory=Pace)
    listed: tuple[Address, ...] = ()
    """Nobody until the list has been read."""

    @property
    def turn_s(self) -> float:
        """How long one aggregator has to send what the next one would send otherwise."""
        return max(self.pace.turn_s, self.pace.mined_s)

    def before(self, drawn_by: ExecutionId, index: PhaseIndex = FIRST) -> tuple[Address, ...]:
        """The aggregators whose turn comes before this one's, which is the last if it is not listed."""
        return aggregators_before(self.me, self.listed, drawn_by, index)

    def begins_at(self, progress: Progress, drawn_by: ExecutionId, index: PhaseIndex = FIRST) -> float:
        """When this one's turn comes. After a failure all take turns again."""
        if not self.listed:
            return float("inf")
        if progress.turn is None or progress.turn[0] is not self.listed:
            progress.turn = self.listed, len(self.before(drawn_by, index))
        return max(progress.since, progress.next_try) + progress.turn[1] * self.turn_s

    def blocks_take(self, block_s: float) -> None:
        """A turn lasts until a transaction can be mined."""
        self.pace = replace(self.pace, block_s=block_s)

    async def follow_list(
        self, read: Callable[[], Awaitable[tuple[Address, ...]]], was_read: Callable[[], None]
    ) -> None:
        """Read the contract's list now and then, for ever."""
        while True:
            listed = await insist(read, what="aggregators")
            if listed != self.listed:
                self.listed = listed
            was_read()
            await asyncio.sleep(LIST_EVERY_S)


@dataclass(slots=True)
class _Left:
    """One phase."""

    to: Address
    """The aggregator whose turn comes first."""
    signed_at: float | None = None
    """When an operator last signed; None: nobody has."""


@dataclass(slots=True)
class LeftToOthers:
    """The latest phases whose turn is another aggregator's. Times are the event loop's."""

    _phases: BoundedCache[str, _Left] = field(default_factory=lambda: BoundedCache(MAX_LEFT))
    """The phases, by the part of a subject that names them."""
    _at_work: dict[Address, float] = field(default_factory=dict)
    """When there was last a sign that an aggregator works."""

    def submitted(self, who: Address, now: float) -> None:
        """An aggregator has completed a phase."""
        self._at_work[who] = now

    def begins_at(self, seen_at: float, delay_s: float, left_s: float, before: Iterable[Address]) -> float:
        """When this node begins a phase that it has seen with `left_s` until its deadline.

        That is `delay_s` later, or after the last sign that one of those before it works: where all are busy, a phase
        that waits is no reason to do its work twice.
        """
        latest = max((self._at_work.get(who, seen_at) for who in before), default=seen_at)
        longest_s = max(delay_s, left_s / LONGEST_SHARE)
        return min(max(seen_at, latest) + delay_s, seen_at + longest_s)

    def add(self, slot: ObservationSlot, to: Address) -> None:
        """Others begin."""
        self._phases[_named(slot)] = _Left(to)

    def take_over(self, slot: ObservationSlot) -> float | None:
        """This node begins. When an operator last signed for the others."""
        left = self._phases.pop(_named(slot), None)
        return None if left is None else left.signed_at

    def has(self, subject: str, now: float) -> bool:
        """Is an answer with this subject, just heard, about one of them? Operators answer whom they are asked by."""
        if not self._phases:
            return False
        verb, _, phase = subject.partition(".")
        left = self._phases.get(".".join(phase.split(".")[1:3]))
        if left is None:
            return False
        self._at_work[left.to] = now
        if verb == SIGNED:
            left.signed_at = now
        return True


def _named(slot: ObservationSlot) -> str:
    return f"{slot.execution_id.hex()}.{slot.phase_index}"
