"""Value types for sending transactions: contract calls, fee quotes and receipts.

These are separate from `port.py` because read-only programs do not need to import them.
"""

from collections.abc import Hashable
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, ClassVar

from hourglass.chain.encoding.codec import load_contract
from hourglass.reasons import Reason
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.events import LoggedEvent, WorkflowExecutionStarted
from hourglass.workflow.execution.miss_causes import MissCause
from hourglass.workflow.identifiers import (
    Address,
    BlockNumber,
    ChainTime,
    ExecutionId,
    PhaseIndex,
    Round,
    TxHash,
    WorkflowId,
)

if TYPE_CHECKING:
    from hourglass.certificate.certification import AnyCertificate


AT_COST_PERCENT = 70
"""The least share of its cost that an at-cost vault sends back for a covered transaction. A delivery gets four fifths
of its measured gas. The aggregators get the rest as a group, with the next payout.
"""


@dataclass(frozen=True, slots=True)
class Promise:
    """A contract's promise to repay a call in the same transaction."""

    payer: Address | None = None
    """The account that could keep breaking the promise. None if the sender makes the call whatever it is repaid."""
    is_by_schedule: bool = False

    def find_underpayment(self, receipt: Receipt) -> int | None:
        """Return the wei that a transaction repaid if that is too little, and otherwise None."""
        paid_wei = receipt.start_paid_wei if self.is_by_schedule else receipt.credited_wei
        return None if paid_wei is None or receipt.is_repaid(AT_COST_PERCENT, paid_wei) else paid_wei


class BaseCall:
    """The properties of a call that decide how its transaction is sent. Subclasses override the defaults."""

    __slots__ = ()

    is_single_use: ClassVar[bool] = False
    """True if the contract rejects a second identical call. Concurrent senders of such a call share one nonce."""
    is_reimbursable: ClassVar[bool] = False
    """True if a contract may reimburse the call's gas.

    The sender keeps the fees of such a call within the reimbursed amount, and lets the call use only part of the daily
    budget unless it is essential.
    """
    is_essential: ClassVar[bool] = False
    """True if someone loses money unless the call is mined in time. It has the same budget as a certificate."""
    is_urgent: ClassVar[bool] = False
    """True if the call must land during a gas spike, and is reimbursed at any gas price. It may exceed the default fee
    cap, but not one that the operator has set. It offers the market's tip, even if only a part of that is reimbursed.
    """
    is_credited: ClassVar[bool] = False
    """True if the fee vault credits the sender with an amount that depends on the gas price.

    Estimates run at a gas price of zero and so skip the credit. The sender adds the credit's gas to the estimate.
    """

    @property
    def is_reimbursed_in_full(self) -> bool:
        """True if a successful transaction is fully reimbursed in ether. Such a call does not count towards the
        spending limit for executions that third parties start.
        """
        return False

    @property
    def is_paid_at_cost(self) -> bool:
        """True if an at-cost fee vault is expected to reimburse the call."""
        return False

    @property
    def promise(self) -> Promise | None:
        """The repayment on which the sender relies, which it checks in the receipt."""
        return Promise() if self.is_paid_at_cost else None

    @property
    def is_tip_capped(self) -> bool:
        """True if the first transaction offers at most the reimbursed tip. A replacement offers the market's."""
        # In a spike, an urgent call starts at the fee cap, so no replacement could raise a tip that is too low.
        return (self.is_reimbursable or self.is_paid_at_cost) and not self.is_urgent

    @property
    def overdraft_account(self) -> Address | None:
        """The sponsor in whose name this call may overdraw the spending limit for third parties."""
        return None

    @property
    def min_gas(self) -> int:
        """The minimum gas limit for the transaction, regardless of the endpoint's estimate."""
        return 0


@dataclass(frozen=True, slots=True)
class RegisterWorkflow(BaseCall):
    """A call that registers the next version of a workflow.

    Encoded as `registerWorkflow`, or as `registerWorkflowWithOptions` if the definition has options.
    """

    definition: WorkflowDefinition
    authorized_triggers: tuple[Address, ...] = ()
    """Accounts that may trigger the workflow's conditional phases."""
    value_wei: int = 0
    """Ether for the fee vault, if it charges a fee."""


