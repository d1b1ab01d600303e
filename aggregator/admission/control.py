"""Shares the nodes' capacity between creators. Performs no I/O.

Once queues outlast a tick or a phase, all work on it is wasted, and resends add more. The aggregator therefore decides
what begins. Operators follow its requests, so they all skip the same work, and nothing that is signed changes.

Work holds a place from its request until a quorum has signed. The node's window limits all places, and shrinks when
everybody's work is queued. An owner's window shrinks when only that owner's work is queued, as in an agent's lane. A
free place goes to the owner that has recently had the fewest, which gives max-min fairness.
"""

from collections import Counter, deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from enum import Enum
from math import inf
from operator import attrgetter

from aggregator.admission.claims import Claim, ClaimQueue, Owner, Urgency
from aggregator.admission.window import INITIAL_LIMIT, MIN_LIMIT, SEVERE_S, TARGET_S, Window
from hourglass.workflow.identifiers import Address

PERIOD_S = 0.5
"""The interval at which the windows adapt."""
LEASE_S = 10.0
"""The time after which work loses its place to later work, so that work without a quorum keeps nobody out."""
SILENT_S = 3.0
"""The time without any response after which an awaited operator is down rather than slow."""
REORDERING_S = 1.0
"""The time by which one message can overtake another in the nodes' queues."""
BURST_PLACES = 8
"""The number of an owner's open places from which silence more likely means a queue than a lost message."""
PROBE_INTERVAL_S = 2.0
MAX_QUEUED_S = 30.0
USAGE_HALF_LIFE_S = 5.0
FORGOTTEN_USAGE = 0.1
LIGHT_SHARE = 0.75
"""The part of the busiest owner's usage below which an owner is within its share, and may exceed the window."""
EXTRA_WINDOWS = 8
"""The places beyond the window are this many windows, divided by the number of owners, and at least one window."""
BUSY_LAG_S = TARGET_S / 8
"""The event loop's lag from which this node is the limit. A round trip passes the loop about eight times."""
NOTICE_S = 5.0
"""Seconds of waiting from which work is reported. Shorter waits are normal in a burst."""
RECENTLY_SHED_S = 15.0
"""Seconds for which shed work is reported."""
RECENT_SAMPLES = 32
"""The number of periods and of round trips from which the limiting node is found."""


class RoundTrip(Enum):
    """The kinds of measured round trip. The value is the most seconds that can count as its usual delay."""

    REPEAT = 0.5
    """A repeated request, which an agent answers from memory while its handler runs."""
    PROPOSAL = 1.0
    REQUEST = 4.0
    """A first request, for which an agent reads the chain."""


@dataclass(slots=True, eq=False)
class Share:
    """One owner's places and waiting claims."""

    window: Window
    queue: ClaimQueue = field(default_factory=ClaimQueue)
    open: int = 0
    usage: float = 0.0
    """The number of places that the owner has had, decayed with `USAGE_HALF_LIFE_S`."""
    urgent_usage: float = 0.0
    """The part of `usage` that alarms and feeds have had."""
    probed_at: float = -inf

    @property
    def is_full(self) -> bool:
        """True if the owner's own window admits nothing more."""
        return self.window.is_congested and self.open >= self.window.limit

    def urgent_claim(self, now: float) -> Claim | None:
        """Return a claim that may exceed the windows, at the cost of the owner's later routine work."""
        has_routine_work = self.urgent_usage < LIGHT_SHARE * self.usage
        return next(self.queue.ready(now, least=Urgency.FEED), None) if has_routine_work else None


