"""The gas costs of a schedule's starts, as measured by `hourglass bench gas`."""

from hourglass.chain.transactions.measured_gas import GasCost

SCHEDULED_START = GasCost(185_000, 2)
"""A start on a network without fees."""
EVENT_START = GasCost(805_000, 25)
"""A sponsored schedule's first start for an event with 288 bytes of topics and data. The slots are an estimate."""
PAID_START = GasCost(365_000, 6)
"""A start that pays the fee vault for its phases and one stream. Without a stream, it takes a little less."""
