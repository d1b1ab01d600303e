"""The transactions that an aggregator sends to an `AtCostVault`."""

from dataclasses import dataclass, field
from typing import Self

from hourglass.chain.calls import CallContract
from hourglass.workflow.identifiers import ExecutionId


@dataclass(frozen=True, slots=True)
class VaultCall(CallContract):
    """A call of one of the jobs for fees. It is reimbursed from the money that it moves, if at all."""

    is_single_use = True
    is_reimbursable = True
    is_credited = True

    execution: ExecutionId | None = field(default=None, kw_only=True)
    """The execution that the call concerns, or None if it concerns a pool."""

    @classmethod
    def of(cls, call: CallContract, execution: ExecutionId | None = None) -> Self:
        """Give an encoded call this type."""
        return cls(call.to, call.data, execution=execution)


@dataclass(frozen=True, slots=True)
class Recount(VaultCall):
    """A `recount` call."""

    is_essential = True


@dataclass(frozen=True, slots=True)
class Refund(VaultCall):
    """A `refund` call."""


@dataclass(frozen=True, slots=True)
class SealPool(VaultCall):
    """A `seal` call."""


@dataclass(frozen=True, slots=True)
class PayOut(VaultCall):
    """A `payOut` call."""


@dataclass(frozen=True, slots=True)
class CorrectAbsences(VaultCall):
    """A `correct` call."""

    is_essential = True


@dataclass(frozen=True, slots=True)
class ForfeitShares(VaultCall):
    """A `forfeit` call."""
