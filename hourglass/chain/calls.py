"""What this project asks contracts to do, who pays for it, and what comes of it.

Apart from `port.py`, since programs that only read need none of it.
"""

from collections.abc import Hashable
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, ClassVar, Protocol

from hourglass.certificate.ecdsa import EcdsaSigner, sign_digest
from hourglass.chain.codec import load_contract
from hourglass.reasons import Reason
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.events import LoggedEvent
from hourglass.workflow.identifiers import (
    Address,
    BlockNumber,
    ChainTime,
    Digest,
    ExecutionId,
    PhaseIndex,
    Round,
    TxHash,
    WorkflowId,
)

if TYPE_CHECKING:
    from hourglass.certificate.certification import AnyCertificate
    from hourglass.chain.transactions.plan import Transaction


class BaseCall:
    """The properties of a call that decide how its transaction is sent. Subclasses override the defaults."""

    __slots__ = ()

    is_single_use: ClassVar[bool] = False
    """True if the contract rejects a second identical call. Concurrent senders of such a call share one nonce."""
    is_reimbursable: ClassVar[bool] = False
    """True if a contract may reimburse the gas. Such a call is priced by `pricing.as_refunded`, and may use only part
    of the daily budget."""

    @property
    def is_reimbursed_in_full(self) -> bool:
        """True if a successful transaction repays its own gas in ether. It then does not count against the spending
        limit for third parties."""
        return False

    @property
    def min_gas(self) -> int:
        """The lowest gas limit that the transaction may have, whatever the endpoint estimates."""
        return 0


@dataclass(frozen=True, slots=True)
class RegisterWorkflow(BaseCall):
    """`registerWorkflow`, or `registerWorkflowWithOptions` for a definition with options: store the workflow's next
    version."""

    definition: WorkflowDefinition
    authorized_triggers: tuple[Address, ...] = ()
    """Accounts that may open the gates of its conditional phases."""
    value_wei: int = 0
    """Ether for the fee vault, if it charges a fee."""


@dataclass(frozen=True, slots=True)
class StoreHashesOnly(BaseCall):
    """`storeHashesOnly`: name the phases whose results beyond 32 bytes are stored as hashes only; for the workflow's
    creator, before its first execution."""

    workflow_id: WorkflowId
    phases: frozenset[PhaseIndex]
    """They replace those named before."""


@dataclass(frozen=True, slots=True)
class ExecuteWorkflow(BaseCall):
    """`executeWorkflow`: start a run with this payload."""

    workflow_id: WorkflowId
    payload: bytes
    value_wei: int = 0
    """Ether for the fee vault, if it charges a fee."""


@dataclass(frozen=True)
class SubmitPhaseResult(BaseCall):
    """`submitPhaseResult`: complete a phase with a quorum's certificate."""

    is_single_use = True

    execution_id: ExecutionId
    phase_index: PhaseIndex
    round: Round
    result: bytes
    certificate: "AnyCertificate"
    is_contested: bool = field(default=True, compare=False, repr=False)
    """May another aggregator have sent it? Then it is simulated after what waits in the pool, all of which an endpoint
    runs again for that."""
    place: int = field(default=0, compare=False, repr=False)
    """Results that start one another stand in this order where they share a transaction."""
    like: Hashable = field(default=None, compare=False, repr=False)
    """Results of which this and their length are equal take the same gas; None: nobody knows."""

    @cached_property
    def calldata(self) -> bytes:
        """Encoded once, since a simulation, a batch and a transaction each need it."""
        machine = load_contract("WorkflowStateMachine")
        which = self.execution_id, self.phase_index, self.round
        return machine.call("submitPhaseResult", *which, self.result, self.certificate.encode())


@dataclass(frozen=True, slots=True)
class SubmitTaskResult(BaseCall):
    """`TaskMailbox.submitResult`: answer a task with a quorum's certificate. The mailbox receives the call."""

    is_single_use = True

    mailbox: Address
    task_hash: ExecutionId
    result: bytes
    certificate: "AnyCertificate"


@dataclass(frozen=True, slots=True)
class CheckPhaseTimeout(BaseCall):
    """`checkPhaseTimeout`: end a phase attempt after its deadline; the definition decides what follows."""

    is_single_use = True

    execution_id: ExecutionId
    phase_index: PhaseIndex


@dataclass(frozen=True, slots=True)
class Trigger(BaseCall):
    """`trigger`: open the gate of a phase that waits for it."""

    is_single_use = True

    execution_id: ExecutionId
    phase_index: PhaseIndex
    data: bytes


@dataclass(frozen=True, slots=True)
class CancelExecution(BaseCall):
    """`cancelExecution`: end a running execution; for its initiator."""

    is_single_use = True

    execution_id: ExecutionId


@dataclass(frozen=True, slots=True)
class SetPaused(BaseCall):
    """`pause` or `unpause`; for pausers."""

    is_single_use = True

    paused: bool


@dataclass(frozen=True, slots=True)
class SetMaxTableAge(BaseCall):
    """`setMaxTableAge`: the age at which operator tables expire, 0 for never; for the admin."""

    age_s: int


@dataclass(frozen=True, slots=True)
class SetBn254End(BaseCall):
    """`setBn254End`: the last time at which BN254 keys are accepted; for the admin."""

    last_second: ChainTime
    """0: no end."""


@dataclass(frozen=True, slots=True)
class CallContract(BaseCall):
    """A call of another contract, such as a fee vault or a token, as calldata."""

    to: Address
    data: bytes
    value_wei: int = 0


@dataclass(frozen=True, slots=True)
class Batch(BaseCall):
    """`batch`: several results in one transaction, each accepted or refused by itself. `Chain.batch` creates it."""

    is_single_use = True

    calls: tuple[SubmitPhaseResult, ...]
    gas_limits: tuple[int, ...]
    """The gas limit of each call."""
    gas: int
    """What the transaction needs, without a margin."""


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


@dataclass(frozen=True, slots=True)
class RevertedCall:
    """A call of a batch that the contract refused."""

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
    """A rollup's charges beside the gas: the OP Stack's `l1Fee` and operator fee."""
    credited_wei: int = 0
    """Ether that the fee vault credited to the sender in this transaction."""
    reverted: tuple[RevertedCall, ...] = ()
    """Calls of a batch that the contract refused, while the others took effect."""

    @property
    def cost_wei(self) -> int:
        """The sender's cost, without the ether that was transferred."""
        return self.gas_used * self.effective_gas_price_wei + self.data_fee_wei

    @property
    def net_cost_wei(self) -> int:
        """The cost minus the credited ether."""
        return max(0, self.cost_wei - self.credited_wei)


class SigningAccount(EcdsaSigner, Protocol):
    """A secp256k1 account that pays for transactions and signs digests, wherever its key is kept."""

    async def sign_transaction(self, transaction: "Transaction") -> bytes:
        """The raw transaction, ready for eth_sendRawTransaction. Raises SignerError."""
        ...


@dataclass(frozen=True, slots=True)
class Account:
    """A `SigningAccount` whose secret is in this process. Neither repr nor logs show it."""

    address: Address
    secret: bytes

    def sign(self, digest: Digest) -> bytes:
        """65 bytes, without a request."""
        return sign_digest(self.secret, digest)

    async def sign_transaction(self, transaction: "Transaction") -> bytes:
        """Signed without a request."""
        from hourglass.chain.transactions.encoding import signed_transaction

        return signed_transaction(transaction, self.secret)

    def __repr__(self) -> str:
        return f"Account({self.address})"
