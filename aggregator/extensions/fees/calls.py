"""The transactions that an aggregator sends to an `AtCostVault`, or to the earlier stream meter.

The meter reimburses its calls from an execution's deposit, up to the rate's gas allowance.
"""

from dataclasses import dataclass, field, replace
from typing import Self

from hourglass.chain.calls import CallContract
from hourglass.chain.port import Chain
from hourglass.workflow.identifiers import Address, ExecutionId

SPARE_GAS = 150_000
"""Covers `TRANSFER_GAS` in VaultPayouts.sol, and the sender's reimbursement, which a simulation skips."""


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
class PaymentCall(VaultCall):
    """A call that pays operators. The vault demands spare gas before each payment, which no estimate shows."""

    used_gas: int = field(default=0, kw_only=True, compare=False)

    async def simulated(self, chain: Chain, sender: Address) -> Self:
        """Return the call with the gas that it uses. Raises ChainError."""
        return replace(self, used_gas=await chain.estimate_gas(self, sender))

    @property
    def min_gas(self) -> int:
        """The gas that the call uses, and the spare gas."""
        return self.used_gas + SPARE_GAS


@dataclass(frozen=True, slots=True)
class PayOut(PaymentCall):
    """A `payOut` call."""


@dataclass(frozen=True, slots=True)
class CorrectAbsences(PaymentCall):
    """A `correct` call."""

    is_essential = True


@dataclass(frozen=True, slots=True)
class ForfeitShares(VaultCall):
    """A `forfeit` call."""


@dataclass(frozen=True, slots=True)
class SettlePeriod(VaultCall):
    """A meter's `settle` call."""

    is_essential = True


@dataclass(frozen=True, slots=True)
class CorrectPeriod(VaultCall):
    """A meter's `correct` call."""

    is_essential = True


@dataclass(frozen=True, slots=True)
class CloseBill(VaultCall):
    """A meter's `close` call."""
