"""Computes a transaction's offer for gas, and the offers of its replacements. Pure."""

from dataclasses import replace
from enum import Enum

from hourglass.chain.calls import FeeQuote
from hourglass.chain.gas_limits import GAS_CAP, GAS_MARGIN_PERCENT, MOST_SIMULATED
from hourglass.chain.transactions.plan import TransactionPlan

BASE_FEE_GROWTH = 2
"""The base fee can at most double in six full blocks (EIP-1559)."""
BUMP_PERMILLE = 1_125
"""What is offered instead of an offer that was not taken up."""
LEAST_BUMP_PERMILLE = 1_100
"""What nodes ask of a replacement, of both its fees."""
LOWEST_REFUNDED_TIP_WEI, HIGHEST_REFUNDED_TIP_WEI = 10**8, 2 * 10**9
"""The tip that contracts refund follows the base fee within these bounds: contracts/src/libraries/GasPrices.sol."""


class Cause(Enum):
    """The people who made a transaction necessary."""

    CREATOR = "creator"
    """The workflow's creator, or an account that the creator answers for."""
    PAYING_STRANGER = "paying stranger"
    """Somebody else, who has paid for it."""
    STRANGER = "stranger"
    """Somebody else, for nothing."""


def plan(nonce: int, gas_estimate: int, quote: FeeQuote, max_fee_wei: int) -> TransactionPlan:
    """The first offer for a call. Never above `max_fee_wei` per gas, however the chain charges."""
    priority = min(quote.priority_fee_wei, max_fee_wei)
    return TransactionPlan(
        nonce=nonce,
        gas_limit=_gas_limit(gas_estimate),
        max_fee_per_gas_wei=min(quote.base_fee_wei * BASE_FEE_GROWTH + priority, max_fee_wei),
        max_priority_fee_per_gas_wei=priority,
    )


def refunded_tip(base_fee_wei: int) -> int:
    """The tip that contracts refund in a block with this base fee."""
    return min(max(base_fee_wei, LOWEST_REFUNDED_TIP_WEI), HIGHEST_REFUNDED_TIP_WEI)


def as_refunded(quote: FeeQuote) -> FeeQuote:
    """The fees for what can wait a block or two: with no more of a tip than contracts refund."""
    return replace(quote, priority_fee_wei=min(quote.priority_fee_wei, refunded_tip(quote.base_fee_wei)))


def _gas_limit(estimate: int) -> int:
    """Above GAS_CAP only if the call needs it: the fee vault can't see gas beyond it, and would pay back too little."""
    most = GAS_CAP if estimate <= GAS_CAP else MOST_SIMULATED
    return min(estimate * (100 + GAS_MARGIN_PERCENT) // 100, most)


def bumped(
    before: TransactionPlan, gas_estimate: int, quote: FeeQuote, max_fee_wei: int
) -> TransactionPlan | None:
    """An offer that replaces this one, with its nonce; None if the cap leaves no room for one that nodes take."""
    fresh = plan(before.nonce, gas_estimate, quote, max_fee_wei)
    priority = max(
        _raised(before.max_priority_fee_per_gas_wei, BUMP_PERMILLE), fresh.max_priority_fee_per_gas_wei
    )
    fee = max(_raised(before.max_fee_per_gas_wei, BUMP_PERMILLE), fresh.max_fee_per_gas_wei, priority)
    fee = min(fee, max_fee_wei)
    priority = min(priority, fee)
    if fee < _raised(before.max_fee_per_gas_wei, LEAST_BUMP_PERMILLE):
        return None
    if priority < _raised(before.max_priority_fee_per_gas_wei, LEAST_BUMP_PERMILLE):
        return None
    return TransactionPlan(before.nonce, fresh.gas_limit, fee, priority)


def outbidding(
    before: TransactionPlan, gas_estimate: int, quote: FeeQuote, max_fee_wei: int
) -> TransactionPlan | None:
    """An offer for a nonce whose waiting transaction is somebody else's, and is known to offer more than this one; None
    if the cap leaves no room. What is not known is doubled."""
    fresh = plan(before.nonce, gas_estimate, quote, max_fee_wei)
    fee = min(max(2 * before.max_fee_per_gas_wei, fresh.max_fee_per_gas_wei), max_fee_wei)
    if fee <= max(before.max_fee_per_gas_wei, before.max_priority_fee_per_gas_wei):
        return None
    return TransactionPlan(before.nonce, fresh.gas_limit, fee, fee)


def worst_cost(offer: TransactionPlan) -> int:
    """Wei that its gas can cost at most."""
    return offer.gas_limit * offer.max_fee_per_gas_wei


def _raised(wei: int, permille: int) -> int:
    """Rounded up, and by one wei at least: nodes ask for more, not for as much."""
    return max(-(-wei * permille // 1_000), wei + 1)
