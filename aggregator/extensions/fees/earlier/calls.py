"""The transactions that an aggregator sends to a stream meter.

The meter reimburses them from an execution's deposit, up to the rate's gas allowance.
"""

from dataclasses import dataclass

from aggregator.extensions.fees.calls import VaultCall


@dataclass(frozen=True, slots=True)
class SettlePeriod(VaultCall):
    """A `settle` call."""

    is_essential = True


@dataclass(frozen=True, slots=True)
class CorrectPeriod(VaultCall):
    """A `correct` call."""

    is_essential = True


@dataclass(frozen=True, slots=True)
class CloseBill(VaultCall):
    """A `close` call."""
