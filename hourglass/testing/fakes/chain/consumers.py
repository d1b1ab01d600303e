"""Consumer contracts in memory: the code at an address, and its reaction to a certified result. Pure."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Protocol

from hourglass.chain.codec import ERROR
from hourglass.workflow.abi import encode
from hourglass.workflow.identifiers import Address, ChainTime, ExecutionId, PhaseIndex, WorkflowId

USUAL_GAS = 60_000


@dataclass(frozen=True, slots=True)
class ReportedResult:
    """The argument of a consumer's call: the contract's struct, field for field."""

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
    """The consumer refuses the result now. `data` is its contract's revert data."""

    def __init__(self, data: bytes) -> None:
        super().__init__(data)
        self.data = data

    @classmethod
    def saying(cls, text: str) -> "ConsumerReverted":
        """The revert of `require(false, text)`."""
        return cls(ERROR + encode(["string"], [text]))


Judge = Callable[[ReportedResult, Sequence[ReportedResult]], None]
"""Judges a result, given those that the consumer has processed. Raises ConsumerReverted to refuse.

Like a contract's code, it runs at every simulation, and again when the call is mined, so it must have no side effects.
"""


def accept(_result: ReportedResult, _before: Sequence[ReportedResult]) -> None:
    """Accept every result."""


@dataclass(frozen=True, slots=True)
class MemoryConsumer:
    """The code at an address. The chain remembers which results it has processed."""

    judge: Judge = accept
    gas: int = USUAL_GAS
    """Gas that a call uses. With less, it fails without a reason."""
    is_receiver: bool = False
    """Was it written for Chainlink's CRE? Then `Deliveries` judges for it whose result it is, and how old."""


class MemoryContract(Protocol):
    """One contract. It answers the same at every block."""

    @property
    def balance(self) -> int:
        """Its ether, in wei."""
        ...

    def call(self, data: bytes) -> bytes:
        """The answer to this calldata. Raises ContractError if it refuses."""
        ...
