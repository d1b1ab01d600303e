"""State of the fake contracts, and read-only checks of operator tables and certificates. No I/O.

Each block has one immutable state value, so a reorg simply restores an earlier value. Reverts carry the real contracts'
error names and fields.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from hourglass.bls.curve import Backend
from hourglass.bls.signatures import default_backend
from hourglass.certificate.certificates import Certificate
from hourglass.certificate.certification import AnyCertificate, AnyTable, verify_certificate_for_curve
from hourglass.certificate.stake_tally import FULL_BASIS_POINTS
from hourglass.certificate.stream_proofs import StreamSource
from hourglass.certificate.table_rule import table_lifetime
from hourglass.chain.reverts.contract_errors import reason_for_contract_error
from hourglass.chain.tasks.open_tasks import TaskCreated, TaskVerified
from hourglass.chain.tasks.values import TaskHash, TaskStatus
from hourglass.errors import PointError, RefusedError, RevertedError
from hourglass.testing.fakes.chain.at_cost.state import VaultState
from hourglass.testing.fakes.chain.consumers import ReportedResult
from hourglass.testing.fakes.chain.cover_state import CoverState
from hourglass.testing.fakes.chain.fee_state import FeeState
from hourglass.testing.fakes.chain.schedule_state import StoredRenewalAccount, StoredSchedule
from hourglass.testing.fakes.chain.verifier_state import VerifierState
from hourglass.workflow.definition import Consumer, PhaseDefinition, RegisteredWorkflow
from hourglass.workflow.execution.state import ExecutionState
from hourglass.workflow.identifiers import (
    Address,
    BasisPoints,
    BlockNumber,
    ChainId,
    ChainTime,
    CurveType,
    ExecutionId,
    MessageHash,
    OperatorSetId,
    PhaseIndex,
    ReferenceTimestamp,
    StakeWeight,
    WorkflowId,
)


@dataclass(frozen=True, slots=True)
class StateMachineSettings:
    """The state machine's address, and its settings from `initialize`, which never change."""

    chain_id: ChainId
    state_machine: Address
    avs: Address
    admin: Address
    backend: Backend = field(default_factory=default_backend, compare=False)


@dataclass(frozen=True, slots=True)
class ExecutionPeriod:
    """An execution's start time and overall deadline. The deadline is None if the workflow has no timeout."""

    started_at: ChainTime
    deadline: ChainTime | None


@dataclass(frozen=True, slots=True)
class AttemptStart:
    """Time and block of the start of a phase's latest attempt."""

    at: ChainTime
    block: BlockNumber


@dataclass(frozen=True, slots=True)
class StoredTask:
    """A stored TaskMailbox task, with the blocks in which the task was created and verified."""

    created: TaskCreated
    created_in: BlockNumber
    created_at: ChainTime
    threshold: BasisPoints | None
    verified: TaskVerified | None = None
    verified_in: BlockNumber = BlockNumber(-1)

    def status_at(self, now: ChainTime) -> TaskStatus:
        """Return the task's status at the given time. An unverified task expires once its deadline has passed."""
        if self.verified is not None:
            return TaskStatus.VERIFIED
        return TaskStatus.EXPIRED if now > self.created.deadline else TaskStatus.CREATED


@dataclass(frozen=True, slots=True)
class StoredForwarder:
    """A forwarder on the source chain, together with its trust policy."""

    source: StreamSource
    threshold: BasisPoints
    definitions: frozenset[bytes]
    """The definition hashes that the policy trusts."""
    acted_in_block: BlockNumber
    max_age_s: int
    allowed: tuple[tuple[Address, bytes], ...] | None = None
    """The target and the calldata's prefix of each allowed call. None allows every call."""
    is_funded: bool = True
    """True if the creator's gas deposit covers the forwarder."""


