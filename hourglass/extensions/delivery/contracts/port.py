"""The contract `Deliveries` as the rest of the system sees it: it calls consumers with certified results."""

from dataclasses import dataclass, field
from enum import Enum
from typing import Protocol

from hourglass.chain.calls import CallContract
from hourglass.chain.port import Block
from hourglass.reasons import Reason
from hourglass.workflow.definition import Consumer
from hourglass.workflow.identifiers import (
    Address,
    BlockNumber,
    ExecutionId,
    PhaseIndex,
    TxHash,
    WorkflowId,
)


@dataclass(frozen=True, slots=True)
class ConsumerSet:
    """The workflow's creator named a consumer for a phase."""

    workflow_id: WorkflowId
    phase_index: PhaseIndex
    consumer: Consumer | None
    """None: the consumer was removed."""


@dataclass(frozen=True, slots=True)
class Delivered:
    """A consumer has processed a phase's result."""

    execution_id: ExecutionId
    phase_index: PhaseIndex
    consumer: Address


@dataclass(frozen=True, slots=True)
class LoggedDeliveryEvent:
    """An event of `Deliveries`, with its position in the chain."""

    block: BlockNumber
    block_hash: bytes
    log_index: int
    tx_hash: TxHash
    event: ConsumerSet | Delivered


@dataclass(frozen=True, slots=True)
class DeliveryArguments:
    """The arguments of `deliver`: a result that is to be delivered to its consumer."""

    execution_id: ExecutionId
    phase_index: PhaseIndex
    number: int
    """The execution's number, counted from 1 over all executions of the state machine."""
    result: bytes
    workflow_id: WorkflowId | None = field(default=None, compare=False)
    """The execution's workflow, if events have told it."""


@dataclass(frozen=True, slots=True)
class DeliverResult(CallContract):
    """`deliver`, ready to be sent."""

    is_single_use = True
    is_reimbursable = True

    min_gas: int = field(default=0, compare=False)
    """The gas that the transaction must offer. It uses less: the contract checks that the consumer gets its full
    allowance."""
    is_judged: bool = field(default=True, compare=False)
    """Does the contract, or the consumer, refuse strangers' and old results? If not, the sender has to."""


class Refused(Enum):
    """Outcomes of a refused delivery."""

    DELIVERED = "delivered"
    """The consumer has already processed the result."""
    TRY_AGAIN = "try again"
    """The consumer may accept it later."""
    HOPELESS = "hopeless"
    """This consumer will never accept it."""
    DECLINED = "declined"
    """The consumer does not need it: a later result is in effect, or it does not trust the account that started the
    execution."""
    MISCOUNTED = "miscounted"
    """The execution has another number: some events were missed."""


@dataclass(frozen=True, slots=True)
class DeliveryRefusal:
    """Why a delivery would fail now."""

    leads_to: Refused
    error: str
    """The decoded error; the consumer's, if it was called."""
    reason: Reason = field(default=Reason.CONSUMER_FAILED, compare=False)
    """Another one if the consumer has no part in it."""
    is_judged: bool = field(default=True, compare=False)
    """False: only this program refuses it, and strangers can deliver it all the same."""


class Deliveries(Protocol):
    """`Deliveries` and its state machine, on one chain. Every method may raise ChainError."""

    @property
    def address(self) -> Address:
        """The contract's own address."""
        ...

    async def events(self, first: BlockNumber, last: BlockNumber) -> tuple[LoggedDeliveryEvent, ...]:
        """Consumers that were named, and deliveries, in these blocks, in order."""
        ...

    async def events_of(self, block: Block) -> tuple[LoggedDeliveryEvent, ...]:
        """The same in exactly this block, by its hash."""
        ...

    async def consumer_of(self, workflow_id: WorkflowId, phase_index: PhaseIndex) -> Consumer | None:
        """The consumer that is called with the phase's results now."""
        ...

    async def executions_before(self, block: BlockNumber) -> int:
        """How many executions had started before this block, which is one of the latest."""
        ...

    async def workflow_of(self, execution_id: ExecutionId) -> WorkflowId | None:
        """The workflow of the execution; None for an unknown id."""
        ...

    async def number_of(self, execution_id: ExecutionId) -> int:
        """The execution's number, counted from 1. Raises ChainError(UNKNOWN_EXECUTION) for an unknown id."""
        ...

    async def is_own_start(self, workflow_id: WorkflowId, initiator: Address) -> bool:
        """Does the workflow's creator answer for executions that this account starts?"""
        ...

    async def prepare(
        self, arguments: DeliveryArguments, sender: Address, after_pool: bool = False
    ) -> DeliverResult | DeliveryRefusal:
        """Simulate the delivery, now or after the endpoint's pending transactions: the call to send, or why it would
        fail."""
        ...
