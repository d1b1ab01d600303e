"""Measured gas costs of calls to the `Deliveries` contract."""

from hourglass.chain.transactions.measured_gas import Cost

DELIVER = Cost(116_633, 0)
"""A delivery, beside what its consumer takes: "deliver, to a bare consumer" of `hourglass bench gas`. The first of 256
executions takes a slot."""
SET_CONSUMER = Cost(76_854, 1)
"""Naming a phase's consumer: "setConsumer" of `hourglass bench gas`."""
