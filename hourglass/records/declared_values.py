"""Formats ABI data with types that an untrusted author has declared. This module does no I/O.

The codec compiles and caches each type, at a cost that the author would choose. Here it sees only elementary types. At
most the data's length is read, and reading stops where the shown text ends.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import count, takewhile

from hourglass.workflow.encoding.abi import WORD
from hourglass.workflow.encoding.abi_declarations import Parameter
from hourglass.workflow.encoding.abi_signatures import format_value
from hourglass.workflow.encoding.contract_strings import bytes_to_text
from hourglass.workflow.encoding.topics import decode_topic

MAX_VALUES = 256
"""Later values are omitted. Each takes at least two characters, so `Names` would cut them off."""
DYNAMIC_TYPE = re.compile(r"\[\]|string|bytes\b")


def format_arguments(parameters: Sequence[Parameter], data: bytes, topics: Sequence[bytes] = ()) -> str:
    """Return a text such as `(to=0x…, amounts=[1, 2])`. `topics` are the indexed arguments. Raises ValueError."""
    indexed = dict(zip((id(each) for each in parameters if each.is_indexed), topics, strict=True))
    bytes_left, values_left = len(data), MAX_VALUES

    def read(start: int, size: int = WORD) -> bytes:
        nonlocal bytes_left
        if (bytes_left := bytes_left - size) < 0 or start + size > len(data):
            raise ValueError("the data is truncated, or its offsets point to the same bytes repeatedly")
        return data[start : start + size]

    def join(members: Iterable[Parameter], heads: Iterator[int], base: int) -> str:
        shown = takewhile(lambda _: values_left > 0, members)
        return ", ".join(f"{each.name}=" * bool(each.name) + describe(each, heads, base) for each in shown)

    def describe(parameter: Parameter, heads: Iterator[int], base: int) -> str:
        """Format the value at the next of the `heads`. Offsets count from `base`."""
        nonlocal values_left
        values_left, length = values_left - 1, parameter.length
        if id(parameter) in indexed:
            return format_value(decode_topic(parameter, indexed[id(parameter)]))
        if DYNAMIC_TYPE.search(parameter.type):
            base += int.from_bytes(read(next(heads)))
            if length is None and not parameter.components:
                length, base = int.from_bytes(read(base)), base + WORD
            heads = count(base, WORD)
        if parameter.components:
            return f"({join(parameter.components, heads, base)})"
        if length is None:  # A topic has the same encoding as an elementary value.
            return format_value(decode_topic(parameter, read(next(heads))))
        if (item := parameter.item) is not None:
            return f"[{join((item for _ in range(length)), heads, base)}]"
        content = read(base, length)
        return format_value(bytes_to_text(content) if parameter.type == "string" else content)

    return f"({join(parameters, count(0, WORD), 0)})"
