"""The chain as the rest of the system sees it.

What is *not* promised: that the head only grows (a reorg replaces blocks), that two reads see the same block
(each answer says as of when it holds), that a sent transaction is ever mined, or that an endpoint tells the
truth. Errors are `ChainError` with a reason; a contract's refusal is `RevertedError` with its custom error.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Protocol

from hourglass.certificate.phase_certificates import PhaseCertificate
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.events import LoggedEvent
from hourglass.workflow.execution import ExecutionStatus, PhaseStatus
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
    from hourglass.chain.calls import Batch, Call, FeeQuote, Receipt, SigningAccount, SubmitPhaseResult
    from hourglass.chain.endpoints.new_blocks import Heads
    from hourglass.chain.transactions.plan import TransactionPlan


@dataclass(frozen=True, slots=True)
class Block:
    """The fields of a block's header that are used here."""

    number: BlockNumber
    hash: bytes
    parent_hash: bytes
    timestamp: ChainTime
    log_bloom: int = field(default=0, compare=False, repr=False)
    """The filter of the block's events; 0 if it is not known."""


@dataclass(frozen=True, slots=True)
class PhaseView:
    """A phase as the contract holds it, with everything that an agent needs to judge a request, read in one call."""

    as_of: ChainTime
    """Timestamp of the block that answered."""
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
    """The block that answered."""
    started_block: BlockNumber
    """The block in which the attempt started."""
    inputs_hash: InputsHash
    result: bytes
    """Empty until COMPLETED, and where only the hash is stored: beyond MAX_STORED_RESULT_BYTES, or beyond 32 bytes
    in a phase that `StoreHashesOnly` named."""
    result_hash: bytes
    """keccak256 of the result; zero until COMPLETED."""
    aggregators: tuple[Address, ...]
    """The aggregators that may propose, in their order of submission, as the contract lists them."""


NO_TRANSACTION = TxHash(bytes(WORD_BYTES))


@dataclass(frozen=True, slots=True)
class ChainLog:
    """One event of any contract."""

    block: BlockNumber
    emitter: Address
    topics: tuple[bytes, ...]
    data: bytes
    tx_hash: TxHash = field(default=NO_TRANSACTION, compare=False)
    log_index: int = field(default=0, compare=False)
    """Its index among the events of its block, from 0."""


@dataclass(frozen=True, slots=True)
class ExecutionView:
    """One execution as the contract holds it."""

    as_of: ChainTime
    execution_id: ExecutionId
    workflow_id: WorkflowId
    initiator: Address
    status: ExecutionStatus
    started_at: ChainTime
    deadline: ChainTime | None
    """The last second at which any phase takes a result; None: no overall deadline."""
    payload: bytes
    phase_count: int
    resolved: frozenset[PhaseIndex]
    """Phases that have ended, so that nothing waits for them."""


