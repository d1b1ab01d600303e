"""The gas costs of calls to the stream meter, as measured by `hourglass bench gas`."""

from hourglass.chain.transactions.measured_gas import GasCost

FIRST_SETTLEMENT = GasCost(535_000, 5)
"""A stream's first settlement, which also stores the stream's terms."""
SETTLEMENT = GasCost(380_000, 1)
"""Each further settlement."""
REFUND = GasCost(120_000, 0)
"""The refund of the unused deposit."""
