"""The gas of transactions that an `AtCostVault` pays for, as measured by `hourglass bench gas`."""

from hourglass.chain.transactions.measured_gas import GasCost

SPONSORED_START = GasCost(295_000, 3)
"""A schedule's start that its owner's balance pays for."""
AT_COST_RESULT = GasCost(40_000, 0)
"""The gas that a result takes in an `AtCostVault`, beyond `submission_gas`."""
AT_COST_STREAM = GasCost(45_000, 0)
"""The further gas of a stream's result, which charges the ticks."""
