"""Enforces an account's fee cap and 24-hour spending limits, and tracks what the account has spent."""

from dataclasses import dataclass, field

from hourglass.chain.calls import Call, FeeQuote, Receipt
from hourglass.chain.loop_time import loop_time
from hourglass.chain.transactions.nonces import NonceTracker, SentTransaction, TrackedNonce
from hourglass.chain.transactions.pricing import TransactionCause, max_cost_wei, plan_transaction
from hourglass.chain.transactions.rolling_budget import RollingBudget
from hourglass.chain.transactions.shortfalls import Shortfalls
from hourglass.common.amounts import GWEI_DECIMALS, format_gwei, to_wei
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address

REFUNDED_PERCENT = 50
"""Percentage of the daily budget that reimbursable calls may use. The rest is reserved for certificates and other
essential calls.
"""
THIRD_PARTY_PERCENT = 75
"""Percentage of the daily budget up to which transactions for third parties are sent, whatever their own limit. The
rest is reserved for the certificates and stream settlements of workflow creators.
"""
UNPAID_PERCENT = 50
"""Percentage of the third-party budget that executions without a fee may use.

The rest is reserved for third parties that pay a fee. Their gas counts against the budget until the fee vault
reimburses it.
"""
OVERDRAFT_PERCENT = 100
"""Percentage by which urgent updates and actions may exceed the third-party budget, which anyone can use up."""
SPONSOR_OVERDRAFT_PERCENT = 50
"""Percentage of the third-party budget that one sponsor's calls may lose or tie up and still use the overdraft.

A sponsor can make its own calls revert, so it must not be able to use up the overdraft of the others.
"""
URGENT_MAX_FEE_GWEI = 600.0
"""The default fee cap of urgent calls. It leaves room for a tip at a base fee of 500 gwei, and for replacing a
transaction that is stuck at the ordinary cap.
"""
CAPPED_COOLDOWN_S = 30.0
"""Seconds for which calls for third parties are rejected at once after their spending limit is reached. Thousands of
such calls may be waiting, and simulating them would waste RPC requests.
"""


