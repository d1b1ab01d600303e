"""Measured gas costs of calls to the `Deliveries` contract."""

from hourglass.chain.transactions.measured_gas import GasCost

DELIVER = GasCost(116_633, 0)
"""The gas cost of one delivery, excluding the consumer's own gas, as measured by `hourglass bench gas`.

One delivery in every 256 executions also pays for a new storage slot.
"""
SET_CONSUMER = GasCost(76_854, 1)
"""Gas of setting a phase's consumer ("setConsumer" in `hourglass bench gas`)."""
