"""The nonces of one account that are not known to be used up, and what is due about each. Pure:
`receipt_polling.py` asks the chain and acts.

Two things make it safe. A replacement or a cancellation keeps the nonce: of all that was ever sent with it the chain
takes one. And a call gets a second nonce only once the first is known to be used up by something else. So nothing
is kept on disk: of what an earlier run of this account left in the pool, the nonces alone are known, and nothing new is
sent before they are used up or cancelled.
"""

from collections.abc import Hashable, Iterator
from dataclasses import dataclass, field
from enum import Enum, auto

from hourglass.chain.calls import Batch, Call, Receipt, SubmitPhaseResult, SubmitTaskResult
from hourglass.chain.transactions.batches import brings, part_of
from hourglass.chain.transactions.plan import TransactionPlan
from hourglass.chain.transactions.pricing import Cause, worst_cost
from hourglass.errors import ChainError
from hourglass.workflow.identifiers import TxHash

MAX_MINED = 256
"""Transactions remembered after they were mined: a reorg of as many blocks may take them back."""
MAX_WAITING = 1_024
"""Nonces that may wait to be mined. No pool takes more of one account, and each that is a gap costs a cancellation."""
MAX_TAKEN_BACK = 64
"""Mined nonces that may at once be said not to be: a reorg seldom takes more of one account, a node that has yet to
catch up knows of none."""


@dataclass(slots=True)
class SentTransaction:
    """One transaction that was sent, or may have been. A `call` of None cancels: it does nothing."""

    call: Call | None
    plan: TransactionPlan
    tx_hash: TxHash | None = None
    """None while no endpoint has said that it took it."""


@dataclass(frozen=True, slots=True)
class Mined:
    """The nonce is used by one of the transactions that were sent with it."""

    transaction: SentTransaction
    receipt: Receipt


@dataclass(frozen=True, slots=True)
class Replaced:
    """The nonce is used, and by none of them: somebody else sends with this key, too."""


@dataclass(frozen=True, slots=True)
class Abandoned:
    """The contract would refuse the call by now, or it may not cost as much as it would. Its transaction may still be
    mined."""

    refusal: ChainError


Outcome = Mined | Replaced | Abandoned


@dataclass(slots=True)
class TrackedNonce:
    """One nonce, and everything that was sent with it."""

    nonce: int
    call: Call | None
    """What is to be mined; None: anything, so that later nonces can."""
    since: float
    """When it got its present price, or was first heard of."""
    cause: Cause = Cause.CREATOR
    purposes: frozenset[Hashable] = frozenset()
    """What its transactions are for: a call is replaced only by one with the same purpose."""
    sent_at: float = float("-inf")
    """When a transaction was last sent."""
    transactions: list[SentTransaction] = field(default_factory=list)
    waiters: int = 0
    """Callers who wait for its outcome."""
    outcome: Outcome | None = None
    used_since: float | None = None
    """Since when the chain says that it is used, while no transaction has a receipt."""
    mined_at: float = float("-inf")
    """When a transaction was first seen to be mined."""
    reported: Receipt | None = None
    """What a caller was told when it was mined."""
    last_plan: TransactionPlan | None = None
    """The highest price that was named, also if no node took it."""
    is_counted: bool = False
    """Is it among what was spent? Also after a reorg it is paid once, and an endpoint that is a block behind shows the
    same as a reorg."""
    is_outbid: bool = False
    """Did the pool call that price too low, for what it has with this nonce?"""

    @property
    def is_over(self) -> bool:
        """Is it known what has used it up? If its call was abandoned it is not: that may still be mined."""
        return isinstance(self.outcome, Mined | Replaced)

    @property
    def reserved_wei(self) -> int:
        """What its gas can cost at most: one of the transactions is mined."""
        return max((worst_cost(one.plan) for one in self.transactions), default=0)


class NonceAction(Enum):
    """What is to be done about a nonce."""

    USED = auto()
    """It is used: look for a receipt."""
    SETTLED = auto()
    """It has been used for long enough without any: it was somebody else."""
    MISSING = auto()
    """No pool has it: send again what was sent, or fill the gap."""
    STUCK = auto()
    """Its price is not taken up: offer more, or cancel."""


