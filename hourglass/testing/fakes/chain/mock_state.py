"""Serves the accounts and transactions of mock contracts, for every in-memory chain."""

from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from dataclasses import replace

from hourglass.chain.encoding.call_batches import CallOutcome
from hourglass.chain.encoding.view_batches import ViewCall
from hourglass.chain.port import Block
from hourglass.testing.contract_answers import StubContract
from hourglass.workflow.handler.chain_reads import Transaction
from hourglass.workflow.handler.simulation import Simulation
from hourglass.workflow.identifiers import Address, BlockNumber, TxHash


def mock_account(contracts: Mapping[Address, object], account: Address, block: int) -> StubContract:
    """Return an account's state at a block. The state is empty unless a test has described it."""
    mock = contracts.get(account)
    return mock.at(block) if isinstance(mock, StubContract) else StubContract(account)


def find_mock_transaction(
    contracts: Mapping[Address, object], tx_hash: bytes, block: int
) -> Transaction | None:
    """Return the transaction with this hash from any account's "transactions", or None."""
    listed = (
        transaction
        for account in contracts
        for transaction in mock_account(contracts, account, block).transactions
    )
    return next((transaction for transaction in listed if transaction.hash == tx_hash), None)


class MockStateReads(ABC):
    """The methods of `ChainState` that only handlers use."""

    __slots__ = ()

    @property
    @abstractmethod
    def mock_contracts(self) -> Mapping[Address, object]:
        """The chain's mock contracts."""

    @abstractmethod
    async def head(self) -> Block:
        """Return the head block."""

    @abstractmethod
    async def block(self, number: BlockNumber) -> Block | None:
        """Return a header, or None beyond the head."""

    async def call_batch(self, calls: Sequence[ViewCall], block: Block) -> list[CallOutcome | None]:
        """Leave every call to `call_at_block`, as an endpoint without state overrides does."""
        return [None] * len(calls)

    async def simulate_at(self, request: Simulation, block: Block) -> list[CallOutcome | None]:
        """Call the mocks, which know neither a sender nor gas."""
        contracts = self.mock_contracts
        return [mock_account(contracts, to, block.number).simulate(data) for to, data in request.calls]

    async def nonce_at(self, account: Address, block: Block) -> int:
        """Return an account's mocked nonce."""
        return mock_account(self.mock_contracts, account, block.number).nonce

    async def code_at(self, account: Address, block: Block) -> bytes:
        """Return an account's mocked code."""
        return mock_account(self.mock_contracts, account, block.number).runtime_code

    async def word_at(self, account: Address, slot: int, block: Block) -> bytes:
        """Return a mocked storage slot."""
        return mock_account(self.mock_contracts, account, block.number).word(slot)

    async def mined_transaction(self, tx_hash: TxHash) -> Transaction | None:
        """Return a mock transaction once its block exists."""
        transaction = find_mock_transaction(self.mock_contracts, tx_hash, (await self.head()).number)
        header = None if transaction is None else await self.block(transaction.block)
        return None if transaction is None or header is None else replace(transaction, block_hash=header.hash)
