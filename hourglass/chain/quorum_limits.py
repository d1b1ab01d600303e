"""Minimum stake and maximum operator table age for contracts that verify certificates. Mirrors `Quorum.sol`."""

DAY_S = 86_400
MAX_TABLE_AGE_S = 13 * DAY_S
"""The maximum operator table age that contracts permit, in seconds. An operator's stake stays slashable for only 14
days after it leaves, so older tables are unsafe.
"""
DEFAULT_TABLE_AGE_S = 10 * DAY_S
"""The default maximum age of an operator table.

EigenLayer publishes mainnet tables weekly, so the default tolerates a table that is three days late.
"""
OWN_TABLE_LIFETIME_S = 10 * DAY_S
"""The time for which a table of an AVS's own verifier is valid. Mirrors `RefreshRules.sol`."""
REFRESH_INTERVAL_S = OWN_TABLE_LIFETIME_S // 3
"""The age at which such a table is refreshed although nothing has changed."""


def default_min_stake(total_stake: int) -> int:
    """Return half of an operator set's stake, rounded up."""
    return total_stake - total_stake // 2
