"""In-memory fake of the TaskMailbox client. It shares the state machine's ledger, so reorgs affect both contracts."""

from collections.abc import Iterator
from dataclasses import dataclass

from hourglass.certificate.certificates import Certificate
from hourglass.chain.port import Block
from hourglass.chain.tasks.port import CacheNonSigners, LoggedTaskEvent
from hourglass.chain.tasks.values import TaskHash, TaskView
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.task_rules import MAILBOX, task_view
from hourglass.workflow.identifiers import Address, BlockNumber, ChainId, TxHash


@dataclass(slots=True)
class MemoryMailbox:
    """Fake `TaskMailbox` client that reads through one `MemoryChain` endpoint."""

    chain: MemoryChain

    @property
    def chain_id(self) -> ChainId:
        """The ledger's chain id."""
        return self.chain.chain_id

    @property
    def address(self) -> Address:
        """The fixed address of the fake TaskMailbox."""
        return MAILBOX

    async def start_block(self) -> BlockNumber:
        """Return block 0, since the fake TaskMailbox exists from genesis."""
        return await self.chain.start_block()

    async def head(self) -> Block:
        """The newest block visible through the endpoint."""
        return await self.chain.head()

    async def block(self, number: BlockNumber) -> Block | None:
        """A block by its number."""
        return await self.chain.block(number)

    async def events(self, first: BlockNumber, last: BlockNumber) -> tuple[LoggedTaskEvent, ...]:
        """Return the task events in an inclusive block range."""
        head = await self.chain.head()
        numbers = range(first, min(last, head.number) + 1)
        return tuple(
            event for number in numbers for event in self._events_at_block_number(BlockNumber(number))
        )

    async def events_in_block(self, block: Block) -> tuple[LoggedTaskEvent, ...]:
        """Return the events of the block with this hash. Raises ChainError if the endpoint does not see the block."""
        await self.chain.events_in_block(block)
        return tuple(self._events_at_block_number(block.number))

    def _events_at_block_number(self, number: BlockNumber) -> Iterator[LoggedTaskEvent]:
        mined = self.chain.ledger.get_block(number)
        if mined is None:
            return
        index = 0
        for record in mined.state.tasks.values():
            for event, block in ((record.created, record.created_in), (record.verified, record.verified_in)):
                if event is not None and block == number:
                    tx_hash = TxHash(event.task_hash)
                    yield LoggedTaskEvent(number, mined.header.hash, index, tx_hash, event)
                    index += 1

    async def task(self, task_hash: TaskHash) -> TaskView | None:
        """Return a task's state at the visible head block, or None if the task is unknown."""
        mined = await self.chain.visible_head_with_state()
        return task_view(mined.state, mined.header, task_hash)

    async def cached_non_signers(self, task_hash: TaskHash, certificate: Certificate) -> frozenset[int]:
        """Return an empty set, since the fake verifier caches no operators."""
        return frozenset()

    async def build_cache_non_signers_call(
        self, task_hash: TaskHash, certificate: Certificate
    ) -> CacheNonSigners:
        """Always raise ChainError. Real chains cache non-signers in advance to stay within the gas limit, but the fake
        has no gas limit.
        """
        raise ChainError(Reason.TOO_MUCH_GAS, "The in-memory fake's verifier does not cache operators.")