@dataclass(frozen=True, slots=True)
class ContractState:
    """The state of all contracts after one block."""

    aggregators: tuple[Address, ...]
    creators: frozenset[Address]
    pausers: frozenset[Address]
    trigger_sources: frozenset[Address]
    """The accounts that may trigger phases of any workflow. A workflow may authorize additional accounts."""
    paused: bool = False
    bn254_end: ChainTime = ChainTime(0)
    """The last timestamp at which BN254 keys are accepted. 0 means that they are always accepted."""
    max_table_age_s: int = 0
    """The age in seconds at which operator tables expire. 0 means that they never expire, as on all local networks."""
    workflows: Mapping[WorkflowId, RegisteredWorkflow] = field(default_factory=dict)
    hash_only: Mapping[WorkflowId, frozenset[PhaseIndex]] = field(default_factory=dict)
    """The phases that store only a hash for any result longer than 32 bytes."""
    versions: Mapping[tuple[Address, str], int] = field(default_factory=dict)
    executions: Mapping[ExecutionId, ExecutionState] = field(default_factory=dict)
    execution_periods: Mapping[ExecutionId, ExecutionPeriod] = field(default_factory=dict)
    attempt_starts: Mapping[tuple[ExecutionId, PhaseIndex], AttemptStart] = field(default_factory=dict)
    tables: Mapping[OperatorSetId, tuple[AnyTable, ...]] = field(default_factory=dict)
    """The operator tables of each operator set, oldest first. New phases use the latest table. The maximum age that is
    set in the latest table also applies to the older tables.
    """
    tasks: Mapping[TaskHash, StoredTask] = field(default_factory=dict)
    """The mailbox's tasks, in the order of their creation."""
    consumers: Mapping[tuple[WorkflowId, PhaseIndex], Consumer | None] = field(default_factory=dict)
    """The consumer of each phase's results."""
    consumer_set_at: Mapping[tuple[WorkflowId, PhaseIndex], ChainTime] = field(default_factory=dict)
    """The time at which each phase's current consumer address was registered."""
    delivered: frozenset[tuple[WorkflowId, PhaseIndex, int]] = frozenset()
    """The delivered results, as (workflow ID, phase index, execution number)."""
    processed_results: Mapping[Address, tuple[ReportedResult, ...]] = field(default_factory=dict)
    """The results that each consumer has processed, in order."""
    served_needs: Mapping[tuple[Address, bytes], AttemptStart] = field(default_factory=dict)
    """The time and block of the latest action for each need of each `ResultForwarder`."""
    schedules: Mapping[Address, StoredSchedule] = field(default_factory=dict)
    """The schedules by address, in order of creation."""
    cover: CoverState = field(default_factory=CoverState)
    starters: frozenset[tuple[Address, Address]] = frozenset()
    """Pairs of a creator and an account that the creator trusts to start executions."""
    fees: FeeState = field(default_factory=FeeState)
    at_cost: VaultState = field(default_factory=VaultState)
    own_verifier: VerifierState = field(default_factory=VerifierState)
    renewal_accounts: Mapping[Address, StoredRenewalAccount] = field(default_factory=dict)
    forwarders: Mapping[Address, StoredForwarder] = field(default_factory=dict)
    models: Mapping[Address, ContractModel] = field(default_factory=dict)
    """Further contracts that a simulation has deployed."""

    def starts_for(self, creator: Address, account: Address) -> bool:
        """Return True if the account is the creator, or a starter that the creator trusts."""
        return account == creator or (creator, account) in self.starters

    def phases_of(self, execution_id: ExecutionId) -> Sequence[PhaseDefinition]:
        """Return the phases of an execution's workflow, or none if the execution is unknown."""
        execution = self.executions.get(execution_id)
        return () if execution is None else self.workflows[execution.workflow_id].definition.phases

    def reported_result(
        self, execution_id: ExecutionId, number: int, index: PhaseIndex, result: bytes
    ) -> ReportedResult:
        """Return what a consumer receives with a phase's result. `number` and `result` are not verified."""
        execution = self.executions[execution_id]
        workflow = self.workflows[execution.workflow_id]
        return ReportedResult(
            execution_id,
            number,
            execution.workflow_id,
            workflow.creator,
            workflow.definition.name,
            workflow.version,
            execution.initiator,
            self.execution_periods[execution_id].started_at,
            index,
            self.attempt_starts[execution_id, index].at,
            execution.payload,
            result,
        )

    def table(self, operator_set: OperatorSetId, timestamp: ReferenceTimestamp) -> AnyTable | None:
        """Return an operator set's table at a reference timestamp, or None."""
        tables = self.tables.get(operator_set, ())
        return next((table for table in tables if table.reference_timestamp == timestamp), None)


class ContractModel(Protocol):
    """An immutable model of a contract and its storage. It raises RevertedError where the contract reverts."""

    def view(self, data: bytes, now: ChainTime) -> bytes:
        """Return the result of a read."""
        ...

    def transact(
        self, state: ContractState, data: bytes, sender: Address, now: ChainTime, gas_price_wei: int
    ) -> Mapping[Address, ContractModel]:
        """Return the models that a transaction changes."""
        ...


def revert_error(name: str, *fields: object) -> RevertedError:
    """Build the RevertedError for a Solidity custom error with the given fields."""
    formatted = ", ".join(_format_field(value) for value in fields)
    return RevertedError(reason_for_contract_error(name, fields), name, f"{name}({formatted})")


# ── Tables ────────────────────────────────────────────────────────────────────────────────────────────


