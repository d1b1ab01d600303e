"""The minimum stake and maximum table age of contracts that verify certificates, as in `Quorum.sol`. Pure."""

DAY_S = 86_400
MAX_TABLE_AGE_S = 13 * DAY_S
"""The longest age that contracts permit: stake stays slashable for 14 days after an operator leaves."""
DEFAULT_TABLE_AGE_S = 10 * DAY_S
"""Mainnet tables are published weekly, so this leaves three days for a late table."""


def default_min_stake(total_stake: int) -> int:
    """Return half of an operator set's stake, rounded up."""
    return total_stake - total_stake // 2
