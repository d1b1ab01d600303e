"""The `Chain` interface through which the rest of the system accesses a blockchain, and its value types.

The interface does not guarantee that the head only advances (reorgs replace blocks), that two reads see the same block
(views include the time at which they were read), that a sent transaction is mined, or that an endpoint is honest.
Failures raise `ChainError` with a reason code, and contract reverts raise `RevertedError` with the custom error.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Protocol

from hourglass.certificate.phase_certificates import PhaseCertificate
from hourglass.chain.block import Block as Block
from hourglass.chain.encoding.view_batches import ViewCall
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.encoding.log_filters import Emitters, TopicFilter
from hourglass.workflow.execution.events import LoggedEvent
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    Address,
    Attempt,
    BasisPoints,
    BlockNumber,
    ChainId,
    ChainTime,
    Digest,
    ExecutionId,
    InputsHash,
    OperatorSetId,
    PhaseIndex,
    ReferenceTimestamp,
    TxHash,
    WorkflowId,
)
from hourglass.workflow.phases import PhaseType

if TYPE_CHECKING:
    from hourglass.certificate.certification import AnyTable
    from hourglass.chain.calls import Batch, Call, FeeQuote, Receipt, SubmitPhaseResult
    from hourglass.chain.encoding.call_batches import CallOutcome
    from hourglass.chain.endpoints.new_blocks import HeadNotifier
    from hourglass.chain.transactions.account import SigningAccount
    from hourglass.chain.transactions.plan import TransactionPlan
    from hourglass.workflow.handler.chain_reads import Transaction
    from hourglass.workflow.handler.simulation import Simulation


@dataclass(frozen=True, slots=True)
class PhaseView:
    """A phase's on-chain state, read in one call. It contains everything that an agent needs to validate a request."""

    as_of: ChainTime
    """Timestamp of the block at which the state was read."""
    execution_status: ExecutionStatus
    workflow_id: WorkflowId
    definition_hash: bytes
    phase_type: PhaseType
    status: PhaseStatus
    attempt: Attempt
    operator_set: OperatorSetId
    consensus_threshold: BasisPoints
    reference_timestamp: ReferenceTimestamp
    started_at: ChainTime
    deadline: ChainTime
    block: BlockNumber
    """Number of the block at which the state was read."""
    started_block: BlockNumber
    """The block in which the attempt started."""
    inputs_hash: InputsHash
    result: bytes
    """The phase's result. It is empty until the phase is COMPLETED. It is also empty if the contract stores only the
    result's hash. That applies above MAX_STORED_RESULT_BYTES, or above 32 bytes for a phase selected with
    `StoreHashesOnly`.
    """
    result_hash: bytes
    """keccak256 of the result; zero until COMPLETED."""
    aggregators: tuple[Address, ...]
    """The aggregators that may propose results, in the order in which they take turns. The contract sets the order."""


NO_TRANSACTION = TxHash(bytes(WORD_BYTES))


@dataclass(frozen=True, slots=True)
class ChainLog:
    """An undecoded event log of any contract."""

    block: BlockNumber
    emitter: Address
    topics: tuple[bytes, ...]
    data: bytes
    tx_hash: TxHash = field(default=NO_TRANSACTION, compare=False)
    log_index: int = field(default=0, compare=False)
    """The zero-based index of the log within its block."""
    block_hash: bytes = field(default=b"", compare=False, repr=False)
    """The hash of the log's block, or empty if it is unknown."""


@dataclass(frozen=True, slots=True)
class ExecutionView:
    """An execution's on-chain state."""

    as_of: ChainTime
    execution_id: ExecutionId
    workflow_id: WorkflowId
    initiator: Address
    status: ExecutionStatus
    started_at: ChainTime
    deadline: ChainTime | None
    """The last timestamp at which any phase accepts a result, or None if the execution has no overall deadline."""
    payload: bytes
    phase_count: int
    resolved: frozenset[PhaseIndex]
    """The phases that have ended and no longer block other phases."""


class EventContract[Logged](Protocol):
    """A contract whose events are followed, such as `Deliveries` or a `TaskMailbox`. Methods may raise ChainError."""

    async def events(self, first: BlockNumber, last: BlockNumber) -> tuple[Logged, ...]:
        """Return the contract's events from block `first` to block `last`, inclusive, in order."""
        ...

    async def events_in_block(self, block: Block) -> tuple[Logged, ...]:
        """Return the events in the block with this exact hash. Raises ChainError if the endpoint lacks the block."""
        ...


class EventSource[Logged](EventContract[Logged], Protocol):
    """A source of blocks and events for `watch`, such as a `Chain` or a TaskMailbox."""

    async def head(self) -> Block:
        """Return the head block."""
        ...

    async def block(self, number: BlockNumber) -> Block | None:
        """Return the block with this number, or None if the endpoint does not have it."""
        ...


