"""Converts between a contract's strings, which may hold any bytes, and plain Python strings, without loss.

Each byte that is not UTF-8 becomes a private-use character. Unlike the surrogates of PEP 383, these are valid in every
result, message and log, so no other code needs to know about them.
"""

import re

ESCAPE_BASE = 0x10_FE00
SURROGATE_BASE = 0xDC00
ESCAPES = re.compile("[\U0010fe80-\U0010feff]")
HIGH_BYTES = range(0x80, 0x100)
TO_SURROGATES = {ESCAPE_BASE + byte: SURROGATE_BASE + byte for byte in HIGH_BYTES}
TO_ESCAPES = {SURROGATE_BASE + byte: chr(ESCAPE_BASE + byte) for byte in HIGH_BYTES} | {
    # An escape character in the contract's string is escaped too, so that different strings stay different.
    escape: "".join(chr(ESCAPE_BASE + byte) for byte in chr(escape).encode())
    for escape in TO_SURROGATES
}


def bytes_to_text(raw: bytes) -> str:
    """Decode a string that a contract has returned or logged."""
    text = raw.decode("utf-8", "surrogateescape")
    return text if text.isascii() else text.translate(TO_ESCAPES)


def text_to_bytes(text: str) -> bytes:
    """Return the bytes from which `bytes_to_text` makes this string."""
    if ESCAPES.search(text) is None:
        return text.encode()
    return text.translate(TO_SURROGATES).encode("utf-8", "surrogateescape")
