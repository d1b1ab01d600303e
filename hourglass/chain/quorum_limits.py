"""Minimum stake and maximum operator table age for contracts that verify certificates. Mirrors `Quorum.sol`."""

DAY_S = 86_400
MAX_TABLE_AGE_S = 13 * DAY_S
"""The maximum operator table age that contracts permit. Stake stays slashable for 14 days after an operator leaves."""
DEFAULT_TABLE_AGE_S = 10 * DAY_S
"""The default maximum age of an operator table.

EigenLayer publishes mainnet tables weekly, so the default tolerates a table that is three days late.
"""


def default_min_stake(total_stake: int) -> int:
    """Return half of an operator set's stake, rounded up."""
    return total_stake - total_stake // 2