class ChainState(Protocol):
    """The reads of `Chain` that handlers need. They work on a chain without a state machine."""

    async def head(self) -> Block:
        """Return the endpoint's head block."""
        ...

    async def block(self, number: BlockNumber) -> Block | None:
        """Return the block with this number, or None if it does not exist yet or is no longer available."""
        ...

    async def call_at_block(self, to: Address, data: bytes, block: Block) -> bytes:
        """Call a contract at exactly this block and return its return data, which is empty if there is no contract.

        Raises RevertedError, with the same text for every endpoint, if the call reverts. Raises ChainError if the
        endpoint lacks the block or has pruned its state.
        """
        ...

    async def balance_at(self, account: Address, block: Block) -> int:
        """Return the account's balance in wei at exactly this block. Raises the same errors as `call_at`."""
        ...

    async def logs_matching(
        self, emitter: Emitters, topics: TopicFilter, first: BlockNumber, last: BlockNumber
    ) -> tuple[ChainLog, ...]:
        """Return a contract's logs in an inclusive block range, in order. A topic of None matches any value."""
        ...

    async def call_batch(self, calls: Sequence[ViewCall], block: Block) -> list[CallOutcome | None]:
        """Return the outcomes of at least one leading call, as `call_at_block` would give them.

        None stands for a call that must be made with `call_at_block`.
        """
        ...

    async def simulate_at(self, request: Simulation, block: Block) -> list[CallOutcome | None]:
        """Make calls as `ChainSource.simulate` describes, at exactly this block. Never raises RevertedError."""
        ...

    async def nonce_at(self, account: Address, block: Block) -> int:
        """Return the account's nonce at exactly this block."""
        ...

    async def code_at(self, account: Address, block: Block) -> bytes:
        """Return the account's runtime code at exactly this block."""
        ...

    async def word_at(self, account: Address, slot: int, block: Block) -> bytes:
        """Return the value of a storage slot at exactly this block."""
        ...

    async def mined_transaction(self, tx_hash: TxHash) -> Transaction | None:
        """Return a transaction with its outcome, or None if the endpoint does not know it as mined."""
        ...