def table_for_new_attempt(
    state: ContractState, operator_set: OperatorSetId, required_stake: int, now: ChainTime
) -> AnyTable:
    """Return the operator table for a phase that starts now.

    Raises RevertedError if the table is missing, has too little stake, or uses BN254 keys after their end date.
    """
    tables = state.tables.get(operator_set, ())
    if not tables or tables[-1].curve is CurveType.BN254:
        require_bn254_enabled(state, now)
    return latest_table(state, operator_set, required_stake)


def latest_table(state: ContractState, operator_set: OperatorSetId, required_stake: int) -> AnyTable:
    """Return an operator set's latest table. Raises RevertedError if the table is missing or has too little stake."""
    tables = state.tables.get(operator_set, ())
    if not tables:
        raise revert_error("TableMissing", operator_set.avs, operator_set.number)
    total = tables[-1].total_weights[0]
    if total < max(required_stake, 1):
        raise revert_error("RequiredStakeNotMet", required_stake, total)
    return tables[-1]


def require_bn254_enabled(state: ContractState, now: ChainTime) -> None:
    """Raises RevertedError if BN254 keys are no longer accepted."""
    if 0 < state.bn254_end < now:
        raise revert_error("Bn254Ended", state.bn254_end, now)


def require_fresh_table(state: ContractState, table: AnyTable, deadline: ChainTime) -> None:
    """Raises RevertedError if the table goes stale before the deadline."""
    lifetime_s = table_lifetime(table.max_staleness_s, state.max_table_age_s)
    fresh_until = table.reference_timestamp + lifetime_s
    if lifetime_s and deadline > fresh_until:
        raise revert_error("TableStale", deadline, fresh_until)


# ── Certificates ──────────────────────────────────────────────────────────────────────────────────────


def require_certificate_matches(
    certificate: AnyCertificate, pinned: ReferenceTimestamp, expected: MessageHash
) -> None:
    """Raise RevertedError unless the certificate has the expected reference timestamp and message hash."""
    if certificate.reference_timestamp != pinned:
        raise revert_error("InvalidReferenceTimestamp", pinned, certificate.reference_timestamp)
    if certificate.message_hash != expected:
        raise revert_error("InvalidMessageHash", expected, certificate.message_hash)


def require_signers(certificate: AnyCertificate) -> None:
    """Raises RevertedError for a certificate without signers."""
    if not isinstance(certificate, Certificate):
        if not certificate.signatures:
            raise revert_error("EmptyCertificate")
        return
    if certificate.signature.is_identity or certificate.apk.is_identity:
        raise revert_error("EmptyCertificate")
    try:
        certificate.signature.check()
    except PointError as error:
        raise revert_error("InvalidPoint", certificate.signature.x, certificate.signature.y) from error


def verified_weights(
    state: ContractState,
    operator_set: OperatorSetId,
    certificate: AnyCertificate,
    now: ChainTime,
    backend: Backend,
) -> tuple[Sequence[StakeWeight], Sequence[StakeWeight]]:
    """Return the signed and total stake weights, as the certificate verifier does.

    Raises RevertedError where the real verifier would revert.
    """
    table = state.table(operator_set, certificate.reference_timestamp)
    if table is None:
        raise revert_error("ReferenceTimestampDoesNotExist")
    staleness = state.tables[operator_set][-1].max_staleness_s
    if staleness and now > table.reference_timestamp + staleness:
        raise revert_error("CertificateStale")
    try:
        if isinstance(certificate, Certificate):
            certificate.apk.check(backend)
        return verify_certificate_for_curve(certificate, table, backend), table.total_weights
    except PointError as error:
        raise revert_error("VerificationFailed") from error
    except RefusedError as error:
        raise revert_error(error.detail) from error


def require_quorum(
    signed: Sequence[StakeWeight], total: Sequence[StakeWeight], threshold: BasisPoints
) -> None:
    """Raise RevertedError unless the signers form a quorum.

    An operator can have several kinds of stake weight. The signers must reach the threshold in every kind. Their weight
    in the first kind must also be above zero.
    """
    if signed[0] == 0:
        raise revert_error("NoStakeSigned")
    for column, (signed_weight, total_weight) in enumerate(zip(signed, total, strict=True)):
        if signed_weight * FULL_BASIS_POINTS < threshold * total_weight:
            raise revert_error("ThresholdNotMet", column, signed_weight, total_weight, threshold)


def _format_field(value: object) -> str:
    match value:
        case Address():
            return str(value)
        case bytes():
            return "0x" + value.hex()
        case bool() | int():
            return str(int(value))
        case _:
            return str(value)