class Chain(Protocol):
    """One state machine on one chain. Every method may raise ChainError; each has its own time limit."""

    @property
    def chain_id(self) -> ChainId:
        """The chain's own id, compared with the configuration at the start."""
        ...

    @property
    def state_machine(self) -> Address:
        """The contract's address."""
        ...

    @property
    def heads(self) -> "Heads | None":
        """Announcements of new blocks; None: poll instead."""
        ...

    def beside(self, state_machine: Address) -> "Chain":
        """A reader for another state machine on the same chain."""
        ...

    async def head(self) -> Block:
        """The endpoint's newest block."""
        ...

    async def block(self, number: BlockNumber) -> Block | None:
        """None if the chain does not have the block (yet, or any more)."""
        ...

    async def finalized(self) -> BlockNumber:
        """The number of the latest finalized block. Raises ChainError if the endpoint does not know that tag."""
        ...

    async def start_block(self) -> BlockNumber:
        """The block in which the state machine was initialised, which precedes all its events."""
        ...

    async def events(self, first: BlockNumber, last: BlockNumber) -> tuple[LoggedEvent, ...]:
        """The state machine's events in these blocks, both included, in order."""
        ...

    async def events_about(
        self, execution_id: ExecutionId, first: BlockNumber, last: BlockNumber
    ) -> tuple[LoggedEvent, ...]:
        """The events about one execution."""
        ...

    async def events_of(self, block: Block) -> tuple[LoggedEvent, ...]:
        """The state machine's events in exactly this block, by its hash, in order.

        Raises ChainError if the endpoint does not have this block (any more, or yet). `events` returns nothing for a
        block that an endpoint has not seen, and would silently skip events near the head.
        """
        ...

    async def workflow(self, workflow_id: WorkflowId) -> RegisteredWorkflow | None:
        """A registered workflow with its phases; None for an unknown id."""
        ...

    async def latest_workflow(self, creator: Address, name: str) -> RegisteredWorkflow | None:
        """The newest version that this creator registered under this name."""
        ...

    async def hash_only_phases(self, workflow_id: WorkflowId) -> frozenset[PhaseIndex] | None:
        """The phases that `StoreHashesOnly` named; empty for an unknown workflow.

        None if the state machine is of an older release without this function.
        """
        ...

    async def execution(self, execution_id: ExecutionId) -> ExecutionView | None:
        """None for an unknown id."""
        ...

    async def phase(self, execution_id: ExecutionId, phase_index: PhaseIndex) -> PhaseView | None:
        """Read in one call; None for an unknown execution or phase."""
        ...

    async def phases_after(
        self,
        execution_id: ExecutionId,
        certified: Sequence[PhaseCertificate],
        indices: Sequence[PhaseIndex],
        before: Sequence[PhaseIndex] = (),
    ) -> tuple[PhaseView, ...] | None:
        """These phases as they would stand if the results were submitted now, in this order.

        The phases in `before` come first in the answer, as they stand in the same block before the submissions.

        What the contract would refuse changes nothing. None if the state machine takes no phase ahead of its start, or
        the endpoint can't simulate (eth_simulateV1). Raises ChainError(UNKNOWN_EXECUTION).
        """
        ...

    async def logs_matching(
        self, emitter: Address, topics: tuple[bytes | None, ...], first: BlockNumber, last: BlockNumber
    ) -> tuple[ChainLog, ...]:
        """Any contract's events in these blocks, both included, in order; a None topic matches any. For CHAIN_EVENT
        conditions."""
        ...

    async def logs_of(self, tx_hash: TxHash) -> tuple[ChainLog, ...]:
        """All events of a mined transaction, in order; empty for any other."""
        ...

    async def call_latest(self, to: Address, data: bytes) -> bytes:
        """Like `call_at`, at the latest block. With `chain.quorum`, no single endpoint chooses that block."""
        ...

    async def call_at(self, to: Address, data: bytes, block: Block) -> bytes:
        """Any contract's answer as of exactly this block; empty if there is no contract.

        Raises RevertedError if it refuses, with the same text for every endpoint. Raises ChainError also if the
        endpoint lacks the block, or has discarded its state.
        """
        ...

    async def accepts_approval(
        self, digest: Digest, account: Address, signature: bytes, block: Block | None = None
    ) -> bool:
        """Return True if `TriggerConditions` counts this contract account's approval (ERC-1271) as of this block, by
        default the latest. Always False with contracts before 0.6.0. Raises ChainError as `call_at`."""
        ...

    async def schedule_since(self, account: Address, block: Block) -> BlockNumber | None:
        """The block from which on this schedule counts events, as of exactly this block.

        None if the account is not a schedule for events. Raises ChainError as `call_at`.
        """
        ...

    async def balance_at(self, account: Address, block: Block) -> int:
        """The account's ether as of exactly this block, in wei. Raises ChainError as `call_at`."""
        ...

    async def aggregators(self) -> tuple[Address, ...]:
        """The aggregators that may propose, in their base order of submission, as the contract lists them."""
        ...

    async def operator_table(
        self, operator_set: OperatorSetId, reference_timestamp: ReferenceTimestamp
    ) -> "AnyTable":
        """The table, checked against the root that the verifier holds. Raises ChainError(TABLE_*)."""
        ...

    async def stored_non_signers(
        self, operator_set: OperatorSetId, timestamp: ReferenceTimestamp, indices: Collection[int]
    ) -> frozenset[int]:
        """Those of these operators whom the BN254 verifier has stored under this table.

        No certificate has to prove them again.
        """
        ...

    async def check_id(self) -> None:
        """Raises ChainError(WRONG_CHAIN) if the endpoint serves another chain by now."""
        ...

    def clock(self) -> float:
        """This machine's clock, in seconds since 1970. A chain in memory has a time of its own."""
        ...

    async def check_lag(self, newest: Block, now: float) -> None:
        """Raises ChainError(ENDPOINT_LAGS) if this block, its newest, should not be its newest any more. `now`: in
        seconds since 1970."""
        ...

    async def balance(self, account: Address) -> int:
        """The account's ether, in wei."""
        ...

    async def next_nonce(self, address: Address) -> int:
        """The nonce after this account's last transaction in the pending state."""
        ...

    async def mined_nonce(self, address: Address) -> int:
        """The nonce after this account's last mined transaction."""
        ...

    async def fees(self) -> "FeeQuote":
        """Fees of the next block."""
        ...

    async def new_slot_gas(self) -> int:
        """Gas for storing a word in a new slot; the usual price if the endpoint does not report it."""
        ...

    async def estimate_gas(self, call: "Call", sender: Address, after_pool: bool = False) -> int:
        """Gas that the call needs now, or after the endpoint's pending transactions.

        Raises RevertedError if the contract would refuse it.
        """
        ...

    async def batch(self, calls: "Sequence[SubmitPhaseResult]", sender: Address) -> "Batch | None":
        """Those calls that would succeed in one transaction, after the pending ones if any is contested.

        None if fewer than two would, or if the state machine or the endpoint does not support it.
        """
        ...

    async def send(self, call: "Call", plan: "TransactionPlan", account: "SigningAccount") -> TxHash:
        """Sign and submit one transaction. It may still never be mined.

        A remote signer's SignerError is raised as ChainError with its reason; then nothing was sent.
        """
        ...

    async def receipt(self, tx_hash: TxHash) -> "Receipt | None":
        """None until it is mined, which may never happen."""
        ...
