"""Tracks one account's pending nonces and decides what action each needs. `receipt_polling.py` performs the I/O.

Two rules prevent a call from being mined twice. A replacement or cancellation reuses its nonce, so at most one of those
transactions is mined. A call gets a second nonce only after the first is known to be consumed by another transaction.

No state is stored on disk. After a restart, only the nonces of leftover pending transactions are known, and nothing new
is sent until those nonces are mined or cancelled.
"""

from collections import Counter
from collections.abc import Hashable, Iterator
from dataclasses import dataclass, field
from enum import Enum, auto

from hourglass.chain.calls import Batch, Call, Receipt, SubmitPhaseResult, SubmitTaskResult
from hourglass.chain.transactions.batches import includes_call, receipt_for_call
from hourglass.chain.transactions.plan import TransactionPlan
from hourglass.chain.transactions.pricing import TransactionCause, max_cost_wei
from hourglass.errors import ChainError
from hourglass.workflow.identifiers import Address, TxHash

MAX_REMEMBERED_NONCES = 256
"""Number of mined transactions to remember, so that they can be resent if a reorg removes them."""
MAX_PENDING_NONCES = 1_024
"""Maximum number of pending nonces.

Mempools limit the pending transactions per account, and every unused nonce must be filled with a cancellation.
"""
MAX_NONCE_ROLLBACK = 64
"""The largest decrease in the account's mined nonce that is immediately accepted as a reorg.

A larger decrease more likely comes from an RPC node that is not synced.
"""
PRIVATE_PATIENCE = 10
"""Fee raises after which a call in a private mempool is cancelled. By default, they take Flashbots' 25 blocks."""
BLOCKING_PATIENCE = 2
"""The same for a call that delays other calls. By default, they take five blocks."""
CANCELLATION_PATIENCE = 4
"""Fee raises after which an unmined cancellation shows that the private mempool mines nothing."""


@dataclass(slots=True)
class SentTransaction:
    """A transaction that was, or may have been, sent. If `call` is None, it is a cancellation."""

    call: Call | None
    plan: TransactionPlan
    tx_hash: TxHash | None = None
    """The transaction's hash, or None until sending has completed."""


@dataclass(frozen=True, slots=True)
class NonceMined:
    """A nonce's outcome: one of our transactions with this nonce was mined."""

    transaction: SentTransaction
    receipt: Receipt


@dataclass(frozen=True, slots=True)
class NonceReplaced:
    """A nonce's outcome: another sender with the same key consumed the nonce."""


@dataclass(frozen=True, slots=True)
class NonceAbandoned:
    """A nonce's outcome: its call would now revert or exceed a spending limit. The transaction may still be mined."""

    refusal: ChainError


Outcome = NonceMined | NonceReplaced | NonceAbandoned


