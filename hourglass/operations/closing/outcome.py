"""The plan and the outcome of closing a service."""

from collections.abc import Iterable
from dataclasses import dataclass, field

from hourglass.chain.fees.tokens import ETHER, Currency
from hourglass.errors import HourglassError
from hourglass.operations.declared.plan import Step
from hourglass.workflow.identifiers import Address


@dataclass(frozen=True, slots=True)
class Money:
    """An amount that one contract holds, or has returned."""

    chain_id: int
    """The ID of the contract's chain."""
    contract: Address
    """The contract's address."""
    description: str
    """A name for the money, such as "the gas deposit"."""
    amount: int
    """The amount in wei, or in the token's smallest unit. For pending money, the most that can return."""
    currency: Currency = ETHER
    """Ether, or the fee token."""
    until: int | None = None
    """For pending money, the Unix time from which it can be collected. None if that time is not known yet."""
    reason: str = ""
    """Why the money is pending or stays."""


@dataclass(frozen=True, slots=True)
class Closing:
    """The outcome of closing workflows."""

    workflows: tuple[str, ...]
    """The names of the workflows."""
    plan: tuple[tuple[int, str], ...]
    """The chain ID and the description of each planned step."""
    returned: tuple[Money, ...]
    """The money that this run has returned to the account."""
    pending: tuple[Money, ...]
    """The money that a later run collects."""
    kept: tuple[Money, ...]
    """The money that the account's other services still need."""
    failures: tuple[tuple[int, HourglassError], ...]
    """The chain ID and the error for each part that could not be checked or completed."""

    @property
    def collect_at(self) -> int | None:
        """The Unix time from which another run collects all pending money that has a date, or None."""
        return max((money.until for money in self.pending if money.until is not None), default=None)


@dataclass(slots=True)
class ClosePlan:
    """The steps that are possible now, and the money that they leave."""

    returned: list[Money]
    """The steps add to this list when they are applied."""
    steps: list[Step] = field(default_factory=list)
    pending: list[Money] = field(default_factory=list)
    kept: list[Money] = field(default_factory=list)
    failures: list[tuple[int, HourglassError]] = field(default_factory=list)

    def lines(self) -> list[str]:
        """Return the steps by chain."""
        lines = []
        for chain_id in dict.fromkeys(step.chain_id for step in self.steps):
            lines.append(f"Plan for chain {chain_id}:")
            lines += [f"  - {step.description}" for step in self.steps if step.chain_id == chain_id]
        return lines


def format_total(amounts: Iterable[Money]) -> str:
    """Return the sum in each currency, such as "1.5 ETH and 20 USDC"."""
    totals: dict[Currency, int] = {}
    for money in amounts:
        totals[money.currency] = totals.get(money.currency, 0) + money.amount
    return " and ".join(currency.format_amount(total) for currency, total in (totals or {ETHER: 0}).items())
