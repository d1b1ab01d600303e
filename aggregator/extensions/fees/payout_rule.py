"""Decides whether a pool is worth the gas of its payout now. Does no I/O."""

from enum import Enum

from hourglass.chain.fees.pools import DAY_S, PAGE_SIZE, Pool

USUAL_DIVISOR = 10
"""A payout's gas may take a tenth of a pool."""
OLD_DIVISOR = 2
"""A payout's gas may take half of an old pool. The vault rejects more than half."""
OLD_DAYS = 28
SHARED_BASE_GAS = 110_000
"""The gas of a payout that operators and the AVS bear, whatever the table's size. See VaultPayouts.sol."""
SHARED_OPERATOR_GAS = 28_000
"""The further gas that they bear for each operator."""
AGGREGATORS_DIVISOR = 4
"""A quarter of the aggregators' earnings is deducted from the cost that operators and the AVS bear."""
LOSS_DIVISOR = 3
"""The aggregators accept the loss of a third of the gas. They earn nothing from a pool that has only renewals."""
MAX_FINISHING_LOSS_WEI = 10**16
"""The most that the aggregators lose beyond that rule to finish a payout: a third of two pages at about 8 gwei."""
PAGE_GAS = 150_000
"""The usual gas of each page of a payout, for when no call can be simulated."""
OPERATOR_GAS = 25_000
"""The usual further gas for each operator."""


class PayoutDecision(Enum):
    """The outcome of `judge_payout`."""

    PAY = "pay"
    TOO_SMALL = "too small"
    """The gas would take too much of the pool."""
    LOSS = "loss"
    """The aggregators would get back too little of the gas."""


def usual_payout_gas(table_size: int) -> int:
    """Return the approximate gas of all pages of a table's payout."""
    return PAGE_GAS * -(-table_size // PAGE_SIZE) + OPERATOR_GAS * table_size


def judge_payout(
    pool: Pool,
    table_size: int,
    gas: int,
    gas_price_wei: int,
    now: int,
    *,
    shared_wei: int = 0,
    max_gas_price_wei: int | None = None,
) -> PayoutDecision:
    """Judge the payout of a pool that is due.

    Args:
        pool: The unpaid earnings.
        table_size: The number of operators.
        gas: The gas of all pages.
        gas_price_wei: The price that the sender pays.
        now: The chain's time.
        shared_wei: The aggregators' earnings outside of any pool, which the payout adds to theirs.
        max_gas_price_wei: The highest price that the vault reimburses, if it has one.
    """
    cost = gas * gas_price_wei
    is_old = now >= (pool.since_day + OLD_DAYS) * DAY_S
    if not pool.total or cost * (OLD_DIVISOR if is_old else USUAL_DIVISOR) > pool.total:
        return PayoutDecision.TOO_SMALL
    refunded = gas_price_wei if max_gas_price_wei is None else min(gas_price_wei, max_gas_price_wei)
    shared_cost = (SHARED_BASE_GAS + SHARED_OPERATOR_GAS * table_size) * refunded
    from_others = max(shared_cost - pool.aggregators // AGGREGATORS_DIVISOR, 0)
    if OLD_DIVISOR * from_others > pool.operators + pool.protocol:
        return PayoutDecision.TOO_SMALL
    is_covered = is_bearable(cost, pool.aggregators + shared_wei + from_others)
    return PayoutDecision.PAY if is_covered else PayoutDecision.LOSS


def is_worth_finishing(pool: Pool, cost_wei: int, shared_wei: int) -> bool:
    """Return True if the remaining pages of a begun payout should be sent at this cost.

    Earlier pages were reimbursed in full, so the last ones bear the whole loss that `judge_payout` accepted. That loss
    is at most a third of what the operators and the AVS keep. It also has a fixed cap, because gas may have spiked
    since, and because a third party that sends the first page sets nothing aside for the gas of the others.
    """
    income_wei = pool.aggregators + shared_wei
    kept_wei = pool.operators + pool.protocol
    max_loss_wei = min(kept_wei // LOSS_DIVISOR, MAX_FINISHING_LOSS_WEI)
    return is_bearable(cost_wei, income_wei) or cost_wei - income_wei <= max_loss_wei


def is_bearable(cost_wei: int, income_wei: int) -> bool:
    """Return True if the aggregators' income from a payout covers enough of its cost."""
    return income_wei >= cost_wei - cost_wei // LOSS_DIVISOR