@dataclass(frozen=True, slots=True)
class StoreHashesOnly(BaseCall):
    """A `storeHashesOnly` call. For the selected phases, the contract stores only the hash of a result above 32 bytes.

    Only the workflow's creator may make this call, and only before the first execution.
    """

    workflow_id: WorkflowId
    phases: frozenset[PhaseIndex]
    """The selected phases. They replace any earlier selection."""


@dataclass(frozen=True, slots=True)
class ExecuteWorkflow(BaseCall):
    """An `executeWorkflow` call, which starts an execution with the given payload."""

    workflow_id: WorkflowId
    payload: bytes
    value_wei: int = 0
    """Ether for the fee vault, if it charges a fee."""


@dataclass(frozen=True)
class SubmitPhaseResult(BaseCall):
    """A `submitPhaseResult` call, which completes a phase with a quorum certificate."""

    is_single_use = True

    execution_id: ExecutionId
    phase_index: PhaseIndex
    round: Round
    result: bytes
    certificate: AnyCertificate
    is_contested: bool = field(default=True, compare=False, repr=False)
    """True if another aggregator may already have submitted the same result. The call is then simulated against the
    pending block. That simulation is slower, because the endpoint must execute all pending transactions.
    """
    place: int = field(default=0, compare=False, repr=False)
    """The call's sort key within a batch. A phase's result must follow the results of the phases that it depends on."""
    is_followed: bool = field(default=False, compare=False, repr=False)
    """True if a result with a later `place` is being sent at the same moment, and should share the transaction."""
    gas_profile_key: Hashable = field(default=None, compare=False, repr=False)
    """A cache key for gas estimates. Results with the same key and the same length share one estimate. None disables
    the cache.
    """
    is_paid_at_cost: bool = field(default=False, compare=False, repr=False)
    is_deadline_near: bool = field(default=False, compare=False, repr=False)
    """True if the phase would time out before a stuck transaction is replaced."""

    @property
    def is_tip_capped(self) -> bool:
        """True if the first transaction offers at most the reimbursed tip."""
        return self.is_paid_at_cost and not self.is_deadline_near

    @cached_property
    def calldata(self) -> bytes:
        """The encoded call. It is cached because simulation, batching and sending all need it."""
        machine = load_contract("WorkflowStateMachine")
        identifiers = self.execution_id, self.phase_index, self.round
        return machine.encode_call("submitPhaseResult", *identifiers, self.result, self.certificate.encode())


@dataclass(frozen=True, slots=True)
class SubmitTaskResult(BaseCall):
    """A `TaskMailbox.submitResult` call, which completes a task with a quorum certificate."""

    is_single_use = True

    mailbox: Address
    task_hash: ExecutionId
    result: bytes
    certificate: AnyCertificate


@dataclass(frozen=True, slots=True)
class CheckPhaseTimeout(BaseCall):
    """A `checkPhaseTimeout` call, which ends an attempt after its deadline and applies the phase's failure policy."""

    is_single_use = True

    execution_id: ExecutionId
    phase_index: PhaseIndex
    vault: Address | None = field(default=None, compare=False)
    """The at-cost fee vault whose `timeOut` makes the call and reimburses it. None calls the state machine."""
    cause: MissCause | None = field(default=None, compare=False)
    """The cause that the transaction states after its arguments."""

    @property
    def is_paid_at_cost(self) -> bool:
        """True if the call goes through a vault."""
        return self.vault is not None


@dataclass(frozen=True, slots=True)
class Trigger(BaseCall):
    """A `trigger` call, which starts a conditional phase that is waiting for its trigger."""

    is_single_use = True

    execution_id: ExecutionId
    phase_index: PhaseIndex
    data: bytes


@dataclass(frozen=True, slots=True)
class CancelExecution(BaseCall):
    """A `cancelExecution` call, with which the initiator cancels a running execution."""

    is_single_use = True

    execution_id: ExecutionId


@dataclass(frozen=True, slots=True)
class SetPaused(BaseCall):
    """A `pause` or `unpause` call to the state machine. Requires the pauser role."""

    is_single_use = True

    paused: bool


@dataclass(frozen=True, slots=True)
class SetMaxTableAge(BaseCall):
    """A `setMaxTableAge` call, which sets the age at which operator tables expire (0 for never). Admin only."""

    age_s: int


