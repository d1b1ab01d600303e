"""The twin of a TaskMailbox. It shares ledger, blocks and clock with the state machine, so reorgs affect both."""

from collections.abc import Iterator
from dataclasses import dataclass

from hourglass.certificate.certificates import Certificate
from hourglass.chain.port import Block
from hourglass.chain.tasks.port import LoggedTaskEvent, StoreAbsent
from hourglass.chain.tasks.values import TaskHash, TaskView
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.task_rules import MAILBOX, view
from hourglass.workflow.identifiers import Address, BlockNumber, ChainId, TxHash


@dataclass(slots=True)
class MemoryMailbox:
    """A `tasks.port.TaskMailbox`, through one endpoint."""

    chain: MemoryChain

    @property
    def chain_id(self) -> ChainId:
        """The ledger's chain id."""
        return self.chain.chain_id

    @property
    def address(self) -> Address:
        """The twin's fixed address."""
        return MAILBOX

    async def start_block(self) -> BlockNumber:
        """Genesis."""
        return await self.chain.start_block()

    async def head(self) -> Block:
        """The newest block visible through the endpoint."""
        return await self.chain.head()

    async def block(self, number: BlockNumber) -> Block | None:
        """A block by its number."""
        return await self.chain.block(number)

    async def events(self, first: BlockNumber, last: BlockNumber) -> tuple[LoggedTaskEvent, ...]:
        """The visible events of these blocks."""
        head = await self.chain.head()
        numbers = range(first, min(last, head.number) + 1)
        return tuple(event for number in numbers for event in self._events_in(BlockNumber(number)))

    async def events_of(self, block: Block) -> tuple[LoggedTaskEvent, ...]:
        """The events of exactly this block. Raises ChainError if it is not visible."""
        await self.chain.events_of(block)
        return tuple(self._events_in(block.number))

    def _events_in(self, number: BlockNumber) -> Iterator[LoggedTaskEvent]:
        mined = self.chain.ledger.mined(number)
        if mined is None:
            return
        index = 0
        for kept in mined.state.tasks.values():
            for event, block in ((kept.created, kept.created_in), (kept.verified, kept.verified_in)):
                if event is not None and block == number:
                    tx_hash = TxHash(event.task_hash)
                    yield LoggedTaskEvent(number, mined.header.hash, index, tx_hash, event)
                    index += 1

    async def task(self, task_hash: TaskHash) -> TaskView | None:
        """The task as of the newest visible block."""
        mined = await self.chain.newest()
        return view(mined.state, mined.header, task_hash)

    async def stored(self, task_hash: TaskHash, certificate: Certificate) -> frozenset[int]:
        """Always empty: the twin's verifier stores no operators."""
        return frozenset()

    async def storing(self, task_hash: TaskHash, certificate: Certificate) -> StoreAbsent:
        """Never needed: the twin has no gas limits."""
        raise ChainError(Reason.TOO_MUCH_GAS, "The twin's verifier stores no operators.")
