"""Measured gas costs of calls to the `Deliveries` contract."""

from hourglass.chain.transactions.measured_gas import Cost

DELIVER = Cost(116_633, 0)
"""Gas of a delivery, excluding the consumer's own gas ("deliver, to a bare consumer" in `hourglass bench gas`).

One delivery per 256 executions also allocates a storage slot.
"""
SET_CONSUMER = Cost(76_854, 1)
"""Gas of setting a phase's consumer ("setConsumer" in `hourglass bench gas`)."""
