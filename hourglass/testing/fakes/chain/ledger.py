"""The chain behind the in-memory endpoints: blocks, a pool of transactions, and time that moves only on request.

No event loop, no clock, no randomness: the ledger's owner mines, advances time and triggers reorgs.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial

from hourglass.certificate.certification import AnyTable, decode_certificate
from hourglass.certificate.digests import ecdsa_domain_separator
from hourglass.certificate.ecdsa_table import EcdsaOperator, EcdsaOperatorTable
from hourglass.certificate.operator_table import Operator, OperatorTable
from hourglass.certificate.phase_certificates import PhaseCertificate
from hourglass.chain.calls import (
    Call,
    CallContract,
    Receipt,
    RevertedCall,
    SigningAccount,
    SubmitPhaseResult,
)
from hourglass.chain.port import Block, ChainLog
from hourglass.chain.tasks.values import TaskHash
from hourglass.chain.transactions.plan import TransactionPlan
from hourglass.chain.transactions.pricing import refunded_tip
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.delivery.contracts.port import ConsumerSet, Delivered, LoggedDeliveryEvent
from hourglass.reasons import Reason
from hourglass.testing.fakes.chain.calls import Performance
from hourglass.testing.fakes.chain.consumers import MemoryConsumer, MemoryContract
from hourglass.testing.fakes.chain.report_rules import RemoteConsumers
from hourglass.testing.fakes.chain.rules import ContractState, MachineSettings
from hourglass.testing.fakes.chain.task_rules import TaskTerms, created
from hourglass.workflow.events import LoggedEvent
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
"""The default time between two blocks: timestamps strictly rise."""
GAS_USED = 250_000
"""Every transaction uses this much: the twin does not model gas."""
BASE_FEE_WEI = 10**9
ENOUGH_GAS, ENOUGH_FEE_WEI = 1_000_000, 1_000 * BASE_FEE_WEI
REPLACEMENT_PERCENT = 110
"""What a replacement with the same nonce must offer, as nodes demand."""

TWO_THIRDS = BasisPoints(6_667)
ECDSA_DOMAIN_SEPARATOR = ecdsa_domain_separator(Address(b"\xec" * 20))
"""For the verifier of ECDSA operator sets, at an address that nothing else uses here."""


@dataclass(frozen=True, slots=True)
class PooledTransaction:
    """A submitted transaction, possibly never mined."""

    sender: Address
    call: Call
    plan: TransactionPlan
    tx_hash: TxHash


@dataclass(frozen=True, slots=True)
class Mined:
    """One block with its effects."""

    header: Block
    state: ContractState
    nonces: Mapping[Address, int]
    transactions: tuple[PooledTransaction, ...] = ()
    events: tuple[LoggedEvent, ...] = ()
    receipts: tuple[Receipt, ...] = ()
    logs: tuple[ChainLog, ...] = ()
    """Events of schedules and of other contracts."""
    deliveries: tuple[LoggedDeliveryEvent, ...] = ()
    """Events of `Deliveries`."""


@dataclass(slots=True)
class Ledger:
    """One chain with one state machine and its operator table. The admin has every role, as after `initialize`.

    With `auto_mine` every transaction is mined as it arrives, as anvil does.
    """

    home: MachineSettings
    aggregators: tuple[Address, ...]
    auto_mine: bool = True
    takes_batches: bool = True
    """False simulates a state machine of an older release, without `batch`."""
    drop_transactions: bool = False
    """Accept transactions and drop them, as a full pool does."""
    base_fee_wei: int = BASE_FEE_WEI
    balance_wei: int = 10_000 * 10**18
    """Every account's balance: gas is free here."""
    genesis_time: ChainTime = GENESIS_TIME
    trigger_sources: tuple[Address, ...] = ()
    """Accounts that may open gates in every workflow, beside the admin."""
    code: dict[Address, MemoryConsumer] = field(default_factory=dict)
    """Consumer contracts by address. They may be added, removed and changed at any time."""
    contracts: Mapping[Address, MemoryContract] = field(default_factory=dict)
    """Other contracts, which can be read."""
    remote_consumers: RemoteConsumers = field(default_factory=dict)
    """Contracts on other chains that act on results."""
    emitters: dict[Address, bytes] = field(default_factory=dict)
    """Contracts that log each word that they are called with, and the topic of that event."""
    _blocks: list[Mined] = field(default_factory=list)
    _pool: list[PooledTransaction] = field(default_factory=list)
    _receipts: dict[TxHash, Receipt] = field(default_factory=dict)
    _taken: int = 0
    _forks: int = 0

    def __post_init__(self) -> None:
        admins = frozenset({self.home.admin})
        state = ContractState(self.aggregators, admins, admins, admins | set(self.trigger_sources))
        genesis = Block(BlockNumber(0), self._hash(b"", 0), bytes(WORD_BYTES), self.genesis_time)
        self._blocks.append(Mined(genesis, state, {}))

    # ── What stands ───────────────────────────────────────────────────────────────────────────────────

    @property
    def newest(self) -> Mined:
        """The newest block."""
        return self._blocks[-1]

    @property
    def head(self) -> Block:
        """The newest block's header."""
        return self.newest.header

    def mined(self, number: int) -> Mined | None:
        """The block of this number; None if there is none."""
        return self._blocks[number] if 0 <= number < len(self._blocks) else None

    def receipt(self, tx_hash: TxHash) -> Receipt | None:
        """The receipt of a mined transaction."""
        return self._receipts.get(tx_hash)

    def next_nonce(self, address: Address) -> int:
        """The nonce after the last transaction that is mined, or pending without a gap."""
        nonce = self.newest.nonces.get(address, 0)
        waiting = {one.plan.nonce for one in self._pool if one.sender == address}
        while nonce in waiting:
            nonce += 1
        return nonce

    # ── What happens ──────────────────────────────────────────────────────────────────────────────────

    def send(self, call: Call, account: SigningAccount, ahead: int = 0) -> TxHash:
        """Submit the account's next transaction, with gas and a fee that suffice. `ahead`: nonces to leave free."""
        nonce = self.next_nonce(account.address) + ahead
        return self.submit(call, TransactionPlan(nonce, ENOUGH_GAS, ENOUGH_FEE_WEI, BASE_FEE_WEI), account)

    def submit(self, call: Call, plan: TransactionPlan, account: SigningAccount) -> TxHash:
        """Accept a transaction. Raises ChainError(NONCE_USED | FEE_TOO_LOW | REPLACEMENT_UNDERPRICED) as nodes do."""
        if plan.nonce < self.newest.nonces.get(account.address, 0):
            raise ChainError(Reason.NONCE_USED, f"It is {plan.nonce}.")
        if plan.max_fee_per_gas_wei < self.base_fee_wei:
            raise ChainError(Reason.FEE_TOO_LOW, "Its fee is below the base fee.")
        self._taken += 1
        tx_hash = TxHash(keccak(b"transaction" + account.address + self._taken.to_bytes(WORD_BYTES, "big")))
        if self.drop_transactions:
            return tx_hash
        self._replace(account.address, plan)
        self._pool.append(PooledTransaction(account.address, call, plan, tx_hash))
        if self.auto_mine:
            self.mine()
        return tx_hash

    def _replace(self, sender: Address, plan: TransactionPlan) -> None:
        """Remove a transaction with the same nonce if this one offers enough."""
        for waiting in list(self._pool):
            if (waiting.sender, waiting.plan.nonce) != (sender, plan.nonce):
                continue
            if plan.max_fee_per_gas_wei * 100 < waiting.plan.max_fee_per_gas_wei * REPLACEMENT_PERCENT:
                raise ChainError(Reason.REPLACEMENT_UNDERPRICED)
            self._pool.remove(waiting)

    def mine(self, after_s: int = BLOCK_TIME_S) -> Block:
        """Mine a block this many seconds after the newest, with all executable transactions of the pool."""
        if after_s < 1:
            raise ValueError("a block's timestamp must be later than its parent's")
        parent = self.newest
        number, time = BlockNumber(parent.header.number + 1), ChainTime(parent.header.timestamp + after_s)
        taken = self._ready()
        parts = parent.header.hash + b"".join(one.tx_hash for one in taken)
        header = Block(number, self._hash(parts, time), parent.header.hash, time)
        state, nonces = parent.state, dict(parent.nonces)
        events: list[LoggedEvent] = []
        deliveries: list[LoggedDeliveryEvent] = []
        logs: list[ChainLog] = []
        receipts: list[Receipt] = []
        for one in taken:
            self._pool.remove(one)
            nonces[one.sender] = one.plan.nonce + 1
            performance, succeeded = self._perform(one, header, state)
            state, place = performance.state, (header.number, header.hash)
            own: list[LoggedEvent] = []
            for index, event in enumerate(performance.events, len(events) + len(deliveries) + len(logs)):
                if isinstance(event, ConsumerSet | Delivered):
                    deliveries.append(LoggedDeliveryEvent(*place, index, one.tx_hash, event))
                elif isinstance(event, ChainLog):
                    logs.append(replace(event, tx_hash=one.tx_hash, log_index=index))
                else:
                    own.append(LoggedEvent(*place, index, one.tx_hash, event))
            events += own
            logs += self._emitted(one, header)
            cost, reverted = (GAS_USED, self._price_of(one.plan)), tuple(performance.reverted)
            receipt = Receipt(one.tx_hash, number, succeeded, *cost, tuple(own), reverted=reverted)
            receipts.append(receipt)
            self._receipts[one.tx_hash] = receipt
        mined = Mined(
            header, state, nonces, taken, tuple(events), tuple(receipts), tuple(logs), tuple(deliveries)
        )
        self._blocks.append(mined)
        return header

    def advance(self, seconds: int) -> Block:
        """Advance the chain's time by mining one block this much later."""
        return self.mine(seconds)

    def simulate(
        self, call: Call, sender: Address, at: Mined, after_pool: bool = False, gas_price_wei: int = 0
    ) -> tuple[RevertedCall, ...]:
        """The reverted calls of a batch. Raises RevertedError if the call would revert at the end of this block; at
        the head, optionally after the pool's transactions."""
        state = self._pending() if after_pool and at is self.newest else at.state
        performance = Performance(
            self.home,
            state,
            at.header,
            sender,
            code=self.code,
            gas_price_wei=gas_price_wei,
            contracts=self.contracts,
        )
        performance.perform(call)
        return tuple(performance.reverted)

    def after(self, which: ExecutionId, certified: Sequence[PhaseCertificate], at: Mined) -> Mined:
        """The block as if these results had been submitted in it. Those that it refuses are left out."""
        state = at.state
        for one in certified:
            with suppress(RevertedError, ValueError, LookupError):
                workflow = state.workflows[state.executions[which].workflow_id]
                table = state.table(workflow.operator_set(one.phase_index), one.claim.reference_timestamp)
                if table is None:
                    continue
                certificate = decode_certificate(table, one.certificate)
                performance = Performance(self.home, state, at.header, self.home.admin, code=self.code)
                performance.perform(SubmitPhaseResult(which, *one[:3], certificate))
                state = performance.state
        return replace(at, state=state)

    def publish_table(
        self,
        operator_set: OperatorSetId,
        operators: Sequence[Operator] | Sequence[EcdsaOperator],
        max_staleness_s: int = 0,
        after_s: int = BLOCK_TIME_S,
    ) -> ReferenceTimestamp:
        """Publish a new table of the set in a new block. Its curve follows from the members' keys.

        Raises ValueError for an invalid table.
        """
        now = ReferenceTimestamp(self.head.timestamp + after_s)
        on_bn254 = tuple(one for one in operators if isinstance(one, Operator) and any(one.weights))
        on_ecdsa = tuple(one for one in operators if isinstance(one, EcdsaOperator) and any(one.weights))
        table: AnyTable
        if on_ecdsa:
            table = EcdsaOperatorTable(operator_set, now, max_staleness_s, on_ecdsa, ECDSA_DOMAIN_SEPARATOR)
        else:
            table = OperatorTable(operator_set, now, max_staleness_s, on_bn254, self.home.backend)
        self.mine(after_s)
        state = self.newest.state
        tables = {**state.tables, operator_set: (*state.tables.get(operator_set, ()), table)}
        self._blocks[-1] = replace(self.newest, state=replace(state, tables=tables))
        return now

    def create_task(
        self,
        operator_set: OperatorSetId,
        payload: bytes,
        sla_s: int = 120,
        threshold: BasisPoints | None = TWO_THIRDS,
    ) -> TaskHash:
        """Create a plain task in the twin's mailbox, in a new block; returns its hash. Raises RevertedError if the
        mailbox refuses."""
        self.mine()
        terms = TaskTerms(operator_set, payload, sla_s, threshold)
        state, task_hash = created(self.newest.state, self.home, self.head, terms)
        self._blocks[-1] = replace(self.newest, state=state)
        # A task takes no result in its own block, and here only transactions produce blocks.
        self.mine()
        return task_hash

    def log(self, emitter: Address, topics: Sequence[bytes], data: bytes = b"") -> None:
        """Add another contract's event, in a new block."""
        self.mine()
        log = ChainLog(self.head.number, emitter, tuple(topics), data, TxHash(keccak(self.head.hash)))
        self._blocks[-1] = replace(self.newest, logs=(*self.newest.logs, log))

    def reorg(self, depth: int, keep_transactions: bool = False, grow: int = 0) -> None:
        """Replace the newest `depth` blocks by as many empty ones, and add `grow` more.

        With `keep_transactions` the removed transactions return to the pool, and are mined with the first new block;
        otherwise they are lost.
        """
        if not 1 <= depth < len(self._blocks):
            raise ValueError(f"the chain has fewer than {depth} blocks to replace")
        removed = self._blocks[-depth:]
        del self._blocks[-depth:]
        self._forks += 1
        for block in removed:
            for one in block.transactions:
                del self._receipts[one.tx_hash]
                if keep_transactions:
                    self._pool.append(one)
        for _ in range(depth + grow):
            self.mine()

    # ── How ───────────────────────────────────────────────────────────────────────────────────────────

    def _ready(self) -> tuple[PooledTransaction, ...]:
        """The executable transactions: each account's in the order of their nonces, without gaps."""
        nonces = dict(self.newest.nonces)
        ready: list[PooledTransaction] = []
        for one in sorted(self._pool, key=lambda waiting: waiting.plan.nonce):
            if one.plan.nonce == nonces.get(one.sender, 0):
                nonces[one.sender] = one.plan.nonce + 1
                ready.append(one)
        return tuple(ready)

    def _pending(self) -> ContractState:
        """The state once the pool is mined."""
        state = self.newest.state
        for one in self._ready():
            performance, _ = self._perform(one, self.head, state)
            state = performance.state
        return state

    def _perform(
        self, one: PooledTransaction, header: Block, state: ContractState
    ) -> tuple[Performance, bool]:
        """The changes of a transaction, and whether it succeeded."""
        begun = partial(
            Performance,
            self.home,
            state,
            header,
            one.sender,
            gas=one.plan.gas_limit,
            code=self.code,
            contracts=self.contracts,
            gas_price_wei=self._refunded_price(one.plan),
        )
        performance = begun()
        try:
            performance.perform(one.call)
        except RevertedError:
            return begun(), False
        return performance, True

    def _emitted(self, one: PooledTransaction, header: Block) -> list[ChainLog]:
        topic = self.emitters.get(one.call.to) if isinstance(one.call, CallContract) else None
        if topic is None or not isinstance(one.call, CallContract):
            return []
        data = one.call.data
        words = [data[start : start + WORD_BYTES] for start in range(0, len(data), WORD_BYTES)]
        return [ChainLog(header.number, one.call.to, (topic,), word, one.tx_hash) for word in words]

    def _price_of(self, plan: TransactionPlan) -> int:
        """The price that it pays per unit of gas."""
        return min(plan.max_fee_per_gas_wei, self.base_fee_wei + plan.max_priority_fee_per_gas_wei)

    def _refunded_price(self, plan: TransactionPlan) -> int:
        """The price at which contracts refund its gas: they cover a small tip alone."""
        return min(self._price_of(plan), self.base_fee_wei + refunded_tip(self.base_fee_wei))

    def _hash(self, parts: bytes, timestamp: int) -> bytes:
        """A block's hash, different on every fork."""
        return bytes(keccak(parts + timestamp.to_bytes(8, "big") + self._forks.to_bytes(8, "big")))
