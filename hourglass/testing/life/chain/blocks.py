"""Knows the header of every block, although it stores only those with transactions. This module does no I/O."""

from bisect import bisect_left, bisect_right
from dataclasses import dataclass, field
from operator import itemgetter

from hourglass.common.bounded_cache import BoundedCache
from hourglass.common.keccak import keccak
from hourglass.testing.life.chain.evm import Json
from hourglass.testing.life.units import BLOCK_S, EPOCH

MAX_EMPTY_HASHES = 8_192
"""How many of the empty blocks that were last read can be found by their hashes."""


def timestamp_of(number: int) -> int:
    """Return a block's Unix time. No slot is missed."""
    return EPOCH + BLOCK_S * number


@dataclass(slots=True)
class Blocks:
    """The canonical chain. A *mined* block is one that anvil has built, because it has transactions."""

    genesis: Json
    """The header of block 0, which lends its other fields to the empty blocks."""
    head: int = 0
    _mined: list[int] = field(default_factory=list)
    _headers: dict[int, Json] = field(default_factory=dict)
    _mined_numbers: dict[str, int] = field(default_factory=dict)
    _empty_numbers: BoundedCache[str, int] = field(default_factory=lambda: BoundedCache(MAX_EMPTY_HASHES))
    _base_fees: list[tuple[int, int]] = field(default_factory=list)
    """The first block of each base fee, and that fee in wei."""

    def __post_init__(self) -> None:
        self.add_mined(self.genesis)
        self._base_fees.append((0, int(self.genesis["baseFeePerGas"], 16)))

    def add_mined(self, header: Json) -> None:
        """Make a mined block the head."""
        self.head = int(header["number"], 16)
        self._mined.append(self.head)
        self._headers[self.head] = {key: value for key, value in header.items() if value != self.genesis[key]}
        self._headers[self.head]["hash"] = header["hash"]
        self._mined_numbers[header["hash"]] = self.head

    def empty_head(self) -> None:
        """Replace the head, which is a mined block, with an empty block."""
        del self._mined_numbers[self._headers.pop(self._mined.pop())["hash"]]

    def set_base_fee(self, wei: int) -> None:
        """Set the base fee from the next block on."""
        self._base_fees.append((self.head + 1, wei))

    def base_fee_of(self, number: int) -> int:
        """Return a block's base fee in wei."""
        return self._base_fees[bisect_right(self._base_fees, number, key=itemgetter(0)) - 1][1]

    def is_mined(self, number: int) -> bool:
        """Return True if the block has transactions."""
        return number in self._headers

    def mined_between(self, first: int, last: int) -> list[int]:
        """Return the numbers of the mined blocks in a range, which includes both ends."""
        return self._mined[bisect_left(self._mined, first) : bisect_right(self._mined, last)]

    def next_mined_after(self, number: int) -> int | None:
        """Return the first later block that has changed the state, or None if the state is the latest."""
        index = bisect_right(self._mined, number)
        return self._mined[index] if index < len(self._mined) else None

    def hash_of(self, number: int) -> str:
        """Return a block's hash."""
        if number in self._headers:
            return str(self._headers[number]["hash"])
        # The EVM's BLOCKHASH returns this for a block that anvil has not mined, and a forwarder compares the two.
        block_hash = "0x" + keccak(str(number).encode()).hex()
        self._empty_numbers.put_most_recent(block_hash, number)
        return block_hash

    def number_of(self, block_hash: str) -> int | None:
        """Return the number of a canonical block, or None if the hash is unknown."""
        return self._mined_numbers.get(block_hash, self._empty_numbers.get(block_hash))

    def header(self, number: int) -> Json:
        """Return a block as `eth_getBlockByNumber` does, with only the hashes of its transactions."""
        if not number:
            return self.genesis
        return (
            self.genesis
            | self._headers.get(number, {})
            | {
                "number": hex(number),
                "hash": self.hash_of(number),
                "parentHash": self.hash_of(number - 1),
                "timestamp": hex(timestamp_of(number)),
                "baseFeePerGas": hex(self.base_fee_of(number)),
            }
        )
