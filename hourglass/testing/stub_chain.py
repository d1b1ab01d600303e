"""The chain of a handler that a test calls directly, and the mock chains that handlers read through `ctx.chain.on`."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

from agent.reading.read_limits import (
    ReadBudget,
    require_recent_events,
    require_recent_state,
    unknown_transaction_error,
)
from hourglass.chain.loop_time import loop_time
from hourglass.chain.port import Block, ChainLog
from hourglass.common.keccak import keccak
from hourglass.errors import RevertedError
from hourglass.reasons import Reason
from hourglass.testing.contract_answers import MockContracts, StubContract, build_mock_contracts
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.mock_state import MockStateReads, find_mock_transaction, mock_account
from hourglass.workflow.encoding.log_filters import Emitters, TopicFilter, alternatives, matches_topics
from hourglass.workflow.handler.block_header import BlockHeader
from hourglass.workflow.handler.chain_reads import (
    CallResult,
    ChainReader,
    ChainReadError,
    ContractError,
    SeenEvent,
    Transaction,
)
from hourglass.workflow.handler.simulation import Outcome, Simulation
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber, ChainTime

BLOCK_S = 12
ChainSpecs = Mapping[int, MockContracts]
"""The mock contracts of each chain, by chain ID."""


def mock_block_hash(number: int) -> bytes:
    """Return the hash of a mock chain's block."""
    return bytes(keccak(str(number).encode()))


@dataclass(frozen=True, slots=True)
class StubChain:
    """An offline `ChainSource` with mock contracts, Ethereum's block time and an agent's limits.

    A mock event that names no block is in the handler's own block.
    """

    contracts: Mapping[Address, StubContract]
    block: BlockNumber
    budget: ReadBudget = field(default_factory=ReadBudget)
    time: int = 0
    blocks_ago: int = 0
    """The distance of `block` from the handler's own block."""

    async def at(self, block: BlockNumber) -> StubChain:
        """Return the source of an earlier block."""
        self.budget.count_earlier_block(id(self.contracts), block)
        blocks_ago = self.blocks_ago + self.block - block
        require_recent_state(blocks_ago, blocks_ago * BLOCK_S)
        return replace(self, block=block, time=self._header(block).time, blocks_ago=blocks_ago)

    async def header(self, number: BlockNumber | None = None) -> BlockHeader:
        """Return a header whose hashes follow from the block's number."""
        if number is not None:
            self.budget.count_read()
        return self._header(self.block if number is None else number)

    async def call(self, to: Address, data: bytes) -> bytes:
        """Return the contract's return data, which is empty if there is no contract."""
        self.budget.count_calls([(to, data)])
        try:
            result = mock_account(self.contracts, to, self.block).call(data)
        except ContractError as error:
            self.budget.count_bytes(len(error.data))
            raise
        self.budget.count_bytes(len(result))
        return result

    async def call_many(self, calls: Sequence[tuple[Address, bytes]]) -> list[CallResult]:
        """Make the calls one after another."""
        results: list[CallResult] = []
        for call in calls:
            try:
                results.append(await self.call(*call))
            except ContractError as error:
                results.append(error)
        return results

    async def simulate(self, request: Simulation) -> list[Outcome]:
        """Call the mocks, which know neither a sender nor gas."""
        self.budget.count_calls(request.calls)
        return [mock_account(self.contracts, to, self.block).simulate(data) for to, data in request.calls]

    async def balance(self, account: Address) -> int:
        """Return the account's mocked balance in wei, or 0 by default."""
        return self._read_account(account).balance

    async def nonce(self, account: Address) -> int:
        """Return the account's mocked nonce, or 0 by default."""
        return self._read_account(account).nonce

    async def code(self, account: Address) -> bytes:
        """Return the account's mocked code."""
        code = self._read_account(account).runtime_code
        self.budget.count_bytes(len(code))
        return code

    async def storage(self, account: Address, slot: int) -> bytes:
        """Return a mocked storage slot, or zeros by default."""
        return self._read_account(account).word(slot)

    async def transaction(self, tx_hash: bytes) -> Transaction:
        """Return a mock transaction. Raises ChainReadError as an agent does."""
        self.budget.count_read()
        mined = find_mock_transaction(self.contracts, tx_hash, self.block)
        if mined is None or mined.block > self.block:
            raise unknown_transaction_error(tx_hash, self.block)
        self.budget.count_transaction(mined)
        return replace(mined, block_hash=self._header(mined.block).hash)

    async def count_recent_blocks(self, seconds: int) -> int:
        """Count the blocks of the last `seconds` seconds."""
        self.budget.count_read()
        return 1 + seconds // BLOCK_S

    async def logs(
        self, emitters: Emitters, topics: TopicFilter, blocks: int, last: BlockNumber | None = None
    ) -> tuple[SeenEvent, ...]:
        """Return the mock events that match, oldest first."""
        self.budget.count_read()
        if last is None:
            require_recent_events(blocks, (blocks - 1) * BLOCK_S, self.block)
        else:
            self.budget.count_fixed_range(blocks)
        end = self.block if last is None else last
        own = BlockNumber(self.block + self.blocks_ago)
        events = [
            SeenEvent(emitter, log.topics, log.data, block, index, bytes(WORD_BYTES))
            for emitter in alternatives(emitters)
            for index, log in enumerate(mock_account(self.contracts, emitter, own).logs)
            if end - blocks < (block := own if log.block is None else log.block) <= end
            and matches_topics(log.topics, topics)
        ]
        self.budget.count_logs(events)
        return tuple(sorted(events, key=lambda event: event.block))

    def _read_account(self, account: Address) -> StubContract:
        self.budget.count_read()
        return mock_account(self.contracts, account, self.block)

    def _header(self, number: BlockNumber) -> BlockHeader:
        own = mock_block_hash(number)
        parent = mock_block_hash(number - 1)
        return BlockHeader(
            number, own, parent, ChainTime(max(0, self.time - (self.block - number) * BLOCK_S))
        )


