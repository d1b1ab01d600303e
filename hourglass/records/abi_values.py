"""Splits ABI-encoded data into its values without knowing their types. This module does no I/O.

Only an exact encoding is accepted: offsets, lengths and padding must account for every byte. The encoding does not
distinguish a bool from a number, so True is shown as 1.
"""

from collections.abc import Sequence
from contextlib import suppress
from itertools import pairwise

from hourglass.records.result_text import MAX_NUMBER
from hourglass.workflow.identifiers import ADDRESS_BYTES, WORD_BYTES, Address

MAX_WORDS = 256
"""Longer data stays in hexadecimal. Any author chooses results, and a page shows hundreds."""
MAX_DEPTH = 3
"""The deepest nesting that is decoded. Each level parses its data at most four times."""
SELECTOR_BYTES = 4
LEAST_ADDRESS = 1 << 8 * (ADDRESS_BYTES - 3)
"""Smaller words are rarely addresses: only one address in 16 million starts with three zero bytes."""


def format_abi_values(data: bytes, depth: int = 0) -> str:
    """Format encoded values as `(1, [7, 9])`, and calldata as `0xa9059cbb(…)`. Raises ValueError for other data."""
    selector = data[:SELECTOR_BYTES] if len(data) % WORD_BYTES == SELECTOR_BYTES else b""
    words = _split_words(data[len(selector) :])
    try:
        values = _format_dynamic_tuple(words, depth)
    except ValueError:
        values = [format_word(word) for word in words]
        if all(value == "0x" + word.hex() for value, word in zip(values, words, strict=True)):
            raise ValueError("no word is a number or an address") from None
    if selector:
        return f"0x{selector.hex()}({', '.join(values)})"
    return values[0] if len(values) == 1 else f"({', '.join(values)})"


def format_word(word: bytes) -> str:
    """Format one word as a number or an address, or in hexadecimal if it can be neither."""
    number = int.from_bytes(word, "big", signed=True)
    if abs(number) < MAX_NUMBER:
        return str(number)
    if LEAST_ADDRESS <= number < 1 << 8 * ADDRESS_BYTES:
        return str(Address(word[-ADDRESS_BYTES:]))
    return "0x" + word.hex()


def _split_words(data: bytes) -> list[bytes]:
    if not data or len(data) % WORD_BYTES or len(data) > MAX_WORDS * WORD_BYTES:
        raise ValueError(f"expected 1 to {MAX_WORDS} words, got {len(data)} bytes")
    return [data[start : start + WORD_BYTES] for start in range(0, len(data), WORD_BYTES)]


def _format_dynamic_tuple(words: Sequence[bytes], depth: int) -> list[str]:
    """Format the members of a tuple that has at least one dynamic member. Raises ValueError."""
    starts: dict[int, int] = {}
    head_size = len(words)
    previous = 0
    for index, word in enumerate(words):
        if index == head_size:
            break
        start, remainder = divmod(int.from_bytes(word, "big"), WORD_BYTES)
        if not remainder and max(index, previous) < start < len(words):
            starts[index] = start
            previous = start
            head_size = min(head_size, start)
    if not starts or depth >= MAX_DEPTH:
        raise ValueError("the words have no offset, or are nested too deeply")
    spans = dict(zip(starts, pairwise([*starts.values(), len(words)]), strict=True))
    return [
        _format_tail(words[slice(*spans[index])], depth + 1) if index in spans else format_word(word)
        for index, word in enumerate(words[:head_size])
    ]


def _format_tail(words: Sequence[bytes], depth: int) -> str:
    """Format a dynamic value: bytes, text, an array or a struct. Raises ValueError."""
    length = int.from_bytes(words[0], "big")
    rest = words[1:]
    content = b"".join(rest)
    if len(rest) == -(-length // WORD_BYTES) and not any(content[length:]):
        return _format_bytes(content[:length], depth)
    if len(rest) == length:
        return f"[{', '.join(map(format_word, rest))}]"
    with suppress(ValueError):
        if len(items := _format_dynamic_tuple(rest, depth)) == length:
            return f"[{', '.join(items)}]"
    return f"({', '.join(_format_dynamic_tuple(words, depth))})"


def _format_bytes(data: bytes, depth: int) -> str:
    if not data:
        return "empty"
    with suppress(ValueError):
        if (text := data.decode()).isprintable():
            return repr(text)
    with suppress(ValueError):
        return format_abi_values(data, depth)
    return "0x" + data.hex()
