"""The place up to which a program has read a phase's results, such that none comes twice. Pure.

A block number alone would not do: a reorg may move a result to another block. So the place is a block that no reorg
reaches any more, and which results after it were told.
"""

from base64 import urlsafe_b64decode, urlsafe_b64encode
from dataclasses import dataclass, field
from typing import Self

from hourglass.common.keccak import keccak
from hourglass.errors import ConfigError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import SETTLED_DEPTH, BlockNumber, ExecutionId

VERSION = "1"
EXECUTION_BYTES, RESULT_BYTES = 16, 8
"""How much of an execution's id and of its result's hash tells them apart."""


@dataclass(frozen=True, slots=True)
class KnownResult:
    """An execution's result that the program has seen."""

    result: bytes
    """The beginning of its hash."""
    block: BlockNumber | None
    """None: a reorg took it back, and it may come again in any later block."""


@dataclass(slots=True)
class Cursor:
    """Follows what was told. `first`: every result before this block was."""

    first: BlockNumber
    settled_depth: int = field(default=SETTLED_DEPTH, compare=False)
    """The depth that no reorg reaches, by the chain's block time."""
    _told: dict[bytes, KnownResult] = field(default_factory=dict)
    """The results that were told, by the beginning of their execution's id."""

    def add(self, execution_id: ExecutionId, result: bytes, block: BlockNumber) -> bool:
        """Note a result that stands in this block. Is it new?"""
        if block < self.first:
            return False
        key, seen = execution_id[:EXECUTION_BYTES], KnownResult(keccak(result)[:RESULT_BYTES], block)
        before = self._told.get(key)
        self._told[key] = seen
        self.advance(block)
        return before is None or before.result != seen.result

    def replaces(self, execution_id: ExecutionId, result: bytes) -> bool:
        """Was another result of this execution told, which a reorg has taken back? Ask before `add`."""
        before = self._told.get(execution_id[:EXECUTION_BYTES])
        return before is not None and before.result != keccak(result)[:RESULT_BYTES]

    def advance(self, block: BlockNumber) -> None:
        """Everything before this block was read. Forget what no reorg reaches any more."""
        self.first = max(self.first, BlockNumber(block - self.settled_depth))
        self._told = {
            key: told for key, told in self._told.items() if told.block is None or told.block >= self.first
        }

    def rewind(self, first_removed: BlockNumber) -> None:
        """A reorg replaced all blocks from this one on."""
        for key, told in self._told.items():
            if told.block is not None and told.block >= first_removed:
                self._told[key] = KnownResult(told.result, None)

    def __str__(self) -> str:
        told = b"".join(key + one.result for key, one in self._told.items())
        return f"{VERSION}:{self.first}:{urlsafe_b64encode(told).decode('ascii')}"

    @classmethod
    def parse(cls, text: str) -> Self:
        """The reverse of `str`. Raises ConfigError(INVALID_CONFIG)."""
        size = EXECUTION_BYTES + RESULT_BYTES
        try:
            version, first, told = text.split(":")
            raw = urlsafe_b64decode(told)
            if version != VERSION or len(raw) % size or int(first) < 0:
                raise ValueError("it is of another form")
            cursor = cls(BlockNumber(int(first)))
        except ValueError as error:
            raise ConfigError(Reason.INVALID_CONFIG, f"{text[:80]!r} is not a cursor: {error}.") from error
        for start in range(0, len(raw), size):
            one = raw[start : start + size]
            cursor._told[one[:EXECUTION_BYTES]] = KnownResult(one[EXECUTION_BYTES:], None)
        return cursor
