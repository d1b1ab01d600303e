"""An in-memory fake of the chain client. It acts as an RPC endpoint for a `Ledger`, and passes the same tests as the
real client.

Several endpoints can share one ledger. Each endpoint can lag or fail independently, to simulate a node with a bad
connection. Third-party contracts have only the events that a test adds to the ledger.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from copy import copy
from dataclasses import dataclass
from operator import attrgetter
from typing import Any

from hourglass.certificate.certification import AnyTable
from hourglass.certificate.phase_certificates import PhaseCertificate
from hourglass.certificate.table_rule import TableFacts, TableLimits
from hourglass.chain.calls import Batch, Call, FeeQuote, Receipt, SubmitPhaseResult
from hourglass.chain.encoding.calldata import call_target, encode_calldata
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.chain.encoding.view_batches import ViewCall
from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS
from hourglass.chain.port import Block, ChainLog, ExecutionView, PhaseView
from hourglass.chain.quorum_limits import REFRESH_INTERVAL_S
from hourglass.chain.tables.acceptance import TableId
from hourglass.chain.transactions.account import SigningAccount
from hourglass.chain.transactions.plan import TransactionPlan
from hourglass.chain.transactions.storage_costs import STANDARD_SLOT_GAS
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.testing.contract_answers import StubContract
from hourglass.testing.fakes.chain.at_cost.calls import read_vault
from hourglass.testing.fakes.chain.at_cost.state import AT_COST_VAULT
from hourglass.testing.fakes.chain.calls import is_valid_erc1271_signature
from hourglass.testing.fakes.chain.consumers import MemoryContract
from hourglass.testing.fakes.chain.delivery_rules import DELIVERIES, read_result_forwarder
from hourglass.testing.fakes.chain.fee_rules import installed_vault
from hourglass.testing.fakes.chain.forwarder_rules import read_forwarder, read_gas_deposits
from hourglass.testing.fakes.chain.handover_rules import read_verifier
from hourglass.testing.fakes.chain.ledger import ECDSA_VERIFIER, GAS_USED, Ledger, MinedBlock
from hourglass.testing.fakes.chain.logs import raw_delivery_log, raw_log
from hourglass.testing.fakes.chain.mock_state import MockStateReads
from hourglass.testing.fakes.chain.report_rules import REPORTS, call_report_of
from hourglass.testing.fakes.chain.rules import AttemptStart, ContractState
from hourglass.testing.fakes.chain.schedule_state import EventScheduleState
from hourglass.testing.fakes.chain.transitions import CallState
from hourglass.testing.fakes.chain.verifier_state import OWN_VERIFIER
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.encoding.log_filters import Emitters, TopicFilter, alternatives, matches_topics
from hourglass.workflow.execution.events import LoggedEvent
from hourglass.workflow.execution.state import ExecutionState, PhaseStatus, status_at
from hourglass.workflow.handler.chain_reads import ContractError, Transaction
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    Address,
    Attempt,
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
from hourglass.workflow.limits import MAX_STORED_RESULT_BYTES

PRIORITY_FEE_WEI = 10**9
START_BLOCK = BlockNumber(0)
FINALITY_BLOCKS = 64
"""Number of blocks after which a block is final: two epochs, as on anvil."""

RequestHook = Callable[[str], Awaitable[None]]
"""A fault-injection hook, called with the method name before each request. The hook may sleep or raise ChainError."""


async def _noop_request_hook(_method: str) -> None:
    """Do nothing. This is the default request hook, for an endpoint without faults."""


@dataclass(slots=True)
class MemoryChain(MockStateReads):
    """A fake RPC endpoint for a `Ledger`. `lag` is the number of latest blocks that the endpoint does not see yet."""

    ledger: Ledger
    before: RequestHook = _noop_request_hook
    lag: int = 0

    @property
    def chain_id(self) -> ChainId:
        """The ledger's chain ID."""
        return self.ledger.home.chain_id

    @property
    def state_machine(self) -> Address:
        """The address of the ledger's state machine."""
        return self.ledger.home.state_machine

    @property
    def machine(self) -> Contract:
        """The state machine's ABI."""
        return load_contract("WorkflowStateMachine")

    @property
    def mock_contracts(self) -> Mapping[Address, MemoryContract]:
        """The ledger's mock contracts."""
        return self.ledger.contracts

    @property
    def head_notifier(self) -> None:
        """Always None. The fake does not push new blocks, so nodes must poll for them."""

    # ── Blocks and events ─────────────────────────────────────────────────────────────────────────────

    async def head(self) -> Block:
        """Return the latest block that this endpoint sees."""
        await self.before("head")
        return self._visible_head.header

    async def visible_head_with_state(self) -> MinedBlock:
        """Return the visible head block together with the contract state, for use by the other contract fakes."""
        mined = self.ledger.get_block((await self.head()).number)
        assert mined is not None
        return mined

    @property
    def visible_state(self) -> ContractState:
        """The contract state that this endpoint sees. Reading it is not a request, so it cannot fail or stall."""
        return self._visible_head.state

    async def check_chain_id(self) -> None:
        """Do nothing, since the fake's chain ID cannot mismatch."""

    def clock(self) -> float:
        """Return the head block's timestamp. The fake's clock advances only when a block is mined."""
        return float(self.ledger.head.timestamp)

    async def check_lag(self, newest: Block, now: float) -> None:
        """Do nothing, since the ledger's clock is unrelated to wall-clock time."""

    def recent_block(self, max_age_s: float) -> Block | None:
        """Return None, since no block's age can be judged by the wall clock."""
        return None

    async def block(self, number: BlockNumber) -> Block | None:
        """Return a block header by number, or None if this endpoint does not see the block."""
        await self.before("block")
        visible = self._visible_block(number)
        return None if visible is None else visible.header

    async def agreed_head(self) -> Block:
        """Return the visible head, because the fake is one endpoint."""
        return await self.head()

    async def finalized_block_number(self) -> BlockNumber:
        """The block `FINALITY_BLOCKS` below the visible head, or genesis."""
        await self.before("finalized")
        return BlockNumber(max(0, self._visible_head.header.number - FINALITY_BLOCKS))

    async def start_block(self) -> BlockNumber:
        """Return block 0, since the fake's contracts exist from genesis."""
        await self.before("start_block")
        return START_BLOCK

    async def events(self, first: BlockNumber, last: BlockNumber) -> tuple[LoggedEvent, ...]:
        """Return the state machine's events in an inclusive block range."""
        await self.before("events")
        return tuple(event for block in self._visible_blocks(first, last) for event in block.events)

    async def execution_events(
        self, execution_id: ExecutionId, first: BlockNumber, last: BlockNumber
    ) -> tuple[LoggedEvent, ...]:
        """Return one execution's events in an inclusive block range."""
        events = await self.events(first, last)
        return tuple(
            logged for logged in events if getattr(logged.event, "execution_id", None) == execution_id
        )

    async def events_in_block(self, block: Block) -> tuple[LoggedEvent, ...]:
        """Return the events of the block with this hash. Raises ChainError if the endpoint does not see the block."""
        await self.before("events_of")
        return self._require_block(block).events

    # ── The contracts ─────────────────────────────────────────────────────────────────────────────────

    async def workflow(self, workflow_id: WorkflowId) -> RegisteredWorkflow | None:
        """Return a registered workflow, or None if the ID is unknown."""
        await self.before("workflow")
        return self._visible_head.state.workflows.get(workflow_id)

    async def latest_workflow(self, creator: Address, name: str) -> RegisteredWorkflow | None:
        """Return the latest version of a creator's workflow, or None if there is none."""
        await self.before("latest_workflow")
        versions = [
            workflow
            for workflow in self._visible_head.state.workflows.values()
            if (workflow.creator, workflow.definition.name) == (creator, name)
        ]
        return max(versions, key=lambda workflow: workflow.version, default=None)

    async def hash_only_phases(self, workflow_id: WorkflowId) -> frozenset[PhaseIndex] | None:
        """Return the phases for which the creator chose to store only result hashes."""
        await self.before("hash_only_phases")
        return self._visible_head.state.hash_only.get(workflow_id, frozenset())

    async def execution(self, execution_id: ExecutionId) -> ExecutionView | None:
        """Return an execution's state, or None if the ID is unknown."""
        await self.before("execution")
        mined_block = self._visible_head
        state = mined_block.state.executions.get(execution_id)
        if state is None:
            return None
        span = mined_block.state.execution_periods[execution_id]
        phases = len(mined_block.state.workflows[state.workflow_id].definition.phases)
        return ExecutionView(
            as_of=mined_block.header.timestamp,
            execution_id=execution_id,
            workflow_id=state.workflow_id,
            initiator=state.initiator,
            status=state.status,
            started_at=span.started_at,
            deadline=span.deadline,
            payload=state.payload,
            phase_count=phases,
            resolved=frozenset(filter(state.is_resolved, map(PhaseIndex, range(phases)))),
        )

    async def phase(self, execution_id: ExecutionId, phase_index: PhaseIndex) -> PhaseView | None:
        """Return a phase's state, or None if the execution or the phase is unknown."""
        await self.before("phase")
        mined_block = self._visible_head
        execution = mined_block.state.executions.get(execution_id)
        if execution is None:
            return None
        workflow = mined_block.state.workflows[execution.workflow_id]
        if not 0 <= phase_index < len(workflow.definition.phases):
            return None
        return _phase_view(mined_block, execution, workflow, phase_index)

    async def simulate_phases_after_results(
        self,
        execution_id: ExecutionId,
        certified: Sequence[PhaseCertificate],
        indices: Sequence[PhaseIndex],
        before: Sequence[PhaseIndex] = (),
    ) -> tuple[PhaseView, ...] | None:
        """Simulate the submission of certified results, and return the states of selected phases.

        `before` lists the phases to read before the submission. `indices` lists the phases to read afterwards. Returns
        None if the state machine does not support batches.
        """
        await self.before("phases_after")
        if not self.ledger.supports_batches:
            return None
        after = self.ledger.simulate_certified_results(execution_id, certified, self._visible_head)
        execution = after.state.executions.get(execution_id)
        if execution is None:
            raise ChainError(Reason.UNKNOWN_EXECUTION)
        workflow = after.state.workflows[execution.workflow_id]
        if any(index >= len(workflow.definition.phases) for index in (*before, *indices)):
            raise ChainError(Reason.UNKNOWN_EXECUTION)
        head = self._visible_head
        earlier = [
            _phase_view(head, head.state.executions[execution_id], workflow, index) for index in before
        ]
        return (*earlier, *(_phase_view(after, execution, workflow, index) for index in indices))

    def for_state_machine(self, state_machine: Address) -> MemoryChain:
        """Return the client for the given state machine, which is always this endpoint.

        The fake has only one state machine, so any other address raises ChainError(CONTRACT_MISSING).
        """
        if state_machine != self.state_machine:
            raise ChainError(Reason.CONTRACT_MISSING, f"There is no state machine at {state_machine}.")
        return self

    async def logs_matching(
        self, emitter: Emitters, topics: TopicFilter, first: BlockNumber, last: BlockNumber
    ) -> tuple[ChainLog, ...]:
        """Return matching logs from the state machine, from `Deliveries`, and from events that a test added."""
        await self.before("logs_matching")
        logs = (
            log
            for address in alternatives(emitter)
            for block in self._visible_blocks(first, last)
            for log in self._block_logs(block, address)
            if matches_topics(log.topics, topics)
        )
        return tuple(
            sorted(logs, key=attrgetter("block", "log_index")) if isinstance(emitter, tuple) else logs
        )

    async def transaction_logs(self, tx_hash: TxHash) -> tuple[ChainLog, ...]:
        """Return a transaction's logs in order. Logs that a test injected have a transaction hash but no receipt."""
        await self.before("logs_of")
        receipt = self.ledger.receipt(tx_hash)
        first, last = (0, self.ledger.head.number) if receipt is None else (receipt.block, receipt.block)
        logs: list[ChainLog] = []
        for block in self._visible_blocks(first, last):
            logs += [raw_log(self.state_machine, event) for event in block.events if event.tx_hash == tx_hash]
            logs += [
                raw_delivery_log(DELIVERIES, event) for event in block.deliveries if event.tx_hash == tx_hash
            ]
            logs += [log for log in block.logs if log.tx_hash == tx_hash]
        return tuple(sorted(logs, key=lambda log: log.log_index))

    async def call_views(self, calls: Sequence[ViewCall]) -> list[bytes | None]:
        """Call mock contracts in one request, and return each result's first word or None."""
        await self.before("call_views")
        # The copy keeps a subclass's contracts, but neither delays nor counts each view.
        local = copy(self)
        words = list[bytes | None]()
        local.before = lambda _method: asyncio.sleep(0)
        for call in calls:
            try:
                data = await local.call_latest(*call)
            except RevertedError:
                data = b""
            words.append(data[:WORD_BYTES] if len(data) >= WORD_BYTES else None)
        return words

    async def view(self, contract: Contract, to: Address, function: str, *arguments: Any) -> tuple[Any, ...]:
        """Call a view and decode the result. Raises ChainError(CONTRACT_MISSING) if it does not match the ABI."""
        data = await self.call_latest(to, contract.encode_call(function, *arguments))
        try:
            return contract.decode_result(function, data)
        except ValueError as error:
            raise ChainError(
                Reason.CONTRACT_MISSING, f"{to} returned an invalid response to {function}."
            ) from error

    async def view_or_none(self, contract: Contract, to: Address, function: str, *arguments: Any) -> Any:
        """Call a view that the contract may lack. Return its value, a tuple if it has several, or None."""
        try:
            data = await self.call_latest(to, contract.encode_call(function, *arguments))
        except RevertedError:
            return None
        values = contract.decode_result(function, data) if data else (None,)
        return values[0] if len(values) == 1 else values

    async def call_latest(self, to: Address, data: bytes) -> bytes:
        """Call a contract at the latest block that this endpoint sees."""
        return await self.call_at_block(to, data, self._visible_head.header)

    async def call_at_block(self, to: Address, data: bytes, block: Block) -> bytes:
        """Call a contract at the given block."""
        await self.before("call_at")
        mined = self._require_block(block)
        if to == REPORTS and self.ledger.remote_consumers:
            return call_report_of(mined.state, self.ledger.remote_consumers, data)
        if to == AT_COST_VAULT:
            return read_vault(CallState(self.ledger.home, mined.state, mined.header, to), data)
        if to == self.state_machine and data == self.machine.encode_call("feeVault"):
            return self.machine.encode_result("feeVault", installed_vault(mined.state))
        if to == OWN_VERIFIER and mined.state.own_verifier.is_deployed:
            return read_verifier(mined.state.own_verifier, data)
        if to == self.state_machine and mined.state.own_verifier.is_deployed:
            for view, verifier in (("verifier", OWN_VERIFIER), ("ecdsaVerifier", ECDSA_VERIFIER)):
                if data == self.machine.encode_call(view):
                    return self.machine.encode_result(view, verifier)
        if to in mined.state.models:
            return mined.state.models[to].view(data, block.timestamp)
        if to in mined.state.forwarders:
            return read_forwarder(to, mined.state.forwarders[to], data)
        if to == GAS_DEPOSITS and mined.state.forwarders:
            return read_gas_deposits(mined.state, data)
        if (code := self.ledger.code.get(to)) and (answer := read_result_forwarder(code.forwarder, data)):
            return answer
        contract = self._mock_contract(to, block)
        try:
            return b"" if contract is None else contract.call(data)
        except ContractError as error:
            raise RevertedError(Reason.CALL_REFUSED, "unknown", str(error), error.data) from error

    async def is_contract_approval_valid(
        self, digest: Digest, account: Address, signature: bytes, block: Block | None = None
    ) -> bool:
        """Return True if the account's mock contract accepts the signature (ERC-1271)."""
        await self.before("accepts_approval")
        self._require_block(block or self._visible_head.header)
        return is_valid_erc1271_signature(self.ledger.contracts.get(account), digest, signature)

    async def schedule_start_block(self, account: Address, block: Block) -> BlockNumber | None:
        """Return the first block in which an event schedule looks for events. Return None if the account is not an
        event schedule.
        """
        await self.before("schedule_since")
        schedule = self._require_block(block).state.schedules.get(account)
        return (
            schedule.kind.since
            if schedule is not None and isinstance(schedule.kind, EventScheduleState)
            else None
        )

    async def balance_at(self, account: Address, block: Block) -> int:
        """Return a mock contract's configured balance, or the ledger's default balance for other accounts."""
        await self.before("balance_at")
        self._require_block(block)
        contract = self._mock_contract(account, block)
        return self.ledger.balance_wei if contract is None else contract.balance

    async def aggregators(self) -> tuple[Address, ...]:
        """Return the aggregators on the state machine's allowlist."""
        await self.before("aggregators")
        return self._visible_head.state.aggregators

    async def operator_table(
        self, operator_set: OperatorSetId, reference_timestamp: ReferenceTimestamp
    ) -> AnyTable:
        """Return the operator table at a reference timestamp. Raises ChainError(TABLE_UNAVAILABLE) if there is none."""
        await self.before("operator_table")
        table = self._visible_head.state.table(operator_set, reference_timestamp)
        if table is None:
            raise ChainError(
                Reason.TABLE_UNAVAILABLE, f"{operator_set} has no table at {reference_timestamp}."
            )
        return table

    async def stored_non_signers(
        self, operator_set: OperatorSetId, timestamp: ReferenceTimestamp, indices: Collection[int]
    ) -> frozenset[int]:
        """Return the non-signers that the verifier has cached. The fake verifier has no cache, so the set is always
        empty.
        """
        return frozenset()

    async def is_own_verifier(self, verifier: Address) -> bool:
        """Return True for the fake of an AVS's own verifier."""
        return verifier == OWN_VERIFIER

    # ── Sending ───────────────────────────────────────────────────────────────────────────────────────

    async def balance(self, account: Address) -> int:
        """Return the ether of a schedule, a renewal account or the verifier, or else the ledger's default balance."""
        await self.before("balance")
        state = self._visible_head.state
        if account == OWN_VERIFIER:
            return state.own_verifier.balance_wei
        stored = state.schedules.get(account) or state.renewal_accounts.get(account)
        return self.ledger.balance_wei if stored is None else stored.balance_wei

    async def next_nonce(self, address: Address) -> int:
        """Return the account's next nonce, counting transactions in the mempool."""
        await self.before("next_nonce")
        return self.ledger.next_nonce(address)

    async def mined_nonce(self, address: Address) -> int:
        """Return the account's nonce at the visible head block."""
        await self.before("mined_nonce")
        return self._visible_head.nonces.get(address, 0)

    async def new_storage_slot_gas(self) -> int:
        """Return the gas cost of a new storage slot on a chain with standard storage pricing."""
        return STANDARD_SLOT_GAS

    async def fees(self) -> FeeQuote:
        """Return the ledger's base fee and a fixed priority fee."""
        await self.before("fees")
        return FeeQuote(self.ledger.base_fee_wei, PRIORITY_FEE_WEI)

    async def estimate_gas(self, call: Call, sender: Address, after_pool: bool = False) -> int:
        """Simulate the call and return a fixed gas estimate. Raises RevertedError if the call would revert.

        With `after_pool`, the simulation runs after the mempool's transactions.
        """
        await self.before("estimate_gas")
        state = self.visible_state
        if state.at_cost.escrows or state.forwarders or state.own_verifier.is_deployed:
            executed = self.ledger.dry_run(call, sender, self._visible_head, after_pool)
            return max(executed.gas_used or GAS_USED, executed.min_gas)
        self.ledger.simulate(call, sender, self._visible_head, after_pool)
        return GAS_USED

    async def build_batch(self, calls: Sequence[SubmitPhaseResult], sender: Address) -> Batch | None:
        """Combine the calls that would succeed into one batch.

        Returns None if fewer than two calls would succeed, or if the ledger does not support batches. If any call is
        marked `is_contested`, the simulation applies pending transactions first.
        """
        await self.before("batch")
        if not self.ledger.supports_batches:
            return None
        candidate = Batch(tuple(calls), (GAS_USED,) * len(calls), GAS_USED)
        after_pool = any(call.is_contested for call in calls)
        reverted_indices = {
            reverted_call.index
            for reverted_call in self.ledger.simulate(candidate, sender, self._visible_head, after_pool)
        }
        accepted = tuple(call for index, call in enumerate(calls) if index not in reverted_indices)
        return Batch(accepted, (GAS_USED,) * len(accepted), GAS_USED) if len(accepted) > 1 else None

    async def send(self, call: Call, plan: TransactionPlan, account: SigningAccount) -> TxHash:
        """Submit a transaction to the mempool and return its hash."""
        await self.before("send")
        return self.ledger.submit(call, plan, account)

    async def receipt(self, tx_hash: TxHash) -> Receipt | None:
        """Return a transaction's receipt, or None until the transaction is in a visible block."""
        await self.before("receipt")
        receipt = self.ledger.receipt(tx_hash)
        return receipt if receipt is not None and receipt.block <= self._visible_head.header.number else None

    async def calldata_of(self, tx_hash: TxHash) -> bytes | None:
        """Return a transaction's calldata, or None until the transaction is in a visible block."""
        sent = await self._sent_transaction(tx_hash)
        return None if sent is None else sent.data

    async def mined_transaction(self, tx_hash: TxHash) -> Transaction | None:
        """Return a transaction that was sent to the ledger, one that a test has described, or that of a mock event."""
        if self.ledger.receipt(tx_hash) is not None:
            return await self._sent_transaction(tx_hash)
        transaction = await MockStateReads.mined_transaction(
            self, tx_hash
        ) or self.ledger.find_log_transaction(tx_hash)
        return (
            transaction
            if transaction is not None and transaction.block <= self._visible_head.header.number
            else None
        )

    async def _sent_transaction(self, tx_hash: TxHash) -> Transaction | None:
        receipt = await self.receipt(tx_hash)
        if receipt is None or (block := self.ledger.get_block(receipt.block)) is None:
            return None
        for sent in block.transactions:
            if sent.tx_hash == tx_hash:
                return Transaction(
                    hash=tx_hash,
                    sender=sent.sender,
                    to=call_target(sent.call, self.state_machine),
                    data=encode_calldata(self.machine, sent.call),
                    block=receipt.block,
                    block_hash=block.header.hash,
                    succeeded=receipt.succeeded,
                )
        return None

    # ── Helpers ───────────────────────────────────────────────────────────────────────────────────────

    def _require_block(self, block: Block) -> MinedBlock:
        visible = self._visible_block(block.number)
        if visible is None or visible.header.hash != block.hash:
            raise ChainError(
                Reason.ENDPOINT_REFUSED, f"The endpoint has no block with hash 0x{block.hash.hex()}."
            )
        return visible

    def _mock_contract(self, address: Address, block: Block) -> MemoryContract | None:
        contract = self.ledger.contracts.get(address)
        return contract.at(block.number) if isinstance(contract, StubContract) else contract

    def _block_logs(self, block: MinedBlock, emitter: Address) -> list[ChainLog]:
        own = [log for log in block.logs if log.emitter == emitter]
        if emitter == self.state_machine:
            return [*(raw_log(emitter, logged) for logged in block.events), *own]
        if emitter == DELIVERIES:
            return [*(raw_delivery_log(emitter, logged) for logged in block.deliveries), *own]
        return own

    @property
    def _visible_head(self) -> MinedBlock:
        mined = self.ledger.get_block(max(0, self.ledger.head.number - self.lag))
        assert mined is not None
        return mined

    def _visible_blocks(self, first: int, last: int) -> Iterator[MinedBlock]:
        """Return the blocks in an inclusive range that this endpoint sees. Empty ones may be omitted."""
        return self.ledger.stored_blocks(first, min(last, self._visible_head.header.number))

    def _visible_block(self, number: int) -> MinedBlock | None:
        return self.ledger.get_block(number) if number <= self._visible_head.header.number else None


