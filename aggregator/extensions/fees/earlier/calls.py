"""The transactions that an aggregator sends to a stream meter."""

from dataclasses import dataclass, field
from typing import Self

from hourglass.chain.calls import CallContract
from hourglass.workflow.identifiers import ExecutionId


@dataclass(frozen=True, slots=True)
class MeterCall(CallContract):
    """A call that the meter reimburses from an execution's deposit, up to the rate's gas allowance."""

    is_single_use = True
    is_reimbursable = True
    is_credited = True

    execution: ExecutionId = field(kw_only=True)

    @classmethod
    def of(cls, call: CallContract, execution: ExecutionId) -> Self:
        """Mark an encoded call as belonging to this execution."""
        return cls(call.to, call.data, execution=execution)


@dataclass(frozen=True, slots=True)
class SettlePeriod(MeterCall):
    """A `settle` call."""

    is_essential = True


@dataclass(frozen=True, slots=True)
class CorrectPeriod(MeterCall):
    """A `correct` call."""

    is_essential = True


@dataclass(frozen=True, slots=True)
class CloseBill(MeterCall):
    """A `close` call."""
