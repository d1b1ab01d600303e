"""The blockchain behind the fake endpoints: blocks, a mempool and a manually advanced clock.

The ledger is deterministic and uses no event loop or wall clock. The caller mines blocks, advances time and triggers
reorgs.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Any

from hourglass.certificate.certification import AnyTable, decode_certificate
from hourglass.certificate.digests import ecdsa_domain_separator
from hourglass.certificate.ecdsa_table import EcdsaOperator, EcdsaOperatorTable
from hourglass.certificate.operator_table import Operator, OperatorTable
from hourglass.certificate.phase_certificates import PhaseCertificate
from hourglass.chain.calls import Call, CallContract, Receipt, RevertedCall, SubmitPhaseResult
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.port import Block, ChainLog
from hourglass.chain.reading.handler_values import to_seen_event
from hourglass.chain.tasks.values import TaskHash
from hourglass.chain.transactions.account import SigningAccount
from hourglass.chain.transactions.plan import TransactionPlan
from hourglass.chain.transactions.pricing import refunded_tip
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.delivery.contracts.port import ConsumerSet, Delivered, LoggedDeliveryEvent
from hourglass.reasons import Reason
from hourglass.testing.argument_checks import require_kind
from hourglass.testing.fakes.chain.at_cost.state import AT_COST_VAULT, CONTRACT
from hourglass.testing.fakes.chain.calls import CallExecutor
from hourglass.testing.fakes.chain.consumers import MemoryConsumer, MemoryContract
from hourglass.testing.fakes.chain.refresh_rules import reimbursed_wei
from hourglass.testing.fakes.chain.report_rules import RemoteConsumers
from hourglass.testing.fakes.chain.rules import ContractState, StateMachineSettings
from hourglass.testing.fakes.chain.task_rules import TaskTerms, apply_create_task
from hourglass.workflow.execution.events import LoggedEvent
from hourglass.workflow.handler.chain_reads import Transaction
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    Address,
    BasisPoints,
    BlockNumber,
    ChainTime,
    ExecutionId,
    OperatorSetId,
    ReferenceTimestamp,
    TxHash,
)

GENESIS_TIME = ChainTime(1_700_000_000)
BLOCK_TIME_S = 1
"""The default number of seconds between two blocks. Block timestamps must strictly increase."""
GAS_USED = 250_000
"""The gas of every transaction for which the fake `AtCostVault` has no figure, since the fake does not meter gas."""
BASE_FEE_WEI = 10**9
ENOUGH_GAS = 1_000_000
ENOUGH_FEE_WEI = 1_000 * BASE_FEE_WEI
REPLACEMENT_PERCENT = 110
"""The minimum fee of a replacement transaction, as a percentage of the original's fee. Real nodes have the same rule.
"""

THIRD_PARTY = Address(b"\x5e" * 20)
"""The default sender of the transaction in which a mock contract emits an event."""

TWO_THIRDS = BasisPoints(6_667)
ECDSA_VERIFIER = Address(b"\xec" * 20)
"""The fake ECDSA verifier, which is always EigenLayer's."""
ECDSA_DOMAIN_SEPARATOR = ecdsa_domain_separator(ECDSA_VERIFIER)
"""The EIP-712 domain separator of the fake ECDSA verifier, whose address is otherwise unused."""


@dataclass(frozen=True, slots=True)
class PooledTransaction:
    """A submitted transaction, possibly never mined."""

    sender: Address
    call: Call
    plan: TransactionPlan
    tx_hash: TxHash


@dataclass(frozen=True, slots=True)
class MinedBlock:
    """A mined block with its transactions, events and resulting contract state."""

    header: Block
    state: ContractState
    nonces: Mapping[Address, int]
    transactions: tuple[PooledTransaction, ...] = ()
    events: tuple[LoggedEvent, ...] = ()
    receipts: tuple[Receipt, ...] = ()
    logs: tuple[ChainLog, ...] = ()
    """Events of schedules and of other contracts."""
    deliveries: tuple[LoggedDeliveryEvent, ...] = ()


