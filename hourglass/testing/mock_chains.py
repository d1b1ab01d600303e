"""Mocks the chains that handlers read through `ctx.chain.on`."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace

from hourglass.chain.loop_time import loop_time
from hourglass.chain.port import Block, ChainLog
from hourglass.errors import RevertedError
from hourglass.reasons import Reason
from hourglass.testing.contract_answers import MockContracts, StubContract, build_mock_contracts
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.mock_state import MockStateReads, mock_account
from hourglass.testing.stub_chain import StubChain
from hourglass.workflow.encoding.log_filters import Emitters, TopicFilter, alternatives, matches_topics
from hourglass.workflow.handler.chain_reads import ChainReader, ChainReadError, ContractError
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber, ChainTime

ChainSpecs = Mapping[int, MockContracts]
"""The mock contracts of each chain, by chain ID."""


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
