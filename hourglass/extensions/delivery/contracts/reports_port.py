"""The contracts `Reports` and `RemoteDeliveries` as the rest of the system sees them."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Protocol

from hourglass.chain.port import Block
from hourglass.extensions.delivery.contracts.port import (
    ConsumerSet,
    DeliverResult,
    DeliveryArguments,
    DeliveryRefusal,
)
from hourglass.workflow.definition import Consumer
from hourglass.workflow.identifiers import (
    Address,
    BasisPoints,
    BlockNumber,
    ChainId,
    ExecutionId,
    OperatorSetId,
    PhaseIndex,
    ReferenceTimestamp,
    TxHash,
    WorkflowId,
)


@dataclass(frozen=True, slots=True)
class LoggedNaming:
    """The workflow's creator named a consumer on another chain, with the event's position in this one."""

    block: BlockNumber
    block_hash: bytes
    log_index: int
    tx_hash: TxHash
    chain_id: ChainId
    event: ConsumerSet


@dataclass(frozen=True, slots=True)
class DeliverReport(DeliverResult):
    """`RemoteDeliveries.deliver`, ready to be sent."""

    is_reimbursable = False

    execution_id: ExecutionId = field(default=ExecutionId(b""), compare=False)
    """The execution whose result it is."""


class NamedConsumer(NamedTuple):
    """A consumer's account, and the chain time at which the workflow's creator named it."""

    account: Address
    named_at: int


class RemoteLimits(NamedTuple):
    """The conditions under which a `RemoteDeliveries` accepts a stake table."""

    min_stake: int
    max_table_age_s: int


@dataclass(frozen=True, slots=True)
class RemoteTerms:
    """What a `RemoteDeliveries` believes, fixed when it was deployed."""

    home_chain: ChainId
    reports: Address
    """The contract there whose word it takes."""
    verifier: Address
    operator_set: OperatorSetId
    threshold: BasisPoints
    limits: RemoteLimits | None = None
    """None for a contract of an earlier release, which has no limits and accepts only reports without an expiry."""


class Reports(Protocol):
    """`Reports`, on the state machine's chain. Every method may raise ChainError."""

    @property
    def address(self) -> Address:
        """The contract's own address."""
        ...

    async def events(self, first: BlockNumber, last: BlockNumber) -> tuple[LoggedNaming, ...]:
        """Consumers that were named in these blocks, in order."""
        ...

    async def events_of(self, block: Block) -> tuple[LoggedNaming, ...]:
        """The same in exactly this block, by its hash."""
        ...

    async def consumer_of(
        self, workflow_id: WorkflowId, phase_index: PhaseIndex, chain_id: ChainId
    ) -> Consumer | None:
        """The consumer on that chain that is called with the phase's results now."""
        ...

    async def named(
        self, workflow_id: WorkflowId, phase_index: PhaseIndex, chain_id: ChainId
    ) -> NamedConsumer:
        """The consumer's account, and the time at which it was named. The answer may be a few seconds old."""
        ...

    async def report_of(self, chain_id: ChainId, arguments: DeliveryArguments) -> Sequence[Any]:
        """What that chain is to be told of the result now, as the ABI decodes it. Raises RevertedError if it is told
        nothing."""
        ...


class RemoteDeliveries(Protocol):
    """`RemoteDeliveries`, on another chain. Every method may raise ChainError, whose detail names the chain."""

    @property
    def chain_id(self) -> ChainId:
        """The other chain."""
        ...

    @property
    def address(self) -> Address:
        """The contract's own address."""
        ...

    async def terms(self) -> RemoteTerms:
        """What the contract believes; read once."""
        ...

    async def newest_table(self) -> ReferenceTimestamp:
        """The stake table by which the contract judges now. Raises ChainError(TABLE_UNAVAILABLE) without one."""
        ...

    async def is_delivered(
        self,
        workflow_id: WorkflowId,
        phase_index: PhaseIndex,
        number: int,
        named: NamedConsumer | None = None,
    ) -> bool:
        """Return True if the phase's result in the execution with this number was delivered.

        With `named`, a delivery to a predecessor after its replacement does not count. That needs `terms().limits`.
        """
        ...

    async def prepare(
        self, execution_id: ExecutionId, report: bytes, certificate: bytes, sender: Address
    ) -> DeliverReport | DeliveryRefusal:
        """Simulate the delivery: the call to send, or why it would fail. `certificate`: as the verifier reads it."""
        ...


async def is_settled(
    reports: Reports, remote: RemoteDeliveries, workflow_id: WorkflowId, phase_index: PhaseIndex, number: int
) -> bool:
    """Return True if the result was delivered and the current consumer can no longer get it. Raises ChainError."""
    if not await remote.is_delivered(workflow_id, phase_index, number):
        return False
    if (await remote.terms()).limits is None:
        return True
    named = await reports.named(workflow_id, phase_index, remote.chain_id)
    return await remote.is_delivered(workflow_id, phase_index, number, named)