@dataclass(slots=True)
class Ledger:
    """A fake blockchain with one state machine and its operator tables. The admin account has every role.

    With `auto_mine`, each transaction is mined on arrival, as on anvil.
    """

    home: StateMachineSettings
    aggregators: tuple[Address, ...]
    auto_mine: bool = True
    supports_batches: bool = True
    """True if the state machine has the `batch` function. Set it to False to simulate an older contract."""
    drop_transactions: bool = False
    """If True, accept transactions and then silently drop them, as a full mempool does."""
    base_fee_wei: int = BASE_FEE_WEI
    balance_wei: int = 10_000 * 10**18
    """The balance reported for every account. Gas is never deducted."""
    genesis_time: ChainTime = GENESIS_TIME
    trigger_sources: tuple[Address, ...] = ()
    """The accounts, in addition to the admin, that may trigger conditional phases of any workflow."""
    code: dict[Address, MemoryConsumer] = field(default_factory=dict)
    """Consumer contracts by address. They may be added, removed and changed at any time."""
    contracts: Mapping[Address, MemoryContract] = field(default_factory=dict)
    """Read-only mock contracts, by address."""
    remote_consumers: RemoteConsumers = field(default_factory=dict)
    """The consumer contracts registered on destination chains."""
    emitters: dict[Address, bytes] = field(default_factory=dict)
    """Maps the address of each mock event emitter to the topics that it logs. A call to an emitter logs one event for
    each 32-byte word of calldata.
    """
    _blocks: list[MinedBlock] = field(default_factory=list)
    _pool: list[PooledTransaction] = field(default_factory=list)
    _receipts: dict[TxHash, Receipt] = field(default_factory=dict)
    _log_transactions: dict[TxHash, tuple[BlockNumber, Address]] = field(default_factory=dict)
    """The block and the sender of each transaction that `emit_log` has made up."""
    _submitted_count: int = 0
    _forks: int = 0

    def __post_init__(self) -> None:
        admins = frozenset({self.home.admin})
        state = ContractState(self.aggregators, admins, admins, admins | set(self.trigger_sources))
        genesis = Block(BlockNumber(0), self._block_hash(b"", 0), bytes(WORD_BYTES), self.genesis_time)
        self._blocks.append(MinedBlock(genesis, state, {}))

    # ── Queries ───────────────────────────────────────────────────────────────────────────────────────

    @property
    def latest_block(self) -> MinedBlock:
        """The head block, with its contract state."""
        return self._blocks[-1]

    @property
    def head(self) -> Block:
        """The header of the head block."""
        return self.latest_block.header

    def get_block(self, number: int) -> MinedBlock | None:
        """The block of this number; None if there is none."""
        return self._blocks[number] if 0 <= number < len(self._blocks) else None

    def stored_blocks(self, first: int, last: int) -> Iterator[MinedBlock]:
        """Yield the blocks in this inclusive range. A subclass may omit empty ones."""
        yield from self._blocks[max(first, 0) : max(last + 1, 0)]

    def receipt(self, tx_hash: TxHash) -> Receipt | None:
        """The receipt of a mined transaction."""
        return self._receipts.get(tx_hash)

    def find_log_transaction(self, tx_hash: TxHash) -> Transaction | None:
        """Return the transaction of an event from `emit_log`, or None if there is none or a reorg has removed it."""
        if tx_hash not in self._log_transactions:
            return None
        number, sender = self._log_transactions[tx_hash]
        block = self.get_block(number)
        if block is None or not (logs := [log for log in block.logs if log.tx_hash == tx_hash]):
            return None
        return Transaction(
            hash=tx_hash,
            sender=sender,
            to=logs[0].emitter,
            block=number,
            block_hash=block.header.hash,
            gas_used=GAS_USED,
            gas_price=block.header.base_fee_wei or 0,
            events=tuple(map(to_seen_event, logs)),
        )

    def next_nonce(self, address: Address) -> int:
        """Return the account's next nonce, counting mempool transactions up to the first nonce gap."""
        nonce = self.latest_block.nonces.get(address, 0)
        waiting = {transaction.plan.nonce for transaction in self._pool if transaction.sender == address}
        while nonce in waiting:
            nonce += 1
        return nonce

    # ── State changes ─────────────────────────────────────────────────────────────────────────────────

    def send(self, call: Call, account: SigningAccount, ahead: int = 0) -> TxHash:
        """Submit a transaction from the account, with enough gas and fees. `ahead` is the number of nonces to skip."""
        nonce = self.next_nonce(account.address) + ahead
        return self.submit(call, TransactionPlan(nonce, ENOUGH_GAS, ENOUGH_FEE_WEI, BASE_FEE_WEI), account)

    def try_send(self, call: Call, account: SigningAccount) -> None:
        """Submit a transaction like `send`, and ignore a rejection."""
        with suppress(ChainError):
            self.send(call, account)

    def submit(self, call: Call, plan: TransactionPlan, account: SigningAccount) -> TxHash:
        """Accept a transaction. Raises ChainError(NONCE_USED | FEE_TOO_LOW | REPLACEMENT_UNDERPRICED) as nodes do."""
        if plan.nonce < self.latest_block.nonces.get(account.address, 0):
            raise ChainError(
                Reason.NONCE_USED, f"The transaction's nonce {plan.nonce} has already been used."
            )
        if plan.max_fee_per_gas_wei < self.base_fee_wei:
            raise ChainError(Reason.FEE_TOO_LOW, "The transaction's maximum fee is below the base fee.")
        self._submitted_count += 1
        tx_hash = TxHash(
            keccak(b"transaction" + account.address + self._submitted_count.to_bytes(WORD_BYTES, "big"))
        )
        if self.drop_transactions:
            return tx_hash
        self._replace_transaction(account.address, plan)
        self._pool.append(PooledTransaction(account.address, call, plan, tx_hash))
        if self.auto_mine:
            self.mine()
        return tx_hash

    def _replace_transaction(self, sender: Address, plan: TransactionPlan) -> None:
        """Evict a mempool transaction with the same nonce. Raises ChainError if the replacement is underpriced."""
        for waiting in list(self._pool):
            if (waiting.sender, waiting.plan.nonce) != (sender, plan.nonce):
                continue
            if plan.max_fee_per_gas_wei * 100 < waiting.plan.max_fee_per_gas_wei * REPLACEMENT_PERCENT:
                raise ChainError(Reason.REPLACEMENT_UNDERPRICED)
            self._pool.remove(waiting)

    def mine(self, after_s: int = BLOCK_TIME_S) -> Block:
        """Mine a block `after_s` seconds after the head, including all executable mempool transactions."""
        if after_s < 1:
            raise ValueError("a block's timestamp must be later than its parent's")
        parent = self.latest_block
        number = BlockNumber(parent.header.number + 1)
        time = ChainTime(parent.header.timestamp + after_s)
        included = self._executable_transactions()
        parts = parent.header.hash + b"".join(transaction.tx_hash for transaction in included)
        header = Block(
            number, self._block_hash(parts, time), parent.header.hash, time, base_fee_wei=self.base_fee_wei
        )
        state = parent.state
        nonces = dict(parent.nonces)
        events: list[LoggedEvent] = []
        deliveries: list[LoggedDeliveryEvent] = []
        logs: list[ChainLog] = []
        receipts: list[Receipt] = []
        for transaction in included:
            self._pool.remove(transaction)
            nonces[transaction.sender] = transaction.plan.nonce + 1
            executor, succeeded = self._execute_transaction(transaction, header, state)
            state = executor.state
            block_ref = (header.number, header.hash)
            machine_events: list[LoggedEvent] = []
            for index, event in enumerate(executor.events, len(events) + len(deliveries) + len(logs)):
                if isinstance(event, ConsumerSet | Delivered):
                    deliveries.append(LoggedDeliveryEvent(*block_ref, index, transaction.tx_hash, event))
                elif isinstance(event, ChainLog):
                    logs.append(replace(event, tx_hash=transaction.tx_hash, log_index=index))
                else:
                    machine_events.append(LoggedEvent(*block_ref, index, transaction.tx_hash, event))
            events += machine_events
            logs += self._emitter_logs(transaction, header)
            receipt = Receipt(
                transaction.tx_hash,
                number,
                succeeded,
                executor.gas_used or GAS_USED,
                self._effective_gas_price(transaction.plan),
                tuple(machine_events),
                credited_wei=_credited_wei(executor) + reimbursed_wei(executor),
                reverted=tuple(executor.reverted),
            )
            receipts.append(receipt)
            self._receipts[transaction.tx_hash] = receipt
        mined = MinedBlock(
            header, state, nonces, included, tuple(events), tuple(receipts), tuple(logs), tuple(deliveries)
        )
        self._blocks.append(mined)
        return header

    def advance(self, seconds: int) -> Block:
        """Advance chain time by the given number of seconds, by mining one block."""
        require_kind("seconds", seconds, int, "a whole number of seconds")
        return self.mine(seconds)

    def simulate(
        self, call: Call, sender: Address, at: MinedBlock, after_pool: bool = False, gas_price_wei: int = 0
    ) -> tuple[RevertedCall, ...]:
        """Simulate a call on the state of block `at`. For a batch, return the calls within it that would revert.

        If `after_pool` is set and `at` is the head, mempool transactions are applied first. Raises RevertedError if the
        call itself would revert.
        """
        return tuple(self.dry_run(call, sender, at, after_pool, gas_price_wei).reverted)

    def dry_run(
        self, call: Call, sender: Address, at: MinedBlock, after_pool: bool = False, gas_price_wei: int = 0
    ) -> CallExecutor:
        """Simulate a call as `simulate` does, and return all its effects."""
        state = self._pending_state() if after_pool and at is self.latest_block else at.state
        executor = self._executor(state, at.header, sender, gas_price_wei)
        executor.perform(call)
        return executor

    def simulate_certified_results(
        self, execution_id: ExecutionId, certified: Sequence[PhaseCertificate], at: MinedBlock
    ) -> MinedBlock:
        """Return a copy of block `at` with the certified results applied to its state. A result whose submission would
        revert is skipped.
        """
        state = at.state
        for submission in certified:
            with suppress(RevertedError, ValueError, LookupError):
                workflow = state.workflows[state.executions[execution_id].workflow_id]
                table = state.table(
                    workflow.operator_set(submission.phase_index),
                    submission.claimed_result.reference_timestamp,
                )
                if table is None:
                    continue
                certificate = decode_certificate(table, submission.certificate)
                executor = CallExecutor(self.home, state, at.header, self.home.admin, code=self.code)
                executor.perform(SubmitPhaseResult(execution_id, *submission[:3], certificate))
                state = executor.state
        return replace(at, state=state)

    def publish_table(
        self,
        operator_set: OperatorSetId,
        operators: Sequence[Operator] | Sequence[EcdsaOperator],
        max_staleness_s: int = 0,
        after_s: int = BLOCK_TIME_S,
    ) -> ReferenceTimestamp:
        """Publish a new operator table in a new block. The operators' key type determines the curve.

        Raises ValueError for an invalid table.
        """
        now = ReferenceTimestamp(self.head.timestamp + after_s)
        on_bn254 = tuple(
            operator for operator in operators if isinstance(operator, Operator) and any(operator.weights)
        )
        on_ecdsa = tuple(
            operator
            for operator in operators
            if isinstance(operator, EcdsaOperator) and any(operator.weights)
        )
        table: AnyTable
        if on_ecdsa:
            table = EcdsaOperatorTable(operator_set, now, max_staleness_s, on_ecdsa, ECDSA_DOMAIN_SEPARATOR)
        else:
            table = OperatorTable(operator_set, now, max_staleness_s, on_bn254, self.home.backend)
        self.mine(after_s)
        state = self.latest_block.state
        tables = {**state.tables, operator_set: (*state.tables.get(operator_set, ()), table)}
        self.change_state(tables=tables)
        return now

    def create_task(
        self,
        operator_set: OperatorSetId,
        payload: bytes,
        sla_s: int = 120,
        threshold: BasisPoints | None = TWO_THIRDS,
    ) -> TaskHash:
        """Create a TaskMailbox task in a new block and return its hash. Raises RevertedError if the mailbox reverts."""
        self.mine()
        terms = TaskTerms(operator_set, payload, sla_s, threshold)
        state, task_hash = apply_create_task(self.latest_block.state, self.home, self.head, terms)
        self._blocks[-1] = replace(self.latest_block, state=state)
        # The mailbox rejects a result in the task's creation block, and the fake mines no blocks by itself.
        self.mine()
        return task_hash

    def change_state(self, **changes: Any) -> None:
        """Replace fields of the head's contract state, as if its block had deployed or changed those contracts."""
        self._blocks[-1] = replace(self.latest_block, state=replace(self.latest_block.state, **changes))

    def emit_log(
        self, emitter: Address, topics: Sequence[bytes], data: bytes = b"", sender: Address = THIRD_PARTY
    ) -> None:
        """Emit an event of a third-party contract in a new block, in a transaction from `sender` to that contract."""
        self.mine()
        log = ChainLog(self.head.number, emitter, tuple(topics), data, TxHash(keccak(self.head.hash)))
        self._blocks[-1] = replace(self.latest_block, logs=(*self.latest_block.logs, log))
        self._log_transactions[log.tx_hash] = log.block, sender

    def reorg(self, depth: int, keep_transactions: bool = False, grow: int = 0) -> None:
        """Replace the latest `depth` blocks with new blocks, then mine `grow` additional blocks.

        With `keep_transactions`, the removed transactions return to the mempool and are mined in the first new block.
        Otherwise they are dropped.
        """
        if not 1 <= depth < len(self._blocks):
            raise ValueError(f"the chain has fewer than {depth} blocks to replace")
        removed = self._blocks[-depth:]
        del self._blocks[-depth:]
        self._forks += 1
        for block in removed:
            for transaction in block.transactions:
                del self._receipts[transaction.tx_hash]
                if keep_transactions:
                    self._pool.append(transaction)
        for _ in range(depth + grow):
            self.mine()

    # ── Helpers ───────────────────────────────────────────────────────────────────────────────────────

    def _executable_transactions(self) -> tuple[PooledTransaction, ...]:
        """Return the pending transactions that can be mined. Each account's transactions are in nonce order, and end at
        the first missing nonce.
        """
        nonces = dict(self.latest_block.nonces)
        ready: list[PooledTransaction] = []
        for transaction in sorted(self._pool, key=lambda waiting: waiting.plan.nonce):
            if transaction.plan.nonce == nonces.get(transaction.sender, 0):
                nonces[transaction.sender] = transaction.plan.nonce + 1
                ready.append(transaction)
        return tuple(ready)

    def _pending_state(self) -> ContractState:
        """Return the contract state after applying the executable mempool transactions."""
        state = self.latest_block.state
        for transaction in self._executable_transactions():
            executor, _ = self._execute_transaction(transaction, self.head, state)
            state = executor.state
        return state

    def _execute_transaction(
        self, transaction: PooledTransaction, header: Block, state: ContractState
    ) -> tuple[CallExecutor, bool]:
        """Execute a transaction, and return its changes and whether it succeeded."""
        context = state, header, transaction.sender, self._refunded_price(transaction.plan)
        executor = replace(self._executor(*context), gas=transaction.plan.gas_limit)
        try:
            executor.perform(transaction.call)
        except RevertedError:
            return self._executor(*context), False
        return executor, True

    def _executor(
        self, state: ContractState, header: Block, sender: Address, gas_price_wei: int
    ) -> CallExecutor:
        return CallExecutor(
            self.home,
            state,
            header,
            sender,
            code=self.code,
            contracts=self.contracts,
            gas_price_wei=gas_price_wei,
            base_fee_wei=self.base_fee_wei,
            block_hash=self._hash_of,
        )

    def _hash_of(self, number: int) -> bytes | None:
        block = self.get_block(number)
        return None if block is None else block.header.hash

    def _emitter_logs(self, transaction: PooledTransaction, header: Block) -> list[ChainLog]:
        topic = self.emitters.get(transaction.call.to) if isinstance(transaction.call, CallContract) else None
        if topic is None or not isinstance(transaction.call, CallContract):
            return []
        data = transaction.call.data
        words = [data[start : start + WORD_BYTES] for start in range(0, len(data), WORD_BYTES)]
        return [
            ChainLog(header.number, transaction.call.to, (topic,), word, transaction.tx_hash)
            for word in words
        ]

    def _effective_gas_price(self, plan: TransactionPlan) -> int:
        return min(plan.max_fee_per_gas_wei, self.base_fee_wei + plan.max_priority_fee_per_gas_wei)

    def _refunded_price(self, plan: TransactionPlan) -> int:
        """Return the gas price at which contracts reimburse a transaction. The reimbursed priority fee is capped at a
        small value.
        """
        return min(self._effective_gas_price(plan), self.base_fee_wei + refunded_tip(self.base_fee_wei))

    def _block_hash(self, parts: bytes, timestamp: int) -> bytes:
        """A block's hash, different on every fork."""
        return bytes(keccak(parts + timestamp.to_bytes(8, "big") + self._forks.to_bytes(8, "big")))


def _credited_wei(executor: CallExecutor) -> int:
    """Return the ether that the `AtCostVault` credited to a transaction's sender."""
    logs = (log for log in executor.events if isinstance(log, ChainLog) and log.emitter == AT_COST_VAULT)
    events = filter(None, (load_contract(CONTRACT).event(list(log.topics), log.data) for log in logs))
    return sum(
        fields["amount"]
        for name, fields in events
        if name == "Credited" and fields["account"] == executor.sender
    )
