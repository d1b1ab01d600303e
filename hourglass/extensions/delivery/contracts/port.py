"""Interface and data types for the `Deliveries` contract, which calls consumer contracts with certified results."""

from dataclasses import dataclass, field
from enum import Enum
from typing import Protocol

from hourglass.chain.calls import CallContract, Promise
from hourglass.chain.port import EventContract
from hourglass.reasons import Reason
from hourglass.workflow.definition import Consumer
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId, PhaseIndex, TxHash, WorkflowId

TRUST_REASONS = (Reason.GUARD_STOPPED, Reason.VERSION_NOT_TRUSTED)
"""The reasons of the refusals that a guard or a trust policy causes."""


@dataclass(frozen=True, slots=True)
class ConsumerSet:
    """Event emitted when a workflow's creator sets or removes a phase's consumer contract."""

    workflow_id: WorkflowId
    phase_index: PhaseIndex
    consumer: Consumer | None
    """The new consumer, or None if the consumer was removed."""


@dataclass(frozen=True, slots=True)
class Delivered:
    """Event emitted when a consumer contract has processed a phase's result."""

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
    """The arguments of `Deliveries.deliver`, which identify a phase result to deliver."""

    execution_id: ExecutionId
    phase_index: PhaseIndex
    number: int
    """The execution's 1-based sequence number among all executions of the state machine."""
    result: bytes
    workflow_id: WorkflowId | None = field(default=None, compare=False)
    """The execution's workflow ID, if it is known from events."""


@dataclass(frozen=True, slots=True)
class DeliveryCover:
    """A delivery's cost, and the amount that its payer reimburses according to the mined blocks."""

    payer: Address
    cost_wei: int
    available_wei: int


@dataclass(frozen=True, slots=True)
class DeliverResult(CallContract):
    """A successfully simulated `deliver` call that is ready to send."""

    is_single_use = True
    is_reimbursable = True

    min_gas: int = field(default=0, compare=False)
    """The minimum gas limit of the transaction.

    The limit is higher than the gas actually used. The contract runs only if the consumer could use its entire gas
    allowance.
    """
    is_checked_on_chain: bool = field(default=True, compare=False)
    """True if the chain itself rejects outdated results, and results of executions that third parties started.

    If False, the sender of the delivery must check for both.
    """
    is_paid_at_cost: bool = field(default=False, compare=False, kw_only=True)
    cover: DeliveryCover | None = field(default=None, compare=False, kw_only=True)
    """None if the sender does not depend on a reimbursement."""
    subsidy: str = field(default="", compare=False, kw_only=True)
    """Why the sender bears the gas, if it delivers only because the creator may not have moved to a new vault yet."""

    @property
    def promise(self) -> Promise | None:
        """The creator's repayment, if the sender depends on it."""
        return None if self.cover is None else Promise(self.cover.payer)


class RefusalOutcome(Enum):
    """Classification of a delivery that reverts."""

    DELIVERED = "delivered"
    """The consumer has already processed the result."""
    TRY_AGAIN = "try again"
    """The consumer may accept the result on a later retry."""
    HOPELESS = "hopeless"
    """The consumer will never accept the result."""
    DECLINED = "declined"
    """The consumer does not want the result.

    Either the consumer already has a later result, or it does not trust the account that started the execution.
    """
    MISCOUNTED = "miscounted"
    """The execution number is wrong, which means that this node missed some events."""


@dataclass(frozen=True, slots=True)
class DeliveryRefusal:
    """The reason why a delivery would currently fail."""

    outcome: RefusalOutcome
    error: str
    """The decoded revert error. If the consumer was called, this is the consumer's error."""
    reason: Reason = field(default=Reason.CONSUMER_FAILED, compare=False)
    """The reason code of the failure. The code is `CONSUMER_FAILED` if the consumer contract caused the failure."""
    is_checked_on_chain: bool = field(default=True, compare=False)
    """True if the contracts enforce this refusal.

    If False, only this client refuses, and another account could still deliver the result.
    """
    may_lack_gas: bool = field(default=False, compare=False)
    """True if the consumer was called, and its error does not rule out that it ran out of gas."""


class Deliveries(EventContract[LoggedDeliveryEvent], Protocol):
    """Interface to a `Deliveries` contract and its state machine. Every method may raise `ChainError`."""

    @property
    def address(self) -> Address:
        """The address of the `Deliveries` contract."""
        ...

    async def get_consumer(self, workflow_id: WorkflowId, phase_index: PhaseIndex) -> Consumer | None:
        """Return the consumer that currently receives the phase's results, or None."""
        ...

    async def count_executions_before(self, block: BlockNumber) -> int:
        """Return the number of executions that started before `block`, which must be a recent block."""
        ...

    async def get_workflow_id(self, execution_id: ExecutionId) -> WorkflowId | None:
        """Return the execution's workflow ID, or None if the execution is unknown."""
        ...

    async def get_execution_number(self, execution_id: ExecutionId) -> int:
        """Return the execution's 1-based number. Raises `ChainError(UNKNOWN_EXECUTION)` for an unknown ID."""
        ...

    async def is_sponsored_initiator(self, workflow_id: WorkflowId, initiator: Address) -> bool:
        """Return True if `initiator` is the workflow's creator, or an account whose executions the creator sponsors."""
        ...

    async def prepare_delivery(
        self, arguments: DeliveryArguments, sender: Address, after_pool: bool = False
    ) -> DeliverResult | DeliveryRefusal:
        """Simulate the delivery. Return the call to send, or the reason why the delivery would fail.

        If `after_pool` is True, the simulation assumes that the transactions in the RPC endpoint's mempool have been
        mined.
        """
        ...
