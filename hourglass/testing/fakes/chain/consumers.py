"""In-memory fakes of consumer contracts and other contracts on the fake chain. No I/O."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Protocol

from hourglass.chain.encoding.codec import ERROR_SELECTOR
from hourglass.workflow.encoding.abi import encode
from hourglass.workflow.identifiers import Address, ChainTime, ExecutionId, PhaseIndex, WorkflowId

DEFAULT_CONSUMER_GAS = 60_000


@dataclass(frozen=True, slots=True)
class ReportedResult:
    """The certified result that a consumer contract receives, with the same fields as the Solidity struct."""

    execution_id: ExecutionId
    execution_number: int
    workflow_id: WorkflowId
    creator: Address
    workflow_name: str
    workflow_version: int
    initiator: Address
    started_at: ChainTime
    phase_index: PhaseIndex
    phase_started_at: ChainTime
    payload: bytes
    result: bytes


class ConsumerReverted(Exception):
    """Raised by a fake consumer to simulate a revert. `data` is the revert data."""

    def __init__(self, data: bytes) -> None:
        super().__init__(data)
        self.data = data

    @classmethod
    def with_message(cls, text: str) -> ConsumerReverted:
        """Build the revert that `require(false, text)` would produce."""
        return cls(ERROR_SELECTOR + encode(["string"], [text]))


ConsumerLogic = Callable[[ReportedResult, Sequence[ReportedResult]], None]
"""A function that implements a fake consumer contract. It receives the new result and the earlier results, and may
raise ConsumerReverted.

The function must have no side effects. It runs each time a delivery is simulated, and again when the delivery is mined.
"""


def accept_any_result(_result: ReportedResult, _before: Sequence[ReportedResult]) -> None:
    """Accept every result."""


@dataclass(frozen=True, slots=True)
class ForwarderTerms:
    """The subscription of a fake `ResultForwarder`."""

    is_pinned: bool = False
    """True if it accepts only one payload, so that all executions serve one need."""
    max_result_age_s: int = 0
    has_separate_needs: bool = False
    """True if it serves several phases that can act in the same execution."""


@dataclass(frozen=True, slots=True)
class MemoryConsumer:
    """A fake consumer contract. The ledger records which results the consumer has processed."""

    judge: ConsumerLogic = accept_any_result
    gas: int = DEFAULT_CONSUMER_GAS
    """The gas that the consumer needs for one call. If the call gets less gas, it reverts without revert data."""
    is_receiver: bool = False
    """True if the consumer uses the Chainlink CRE receiver interface. For such a consumer, `Deliveries` checks who
    started the execution and that results arrive in order.
    """
    forwarder: ForwarderTerms | None = None
    """If given, void and expired calls are rejected before `judge` sees them."""


class MemoryContract(Protocol):
    """A mock contract whose responses do not depend on the block."""

    @property
    def balance(self) -> int:
        """The contract's ether balance, in wei."""
        ...

    def call(self, data: bytes) -> bytes:
        """Return the return data for the given calldata. Raises ContractError to simulate a revert."""
        ...