@dataclass(slots=True)
class Admission:
    """The open places and waiting claims of one aggregator. Times are event loop time."""

    window: Window = field(default_factory=Window)
    on_busy: Callable[[], None] = lambda: None
    """Called when `review` becomes necessary."""
    waiting: int = 0
    shed_ticks: int = 0
    shed_phases: int = 0
    reported_until: float = -inf
    silent_since: dict[Address, float] = field(default_factory=dict)
    """The time since which each operator has been awaited without sending any response."""
    _shares: dict[Owner, Share] = field(default_factory=dict)
    _open: dict[Claim, None] = field(default_factory=dict)
    """The claims that hold a place, oldest first."""
    _open_new: int = 0
    _extra: set[Claim] = field(default_factory=set)
    """The open claims that exceeded a window."""
    _answered_until: float = -inf
    """The latest time at which a message was sent that a quorum has answered."""
    _decayed_at: float = 0.0
    _lags_s: deque[float] = field(default_factory=lambda: deque(maxlen=RECENT_SAMPLES))
    _last_signers: deque[Address] = field(default_factory=lambda: deque(maxlen=RECENT_SAMPLES))

    @property
    def running(self) -> int:
        """The number of open places."""
        return len(self._open)

    @property
    def is_busy(self) -> bool:
        """True while `review` must be called every `PERIOD_S`."""
        return len(self._open) >= MIN_LIMIT or self.waiting > 0

    @property
    def is_own_limit(self) -> bool:
        """True if this node limits the work, and False if the operators do."""
        return sum(self._lags_s) > BUSY_LAG_S * len(self._lags_s)

    @property
    def slowest_operators(self) -> list[Address]:
        """The operators whose signatures recent quorums have waited for, most frequent first."""
        return [operator for operator, _ in Counter(self._last_signers).most_common()]

    def describe_limit(self) -> str:
        """Return a sentence that names the limiting nodes."""
        if self.is_own_limit:
            return "The aggregator is the limit."
        if self._open and all(
            (claim.granted_at or 0.0) > self._answered_until + LEASE_S for claim in self._open
        ):
            return "The operators are the limit, and may be down: no quorum has answered lately."
        slowest = ", ".join(map(str, self.slowest_operators[:3])) or "not known yet"
        return f"The operators are the limit (slowest: {slowest})."

    @property
    def has_room_for_past_ticks(self) -> bool:
        """True if a stream may recover its ended ticks. After a restart, they would multiply the load."""
        return not self.window.is_congested and len(self._open) < INITIAL_LIMIT

    def is_congested(self, owner: Owner) -> bool:
        """Return True if the node's window or the owner's limits all work."""
        return self.window.is_congested or (owner in self._shares and self._shares[owner].window.is_congested)

    def is_backlogged(self, owner: Owner) -> bool:
        """Return True if the owner asks for more than its share of an overload."""
        share = self._shares.get(owner)
        return share is not None and self.is_congested(owner) and len(share.queue) >= MIN_LIMIT

    def try_admit(self, claim: Claim, now: float) -> bool:
        """Give the claim a place if it need not wait."""
        share = self._share_of(claim.owner, now)
        is_free = self._has_place(claim) and not share.is_full
        if is_free and (not self.waiting or not (claim.is_new or self.window.is_congested)):
            self._grant(claim, share, now)
        return claim.granted_at is not None

    def enqueue(self, claim: Claim, now: float) -> None:
        """Let the claim wait for a place. Its `on_granted` may be called before this method returns."""
        self._share_of(claim.owner, now).queue.add(claim)
        self.waiting += 1
        self.on_busy()
        self._serve(now)

    def admit(self, claim: Claim, now: float) -> None:
        """Count work that must not wait."""
        self._grant(claim, self._share_of(claim.owner, now), now)

    def demote(self, claim: Claim, urgency: Urgency) -> None:
        """Lower the urgency of a claim, if it is waiting."""
        share = self._shares.get(claim.owner)
        if share is not None and claim.urgency < urgency and claim in share.queue:
            share.queue.remove(claim)
            claim.urgency = urgency
            share.queue.add(claim)

    def release(self, claim: Claim, now: float) -> None:
        """Free the claim's place, or end its wait. Further calls have no effect."""
        if (share := self._shares.get(claim.owner)) is None:
            return
        if claim in self._open:
            del self._open[claim]
            self._extra.discard(claim)
            self._open_new -= claim.is_new
            share.open -= 1
            self._serve(now)
        elif claim in share.queue:
            share.queue.remove(claim)
            self.waiting -= 1
        if not (self._open or self.waiting or self.window.is_congested):
            self.window.reset()

    def record_shed(self, ticks: int, phases: int, now: float, interval_s: int = 0) -> None:
        """Count work whose time ran out while it waited."""
        self.shed_ticks += ticks
        self.shed_phases += phases
        self.reported_until = max(self.reported_until, now + interval_s + RECENTLY_SHED_S)

    def may_resend(self, owner: Owner, sent_at: float, now: float) -> bool:
        """Return False if a message is probably still queued, so that a copy would only lengthen the queue.

        Among many open places, a message counts as lost once a later one has been answered. Until then, each owner
        sends one copy in `PROBE_INTERVAL_S`, whose answer releases the others.
        """
        if (share := self._shares.get(owner)) is None or self._answered_until > sent_at + REORDERING_S:
            return True
        if not (self.is_congested(owner) or share.open >= BURST_PLACES):
            return True
        if now >= share.probed_at + PROBE_INTERVAL_S:
            share.probed_at = now
            return True
        return now >= sent_at + MAX_QUEUED_S

    def record_answer(self, sent_at: float) -> None:
        """Record that a quorum has answered a message."""
        self._answered_until = max(self._answered_until, sent_at)

    def record_delay(self, claim: Claim, kind: RoundTrip, delay_s: float, operator: Address) -> None:
        """Record a round trip of admitted work. `operator` completed the quorum."""
        path = claim.owner.operator_set, kind
        self.window.record_delay(path, delay_s, kind.value, claim.others[0])
        if (share := self._shares.get(claim.owner)) is not None:
            share.window.record_delay(path, delay_s, kind.value, claim.others[1])
        self._last_signers.append(operator)

    def record_untimed(self, claim: Claim) -> None:
        """Record a quorum whose round trip includes an unknown wait."""
        self.window.record_untimed()
        if (share := self._shares.get(claim.owner)) is not None:
            share.window.record_untimed()

    def review(self, lag_s: float, now: float) -> None:
        """End a period: adapt the windows and expire leases. `lag_s` is how late this node's timer has fired."""
        self._lags_s.append(lag_s)
        oldest: dict[Owner, float] = {}
        for claim in self._open:
            if claim.answer_due_at is not None:
                oldest[claim.owner] = max(oldest.get(claim.owner, 0.0), now - claim.answer_due_at)
        delays = {
            owner: share.window.queued_s(_overdue_s(share.window, {owner: oldest.get(owner, 0.0)}))
            for owner, share in self._shares.items()
        }
        is_shared = sum(delay_s is not None for delay_s in delays.values()) > 1
        queued_s = self.window.queued_s(_overdue_s(self.window, oldest))
        is_slow = queued_s is not None and queued_s > TARGET_S
        if is_slow and not is_shared:
            queued_s = None  # One owner's delay may be its own doing, and must not limit the others.
        if queued_s is not None or lag_s > TARGET_S:
            queued_s = max(queued_s or 0.0, lag_s)
        self.window.adapt(queued_s, len(self._open), self.waiting, now)
        for owner, share in self._shares.items():
            own_s = delays[owner]
            # A queue that delays several owners alike does not show which of them causes it.
            if is_shared and own_s is not None and own_s > TARGET_S and (is_slow or own_s < SEVERE_S):
                own_s = None
            share.window.adapt(own_s, share.open, len(share.queue), now)
        # While nothing as recent has been answered, the work may be in a long queue, which more work would lengthen.
        expired_at = max(now - MAX_QUEUED_S, min(now - LEASE_S, self._answered_until))
        for claim in [claim for claim in self._open if (claim.granted_at or 0.0) < expired_at]:
            self.release(claim, now)
        if self.waiting:
            self._release_stuck(now)
        self._decay(now)
        self._serve(now)

    def _release_stuck(self, now: float) -> None:
        """Free the places that wait only for operators that are down, or that have all answers but no quorum."""
        for claim in list(self._open):
            if (awaited := claim.awaited()) is None:
                continue
            since = [self.silent_since.setdefault(operator, now) for operator in awaited]
            if now >= max(since, default=claim.granted_at or 0.0) + SILENT_S:
                self._last_signers.extend(sorted(awaited))
                self.record_untimed(claim)
                self.release(claim, now)

    def _share_of(self, owner: Owner, now: float) -> Share:
        if now >= self._decayed_at + PERIOD_S:
            self._decay(now)
        if owner not in self._shares:
            self._shares[owner] = Share(Window(dict(self.window.usual_s)))
        return self._shares[owner]

    def _decay(self, now: float) -> None:
        factor = 0.5 ** ((now - self._decayed_at) / USAGE_HALF_LIFE_S)
        self._decayed_at = now
        self.window.relax(now)
        for owner, share in list(self._shares.items()):
            share.usage *= factor
            share.urgent_usage *= factor
            share.window.relax(now)
            if not share.open and not share.queue and share.usage < FORGOTTEN_USAGE:
                del self._shares[owner]

    def _has_place(self, claim: Claim) -> bool:
        if self.window.is_congested:
            return len(self._open) < self.window.limit
        return not claim.is_new or self._open_new < self.window.limit

    def _serve(self, now: float) -> None:
        while self.waiting and self._serve_next(now):
            pass

    def _serve_next(self, now: float) -> bool:
        shares = sorted(self._shares.values(), key=attrgetter("usage"))
        has_extra = len(self._extra) < self.window.limit * max(1, EXTRA_WINDOWS / len(shares))
        for share in shares:
            if not share.queue or (claim := next(share.queue.ready(now), None)) is None:
                continue
            if share.is_full or not self._has_place(claim):
                is_light = not share.is_full and share.usage < LIGHT_SHARE * shares[-1].usage
                if not has_extra or (claim := claim if is_light else share.urgent_claim(now)) is None:
                    continue
                self._extra.add(claim)
            share.queue.remove(claim, is_served=True)
            self.waiting -= 1
            self._grant(claim, share, now)
            claim.on_granted()
            return True
        return False

    def _grant(self, claim: Claim, share: Share, now: float) -> None:
        claim.granted_at = now
        claim.others = (len(self._open), share.open)
        self._open[claim] = None
        self._open_new += claim.is_new
        share.open += 1
        share.usage += 1
        share.urgent_usage += claim.urgency <= Urgency.FEED
        if len(self._open) >= MIN_LIMIT:
            self.on_busy()


def _overdue_s(window: Window, ages: Mapping[Owner, float]) -> float:
    paths = (((owner.operator_set, RoundTrip.PROPOSAL), age_s) for owner, age_s in ages.items())
    return max((window.excess_s(path, age_s) for path, age_s in paths), default=0.0)
