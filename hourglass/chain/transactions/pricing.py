"""Computes the gas limit and fees of a transaction and of its replacements."""

from dataclasses import replace
from enum import Enum

from hourglass.chain.calls import FeeQuote
from hourglass.chain.gas_limits import GAS_CAP, GAS_MARGIN_PERCENT, MAX_SIMULATION_GAS
from hourglass.chain.transactions.plan import TransactionPlan

BASE_FEE_GROWTH = 2
"""The factor by which a transaction's maximum fee allows the base fee to rise. Doubling takes about six full blocks
(EIP-1559).
"""
BUMP_PERMILLE = 1_125
"""Fee multiplier for replacing a stuck transaction, in thousandths."""
MIN_BUMP_PERMILLE = 1_100
"""The smallest fee multiplier with which Ethereum nodes accept a replacement transaction, in thousandths. It applies to
both the maximum fee and the priority fee.
"""
LOWEST_REFUNDED_TIP_WEI = 10**8
"""Minimum priority fee that the contracts reimburse, in wei per gas."""
HIGHEST_REFUNDED_TIP_WEI = 2 * 10**9
"""Maximum priority fee that the contracts reimburse, in wei per gas.

Between the two bounds, the reimbursed fee depends on the base fee. See contracts/src/libraries/GasPrices.sol.
"""


class TransactionCause(Enum):
    """The party that caused a transaction, which determines which spending limits apply."""

    CREATOR = "creator"
    """The workflow's creator, or an account that the creator sponsors."""
    PAYING_STRANGER = "paying stranger"
    """A third party that has paid a fee."""
    STRANGER = "stranger"
    """A third party that has paid nothing."""


def plan_transaction(nonce: int, gas_estimate: int, quote: FeeQuote, max_fee_wei: int) -> TransactionPlan:
    """Compute the initial gas limit and fees for a call. The fee per gas never exceeds `max_fee_wei`."""
    priority = min(quote.priority_fee_wei, max_fee_wei)
    return TransactionPlan(
        nonce=nonce,
        gas_limit=_gas_limit(gas_estimate),
        max_fee_per_gas_wei=min(quote.base_fee_wei * BASE_FEE_GROWTH + priority, max_fee_wei),
        max_priority_fee_per_gas_wei=priority,
    )


def refunded_tip(base_fee_wei: int) -> int:
    """Return the priority fee that contracts reimburse in a block with this base fee."""
    return min(max(base_fee_wei, LOWEST_REFUNDED_TIP_WEI), HIGHEST_REFUNDED_TIP_WEI)


def cap_tip_to_refund(quote: FeeQuote) -> FeeQuote:
    """Cap a quote's priority fee at the amount that contracts reimburse. For calls that can wait a block or two."""
    return replace(quote, priority_fee_wei=min(quote.priority_fee_wei, refunded_tip(quote.base_fee_wei)))


def reimbursable_price(quote: FeeQuote) -> int:
    """Return the wei per gas that a transaction pays once `cap_tip_to_refund` has capped its priority fee."""
    return quote.base_fee_wei + cap_tip_to_refund(quote).priority_fee_wei


def _gas_limit(estimate: int) -> int:
    """Return the gas limit for a transaction: its gas estimate plus a safety margin.

    The limit exceeds GAS_CAP only if the call needs that much, because the fee vault cannot measure gas above GAS_CAP.
    """
    ceiling = GAS_CAP if estimate <= GAS_CAP else MAX_SIMULATION_GAS
    return min(estimate * (100 + GAS_MARGIN_PERCENT) // 100, ceiling)


def bump_fees(
    before: TransactionPlan, gas_estimate: int, quote: FeeQuote, max_fee_wei: int
) -> TransactionPlan | None:
    """Compute higher fees to replace a transaction. Returns None if `max_fee_wei` rules out a valid replacement."""
    fresh = plan_transaction(before.nonce, gas_estimate, quote, max_fee_wei)
    priority = max(
        _raise_fee(before.max_priority_fee_per_gas_wei, BUMP_PERMILLE), fresh.max_priority_fee_per_gas_wei
    )
    fee = max(_raise_fee(before.max_fee_per_gas_wei, BUMP_PERMILLE), fresh.max_fee_per_gas_wei, priority)
    fee = min(fee, max_fee_wei)
    priority = min(priority, fee)
    if fee < _raise_fee(before.max_fee_per_gas_wei, MIN_BUMP_PERMILLE):
        return None
    if priority < _raise_fee(before.max_priority_fee_per_gas_wei, MIN_BUMP_PERMILLE):
        return None
    return TransactionPlan(before.nonce, fresh.gas_limit, fee, priority)


def outbid_fees(
    before: TransactionPlan, gas_estimate: int, quote: FeeQuote, max_fee_wei: int
) -> TransactionPlan | None:
    """Compute fees to replace another sender's transaction with the same nonce, whose fees are higher but unknown.

    The previous maximum fee is doubled, up to `max_fee_wei`. Returns None if the cap leaves no room.
    """
    fresh = plan_transaction(before.nonce, gas_estimate, quote, max_fee_wei)
    fee = min(max(2 * before.max_fee_per_gas_wei, fresh.max_fee_per_gas_wei), max_fee_wei)
    if fee <= max(before.max_fee_per_gas_wei, before.max_priority_fee_per_gas_wei):
        return None
    return TransactionPlan(before.nonce, fresh.gas_limit, fee, fee)


def max_cost_wei(fee_plan: TransactionPlan) -> int:
    """Return the maximum gas cost of a transaction, in wei."""
    return fee_plan.gas_limit * fee_plan.max_fee_per_gas_wei


def _raise_fee(wei: int, permille: int) -> int:
    """Multiply a fee, rounding up and adding at least one wei, because nodes require a strictly higher fee."""
    return max(-(-wei * permille // 1_000), wei + 1)
