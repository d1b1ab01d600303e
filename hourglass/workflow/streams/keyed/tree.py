"""The Merkle tree of one tick of a keyed stream. Operators sign its root, and readers submit paths.

    leaf = keccak256(0x00 ‖ id ‖ int64 value ‖ uint64 confidence)     sorted by ID
    node = keccak256(0x01 ‖ smaller child ‖ larger child)             an odd node moves up unchanged

The first byte keeps a node from posing as a leaf. Sorting each pair lets a path omit left and right flags.
"""

import struct
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property, reduce
from typing import NamedTuple, NewType

from hourglass.common.keccak import keccak
from hourglass.workflow.limits import NUMBER_BYTES
from hourglass.workflow.streams.keyed.keys import KeyList, key_list_of, split_key_list

MerkleRoot = NewType("MerkleRoot", bytes)
"""The 32-byte root of all values of one tick of a keyed stream."""
LEAF = struct.Struct(">x32sqQ")


class KeyedValue(NamedTuple):
    """One key's value with its Merkle path, in the field order of the proof's ABI encoding."""

    id: bytes
    value: int
    confidence: int
    path: tuple[bytes, ...]
    """The sibling hashes, from the leaf up to the root."""

    @property
    def leaf(self) -> bytes:
        """The hash of the value's leaf."""
        return bytes(keccak(LEAF.pack(self.id, self.value, self.confidence)))

    @property
    def root(self) -> bytes:
        """The root to which the path leads."""
        return reduce(_hash_pair, self.path, self.leaf)


@dataclass(frozen=True)  # without slots, for the cached levels
class KeyedTree:
    """All values of one tick, in the order of `keys`."""

    keys: KeyList
    values: Sequence[int]
    confidences: Sequence[int]

    @classmethod
    def from_mapping(cls, values: Mapping[str, tuple[int, int]]) -> KeyedTree:
        """Build the tree from each key's value and confidence. Raises ValueError if a key or a number is invalid."""
        keys = key_list_of(tuple(values))
        numbers, confidences = zip(*map(values.__getitem__, keys.names), strict=True)
        try:
            return cls.decode(cls(keys, numbers, confidences).encode())
        except struct.error as error:
            raise ValueError("a value must be an int64, and a confidence a uint64") from error

    def encode(self) -> bytes:
        """Encode as the key list, then every value as an int64, then every confidence as a uint64."""
        count = len(self.values)
        return self.keys.encoded + struct.pack(f">{count}q{count}Q", *self.values, *self.confidences)

    @classmethod
    def decode(cls, data: bytes) -> KeyedTree:
        """Decode a tree. Raises ValueError if the data is malformed."""
        keys, rest = split_key_list(data)
        count = len(keys.ids)
        if len(rest) != 2 * NUMBER_BYTES * count:
            raise ValueError(f"{len(rest)} bytes are not the values and confidences of {count} keys")
        numbers = struct.unpack(f">{count}q{count}Q", rest)
        return cls(keys, numbers[:count], numbers[count:])

    @property
    def root(self) -> MerkleRoot:
        """The Merkle root. The root of a single value is its leaf."""
        return MerkleRoot(self._levels[-1][0])

    def prove(self, id: bytes) -> KeyedValue | None:
        """Return the value of the key with this ID and its path, or None if the tick has no such key."""
        index = self.keys.positions.get(id)
        if index is None:
            return None
        siblings = ((level, index >> height ^ 1) for height, level in enumerate(self._levels))
        path = tuple(level[sibling] for level, sibling in siblings if sibling < len(level))
        return KeyedValue(id, self.values[index], self.confidences[index], path)

    @cached_property
    def _levels(self) -> list[list[bytes]]:
        level = list(map(keccak, map(LEAF.pack, self.keys.ids, self.values, self.confidences, strict=False)))
        levels = [level]
        while len(level) > 1:
            level = [*map(_hash_pair, level[::2], level[1::2], strict=False), *level[len(level) & ~1 :]]
            levels.append(level)
        return levels


def values_to_json(values: Mapping[str, tuple[int, int]]) -> dict[str, dict[str, str]]:
    """Format each key's value and confidence. Both are strings, because they can exceed the precision of JSON."""
    return {key: {"value": str(value), "confidence": str(spread)} for key, (value, spread) in values.items()}


def _hash_pair(first: bytes, second: bytes) -> bytes:
    digest: bytes = keccak(b"\1" + first + second if first < second else b"\1" + second + first)
    return digest