@dataclass(slots=True)
class TrackedNonce:
    """A nonce and all transactions that were sent with it."""

    nonce: int
    call: Call | None
    """The call to be mined, or None if the nonce only has to be consumed to unblock later nonces."""
    since: float
    """The time of the latest fee change for this nonce. Initially, the time at which tracking began."""
    cause: TransactionCause = TransactionCause.CREATOR
    purposes: frozenset[Hashable] = frozenset()
    """Keys that identify what this nonce's calls do, such as completing a specific phase.

    The nonce's call is replaced only by a call with a matching key.
    """
    sent_at: float = float("-inf")
    """The time at which a transaction was last sent with this nonce."""
    transactions: list[SentTransaction] = field(default_factory=list)
    waiters: int = 0
    """Number of callers waiting for this nonce's outcome."""
    outcome: Outcome | None = None
    used_since: float | None = None
    """The time at which the chain first showed this nonce as used, although no receipt had been found."""
    mined_at: float = float("-inf")
    """The time at which a transaction with this nonce was first seen mined."""
    reported: Receipt | None = None
    """The receipt that was returned to a caller, if any."""
    last_plan: TransactionPlan | None = None
    """The highest fees tried with this nonce, even if no endpoint accepted them."""
    is_counted: bool = False
    """True if the transaction's cost has been added to the spending totals.

    The flag prevents the cost from being counted twice if the transaction disappears and is seen mined again.
    """
    is_outbid: bool = False
    """True if the mempool rejected the last fees as too low to replace another transaction with this nonce."""
    next_since: float | None = None
    """The time since which this has been the account's next nonce in a private mempool."""
    cancelled_at: float | None = None
    """The time at which a private mempool first accepted a cancellation of this nonce."""

    def abandon(self, refusal: ChainError) -> None:
        """Give up the call, so that the nonce only has to be consumed."""
        self.call = None
        self.outcome = NonceAbandoned(refusal)

    def has_lost(self, call: Call) -> bool:
        """Return True if the call reverted on chain, or had to be cancelled in a private mempool.

        A private mempool mines no call that reverts, so there the cancellation is what a failing call costs.
        """
        if not isinstance(self.outcome, NonceMined):
            return False
        if (sent := self.outcome.transaction.call) is None:
            return self.cancelled_at is not None
        return includes_call(sent, call) and not receipt_for_call(self.outcome.receipt, sent, call).succeeded

    @property
    def is_consumed(self) -> bool:
        """True if a mined transaction is known to have used this nonce.

        False for an abandoned call, whose transaction may still be pending.
        """
        return isinstance(self.outcome, NonceMined | NonceReplaced)

    @property
    def reserved_wei(self) -> int:
        """The maximum gas cost of this nonce in wei, given that only one of its transactions can be mined."""
        return max((max_cost_wei(transaction.plan) for transaction in self.transactions), default=0)

    @property
    def overdraft_account(self) -> Address | None:
        """The overdraft account of this nonce's call, even after the call was abandoned."""
        return next((sent.call.overdraft_account for sent in self.transactions if sent.call), None)


class NonceAction(Enum):
    """The state of a nonce that requires action."""

    USED = auto()
    """The nonce is consumed: look for a receipt."""
    SETTLED = auto()
    """The nonce was used some time ago. If there is still no receipt, another sender with the same key used it."""
    MISSING = auto()
    """The nonce is not in the mempool: resend its transaction, or fill the gap."""
    STUCK = auto()
    """The transaction is not being mined: raise its fees, or cancel it."""


