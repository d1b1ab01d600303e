"""Records every block as it appears, so that the oracle can still inspect forks that were reorged out."""

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from math import inf

from hourglass.devtools.simulator.oracle.values import TickTimetable
from hourglass.testing.fakes.chain.ledger import Ledger, MinedBlock
from hourglass.testing.fakes.chain.rules import ContractState
from hourglass.workflow.identifiers import ExecutionId, PhaseIndex


@dataclass(slots=True, eq=False)
class RecordedBlock:
    """A block on any fork, with the times at which it became and stopped being the chain's head."""

    mined: MinedBlock
    parent: RecordedBlock | None
    head_since: float
    head_until: float = inf

    @property
    def number(self) -> int:
        """The block's number."""
        return self.mined.header.number

    def ancestor(self, number: int) -> RecordedBlock | None:
        """Return the ancestor that has the given block number. A block counts as its own ancestor."""
        block: RecordedBlock | None = self
        while block is not None and block.number > number:
            block = block.parent
        return block if block is not None and block.number == number else None


@dataclass(slots=True)
class ChainHistory:
    """All blocks in the order in which they appeared."""

    ledger: Ledger
    _blocks: list[RecordedBlock] = field(default_factory=list)
    _by_hash: dict[bytes, RecordedBlock] = field(default_factory=dict)
    _by_transaction: dict[bytes, list[RecordedBlock]] = field(default_factory=lambda: defaultdict(list))

    def update(self, now: float) -> None:
        """Record the blocks that have appeared since the last call."""
        new: list[MinedBlock] = []
        mined: MinedBlock | None = self.ledger.latest_block
        while mined is not None and mined.header.hash not in self._by_hash:
            new.append(mined)
            mined = self.ledger.get_block(mined.header.number - 1)
        for mined in reversed(new):
            if self._blocks:
                self._blocks[-1].head_until = now
            block = RecordedBlock(mined, self._by_hash.get(mined.header.parent_hash), now)
            self._blocks.append(block)
            self._by_hash[mined.header.hash] = block
            for tx_hash in {log.tx_hash for log in mined.logs} | {log.tx_hash for log in mined.events}:
                self._by_transaction[tx_hash].append(block)

    def heads_since(self, time: float) -> Iterator[RecordedBlock]:
        """Yield the blocks that were the head at or after this time, the latest first."""
        for block in reversed(self._blocks):
            if block.head_until < time:
                return
            yield block

    def spanning(self, time: int) -> Iterator[tuple[MinedBlock, MinedBlock]]:
        """Yield the latest block at this Unix time and its child, on every fork that has passed the time."""
        for child in self._blocks:
            parent = child.parent
            if parent is not None and parent.mined.header.timestamp <= time < child.mined.header.timestamp:
                yield parent.mined, child.mined

    def with_number(self, number: int) -> Iterator[MinedBlock]:
        """Yield the block with this number on every fork."""
        return (block.mined for block in self._blocks if block.number == number)

    def is_reorged(self, block: RecordedBlock) -> bool:
        """Return True if the block is no longer on the chain."""
        current = self.ledger.get_block(block.number)
        return current is None or current.header.hash != block.mined.header.hash

    def block_of_transaction(self, tx_hash: bytes, head: RecordedBlock) -> RecordedBlock | None:
        """Return the block that holds the transaction's logs on the fork of `head`."""
        blocks = self._by_transaction.get(tx_hash, ())
        return next((block for block in blocks if head.ancestor(block.number) is block), None)


def timetable_of(state: ContractState, execution_id: ExecutionId, index: PhaseIndex) -> TickTimetable:
    """Return the tick timetable of the latest attempt of a CONTINUOUS phase that has started."""
    started = state.executions[execution_id].phase(index).started
    assert started is not None
    began = state.attempt_starts[execution_id, index].at
    return TickTimetable.from_metadata(state.phases_of(execution_id)[index], began, started.deadline)
