"""Says when an author's money is really low or spent, from the contracts' amounts and the manual's rules."""

from life import oracle
from life.launch import GWEI, TERMS

SPIKE_WEI = 10 * GWEI


def find_start_gas(definition):
    return len(definition.phases) * 1_000_000 + 750_000


def find_lock_wei(definition, base_fee_wei):
    """Return what a start locks."""
    price_wei = min(2 * base_fee_wei + GWEI, TERMS.max_gas_price_wei)
    return TERMS.most_fees(definition) + find_start_gas(definition) * price_wei


def find_balance_causes(
    balance_wei, top_up_wei, busiest_day_wei, lock_wei, base_fee_wei, timed_starts_per_day
):
    # The balance is low if three days like the last busy one, or a few starts now, would leave half of a top-up.
    if balance_wei - 3 * max(busiest_day_wei, lock_wei) < top_up_wei // 2:
        yield oracle.DEPOSIT_LOW
    # Skips leave out most of a timer's starts, so the recent spending understates three days of a spike.
    if base_fee_wei >= SPIKE_WEI and balance_wei < 3 * timed_starts_per_day * lock_wei // 2:
        yield oracle.DEPOSIT_LOW
    if balance_wei < lock_wei // 2:
        yield oracle.NEARLY_DRY
    if base_fee_wei > TERMS.max_gas_price_wei:
        yield oracle.GAS_ABOVE_CAP


def is_gas_deposit_low(unreserved_wei, top_up_wei, busiest_day_wei, keepers_limit_wei):
    """A keeper's deposit is little more than its daily limit, below which one expensive day can empty it."""
    return unreserved_wei < max(top_up_wei // 2, 3 * busiest_day_wei, keepers_limit_wei)
