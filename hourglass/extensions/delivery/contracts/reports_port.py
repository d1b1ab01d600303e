"""Interfaces and data types for the cross-chain delivery contracts `Reports` and `RemoteDeliveries`."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Protocol

from hourglass.certificate.table_rule import TableFacts, TableLimits
from hourglass.chain.port import EventContract
from hourglass.chain.tables.acceptance import TableId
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
class LoggedRemoteConsumerSet:
    """A `ConsumerSet` event for a destination chain, with the log's position on the source chain."""

    block: BlockNumber
    block_hash: bytes
    log_index: int
    tx_hash: TxHash
    chain_id: ChainId
    event: ConsumerSet


@dataclass(frozen=True, slots=True)
class DeliverReport(DeliverResult):
    """A successfully simulated `RemoteDeliveries.deliver` call that is ready to send."""

    is_reimbursable = False

    execution_id: ExecutionId = field(default=ExecutionId(b""), compare=False)
    """The execution whose result the report carries."""


class ConsumerRegistration(NamedTuple):
    """A consumer's address and the block timestamp at which the workflow's creator set the consumer."""

    account: Address
    named_at: int


class RemoteLimits(NamedTuple):
    """The minimum stake and the maximum age that a `RemoteDeliveries` contract requires of an operator table."""

    min_stake: int
    max_table_age_s: int


@dataclass(frozen=True, slots=True)
class RemoteDeliveriesConfig:
    """The configuration of a `RemoteDeliveries` contract, fixed at deployment."""

    source_chain: ChainId
    reports: Address
    """The address of the trusted `Reports` contract on the source chain."""
    verifier: Address
    operator_set: OperatorSetId
    threshold: BasisPoints
    limits: RemoteLimits | None = None
    """The contract's limits on an operator table's stake and age.

    The value is None for a contract of an earlier release. Such a contract has no limits, and accepts only reports
    without an expiry.
    """
    guard: Address | None = None
    """The guard of a `GuardedRemoteDeliveries`. Such a contract accepts only reports that carry the definition hash."""


class Reports(EventContract[LoggedRemoteConsumerSet], Protocol):
    """Interface to the `Reports` contract on the source chain. Every method may raise `ChainError`."""

    @property
    def address(self) -> Address:
        """The address of the `Reports` contract."""
        ...

    async def get_consumer(
        self, workflow_id: WorkflowId, phase_index: PhaseIndex, chain_id: ChainId
    ) -> Consumer | None:
        """Return the consumer on `chain_id` that currently receives the phase's results, or None."""
        ...

    async def consumer_registration(
        self, workflow_id: WorkflowId, phase_index: PhaseIndex, chain_id: ChainId
    ) -> ConsumerRegistration:
        """Return the consumer's address and the time at which the consumer was set. The answer may be a few seconds
        old.
        """
        ...

    async def report_of(self, chain_id: ChainId, arguments: DeliveryArguments) -> Sequence[Any]:
        """Return the ABI-decoded cross-chain report of a result for the destination chain `chain_id`.

        Raises `RevertedError` if the contract has no report for the result.
        """
        ...


class RemoteDeliveries(Protocol):
    """Interface to the `RemoteDeliveries` contract on a destination chain.

    Every method may raise `ChainError`, whose detail includes the chain ID.
    """

    @property
    def chain_id(self) -> ChainId:
        """The ID of the destination chain."""
        ...

    @property
    def address(self) -> Address:
        """The address of the `RemoteDeliveries` contract."""
        ...

    async def read_config(self) -> RemoteDeliveriesConfig:
        """Return the contract's immutable configuration, which is cached after the first read."""
        ...

    async def latest_table_timestamp(self) -> ReferenceTimestamp:
        """Return the reference timestamp of the operator table that the contract currently verifies against.

        Raises `ChainError(TABLE_UNAVAILABLE)` if the destination chain has no table yet.
        """
        ...

    async def read_table(self, table: TableId) -> TableFacts | None:
        """Read a table from the verifier that the contract uses. This method is a `TableCheck`."""
        ...

    async def is_delivered(
        self,
        workflow_id: WorkflowId,
        phase_index: PhaseIndex,
        number: int,
        named: ConsumerRegistration | None = None,
    ) -> bool:
        """Return True if this phase's result was delivered for the execution with the given number.

        `named` optionally identifies the current consumer. With `named`, the result is False as long as the current
        consumer can still receive the result. Pass `named` only if the contract's configuration has `limits`, because
        older contracts do not support it.
        """
        ...

    async def prepare_delivery(
        self, execution_id: ExecutionId, report: bytes, certificate: bytes, sender: Address
    ) -> DeliverReport | DeliveryRefusal:
        """Simulate the delivery of a report, and return the call to send or the reason why it would fail.

        `certificate` must be encoded in the verifier contract's format.
        """
        ...


async def is_delivery_complete(
    reports: Reports, remote: RemoteDeliveries, workflow_id: WorkflowId, phase_index: PhaseIndex, number: int
) -> bool:
    """Return True if the result was delivered and the current consumer cannot receive it again. Raises `ChainError`."""
    if not await remote.is_delivered(workflow_id, phase_index, number):
        return False
    if (await remote.read_config()).limits is None:
        return True
    named = await reports.consumer_registration(workflow_id, phase_index, remote.chain_id)
    return await remote.is_delivered(workflow_id, phase_index, number, named)


def receiver_limits(limits: RemoteLimits | None) -> TableLimits:
    """Return what `RemoteDeliveries` requires of a table. Every build accepts only the latest."""
    min_stake, max_age_s = limits or (0, 0)
    return TableLimits(max_age_s=max_age_s, min_stake=min_stake, overlap_s=0)
