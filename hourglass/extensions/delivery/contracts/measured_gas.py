"""Measured gas costs of deliveries and feed updates."""

from hourglass.chain.transactions.measured_gas import GasCost

DELIVER = GasCost(122_485, 0)
"""The gas cost of one guarded delivery, as measured by `hourglass bench gas`. The consumer's own gas is not included.

Once every 256 executions, a delivery costs more because it needs a new storage slot.
"""
SET_CONSUMER = GasCost(76_854, 1)
"""The gas cost of setting a phase's consumer contract, as measured by `hourglass bench gas`."""
ACTION = GasCost(310_000, 0)
"""The gas cost of a `StreamForwarder`'s action through a gas deposit, without the gas of its calls."""
FEED_UPDATE = GasCost(311_000, 0)
"""The gas cost of updating a `GuardedStreamFeed` through a gas deposit, as measured by `hourglass bench gas`."""
