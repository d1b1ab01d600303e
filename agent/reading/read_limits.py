"""The limits on one handler call's chain reads. They are the same on every operator, and in tests."""

from collections.abc import Hashable, Iterable, Sequence
from dataclasses import dataclass, field

from hourglass.chain.port import ChainLog
from hourglass.reasons import Reason
from hourglass.workflow.handler.chain_reads import ChainReadError, SeenEvent, Transaction
from hourglass.workflow.identifiers import WORD_BYTES, Address

MAX_CALLS = 5_000
"""Maximum number of contract calls. The count does not depend on batching, so all operators reach it together."""
MAX_READS = 100
"""Maximum number of other reads."""
MAX_BYTES = 1_048_576
"""Maximum total number of bytes that one handler call may read, including revert data."""
MAX_BLOCKS = 500_000
"""How many blocks back an event query may reach. A query is allowed if it meets this limit or `MAX_LOOK_BACK_S`."""
MAX_LOOK_BACK_S = 7 * 86_400
"""How far back a query may reach by block timestamps, which give all operators the same result."""
MAX_BLOCKS_AGO = 64
"""How many blocks back `ago` reaches. On Ethereum, that is half of the states that a pruned node keeps."""
MAX_SECONDS_AGO = 720
"""`ago` also reaches a block beyond `MAX_BLOCKS_AGO` if the block is at most this old."""


@dataclass(slots=True)
class ReadBudget:
    """Counts the chain reads of one handler call. Each method raises ChainReadError once a limit is exceeded."""

    reads: int = 0
    bytes_read: int = 0
    calls: int = 0
    earlier_blocks: set[tuple[Hashable, int]] = field(default_factory=set)

    def count_calls(self, calls: Sequence[tuple[Address, bytes]]) -> None:
        """Count contract calls and their calldata."""
        self.calls += len(calls)
        if self.calls > MAX_CALLS:
            raise ChainReadError(
                Reason.TOO_MANY_READS,
                f"The handler exceeded the limit of {MAX_CALLS} contract calls per call.",
            )
        self.count_bytes(sum(len(data) for _, data in calls))

    def count_earlier_block(self, chain: Hashable, block: int) -> None:
        """Count the first use of a chain's earlier block as a read."""
        if (chain, block) not in self.earlier_blocks:
            self.count_read()
            self.earlier_blocks.add((chain, block))

    def count_fixed_range(self, blocks: int) -> None:
        """Count the further reads of a search from a fixed block: one for every `MAX_BLOCKS` after the first."""
        self.count_read((blocks - 1) // MAX_BLOCKS)

    def count_transaction(self, transaction: Transaction) -> None:
        """Count a transaction's calldata and logs."""
        self.count_bytes(len(transaction.data))
        self.count_logs(transaction.events)

    def count_read(self, count: int = 1) -> None:
        """Count a read that is not a contract call."""
        self.reads += count
        if self.reads > MAX_READS:
            raise ChainReadError(
                Reason.TOO_MANY_READS, f"The handler exceeded the limit of {MAX_READS} chain reads per call."
            )

    def count_bytes(self, size: int) -> None:
        """Count calldata, return data or revert data."""
        self.bytes_read += size
        self.require_within_byte_limit()

    def count_logs(self, logs: Iterable[ChainLog | SeenEvent]) -> None:
        """Count the data and topics of logs."""
        self.count_bytes(_size_of(logs))

    def refund_logs(self, logs: Iterable[ChainLog]) -> None:
        """Take back the logs of a search that will be retried, so that an endpoint's failures do not move the limit."""
        self.bytes_read -= _size_of(logs)

    def require_within_byte_limit(self) -> None:
        """Check the bytes that were counted so far."""
        if self.bytes_read > MAX_BYTES:
            raise ChainReadError(
                Reason.TOO_MANY_READS,
                f"The handler exceeded the limit of {MAX_BYTES} bytes of chain reads per call.",
            )


def _size_of(logs: Iterable[ChainLog | SeenEvent]) -> int:
    return sum(len(log.data) + WORD_BYTES * len(log.topics) for log in logs)


def require_recent_events(blocks: int, age_s: int, last: int) -> None:
    """Raise ChainReadError if a search of the blocks that end with `last` reaches too far back."""
    if blocks > MAX_BLOCKS and (blocks > last + 1 or age_s > MAX_LOOK_BACK_S):
        raise ChainReadError(
            Reason.TOO_MANY_READS,
            f"The handler requested events from {blocks} blocks; the limit is {MAX_BLOCKS} blocks or "
            f"{MAX_LOOK_BACK_S} s, whichever is more.",
        )


def require_recent_state(blocks_ago: int, seconds_ago: int) -> None:
    """Raise ChainReadError if a block is too old for a handler to read its state."""
    if blocks_ago > MAX_BLOCKS_AGO and seconds_ago > MAX_SECONDS_AGO:
        raise ChainReadError(
            Reason.TOO_MANY_READS,
            f"The handler requested the state of {blocks_ago} blocks and {seconds_ago} s ago; the limit is "
            f"{MAX_BLOCKS_AGO} blocks or {MAX_SECONDS_AGO} s, whichever is more.",
        )


def unknown_transaction_error(tx_hash: bytes, block: int) -> ChainReadError:
    """Return the error for a missing transaction. A later one gets the same, because some operators cannot see it."""
    detail = f"The endpoint has no transaction 0x{tx_hash.hex()} in block {block} or earlier."
    return ChainReadError(Reason.STATE_UNAVAILABLE, detail)
