"""Upper estimates of the gas of refreshing an AVS's own table, after Ethereum's Amsterdam fork.

The constants cover both curves on EigenLayer's contracts, with a set's first table and operators that have been slashed
in every strategy. Each docstring gives the highest figure that was measured.
"""

from hourglass.chain.gas_limits import GAS_CAP

FIXED_GAS = 1_100_000
"""The gas of a first table, apart from its members and strategies. 1,070,000 measured."""
STRATEGY_GAS = 4_000
"""The gas of listing one strategy. 3,200 measured."""
OPERATOR_GAS = 105_000
"""The gas for one member, apart from its stake. Storing its row takes half of it. 102,000 measured."""
STAKE_GAS = 18_000
"""The gas of reading one member's stake in one strategy. 16,200 measured."""
MAX_REFRESH_GAS = GAS_CAP * 9 // 10
"""The gas that a set may need. The rest of a transaction's limit is the margin for upgrades of EigenLayer."""


def estimate_refresh_gas(members: int, strategies: int) -> int:
    """Return the most gas that one refresh of such a set takes."""
    return FIXED_GAS + strategies * STRATEGY_GAS + members * (OPERATOR_GAS + strategies * STAKE_GAS)


def max_members(strategies: int) -> int:
    """Return the most members that one refresh can hold with this many strategies."""
    return (MAX_REFRESH_GAS - estimate_refresh_gas(0, strategies)) // (OPERATOR_GAS + strategies * STAKE_GAS)
