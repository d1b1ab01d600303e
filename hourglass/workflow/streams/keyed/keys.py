"""The keys of a keyed stream, their IDs, and the encoding of a list of keys.

A stream's keys rarely change. Each distinct list is therefore parsed and hashed once, and then found by its bytes.
"""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import lru_cache
from itertools import pairwise

from hourglass.common.keccak import keccak
from hourglass.workflow.identifiers import WORD_BYTES
from hourglass.workflow.limits import LENGTH_BYTES, MAX_KEY_BYTES, MAX_KEYS

MAX_PROVEN_KEYS = 100
"""The maximum number of keys in one proof. Readers list them in a URL, whose length is limited."""
CACHED_KEY_LISTS = 64
ID_PATTERN = re.compile(r"(?:0[xX])?[0-9a-fA-F]{64}")
"""Pyth's API returns feed IDs without 0x. No name is that long, so no spelling of an ID was ever hashed."""
FORBIDDEN_CHARACTERS = re.compile(r"[,\x00-\x1f\x7f-\x9f\ud800-\udfff]")
"""Commas separate the keys in a URL. The ranges are explicit, so that every Python version accepts the same keys."""


def key_id(key: str) -> bytes:
    """Return the 32-byte ID by which contracts know a key of a keyed stream.

    Args:
        key: A name such as "BTC/USD", or an ID of 64 hexadecimal digits in either case, with or without 0x.

    Returns:
        The keccak256 hash of the name in UTF-8, or the ID itself.

    Raises:
        ValueError: The name is empty, has more than 48 bytes, or contains a comma or a control character.
    """
    if ID_PATTERN.fullmatch(key):
        return bytes.fromhex(key[-2 * WORD_BYTES :])
    if FORBIDDEN_CHARACTERS.search(key):
        raise ValueError("a key must not contain a comma or a control character")
    name = key.encode()
    if not 1 <= len(name) <= MAX_KEY_BYTES:
        raise ValueError(
            f"a key must have 1 to {MAX_KEY_BYTES} bytes, not {len(name)}, or be 64 hexadecimal digits"
        )
    return bytes(keccak(name))


def parse_chosen_keys(keys: Iterable[str]) -> dict[bytes, str]:
    """Return the keys that a reader chose, by ID. Raises ValueError if one is invalid or there are too many."""
    listed = list(keys)
    if not 1 <= len(listed) <= MAX_PROVEN_KEYS:
        raise ValueError(f"a proof covers 1 to {MAX_PROVEN_KEYS} keys, not {len(listed)}")
    chosen = {}
    for key in listed:
        try:
            chosen[key_id(key)] = key
        except ValueError as error:
            raise ValueError(f"{key[:80]!r} is invalid: {error}") from error
    return chosen


@dataclass(frozen=True, slots=True, eq=False)
class KeyList:
    """Distinct keys in ascending order of their IDs."""

    names: tuple[str, ...]
    ids: tuple[bytes, ...]
    positions: Mapping[bytes, int]
    """The index of each ID."""
    encoded: bytes
    """The list's length in bytes as a uint32, then each key: its length and its UTF-8, or 0 and an ID."""


@lru_cache(CACHED_KEY_LISTS)
def key_list_of(names: tuple[str, ...]) -> KeyList:
    """Return the list of these keys, given in any order. Raises ValueError for an invalid or repeated key."""
    entries = b"".join(map(_encode_key, sorted(names, key=key_id)))
    return _decode_key_list(len(entries).to_bytes(LENGTH_BYTES, "big") + entries)


def split_key_list(data: bytes) -> tuple[KeyList, bytes]:
    """Decode the key list at the start of the data, and return it with the remaining bytes. Raises ValueError."""
    end = LENGTH_BYTES + int.from_bytes(data[:LENGTH_BYTES], "big")
    if end > len(data):
        raise ValueError("the key list is truncated")
    return _decode_key_list(data[:end]), data[end:]


def _encode_key(key: str) -> bytes:
    if ID_PATTERN.fullmatch(key):
        return b"\0" + key_id(key)
    name = key.encode()
    return bytes([len(name)]) + name


@lru_cache(CACHED_KEY_LISTS)
def _decode_key_list(encoded: bytes) -> KeyList:
    names: list[str] = []
    offset = LENGTH_BYTES
    while offset < len(encoded):
        length = encoded[offset]
        start = offset + 1
        offset = start + (length or WORD_BYTES)
        if offset > len(encoded) or length > MAX_KEY_BYTES or len(names) == MAX_KEYS:
            raise ValueError(
                f"a key list must hold at most {MAX_KEYS} whole keys of up to {MAX_KEY_BYTES} bytes"
            )
        raw = encoded[start:offset]
        names.append(raw.decode() if length else "0x" + raw.hex())
    ids = tuple(map(key_id, names))
    if not ids or any(before >= after for before, after in pairwise(ids)):
        raise ValueError("a key list must hold at least one key, in strictly ascending order of their IDs")
    return KeyList(tuple(names), ids, {id: index for index, id in enumerate(ids)}, encoded)
