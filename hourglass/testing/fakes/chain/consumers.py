"""In-memory fakes of consumer contracts and other contracts on the fake chain. No I/O."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Protocol

from hourglass.chain.codec import ERROR_SELECTOR
from hourglass.workflow.abi import encode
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
    def with_message(cls, text: str) -> "ConsumerReverted":
        """Build the revert that `require(false, text)` would produce."""
        return cls(ERROR_SELECTOR + encode(["string"], [text]))


ConsumerLogic = Callable[[ReportedResult, Sequence[ReportedResult]], None]
"""A fake consumer's logic. It receives a result and the previously processed results, and may raise ConsumerReverted.

Like contract code, the function runs in every simulation and again when the call is mined, so it must have no side
effects.
"""


def accept_any_result(_result: ReportedResult, _before: Sequence[ReportedResult]) -> None:
    """Accept every result."""


@dataclass(frozen=True, slots=True)
class MemoryConsumer:
    """A fake consumer contract. The ledger records which results the consumer has processed."""

    judge: ConsumerLogic = accept_any_result
    gas: int = DEFAULT_CONSUMER_GAS
    """The gas that a call uses. With a lower gas limit, the call reverts without revert data."""
    is_receiver: bool = False
    """True if the consumer is a Chainlink CRE receiver, for which `Deliveries` checks the initiator and result order.
    """


class MemoryContract(Protocol):
    """A mock contract whose responses do not depend on the block."""

    @property
    def balance(self) -> int:
        """The contract's ether balance, in wei."""
        ...

    def call(self, data: bytes) -> bytes:
        """Return the return data for the given calldata. Raises ContractError to simulate a revert."""
        ...