def build_mock_chains(
    specs: ChainSpecs | None, declared: Collection[int]
) -> dict[int, dict[Address, StubContract]]:
    """Build each chain's mock contracts. Raises ValueError for an undeclared chain or an invalid contract."""
    if undeclared := sorted({*(specs or ())} - {*declared}):
        raise ValueError(f"`chains` has {undeclared}, but the workflow declares the chains {list(declared)}")
    return {chain_id: build_mock_contracts(contracts) for chain_id, contracts in (specs or {}).items()}


@dataclass(frozen=True, slots=True)
class StubChains:
    """The chains of a handler that a test calls directly. They share the source chain's block and read limits."""

    declared: Collection[int]
    contracts: Mapping[int, Mapping[Address, StubContract]]
    source: StubChain
    time: ChainTime

    async def __call__(self, chain_id: int) -> ChainReader:
        """Return a chain's reader. Raises ChainReadError as an agent does."""
        if chain_id not in self.contracts:
            is_declared = chain_id in self.declared
            raise ChainReadError(Reason.ENDPOINT_MISSING if is_declared else Reason.CHAIN_NOT_DECLARED)
        return ChainReader(
            self.source.block, self.time, replace(self.source, contracts=self.contracts[chain_id])
        )


@dataclass(slots=True)
class MockChain(MockStateReads):
    """A chain with one block per second, which stays ahead of a ledger. An event that names no block is in block 0."""

    contracts: Mapping[Address, StubContract]
    ledger: Ledger
    genesis_time: ChainTime
    _created: float = field(default_factory=loop_time)

    @property
    def mock_contracts(self) -> Mapping[Address, StubContract]:
        """The chain's mock contracts."""
        return self.contracts

    async def head(self) -> Block:
        """Return the head block. It also advances with the event loop's clock, as ticks do."""
        ahead_s = 1 + int(loop_time() - self._created)
        return self._header(self.ledger.head.timestamp + ahead_s - self.genesis_time)

    async def block(self, number: BlockNumber) -> Block | None:
        """Return a header, or None beyond the head."""
        return self._header(number) if number <= (await self.head()).number else None

    async def call_at_block(self, to: Address, data: bytes, block: Block) -> bytes:
        """Call a mock contract."""
        try:
            return mock_account(self.contracts, to, block.number).call(data)
        except ContractError as error:
            raise RevertedError(Reason.CALL_REFUSED, "unknown", str(error), error.data) from error

    async def balance_at(self, account: Address, block: Block) -> int:
        """Return an account's mocked balance, or 0."""
        return mock_account(self.contracts, account, block.number).balance

    async def logs_matching(
        self, emitter: Emitters, topics: TopicFilter, first: BlockNumber, last: BlockNumber
    ) -> tuple[ChainLog, ...]:
        """Return the emitter's matching mock events in a block range."""
        logs = (
            ChainLog(BlockNumber(log.block or 0), address, log.topics, log.data, log_index=index)
            for address in alternatives(emitter)
            for index, log in enumerate(mock_account(self.contracts, address, last).logs)
            if matches_topics(log.topics, topics)
        )
        return tuple(sorted((log for log in logs if first <= log.block <= last), key=lambda log: log.block))

    def _header(self, number: int) -> Block:
        own, parent = ((number + offset).to_bytes(WORD_BYTES, "big") for offset in (1, 0))
        return Block(BlockNumber(number), own, parent, ChainTime(self.genesis_time + number))
