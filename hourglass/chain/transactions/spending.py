"""Limits what an account pays for its transactions, at once and in a day, and counts what it has paid."""

from collections import deque
from dataclasses import dataclass, field

from hourglass.chain.calls import Call, FeeQuote, Receipt
from hourglass.chain.loop_time import loop_time
from hourglass.chain.transactions.nonces import NonceTracker, SentTransaction, TrackedNonce
from hourglass.chain.transactions.pricing import Cause
from hourglass.errors import ChainError
from hourglass.reasons import Reason

WEI_PER_GWEI = 10**9
REFUNDED_PERCENT = 50
"""The share of the daily budget for reimbursable calls: the rest is kept for certificates."""
UNPAID_PERCENT = 50
"""The share of the strangers' daily limit for those who pay nothing. The rest is kept for those who do: until the fee
vault has paid the gas back, theirs counts, too."""
DAY_S = 86_400.0
MINUTE_S = 60.0
MAX_NONCES = 1_024
"""Transactions whose cost is remembered by itself: more than a reorg takes back."""
CAPPED_S = 30.0
"""How long nothing more is simulated for strangers after they were refused: thousands may wait, and each look at one
takes requests."""


@dataclass(slots=True)
class Budget:
    """What an account's gas may cost in any 24 hours; None: anything. It is the process's own memory, no more."""

    limit_wei: int | None = None
    _latest: dict[int, tuple[float, int]] = field(default_factory=dict)
    """When each nonce was mined, and for how many wei. After a reorg a nonce is mined again, and paid once."""
    _earlier: deque[tuple[float, int]] = field(default_factory=deque)
    """What earlier nonces have cost, by the minute."""
    _total_wei: int = 0

    def spend(self, nonce: int, wei: int, now: float) -> None:
        """This nonce has been mined."""
        if self.limit_wei is None:
            return
        self._total_wei += wei - self._latest.pop(nonce, (now, 0))[1]
        self._latest[nonce] = now, wei
        if len(self._latest) > MAX_NONCES:
            at, cost = self._latest.pop(next(iter(self._latest)))
            if self._earlier and at < self._earlier[-1][0] + MINUTE_S:
                at, cost = self._earlier[-1][0], cost + self._earlier.pop()[1]
            self._earlier.append((at, cost))

    def allows(self, wei: int, reserved_wei: int, now: float, percent: int = 100) -> bool:
        """May so much more be offered, while so much is under way? `percent`: of the limit that it may use up."""
        if self.limit_wei is None:
            return True
        return self.used_wei(now) + reserved_wei + wei <= self.limit_wei * percent // 100

    def used_wei(self, now: float) -> int:
        """What was spent in the last 24 hours; 0 without a limit."""
        while self._earlier and self._earlier[0][0] <= now - DAY_S - MINUTE_S:
            self._total_wei -= self._earlier.popleft()[1]
        while self._latest and (oldest := next(iter(self._latest.items())))[1][0] <= now - DAY_S:
            self._total_wei -= self._latest.pop(oldest[0])[1]
        return self._total_wei


@dataclass(slots=True, kw_only=True)
class Spending:
    """One account's limits and sums, in the memory of this process."""

    max_fee_gwei: float = 500.0
    """The most that is ever offered for a unit of gas."""
    budget: Budget = field(default_factory=Budget)
    """What gas may cost in any 24 hours, less what the fee vault pays back."""
    for_strangers: Budget = field(default_factory=Budget)
    """The same for what strangers have caused."""
    gas_used: int = field(default=0, init=False)
    """The gas of every transaction of this process that was mined, cancelled and reverted ones included."""
    spent_wei: int = field(default=0, init=False)
    """What that has cost."""
    credited_wei: int = field(default=0, init=False)
    """What the fee vault has credited the account with in these transactions, in ether."""
    _capped_until: dict[Cause, float] = field(default_factory=dict, init=False)

    @property
    def max_fee_wei(self) -> int:
        """The same in wei."""
        return int(self.max_fee_gwei * WEI_PER_GWEI)

    @property
    def strangers_wei(self) -> int:
        """What strangers have cost in the last 24 hours; 0 without a limit."""
        return self.for_strangers.used_wei(loop_time())

    def left_wei(self, reserved_wei: int) -> int | None:
        """What may still be spent today, while so much is under way; None without a limit."""
        if self.budget.limit_wei is None:
            return None
        return self.budget.limit_wei - self.budget.used_wei(loop_time()) - reserved_wei

    def require_new(self, call: Call, cause: Cause, quote: FeeQuote, wei: int, nonces: NonceTracker) -> None:
        """Raises ChainError if a new transaction for this call may not cost so much."""
        self.require(quote, wei, nonces.reserved_wei(), REFUNDED_PERCENT if call.is_reimbursable else 100)
        percent = UNPAID_PERCENT if cause is Cause.STRANGER else 100
        self.require_for(cause, wei, nonces.reserved_wei(for_strangers=True), percent)

    def require(self, quote: FeeQuote, more_wei: int, reserved_wei: int, percent: int = 100) -> None:
        """Raises ChainError if no more may be spent, or not at this price. `percent`: of the budget."""
        if quote.base_fee_wei > self.max_fee_wei:
            detail = f"The base fee is {quote.base_fee_wei / WEI_PER_GWEI:g} gwei, the limit {self.max_fee_gwei:g}."
            raise ChainError(Reason.FEE_TOO_LOW, detail)
        if not self.budget.allows(more_wei, reserved_wei, loop_time(), percent):
            raise ChainError(Reason.SPEND_CAPPED, f"{more_wei} wei more could be spent.")

    def require_for(self, cause: Cause, more_wei: int, reserved_wei: int, percent: int = 100) -> None:
        """Raises ChainError if strangers have caused it, and it could cost more than is paid for them in a day."""
        if cause is Cause.CREATOR or not more_wei:
            return
        if not self.for_strangers.allows(more_wei, reserved_wei, loop_time(), percent):
            self._capped_until[cause] = loop_time() + CAPPED_S
            raise ChainError(Reason.STRANGERS_CAPPED, f"{more_wei} wei more could be spent.")

    def require_room(self, cause: Cause) -> None:
        """Raises ChainError if the same was refused just now."""
        if loop_time() < self._capped_until.get(cause, 0.0):
            raise ChainError(Reason.STRANGERS_CAPPED)

    def count(self, tracked: TrackedNonce, transaction: SentTransaction, receipt: Receipt) -> None:
        """This transaction is mined."""
        call = transaction.call
        is_paid_back = call is not None and call.is_reimbursed_in_full and receipt.succeeded
        lost_wei = 0 if tracked.cause is Cause.CREATOR or is_paid_back else receipt.net_cost_wei
        self.budget.spend(tracked.nonce, receipt.net_cost_wei, loop_time())
        self.for_strangers.spend(tracked.nonce, lost_wei, loop_time())
        if not tracked.is_counted:
            self.gas_used += receipt.gas_used
            self.spent_wei += receipt.cost_wei
            self.credited_wei += receipt.credited_wei
            tracked.is_counted = True