@dataclass(slots=True, kw_only=True)
class SpendingLimits:
    """One account's spending limits and totals, tracked in memory."""

    max_fee_gwei: float = 500.0
    """Upper limit on the fee per gas, in gwei."""
    urgent_max_fee_gwei: float = 0.0
    """A higher limit for urgent calls and the nonces that block them, or 0 for none."""
    budget: RollingBudget = field(default_factory=RollingBudget)
    """The 24-hour limit on gas costs, net of the fee vault's reimbursements."""
    third_party_budget: RollingBudget = field(default_factory=RollingBudget)
    """The 24-hour limit on gas costs caused by third parties."""
    gas_used: int = field(default=0, init=False)
    """Total gas of this process's mined transactions, including cancellations and reverted transactions."""
    spent_wei: int = field(default=0, init=False)
    """Total cost of this process's mined transactions, in wei."""
    credited_wei: int = field(default=0, init=False)
    """Total ether that the fee vault credited to the account in this process's transactions, in wei."""
    shortfalls: Shortfalls = field(default_factory=Shortfalls, init=False)
    """The transactions that repaid less than promised. They share the size of the third-party budget."""
    _sponsor_losses: dict[Address, RollingBudget] = field(default_factory=dict, init=False)
    """The losses of the last 24 hours by sponsor, from calls that may use the overdraft."""
    _capped_until: dict[TransactionCause, float] = field(default_factory=dict, init=False)

    @property
    def max_fee_wei(self) -> int:
        """The upper limit on the fee per gas, in wei."""
        return to_wei(self.max_fee_gwei, GWEI_DECIMALS)

    def fee_cap_wei(self, is_urgent: bool) -> int:
        """Return the upper limit on the fee per gas of an urgent or an ordinary transaction, in wei."""
        return max(self.max_fee_wei, to_wei(self.urgent_max_fee_gwei, GWEI_DECIMALS) if is_urgent else 0)

    def allows_urgent(self, sponsor: Address, gas: int, quote: FeeQuote, balance_wei: int) -> bool:
        """Return True if the balance and all limits would admit this sponsor's urgent call at these fees."""
        cap_wei = self.fee_cap_wei(is_urgent=True)
        wei = max_cost_wei(plan_transaction(0, gas, quote, cap_wei))
        return (
            quote.base_fee_wei <= cap_wei
            and wei <= balance_wei
            and self.budget.can_afford(wei, 0, loop_time())
            and (self._find_exceeded_limit(wei, 0) is None or self._fits_overdraft(sponsor, wei, 0, 0))
        )

    @property
    def third_party_wei(self) -> int:
        """Wei spent on third-party transactions in the last 24 hours. Always 0 if there is no limit."""
        return self.third_party_budget.used_wei(loop_time())

    def remaining_budget_wei(self, reserved_wei: int) -> int | None:
        """Return the remaining 24-hour budget after subtracting `reserved_wei`, or None if there is no limit."""
        if self.budget.limit_wei is None:
            return None
        return self.budget.limit_wei - self.budget.used_wei(loop_time()) - reserved_wei

    def require_budget_for_new_transaction(
        self, call: Call, cause: TransactionCause, quote: FeeQuote, wei: int, nonces: NonceTracker
    ) -> None:
        """Raise ChainError if a new transaction costing up to `wei` would exceed the fee cap or a spending limit."""
        self.shortfalls.require_credit(call, self.third_party_budget.limit_wei)
        can_wait = call.is_reimbursable and not call.is_essential
        self.require_within_limits(
            quote, wei, nonces.reserved_wei(), REFUNDED_PERCENT if can_wait else 100, is_urgent=call.is_urgent
        )
        percent = UNPAID_PERCENT if cause is TransactionCause.STRANGER else 100
        self.require_third_party_budget(call, cause, wei, nonces, percent)

    def require_within_limits(
        self,
        quote: FeeQuote,
        more_wei: int,
        reserved_wei: int,
        percent: int = 100,
        *,
        is_urgent: bool = False,
    ) -> None:
        """Raise ChainError if the base fee exceeds the fee cap, or `more_wei` would exceed `percent` of the budget."""
        if quote.base_fee_wei > (cap_wei := self.fee_cap_wei(is_urgent)):
            detail = (
                f"The base fee is {format_gwei(quote.base_fee_wei)}, above the limit of "
                f"{format_gwei(cap_wei)}."
            )
            raise ChainError(Reason.FEE_TOO_LOW, detail)
        if not self.budget.can_afford(more_wei, reserved_wei, loop_time(), percent):
            raise ChainError(
                Reason.SPEND_CAPPED,
                f"The transaction could cost {more_wei} wei more, which exceeds the remaining budget.",
            )

    def require_third_party_budget(
        self, call: Call, cause: TransactionCause, more_wei: int, nonces: NonceTracker, percent: int = 100
    ) -> None:
        """Raise ChainError(STRANGERS_CAPPED) if a third-party transaction would exceed the third-party budget, or
        use the part of the daily budget that is reserved for creators. Some calls may use their sponsor's overdraft.
        """
        if cause is TransactionCause.CREATOR or not more_wei:
            return
        reserved_wei = nonces.reserved_wei(for_strangers=True)
        if (limit := self._find_exceeded_limit(more_wei, reserved_wei, percent)) is None:
            return
        if (sponsor := call.overdraft_account) is not None:
            own = (tracked for tracked in nonces.open.values() if tracked.overdraft_account == sponsor)
            own_wei = sum(tracked.reserved_wei for tracked in own)
            if self._fits_overdraft(sponsor, more_wei, reserved_wei, own_wei):
                return
        else:
            self._capped_until[cause] = loop_time() + CAPPED_COOLDOWN_S
        raise ChainError(
            Reason.STRANGERS_CAPPED, f"The transaction could cost {more_wei} wei more, which exceeds {limit}."
        )

    def _find_exceeded_limit(self, more_wei: int, reserved_wei: int, percent: int = 100) -> str | None:
        """Name the limit that a third party's transaction would exceed, if any."""
        if not self.third_party_budget.can_afford(more_wei, reserved_wei, loop_time(), percent):
            return "the remaining third-party budget"
        if not self.budget.can_afford(more_wei, reserved_wei, loop_time(), THIRD_PARTY_PERCENT):
            return f"the {THIRD_PARTY_PERCENT} % of `budget_ether_per_day` that third parties may use"
        return None

    def _fits_overdraft(self, sponsor: Address, more_wei: int, reserved_wei: int, own_wei: int) -> bool:
        """`own_wei` is the part of `reserved_wei` that the sponsor's own calls tie up."""
        now = loop_time()
        shared = self.third_party_budget
        losses = self._sponsor_losses.get(sponsor, RollingBudget(shared.limit_wei))
        fits_share = losses.can_afford(more_wei, own_wei, now, SPONSOR_OVERDRAFT_PERCENT)
        return fits_share and shared.can_afford(more_wei, reserved_wei, now, 100 + OVERDRAFT_PERCENT)

    def require_third_party_cap_not_reached(self, cause: TransactionCause) -> None:
        """Raise ChainError(STRANGERS_CAPPED) if this kind of third party recently reached its spending limit."""
        if loop_time() < self._capped_until.get(cause, 0.0):
            raise ChainError(Reason.STRANGERS_CAPPED)

    def record_cost(self, tracked: TrackedNonce, transaction: SentTransaction, receipt: Receipt) -> None:
        """Add a mined transaction's cost to the budgets and totals."""
        call = transaction.call
        lost_wei = 0 if tracked.cause is TransactionCause.CREATOR else _count_loss_wei(call, receipt)
        self.budget.spend(tracked.nonce, receipt.net_cost_wei, loop_time())
        self.third_party_budget.spend(tracked.nonce, lost_wei, loop_time())
        if (sponsor := tracked.overdraft_account) is not None:
            self._record_sponsor_loss(sponsor, tracked.nonce, lost_wei)
        if call is not None:
            limit_wei = self.third_party_budget.limit_wei
            self.shortfalls.record(call, receipt, tracked.nonce, limit_wei, is_new=not tracked.is_counted)
        if not tracked.is_counted:
            self.gas_used += receipt.gas_used
            self.spent_wei += receipt.cost_wei
            self.credited_wei += receipt.credited_wei
            tracked.is_counted = True

    def _record_sponsor_loss(self, sponsor: Address, nonce: int, wei: int) -> None:
        now = loop_time()
        losses = self._sponsor_losses
        losses.setdefault(sponsor, RollingBudget(self.third_party_budget.limit_wei)).spend(nonce, wei, now)
        self._sponsor_losses = {account: lost for account, lost in losses.items() if lost.used_wei(now) > 0}


def _count_loss_wei(call: Call | None, receipt: Receipt) -> int:
    """Return what a third party's transaction counts against its limit. Only the receipt proves a repayment."""
    if call is None or not receipt.succeeded:
        return receipt.net_cost_wei
    if call.is_reimbursed_in_full:
        return _count_unpaid_start_wei(receipt)
    if call.is_paid_at_cost and receipt.is_reimbursed_at_cost:
        return 0
    return receipt.net_cost_wei


def _count_unpaid_start_wei(receipt: Receipt) -> int:
    """A schedule's owner can lower the gas price that it pays while a start is pending."""
    if receipt.start_paid_wei is not None:
        return max(0, receipt.cost_wei - receipt.start_paid_wei)
    # A schedule does not log what it paid for an occurrence that it skipped.
    return 0 if receipt.started_executions else receipt.net_cost_wei