@dataclass(frozen=True, slots=True)
class SetBn254End(BaseCall):
    """A `setBn254End` call, which sets the last timestamp at which BN254 keys are accepted. Admin only."""

    last_second: ChainTime
    """The last timestamp at which BN254 keys are accepted, or 0 for no cutoff."""


@dataclass(frozen=True, slots=True)
class CallContract(BaseCall):
    """A call with raw calldata to any contract, such as a fee vault or a token."""

    to: Address
    data: bytes
    value_wei: int = 0
    deployed_name: str = field(default="", kw_only=True, compare=False, repr=False)
    """The sender's name for the contract that the call deploys, if any. It appears only in descriptions."""


@dataclass(frozen=True, slots=True)
class Batch(BaseCall):
    """A `batch` call, which submits several results that succeed or revert independently. Built by
    `Chain.build_batch`."""

    is_single_use = True

    calls: tuple[SubmitPhaseResult, ...]
    gas_limits: tuple[int, ...]
    """The gas limit of each call."""
    gas: int
    """The gas that the whole transaction needs, without a safety margin."""

    @property
    def is_paid_at_cost(self) -> bool:
        """True if an at-cost fee vault is expected to reimburse every call."""
        return all(call.is_paid_at_cost for call in self.calls)

    @property
    def is_tip_capped(self) -> bool:
        """True if no call needs more than the reimbursed tip."""
        return any(call.is_paid_at_cost for call in self.calls) and not any(
            call.is_deadline_near for call in self.calls
        )


Call = (
    RegisterWorkflow
    | StoreHashesOnly
    | ExecuteWorkflow
    | SubmitPhaseResult
    | SubmitTaskResult
    | CheckPhaseTimeout
    | Trigger
    | CancelExecution
    | SetPaused
    | SetBn254End
    | SetMaxTableAge
    | CallContract
    | Batch
)


@dataclass(frozen=True, slots=True)
class FeeQuote:
    """Fees of the next block, in wei per gas."""

    base_fee_wei: int
    priority_fee_wei: int

    @property
    def price_wei(self) -> int:
        """The cost of a unit of gas."""
        return self.base_fee_wei + self.priority_fee_wei


@dataclass(frozen=True, slots=True)
class RevertedCall:
    """A call that reverted inside a batch."""

    index: int
    reason: Reason
    error_name: str
    detail: str


@dataclass(frozen=True, slots=True)
class Receipt:
    """A mined transaction and its effects."""

    tx_hash: TxHash
    block: BlockNumber
    succeeded: bool
    gas_used: int
    effective_gas_price_wei: int
    events: tuple[LoggedEvent, ...]
    data_fee_wei: int = 0
    """Rollup fees charged in addition to gas: the OP Stack's `l1Fee` and operator fee."""
    credited_wei: int = 0
    """Ether that the fee vault credited, or a gas deposit or a verifier paid, to the sender in this transaction."""
    reverted: tuple[RevertedCall, ...] = ()
    """The calls of a batch that reverted while the transaction as a whole succeeded."""
    start_paid_wei: int | None = None
    """Ether that the called schedule or renewal account paid for a start's gas, or None if it logged no start."""

    @property
    def started_executions(self) -> list[ExecutionId]:
        """The executions that the transaction started, in order."""
        events = (logged.event for logged in self.events)
        return [event.execution_id for event in events if isinstance(event, WorkflowExecutionStarted)]

    @property
    def cost_wei(self) -> int:
        """The sender's total fees in wei, excluding any transferred value."""
        return self.gas_used * self.effective_gas_price_wei + self.data_fee_wei

    @property
    def net_cost_wei(self) -> int:
        """The sender's fees minus the fee vault's reimbursement, in wei. Never negative."""
        return max(0, self.cost_wei - self.credited_wei)

    @property
    def is_reimbursed_at_cost(self) -> bool:
        """True if the sender got back what an at-cost fee vault pays at once for a covered transaction."""
        return self.is_repaid(AT_COST_PERCENT)

    def is_repaid(self, percent: int, paid_wei: int | None = None) -> bool:
        """Return True if a payment, by default `credited_wei`, is at least this share of the cost."""
        return 100 * (self.credited_wei if paid_wei is None else paid_wei) >= percent * self.cost_wei
