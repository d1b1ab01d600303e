"""Encodes the `dict[str, int]` that a keyed stream's handler returns, and the observation that an operator signs.

vector      = key list ‖ int64 value of each key
observation = 0x04 ‖ uint64 time ‖ uint32 count ‖ vector
"""

import struct
from typing import Any, NamedTuple

from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.workflow.encoding.scaled_integers import is_plain_integer
from hourglass.workflow.encoding.value_codecs import ValueType, type_name
from hourglass.workflow.identifiers import WORD_BYTES
from hourglass.workflow.limits import COUNT_BYTES, HEADER_BYTES, MAX_KEY_BYTES, MAX_KEYS, NUMBER_BYTES
from hourglass.workflow.streams.keyed.keys import KeyList, key_id, key_list_of, split_key_list
from hourglass.workflow.streams.latest import StreamFormat

MAX_KEYED_VALUES_PER_S = 4_000
"""The maximum number of values per second that all keyed streams of one workflow may produce together."""
INT64 = range(-(2**63), 2**63)


class KeyedObservation(NamedTuple):
    """One operator's values for one tick, in the order of `keys`."""

    certified: int
    """The number of certified ticks that the operator has seen."""
    keys: KeyList
    values: tuple[int, ...]

    @classmethod
    def decode(cls, data: bytes) -> KeyedObservation:
        """Decode an observation. Raises ValueError if it is malformed."""
        if len(data) < HEADER_BYTES or data[0] != StreamFormat.KEYED:
            raise ValueError("a keyed observation must begin with the byte 4, a timestamp and a count")
        count = int.from_bytes(data[HEADER_BYTES - COUNT_BYTES : HEADER_BYTES], "big")
        return cls(count, *decode_vector(data[HEADER_BYTES:]))


def decode_vector(data: bytes) -> tuple[KeyList, tuple[int, ...]]:
    """Decode a handler's keys and values. Raises ValueError if the data is malformed."""
    keys, rest = split_key_list(data)
    if len(rest) != NUMBER_BYTES * len(keys.ids):
        raise ValueError(f"{len(rest)} bytes are not the values of {len(keys.ids)} keys")
    return keys, struct.unpack(f">{len(keys.ids)}q", rest)


def drop_invalid_items(values: dict[Any, Any]) -> tuple[dict[str, int], list[str]]:
    """Return the valid items of a handler's result, and a sentence about each item that was dropped."""
    kept: dict[str, int] = {}
    ids: set[bytes] = set()
    problems = []
    for number, (key, value) in enumerate(values.items(), start=1):
        # Do not quote an invalid key or a value: either may be a secret, and the text can reach the bus.
        try:
            if not isinstance(key, str):
                raise ValueError(f"a key must be a str, not {type_name(key)}")
            id = key_id(key)
        except ValueError as error:
            problems.append(f"Key number {number} is invalid: {error}.")
            continue
        if id in ids:
            problems.append(f"Key {key!r} has the same ID as an earlier key.")
        elif not is_plain_integer(value):
            problems.append(f"The value of {key!r} is {type_name(value)}, not int.")
        elif int(value) not in INT64:
            problems.append(f"The value of {key!r} is outside int64: use fewer decimals.")
        else:
            kept[key] = value
            ids.add(id)
    return kept, problems


def _to_bytes(values: dict[str, int]) -> bytes:
    if len(values) > MAX_KEYS:
        detail = f"The handler returned {len(values)} keys, but at most {MAX_KEYS} are allowed."
        raise HandlerError(Reason.RESULT_TOO_LARGE, detail)
    try:
        keys = key_list_of(tuple(values))
        if set(map(type, values.values())) == {int}:
            # The list spells each ID with 0x and in lower case, and the handler may not.
            listed = {
                f"0x{key[-2 * WORD_BYTES :].lower()}" if len(key) > MAX_KEY_BYTES else key: value
                for key, value in values.items()
            }
            numbers = [listed[name] for name in keys.names]
            return keys.encoded + struct.pack(f">{len(values)}q", *numbers)
    except ValueError, TypeError, struct.error:
        pass  # The slower check below names the item.
    _, problems = drop_invalid_items(values)
    raise HandlerError(Reason.HANDLER_WRONG_TYPE, problems[0]) if problems else HandlerError(Reason.NO_VALUES)


def _from_bytes(data: bytes) -> dict[str, int]:
    keys, values = decode_vector(data)
    return dict(zip(keys.names, values, strict=True))


KEYED: ValueType[dict[str, int]] = ValueType(dict[str, int], "an int64 for each key", _to_bytes, _from_bytes)
"""The codec for the result of a keyed stream's handler."""
