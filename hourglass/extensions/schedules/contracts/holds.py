"""The hold on a schedule that is being replaced, which its limits record."""

from hourglass.extensions.schedules.contracts.port import SpendingLimits

HELD_GAS_PRICE_WEI = 1
"""The gas price limit of a schedule that is being replaced. No aggregator starts it, but its owner still can."""


def is_held(limits: SpendingLimits | None) -> bool:
    """Return True for a schedule that `release publish` has begun to replace."""
    return limits is not None and limits.max_gas_price_wei == HELD_GAS_PRICE_WEI