@dataclass(slots=True, kw_only=True)
class NonceTracker:
    """Tracks the pending nonces of one account. All times are monotonic, in seconds."""

    fee_bump_after_s: float = 30.0
    """Seconds that a transaction may stay pending before its fees are raised."""
    settle_s: float = 12.0
    """Seconds to wait for a receipt after a nonce has been used. Without a receipt by then, another sender is assumed
    to have used the nonce. The wait is needed because the nodes behind one endpoint can be a block apart.
    """
    poll_interval_s: float = 1.0
    """Seconds between checks of the account's nonces. A transaction that is absent from the mempool for this long is
    considered dropped.
    """
    is_private: bool = False
    """True if transactions go to a private mempool, which hides them and silently drops those that revert."""
    next_poll_at: float = field(default=0.0, init=False)
    """The time of the next nonce check."""
    urgent_until: float = field(default=float("-inf"), init=False)
    """The time until which an urgent call counts as waiting, after pending transactions kept it from being sent."""
    recheck_sent_before: float = field(default=float("-inf"), init=False)
    """A nonce that was last sent before this time is due at the next check, unless it is being cancelled."""
    open: dict[int, TrackedNonce] = field(default_factory=dict, init=False)
    mined: int = field(default=0, init=False)
    """The lowest unmined nonce, as last reported by the chain."""
    pending: int = field(default=0, init=False)
    """The lowest nonce that was neither mined nor in the mempool, as last reported by the chain."""
    _startup_nonce: int | None = field(default=None, init=False)
    """The account's next unused nonce when this process started. Lower nonces belong to a previous run. None until
    first read.
    """
    _inconsistent_since: float | None = field(default=None, init=False)
    """The time since which the chain's nonces have contradicted earlier reads."""
    _mined: dict[int, TrackedNonce] = field(default_factory=dict, init=False)
    _mined_purposes: Counter[Hashable] = field(default_factory=Counter, init=False)
    """The purposes of the nonces in `_mined`. Nearly every call has none of them, and then needs no search."""
    _deferred: list[tuple[frozenset[Hashable], float]] = field(default_factory=list, init=False)
    """The calls that this sender is holding back because another sender's pending transaction has the same effect.

    Each call's key maps to the time at which the wait began.
    """

    # ── Nonces reported by the chain ──────────────────────────────────────────────────────────────────

    def record_account_nonces(self, mined: int, pending: int, now: float) -> bool:
        """Record that all nonces below `mined` are mined, and that those below `pending` are in the mempool.

        Returns False and ignores the values if they are implausible: too far apart, or far below earlier values. Such
        values can come from one faulty node behind a load balancer. A large decrease is therefore accepted only if it
        lasts for `settle_s`.
        """
        ours = max(self.open_nonce_limit, self._startup_nonce or 0)
        is_far = ours - mined > MAX_PENDING_NONCES
        if is_far or self.mined - mined > MAX_NONCE_ROLLBACK:
            if self._inconsistent_since is None:
                self._inconsistent_since = now
            if now - self._inconsistent_since < self.settle_s:
                return False
            if is_far:
                # There is no way to tell whether this value or the earlier ones are wrong.
                self._reset()
        else:
            self._inconsistent_since = None
        if max(ours, pending) - mined > MAX_PENDING_NONCES:
            return False
        # Behind a load balancer, the node that returned `pending` may be a block behind.
        self.mined = mined
        self.pending = max(mined, pending)
        if self._startup_nonce is None:
            self._startup_nonce = pending
        return True

    def _reset(self) -> None:
        """Forget all transactions, and wait for those in the mempool as after a restart."""
        for records in (self.open, self._mined, self._mined_purposes, self._deferred):
            records.clear()
        self._startup_nonce = None
        self.mined = 0

    @property
    def nonce_after_previous_run(self) -> int:
        """The first nonce after a previous run's pending transactions, or 0 if all of those are mined."""
        return (
            self._startup_nonce if self._startup_nonce is not None and self.mined < self._startup_nonce else 0
        )

    # ── Sent transactions ─────────────────────────────────────────────────────────────────────────────

    @property
    def open_nonce_limit(self) -> int:
        """One more than the highest open nonce, or 0 if no nonce is open."""
        return max(self.open, default=-1) + 1

    @property
    def next_nonce(self) -> int:
        """The next unused nonce."""
        return max(self.pending, self.open_nonce_limit)

    def urgent_nonce(self, now: float) -> int:
        """Return the highest nonce that an urgent call has or waits for, or -1 if there is no such call."""
        if now < self.urgent_until:
            return self.next_nonce
        urgent = (entry.nonce for entry in self.open.values() if entry.call and entry.call.is_urgent)
        return max(urgent, default=-1)

    def is_blocking(self, tracked: TrackedNonce, now: float) -> bool:
        """Return True if a call waits for a later nonce, which cannot be mined before this nonce."""
        return tracked.nonce < self.urgent_nonce(now) or any(
            later.waiters and later.call is not None and later.nonce > tracked.nonce
            for later in self.open.values()
        )

    def private_patience_s(self, tracked: TrackedNonce, now: float) -> float:
        """Return the seconds for which a private mempool may leave the call with the next nonce unmined."""
        is_urgent = tracked.call is not None and tracked.call.is_urgent
        gives_way = not is_urgent and self.is_blocking(tracked, now)
        return (BLOCKING_PATIENCE if gives_way else PRIVATE_PATIENCE) * self.fee_bump_after_s

    def find_ignored_cancellation(self, now: float) -> TrackedNonce | None:
        """Return the next nonce if its cancellation, which no builder has a reason to reject, is long overdue."""
        tracked = self.open.get(self.mined)
        if tracked is None or tracked.cancelled_at is None or tracked.next_since is None:
            return None
        waited_s = now - max(tracked.cancelled_at, tracked.next_since)
        return tracked if waited_s >= CANCELLATION_PATIENCE * self.fee_bump_after_s else None

    def allocate_nonce(self, call: Call, cause: TransactionCause, now: float) -> TrackedNonce:
        """Allocate the next nonce to a new call."""
        nonce = self.next_nonce
        self.open[nonce] = tracked = TrackedNonce(nonce, call, now, cause, _deduplication_keys(call))
        return tracked

    def release_nonce(self, tracked: TrackedNonce) -> None:
        """Release a nonce with which nothing was sent."""
        self.open.pop(tracked.nonce, None)

    def mark_mined(
        self, tracked: TrackedNonce, transaction: SentTransaction, receipt: Receipt, now: float
    ) -> None:
        """Record that one of the nonce's transactions was mined."""
        tracked.outcome = NonceMined(transaction, receipt)
        tracked.mined_at = now
        self.open.pop(tracked.nonce, None)
        if tracked.nonce in self._mined:
            self._forget_mined(tracked.nonce)
        self._mined[tracked.nonce] = tracked
        self._mined_purposes.update(tracked.purposes)
        while len(self._mined) > MAX_REMEMBERED_NONCES:
            self._forget_mined(min(self._mined))

    def _forget_mined(self, nonce: int) -> TrackedNonce:
        tracked = self._mined.pop(nonce)
        for purpose in tracked.purposes:
            if remaining := self._mined_purposes.pop(purpose) - 1:
                self._mined_purposes[purpose] = remaining
        return tracked

    def mark_replaced(self, tracked: TrackedNonce) -> None:
        """Record that another sender's transaction consumed the nonce."""
        tracked.outcome = NonceReplaced()
        self.open.pop(tracked.nonce, None)

    def reserved_wei(self, for_strangers: bool = False) -> int:
        """Return the maximum cost of all open nonces in wei, or only of third-party ones if `for_strangers` is
        set."""
        return sum(
            tracked.reserved_wei
            for tracked in self.open.values()
            if not for_strangers or tracked.cause is not TransactionCause.CREATOR
        )

    # ── Duplicate detection ───────────────────────────────────────────────────────────────────────────

    def find(self, call: Call) -> TrackedNonce | None:
        """Return a tracked nonce whose transaction already performs this call, or None if the call must be sent.

        The nonce's transaction is either pending, or mined with a receipt that no caller has received yet. Concurrent
        callers share a transaction only if the call can succeed just once. Otherwise each caller gets its own
        transaction.
        """
        for tracked in self._successful_nonces(call):
            # If the receipt was already returned, the caller wants a new transaction.
            if not tracked.reported:
                return tracked
        for tracked in _nonces_with_equivalent_call(self.open, call):
            if not tracked.waiters or call.is_single_use:
                return tracked
        return None

    def find_recently_mined(self, call: Call, now: float) -> TrackedNonce | None:
        """Return the nonce of a recently mined transaction that already submitted this result, or None.

        The sender needs this check because an endpoint that is one block behind would still simulate the submission
        successfully.
        """
        if not isinstance(call, SubmitPhaseResult | SubmitTaskResult):
            return None
        tracked = next(self._successful_nonces(call), None)
        return tracked if tracked is not None and now - tracked.mined_at < self.settle_s else None

    def _successful_nonces(self, call: Call) -> Iterator[TrackedNonce]:
        """Iterate over the mined nonces in which this call succeeded."""
        if self._mined_purposes.keys().isdisjoint(_deduplication_keys(call)):
            return
        for tracked in _nonces_with_equivalent_call(self._mined, call):
            match tracked.outcome:
                case NonceMined(SentTransaction(sent), receipt) if (
                    includes_call(sent, call) and receipt_for_call(receipt, sent, call).succeeded
                ):
                    yield tracked

    def is_open(self, call: Call) -> bool:
        """Return True if this call was sent with a nonce that is not known to be consumed."""
        return any(_nonces_with_equivalent_call(self.open, call))

    def last_lost_at(self, call: Call) -> float | None:
        """Return the time at which a remembered nonce was last found to have wasted gas on this call, or None."""
        nonces = _nonces_with_equivalent_call(self._mined, call)
        return max((tracked.mined_at for tracked in nonces if tracked.has_lost(call)), default=None)

    def should_defer(self, call: Call, now: float) -> bool:
        """Return True to wait for another sender's pending transaction that makes this call redundant.

        The wait is limited to `fee_bump_after_s`, because that transaction may never be mined.
        """
        recent = now - 10 * self.fee_bump_after_s
        self._deferred = [entry for entry in self._deferred if entry[1] > recent][-MAX_REMEMBERED_NONCES:]
        purposes = _deduplication_keys(call)
        since = next((since for entry, since in self._deferred if entry == purposes), None)
        if since is None:
            self._deferred.append((purposes, now))
            return True
        return now - since < self.fee_bump_after_s

    # ── Pending actions ───────────────────────────────────────────────────────────────────────────────

    def nonces_needing_action(
        self, now: float, awaited_below: int = 0
    ) -> list[tuple[TrackedNonce, NonceAction]]:
        """Return the nonces that need action, lowest first.

        A transaction is resent only if it is needed. That is the case if a caller waits for its nonce or a later one,
        or if its nonce is below `awaited_below`.
        """
        self._track_unmined(awaited_below, now)
        awaited = max((entry.nonce + 1 for entry in self.open.values() if entry.waiters), default=0)
        awaited = max(awaited, awaited_below)
        urgent = self.urgent_nonce(now)
        actions = (
            (self.open[nonce], self._required_action(self.open[nonce], now, awaited, urgent))
            for nonce in sorted(self.open)
        )
        return [(tracked, action) for tracked, action in actions if action is not None]

    def _track_unmined(self, until: int, now: float) -> None:
        """Start tracking all unmined nonces below `until`, and any gaps between the nonces that are already tracked.

        This picks up transactions that a reorg removed, transactions of a previous run, and unused nonces.
        """
        for nonce in [nonce for nonce in self._mined if nonce >= self.mined]:
            tracked = self._forget_mined(nonce)
            tracked.outcome = None
            tracked.since = now
            tracked.used_since = None
            self.open[nonce] = tracked
            tracked.next_since = None
        for nonce in range(self.mined, max(until, self.open_nonce_limit)):
            if nonce not in self.open:
                self.open[nonce] = TrackedNonce(nonce, None, now)

    def _required_action(
        self, tracked: TrackedNonce, now: float, awaited: int, urgent: int
    ) -> NonceAction | None:
        if tracked.nonce < self.mined:
            if tracked.used_since is None:
                tracked.used_since = now
            return NonceAction.SETTLED if now - tracked.used_since >= self.settle_s else NonceAction.USED
        tracked.used_since = None
        if tracked.nonce >= awaited:
            return None
        # Some endpoints never report their mempool, so back off: the longer a nonce has been pending, the later the
        # resend.
        grace_s = max(self.poll_interval_s, tracked.sent_at - tracked.since)
        if tracked.cancelled_at is None and tracked.sent_at < self.recheck_sent_before:
            grace_s = 0.0
        if self.pending <= tracked.nonce and now - tracked.sent_at >= grace_s:
            return NonceAction.MISSING
        sent = tracked.transactions
        is_abandoned = tracked.call is None and bool(sent) and sent[-1].call is not None
        # Replacing only the next nonce clears one per block, and an urgent call's value expires within a few blocks.
        is_blocking = tracked.nonce == self.mined or tracked.nonce < urgent
        if is_blocking and (is_abandoned or now - tracked.since >= self.fee_bump_after_s):
            return NonceAction.STUCK
        return None


def _nonces_with_equivalent_call(nonces: dict[int, TrackedNonce], call: Call) -> Iterator[TrackedNonce]:
    """Iterate over the tracked nonces whose transactions have the same effect as this call."""
    purposes = _deduplication_keys(call)
    return (tracked for tracked in nonces.values() if not purposes.isdisjoint(tracked.purposes))


def _deduplication_keys(call: Call) -> frozenset[Hashable]:
    """Return keys that identify a call's effects. Different certificates for the same phase have the same key."""
    match call:
        case Batch():
            return frozenset().union(*map(_deduplication_keys, call.calls))
        case SubmitPhaseResult():
            return frozenset([(call.execution_id, call.phase_index)])
        case SubmitTaskResult():
            return frozenset([(call.mailbox, call.task_hash)])
        case _:
            return frozenset([call])