@dataclass(slots=True, kw_only=True)
class NonceTracker:
    """All nonces of one account that are not known to be used up. Times are a clock's that only rises, in seconds."""

    patience_s: float = 30.0
    """How long a transaction may wait to be mined before its price is raised."""
    settle_s: float = 12.0
    """How long a nonce must have been used without a receipt of ours before it counts as somebody else's: one URL may
    stand for many nodes, one of which is a block ahead."""
    look_s: float = 1.0
    """Between two looks at the account's nonces, while any is open. A pool that does not show a transaction for so long
    has lost it."""
    look_at: float = field(default=0.0, init=False)
    """When the next look is due."""
    open: dict[int, TrackedNonce] = field(default_factory=dict, init=False)
    mined: int = field(default=0, init=False)
    """The first nonce that is not, when the chain last said so."""
    pending: int = field(default=0, init=False)
    """The first that was not in the chain's pool either."""
    _earlier: int | None = field(default=None, init=False)
    """Nonces below it are an earlier run's; None until the chain was asked."""
    _odd_since: float | None = field(default=None, init=False)
    """Since when the chain's answers have contradicted earlier ones."""
    _mined: dict[int, TrackedNonce] = field(default_factory=dict, init=False)
    _deferred: list[tuple[frozenset[Hashable], float]] = field(default_factory=list, init=False)
    """Purposes that somebody's transaction in the pool serves, and since when."""

    # ── What the chain says ───────────────────────────────────────────────────────────────────────────

    def observe(self, mined: int, pending: int, now: float) -> bool:
        """Take note that the chain has mined all nonces below `mined`, and its pool continues them to below `pending`.

        False if that is not believed: they are further apart than they can be, or many at once are no longer mined. One
        address may stand for many nodes: what only one of them says is soon contradicted.
        """
        ours = max(self.end, self._earlier or 0)
        is_far = ours - mined > MAX_WAITING
        if is_far or self.mined - mined > MAX_TAKEN_BACK:
            if self._odd_since is None:
                self._odd_since = now
            if now - self._odd_since < self.settle_s:
                return False
            if is_far:
                # Whether this is false, or was what ours were built on, nobody can tell.
                self._start_over()
        else:
            self._odd_since = None
        if max(ours, pending) - mined > MAX_WAITING:
            return False
        # One address may stand for many nodes: the one that was asked for `pending` may be a block behind.
        self.mined, self.pending = mined, max(mined, pending)
        if self._earlier is None:
            self._earlier = pending
        return True

    def _start_over(self) -> None:
        """Know of no transaction, and wait for what is in the pool, as after a restart."""
        for one in (self.open, self._mined, self._deferred):
            one.clear()
        self._earlier, self.mined = None, 0

    @property
    def earlier_end(self) -> int:
        """The first nonce above those of an earlier run that are not mined; 0 if all are."""
        return self._earlier if self._earlier is not None and self.mined < self._earlier else 0

    # ── What was sent ─────────────────────────────────────────────────────────────────────────────────

    @property
    def end(self) -> int:
        """The first above all that are open."""
        return max(self.open, default=-1) + 1

    @property
    def next(self) -> int:
        """The first that nothing was sent with."""
        return max(self.pending, self.end)

    def open_next(self, call: Call, cause: Cause, now: float) -> TrackedNonce:
        """The next nonce, for a new call."""
        nonce = self.next
        self.open[nonce] = tracked = TrackedNonce(nonce, call, now, cause, _purposes(call))
        return tracked

    def free(self, tracked: TrackedNonce) -> None:
        """Nothing was sent with it."""
        self.open.pop(tracked.nonce, None)

    def mark_mined(
        self, tracked: TrackedNonce, transaction: SentTransaction, receipt: Receipt, now: float
    ) -> None:
        """One of its transactions is mined."""
        tracked.outcome, tracked.mined_at = Mined(transaction, receipt), now
        self.open.pop(tracked.nonce, None)
        self._mined[tracked.nonce] = tracked
        while len(self._mined) > MAX_MINED:
            del self._mined[min(self._mined)]

    def mark_replaced(self, tracked: TrackedNonce) -> None:
        """It is somebody else's."""
        tracked.outcome = Replaced()
        self.open.pop(tracked.nonce, None)

    def reserved_wei(self, for_strangers: bool = False) -> int:
        """What all open nonces can cost at most, or what strangers have caused of it."""
        return sum(
            tracked.reserved_wei
            for tracked in self.open.values()
            if not for_strangers or tracked.cause is not Cause.CREATOR
        )

    # ── Is a call sent already? ───────────────────────────────────────────────────────────────────────

    def find(self, call: Call) -> TrackedNonce | None:
        """The nonce that may still bring this about, or has while nobody waited for it: whoever wants it waits for
        that.

        Who asks twice at once for what can be done many times wants it twice.
        """
        for tracked in self._successes(call):
            # What was reported is wanted once more.
            if not tracked.reported:
                return tracked
        for tracked in _serving(self.open, call):
            if not tracked.waiters or call.is_single_use:
                return tracked
        return None

    def just_mined(self, call: Call, now: float) -> TrackedNonce | None:
        """The nonce by which the contract has taken this certificate: whoever simulates that it would take it once more
        is a block behind."""
        if not isinstance(call, SubmitPhaseResult | SubmitTaskResult):
            return None
        tracked = next(self._successes(call), None)
        return tracked if tracked is not None and now - tracked.mined_at < self.settle_s else None

    def _successes(self, call: Call) -> Iterator[TrackedNonce]:
        """Mined nonces that have brought this about."""
        for tracked in _serving(self._mined, call):
            match tracked.outcome:
                case Mined(SentTransaction(sent), receipt) if (
                    brings(sent, call) and part_of(receipt, sent, call).succeeded
                ):
                    yield tracked

    def defers(self, call: Call, now: float) -> bool:
        """The pool has a transaction after which this is pointless: wait for that one? Yes, but no longer than for our
        own: nobody can tell that it will ever be mined."""
        recent = now - 10 * self.patience_s
        self._deferred = [one for one in self._deferred if one[1] > recent][-MAX_MINED:]
        purposes = _purposes(call)
        since = next((since for one, since in self._deferred if one == purposes), None)
        if since is None:
            self._deferred.append((purposes, now))
            return True
        return now - since < self.patience_s

    # ── What is due ───────────────────────────────────────────────────────────────────────────────────

    def due(self, now: float, awaited_below: int = 0) -> list[tuple[TrackedNonce, NonceAction]]:
        """What to do, lowest nonce first. Nobody touches what nobody waits for, directly or behind it; somebody waits
        for all nonces below `awaited_below`."""
        self._take_up(awaited_below, now)
        awaited = max((one.nonce + 1 for one in self.open.values() if one.waiters), default=0)
        awaited = max(awaited, awaited_below)
        found = ((self.open[nonce], self._due(self.open[nonce], now, awaited)) for nonce in sorted(self.open))
        return [(tracked, action) for tracked, action in found if action is not None]

    def _take_up(self, until: int, now: float) -> None:
        """Open every nonce from the first that is not mined to the last of ours, or `until`: what a reorg took back,
        what an earlier run left, and gaps."""
        for nonce in [nonce for nonce in self._mined if nonce >= self.mined]:
            tracked = self._mined.pop(nonce)
            tracked.outcome, tracked.since, tracked.used_since = None, now, None
            self.open[nonce] = tracked
        for nonce in range(self.mined, max(until, self.end)):
            if nonce not in self.open:
                self.open[nonce] = TrackedNonce(nonce, None, now)

    def _due(self, tracked: TrackedNonce, now: float, awaited: int) -> NonceAction | None:
        if tracked.nonce < self.mined:
            if tracked.used_since is None:
                tracked.used_since = now
            return NonceAction.SETTLED if now - tracked.used_since >= self.settle_s else NonceAction.USED
        tracked.used_since = None
        if tracked.nonce >= awaited:
            return None
        # Some endpoints never show their pool: the longer it has been offered, the longer until it is once more.
        grace_s = max(self.look_s, tracked.sent_at - tracked.since)
        if self.pending <= tracked.nonce and now - tracked.sent_at >= grace_s:
            return NonceAction.MISSING
        sent = tracked.transactions
        is_abandoned = tracked.call is None and bool(sent) and sent[-1].call is not None
        if tracked.nonce == self.mined and (is_abandoned or now - tracked.since >= self.patience_s):
            return NonceAction.STUCK
        return None


def _serving(nonces: dict[int, TrackedNonce], call: Call) -> Iterator[TrackedNonce]:
    """Those whose transactions have a purpose of this call."""
    purposes = _purposes(call)
    return (tracked for tracked in nonces.values() if not purposes.isdisjoint(tracked.purposes))


def _purposes(call: Call) -> frozenset[Hashable]:
    """What a transaction is for. Two certificates for one phase are two calls with one purpose."""
    match call:
        case Batch():
            return frozenset().union(*map(_purposes, call.calls))
        case SubmitPhaseResult():
            return frozenset([(call.execution_id, call.phase_index)])
        case SubmitTaskResult():
            return frozenset([(call.mailbox, call.task_hash)])
        case _:
            return frozenset([call])
