"""A cursor that records which of a phase's results were already yielded, so that reading can resume without duplicates.

A block number alone is not enough, because a reorg can move a result to another block. The cursor therefore stores two
things: a block that is too old to be reorged, and the results yielded since that block.
"""

from base64 import urlsafe_b64decode, urlsafe_b64encode
from dataclasses import dataclass, field
from typing import Self

from hourglass.common.keccak import keccak
from hourglass.errors import ConfigError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import SETTLED_DEPTH, BlockNumber, ExecutionId

VERSION = "1"
EXECUTION_PREFIX_BYTES, RESULT_HASH_PREFIX_BYTES = 16, 8
"""How many leading bytes of the execution ID and of the result's hash a cursor stores for each result."""


@dataclass(frozen=True, slots=True)
class KnownResult:
    """A result that has already been yielded to the caller."""

    result: bytes
    """A prefix of the result's hash."""
    block: BlockNumber | None
    """The number of the block that contains the result.

    The value is None if the block is unknown, or if a reorg removed it. The result may then appear again in any later
    block.
    """


@dataclass(slots=True)
class Cursor:
    """Tracks which results have been yielded. All results before block `first` count as yielded."""

    first: BlockNumber
    settled_depth: int = field(default=SETTLED_DEPTH, compare=False)
    """The depth in blocks that is considered safe from reorgs, derived from the chain's block time."""
    _yielded: dict[bytes, KnownResult] = field(default_factory=dict)
    """The yielded results, keyed by execution ID prefix."""

    def add(self, execution_id: ExecutionId, result: bytes, block: BlockNumber) -> bool:
        """Record a result mined in `block`. Return True if it has not been yielded before."""
        if block < self.first:
            return False
        key, seen = (
            execution_id[:EXECUTION_PREFIX_BYTES],
            KnownResult(keccak(result)[:RESULT_HASH_PREFIX_BYTES], block),
        )
        before = self._yielded.get(key)
        self._yielded[key] = seen
        self.advance(block)
        return before is None or before.result != seen.result

    def replaces_earlier_result(self, execution_id: ExecutionId, result: bytes) -> bool:
        """Return True if a different result of this execution was yielded before a reorg. Call this before `add`."""
        before = self._yielded.get(execution_id[:EXECUTION_PREFIX_BYTES])
        return before is not None and before.result != keccak(result)[:RESULT_HASH_PREFIX_BYTES]

    def advance(self, block: BlockNumber) -> None:
        """Record that all blocks before `block` were read, and drop entries that are too deep to be reorged."""
        self.first = max(self.first, BlockNumber(block - self.settled_depth))
        self._yielded = {
            key: known
            for key, known in self._yielded.items()
            if known.block is None or known.block >= self.first
        }

    def rewind(self, first_removed: BlockNumber) -> None:
        """Handle a reorg that replaced every block from `first_removed` on."""
        for key, known in self._yielded.items():
            if known.block is not None and known.block >= first_removed:
                self._yielded[key] = KnownResult(known.result, None)

    def __str__(self) -> str:
        entries = b"".join(key + known.result for key, known in self._yielded.items())
        return f"{VERSION}:{self.first}:{urlsafe_b64encode(entries).decode('ascii')}"

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse the string form of a cursor. Raises ConfigError(INVALID_CONFIG) if it is malformed."""
        size = EXECUTION_PREFIX_BYTES + RESULT_HASH_PREFIX_BYTES
        try:
            version, first, entries = text.split(":")
            raw = urlsafe_b64decode(entries)
            if version != VERSION or len(raw) % size or int(first) < 0:
                raise ValueError("unsupported version or format")
            cursor = cls(BlockNumber(int(first)))
        except ValueError as error:
            raise ConfigError(Reason.INVALID_CONFIG, f"{text[:80]!r} is not a cursor: {error}.") from error
        for start in range(0, len(raw), size):
            entry = raw[start : start + size]
            cursor._yielded[entry[:EXECUTION_PREFIX_BYTES]] = KnownResult(
                entry[EXECUTION_PREFIX_BYTES:], None
            )
        return cursor