def _phase_view(
    mined_block: MinedBlock, execution: ExecutionState, workflow: RegisteredWorkflow, index: PhaseIndex
) -> PhaseView:
    """Build the result of the contract's `getPhase`. Fields that are not set yet are zero."""
    definition = workflow.definition.phases[index]
    phase = execution.phase(index)
    started = phase.started
    completed = phase.completed
    opening = mined_block.state.attempt_starts.get(
        (execution.execution_id, index), AttemptStart(ChainTime(0), BlockNumber(0))
    )
    attempt = started.attempt if started else 0
    if phase.status is PhaseStatus.FAILED or (phase.status is PhaseStatus.SKIPPED and started is None):
        attempt += 1
    hash_only = index in mined_block.state.hash_only.get(workflow.workflow_id, ())
    stored = completed is not None and len(completed.result) <= (
        WORD_BYTES if hash_only else MAX_STORED_RESULT_BYTES
    )
    return PhaseView(
        as_of=mined_block.header.timestamp,
        execution_status=execution.status,
        workflow_id=execution.workflow_id,
        definition_hash=workflow.definition_hash,
        phase_type=definition.phase_type,
        status=status_at(phase, mined_block.header.timestamp),
        attempt=Attempt(attempt),
        operator_set=workflow.operator_set(index),
        consensus_threshold=definition.consensus_threshold,
        reference_timestamp=started.reference_timestamp if started else ReferenceTimestamp(0),
        started_at=opening.at,
        deadline=started.deadline if started else ChainTime(0),
        block=mined_block.header.number,
        started_block=opening.block,
        inputs_hash=started.inputs_hash if started else InputsHash(bytes(WORD_BYTES)),
        result=completed.result if completed and stored else b"",
        result_hash=keccak(completed.result) if completed else bytes(WORD_BYTES),
        aggregators=mined_block.state.aggregators,
    )


async def read_memory_table(chain: MemoryChain, table: TableId, interval_s: int = 0) -> TableFacts | None:
    """Implement `TableCheck` for a source chain on which transported tables are expected every `interval_s` seconds."""
    head = await chain.visible_head_with_state()
    if not (tables := head.state.tables.get(table.operator_set)):
        return None
    timestamp = table.timestamp or tables[-1].reference_timestamp
    stored = head.state.table(table.operator_set, timestamp)
    is_own = table.operator_set in head.state.own_verifier.sets
    return TableFacts(
        as_of=head.header.timestamp,
        timestamp=timestamp,
        latest=tables[-1].reference_timestamp,
        total_stake=None if stored is None else sum(stored.total_weights[:1]),
        staleness_s=tables[-1].max_staleness_s,
        receiver=TableLimits(max_age_s=head.state.max_table_age_s),
        interval_s=REFRESH_INTERVAL_S if is_own else interval_s,
        is_own=is_own,
    )


def describe_table(table: TableId, *, is_stored: bool) -> TableFacts:
    """Return the facts of a chain without limits, which either has the table or lacks it."""
    at = table.timestamp
    return TableFacts(as_of=at, timestamp=at, latest=at, total_stake=1 if is_stored else None)