class Chain(ChainState, Protocol):
    """Access to one state machine on one chain. Every method has a timeout and may raise ChainError."""

    @property
    def chain_id(self) -> ChainId:
        """The chain ID, which is checked against the configuration at startup."""
        ...

    @property
    def state_machine(self) -> Address:
        """The address of the state machine contract."""
        ...

    @property
    def head_notifier(self) -> HeadNotifier | None:
        """The source of new-block notifications, or None if callers must poll."""
        ...

    def for_state_machine(self, state_machine: Address) -> Chain:
        """Return a reader for another state machine on the same chain."""
        ...

    async def agreed_head(self) -> Block:
        """Return the head block. With `chain.quorum`, no single endpoint chooses it, and the quorum has its state."""
        ...

    async def finalized_block_number(self) -> BlockNumber:
        """Return the number of the latest finalized block.

        Raises ChainError if the endpoint does not support that tag.
        """
        ...

    async def start_block(self) -> BlockNumber:
        """Return the block in which the state machine was initialized. The contract has no earlier events."""
        ...

    async def events(self, first: BlockNumber, last: BlockNumber) -> tuple[LoggedEvent, ...]:
        """Return the state machine's events from block `first` to block `last`, inclusive, in order."""
        ...

    async def execution_events(
        self, execution_id: ExecutionId, first: BlockNumber, last: BlockNumber
    ) -> tuple[LoggedEvent, ...]:
        """Return the events of one execution in a block range."""
        ...

    async def events_in_block(self, block: Block) -> tuple[LoggedEvent, ...]:
        """Return the state machine's events in the block with this exact hash, in order.

        Raises ChainError if the endpoint does not have the block. Prefer this method near the head, where `events`
        would silently return nothing for a block that the endpoint has not seen.
        """
        ...

    async def workflow(self, workflow_id: WorkflowId) -> RegisteredWorkflow | None:
        """Return a registered workflow with its phases, or None if the ID is unknown."""
        ...

    async def latest_workflow(self, creator: Address, name: str) -> RegisteredWorkflow | None:
        """Return the latest workflow version that this creator registered under this name, or None."""
        ...

    async def hash_only_phases(self, workflow_id: WorkflowId) -> frozenset[PhaseIndex] | None:
        """Return the phases selected with `StoreHashesOnly`, or an empty set for an unknown workflow.

        Returns None if the state machine is too old to support hash-only storage.
        """
        ...

    async def execution(self, execution_id: ExecutionId) -> ExecutionView | None:
        """Return an execution's state, or None if the ID is unknown."""
        ...

    async def phase(self, execution_id: ExecutionId, phase_index: PhaseIndex) -> PhaseView | None:
        """Return a phase's state, read in one call, or None if the execution or phase is unknown."""
        ...

    async def simulate_phases_after_results(
        self,
        execution_id: ExecutionId,
        certified: Sequence[PhaseCertificate],
        indices: Sequence[PhaseIndex],
        before: Sequence[PhaseIndex] = (),
    ) -> tuple[PhaseView, ...] | None:
        """Simulate submitting the `certified` results in order, and return the resulting state of the phases `indices`.

        The result first lists the states of the phases in `before`, read before any submission. A submission that
        reverts has no effect.

        Returns None if the state machine does not support speculative execution, or the endpoint does not support
        `eth_simulateV1`. Raises ChainError(UNKNOWN_EXECUTION) if the execution is unknown.
        """
        ...

    async def transaction_logs(self, tx_hash: TxHash) -> tuple[ChainLog, ...]:
        """Return all logs of a mined transaction in order, or an empty tuple if it is not mined."""
        ...

    async def call_views(self, calls: Sequence[ViewCall]) -> list[bytes | None]:
        """Call up to `MAX_VIEWS` cheap views at the latest block, in one request.

        Returns the first word of each result, or None if the view reverts, returns less, or needs over `VIEW_GAS`.
        """
        ...

    async def call_latest(self, to: Address, data: bytes) -> bytes:
        """Call a contract at the latest block, like `call_at`. With `chain.quorum`, no single endpoint chooses the
        block.
        """
        ...

    async def is_contract_approval_valid(
        self, digest: Digest, account: Address, signature: bytes, block: Block | None = None
    ) -> bool:
        """Return True if `TriggerConditions` accepts this contract account's ERC-1271 signature.

        The check runs at `block`, by default the latest. It always returns False with contracts older than 0.6.0, and
        raises the same errors as `call_at`.
        """
        ...

    async def schedule_start_block(self, account: Address, block: Block) -> BlockNumber | None:
        """Return the first block whose events the schedule accepts, according to the state at `block`.

        Returns None if the account is not an event schedule. Raises the same errors as `call_at`.
        """
        ...

    async def aggregators(self) -> tuple[Address, ...]:
        """Return the aggregators that may propose results, in the order in which the contract lists them."""
        ...

    async def operator_table(
        self, operator_set: OperatorSetId, reference_timestamp: ReferenceTimestamp
    ) -> AnyTable:
        """Return an operator table, verified against the certificate verifier. Raises ChainError(TABLE_*)."""
        ...

    async def stored_non_signers(
        self, operator_set: OperatorSetId, timestamp: ReferenceTimestamp, indices: Collection[int]
    ) -> frozenset[int]:
        """Return those of the operator `indices` that the BN254 verifier has already stored for this table.

        The verifier stores an operator the first time that a certificate lists it as a non-signer. Later certificates
        need no Merkle proof for that operator.
        """
        ...

    async def is_own_verifier(self, verifier: Address) -> bool:
        """Return True if a verifier keeps an AVS's own tables. Such a verifier stores no non-signers."""
        ...

    async def check_chain_id(self) -> None:
        """Raise ChainError(WRONG_CHAIN) if the endpoint no longer serves the configured chain."""
        ...

    def clock(self) -> float:
        """Return the local time as a Unix timestamp. The in-memory fake returns its simulated time."""
        ...

    async def check_lag(self, newest: Block, now: float) -> None:
        """Raise ChainError(ENDPOINT_LAGS) if the endpoint's head block `newest` is too old at the Unix time `now`."""
        ...

    def recent_block(self, max_age_s: float) -> Block | None:
        """Return a block of at most this age that a recent read has returned, or None. It sends no request."""
        ...

    async def balance(self, account: Address) -> int:
        """Return the account's balance in wei."""
        ...

    async def next_nonce(self, address: Address) -> int:
        """Return the account's next nonce, counting pending transactions."""
        ...

    async def mined_nonce(self, address: Address) -> int:
        """Return the account's next nonce, counting only mined transactions."""
        ...

    async def fees(self) -> FeeQuote:
        """Return the base fee and priority fee for the next block."""
        ...

    async def new_storage_slot_gas(self) -> int:
        """Return the gas cost of writing a new storage slot, or the standard cost if the endpoint cannot report it."""
        ...

    async def estimate_gas(self, call: Call, sender: Address, after_pool: bool = False) -> int:
        """Estimate the gas for a call at the latest block, or after pending transactions if `after_pool` is set.

        With `after_pool`, the gas of a call that is not single-use also suffices before those transactions. Raises
        RevertedError if the call would revert.
        """
        ...

    async def build_batch(self, calls: Sequence[SubmitPhaseResult], sender: Address) -> Batch | None:
        """Build a batch from the calls that would succeed together in one transaction.

        If any call is contested, the calls are simulated after pending transactions. Returns None if fewer than two
        calls would succeed, or if the state machine or the endpoint does not support batching.
        """
        ...

    async def send(self, call: Call, plan: TransactionPlan, account: SigningAccount) -> TxHash:
        """Sign and broadcast one transaction, and return its hash. The transaction may never be mined.

        If a remote signer fails, nothing is sent and a ChainError with the signer's reason code is raised.
        """
        ...

    async def calldata_of(self, tx_hash: TxHash) -> bytes | None:
        """Return a transaction's calldata, or None if the endpoint does not have the transaction."""
        ...

    async def receipt(self, tx_hash: TxHash) -> Receipt | None:
        """Return a transaction's receipt, or None if the transaction is not mined."""
        ...
