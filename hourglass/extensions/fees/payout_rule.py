"""Decides whether a pool is worth the gas of its payout now. Does no I/O."""

from enum import Enum

from hourglass.chain.fees.pools import DAY_S, PAGE_SIZE, Pool

USUAL_DIVISOR, OLD_DIVISOR = 10, 2
"""A payout's gas may take a tenth of a pool, and half of an old one. The vault rejects more than half."""
OLD_DAYS = 28
SHARED_BASE_GAS, SHARED_OPERATOR_GAS = 80_000, 20_000
"""The part of a payout's gas that all recipients bear. See `_setAsideGas` in VaultPayouts.sol."""
PAGE_GAS, OPERATOR_GAS = 150_000, 25_000
"""The usual gas of a payout, for when no call can be simulated."""


class Verdict(Enum):
    """The outcome of `judge_payout`."""

    PAY = "pay"
    TOO_SMALL = "too small"
    """The gas would take too much of the pool."""
    LOSS = "loss"
    """The aggregators would get less than the gas costs."""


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
) -> Verdict:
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
        return Verdict.TOO_SMALL
    refunded = gas_price_wei if max_gas_price_wei is None else min(gas_price_wei, max_gas_price_wei)
    shared_cost = (SHARED_BASE_GAS + SHARED_OPERATOR_GAS * table_size) * refunded
    from_others = (pool.operators + pool.protocol) * shared_cost // pool.total
    return Verdict.PAY if pool.aggregators + shared_wei + from_others >= cost else Verdict.LOSS
