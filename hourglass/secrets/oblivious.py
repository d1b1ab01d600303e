"""Finds a secret in a text that an untrusted party chose, with work that does not depend on partial matches.

`str.find` and regular expressions stop at the first difference, so their duration confirms a guess of a part of the
secret. This search is the Shift-Or algorithm, with one bit of a large integer for each position of the text. Every
character of the secret costs the same operations on integers of the same size, however many positions still match.

The work depends on the text alone, and on the secret's length and kinds of characters. Characters are compared by their
lowest byte, so the caller confirms each position. By then, the text is known to contain the whole secret.
"""

import os
import re
import string
from collections import defaultdict
from collections.abc import Generator, Iterable, Iterator
from functools import cached_property, reduce
from operator import and_

from hourglass.secrets.escapes import MAX_BACKSLASH_RUN, escapes_in, spellings

CHARACTER_SETS = (rb"[0-9A-Fa-f]", rb'[^\0- ",\x7f-\xff]', rb"[ -~]", rb'[^ ",]', rb".")
ALPHABETS = tuple(re.compile(characters + b"*", re.DOTALL) for characters in CHARACTER_SETS)
"""Fixed sets of characters, narrowest first. A needle needs a run of its alphabet, which most texts do not have.

JSON has few long runs without spaces, quotes and commas, and binary data has few of printable characters. An alphabet
with punctuation includes every character of an escape.
"""
MEMBERSHIP = [bytes(bool(alphabet.fullmatch(bytes([byte]))) for byte in range(256)) for alphabet in ALPHABETS]
PIECE = re.compile(r"([0-9A-Za-z]{1,256})|(.)", re.DOTALL)
LITERAL_PIECE = re.compile(r"(.{1,256})()", re.DOTALL)
ESCAPES_PER_STEP = 256
PADDING = 64
"""Number of bits above the text that are always set, because Python shortens an integer that starts with zeros."""
MAX_PREFILTERED_LENGTH = 512
"""Maximum length of a text for `Prefilter`. Hashing every substring of a longer text can cost more than the search."""
PREFILTER_SETS = (rb"[0-9]", CHARACTER_SETS[0], rb"[0-9A-Za-z+/_-]", *CHARACTER_SETS[1:])
PREFILTER_ALPHABETS = tuple(re.compile(characters + b"*", re.DOTALL) for characters in PREFILTER_SETS)
"""The alphabets of `Prefilter`, whose texts have no escapes. Two more sets spare it most lookups in a log line: a hash
has no long run of decimal digits, and a timestamp has none of base64.
"""
HEX_DIGITS = string.hexdigits.encode()
ESCAPE_START = re.compile(r"[%&\\]")


class Needle:
    """A text to search for. If `may_be_escaped`, its punctuation also matches the escapes in `escapes_in`."""

    def __init__(self, text: str, may_be_escaped: bool = False) -> None:
        self.length = len(text)
        self.alphabet = _narrowest_alphabet(_low_bytes(text))
        if may_be_escaped and not text.isascii():
            self.alphabet = len(ALPHABETS) - 1
        pieces = (PIECE if may_be_escaped else LITERAL_PIECE).findall(text)
        self.pieces: list[bytes | str] = [symbol or _low_bytes(word)[::-1] for word, symbol in pieces[::-1]]
        """The literal runs, as bytes, and the characters that may be escaped. All are in reverse order."""


class Prefilter:
    """Rules out all needles at once in a short ASCII text without escapes, such as most log lines.

    Such a text can contain a needle only verbatim, except that `+` may stand for a space. The filter therefore looks up
    each substring that has a needle's length and alphabet in a hash table. The hash is salted, so a near miss is no
    more likely to collide with a needle than any other text, even if PYTHONHASHSEED is known.
    """

    def __init__(self, needles: Iterable[str]) -> None:
        self._salt = os.urandom(16)
        self._salted: set[bytes] = set()
        lengths = defaultdict[bytes, set[int]](set)
        for needle in needles:
            data = needle.encode("utf-8", "replace")
            if data.isascii() and not ESCAPE_START.search(needle):
                data = data.replace(b" ", b"+")
                self._salted.add(self._salt + data)
                lengths[PREFILTER_SETS[_narrowest_alphabet(data, PREFILTER_ALPHABETS)]].add(len(data))
        self._runs = [
            (
                re.compile(b"%b{%d,}" % (characters, min(sizes)), re.DOTALL),
                # A needle does not fit the narrower alphabets, so a base64 needle cannot start in the digits of a hash.
                b"" if characters in PREFILTER_SETS[:2] else HEX_DIGITS,
                sizes,
            )
            for characters, sizes in lengths.items()
        ]

    def rules_out(self, text: str) -> bool:
        """Return True if no needle occurs in the text. False means that the text must be searched."""
        if len(text) > MAX_PREFILTERED_LENGTH or not text.isascii() or ESCAPE_START.search(text):
            return False
        data = text.encode().replace(b" ", b"+")
        salt = self._salt
        return self._salted.isdisjoint(
            [
                salt + run[start : start + length]
                for pattern, digits, lengths in self._runs
                for run in pattern.findall(data)
                if (digits_at := len(run.rstrip(digits)))
                for length in lengths
                for start in range(min(digits_at, len(run) - length + 1))
            ]
        )


class _Mismatches(dict[int, int]):
    """Maps a byte to an integer whose bit `i` is set unless `data[i]` is that byte."""

    def __init__(self, data: bytes, everywhere: int) -> None:
        padding = everywhere >> len(data) << len(data)
        planes = [(plane | padding, plane ^ everywhere) for plane in _bit_planes(data)]
        self._low = _combine_planes(planes[:4])
        self._high = _combine_planes(planes[4:])

    def __missing__(self, byte: int) -> int:
        self[byte] = mask = self._low[byte & 0xF] | self._high[byte >> 4]
        return mask


def _bit_planes(data: bytes) -> list[int]:
    """Return eight integers. Bit `i` of the integer at index `b` is bit `b` of `data[i]`.

    Each group of eight bytes is a matrix of 8 by 8 bits. All groups are transposed at once, by swapping the corner
    blocks of each size.
    """
    rows = [int.from_bytes(data[row::8], "little") for row in range(8)]
    for size, columns in ((4, b"\x0f"), (2, b"\x33"), (1, b"\x55")):
        mask = int.from_bytes(columns * (len(data) // 8 + 1), "little")
        for row in range(8):
            if not row & size:
                difference = (rows[row] >> size ^ rows[row + size]) & mask
                rows[row] ^= difference << size
                rows[row + size] ^= difference
    return rows


def _combine_planes(planes: list[tuple[int, int]]) -> list[int]:
    """Return the mismatches of each value of several bits, given each bit's mismatches of 0 and of 1."""
    masks = [*planes[0]]
    for plane in planes[1:]:
        masks = [mask | mismatches for mismatches in plane for mask in masks]
    return masks


class Haystack:
    """A text that is prepared once for any number of searches."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._data = _low_bytes(text)
        self._everywhere = (1 << len(text) + PADDING) - 1
        self._runs = [self._data.translate(table) for table in MEMBERSHIP]
        self._escapes: dict[int, int] | None = None
        """Maps a length to an integer whose bit `i` is set unless an escape of that length starts at `i`."""

    @cached_property
    def _plain(self) -> _Mismatches:
        return _Mismatches(self._data, self._everywhere)

    def find(self, needle: Needle) -> Generator[None, None, Iterator[int]]:
        """Return the positions at which the whole needle starts, in order. Yields wherever it may be paused."""
        if b"\1" * needle.length not in self._runs[needle.alphabet]:
            return iter(())
        # Bit `i` is set unless the part of the needle that has been read so far starts at position `i`.
        failed = 0
        plain = self._plain
        for piece in needle.pieces:
            if isinstance(piece, bytes):
                for byte in piece:
                    failed = failed >> 1 | plain[byte]
            else:
                failed = yield from self._before_symbol(failed, piece)
            yield
        matched = failed ^ self._everywhere
        return (bit.start() for bit in re.finditer("1", f"{matched:b}"[::-1])) if matched else iter(())

    def _before_symbol(self, failed: int, symbol: str) -> Generator[None, None, int]:
        if self._escapes is None:
            yield from self._read_escapes()
        readings = []
        if symbol == "\\":
            for _ in range(MAX_BACKSLASH_RUN):
                failed = self._before_byte(failed, ord(symbol))
                readings.append(failed)
        else:
            readings = [reduce(self._before_byte, codes[::-1], failed) for codes in spellings(symbol)]
        return reduce(and_, readings)

    def _before_byte(self, failed: int, code: int) -> int:
        result = failed >> 1 | self._plain[code & 0xFF]
        if self._escapes:
            failed |= self._decoded[code & 0xFF]
            for length, elsewhere in self._escapes.items():
                result &= failed >> length | elsewhere
        return result

    def _read_escapes(self) -> Iterator[None]:
        decoded = bytearray(len(self._text) + 1)
        starts = defaultdict[int, bytearray](lambda: bytearray(b"1" * len(self._text)))
        for count, (start, end, code) in enumerate(escapes_in(self._text), 1):
            decoded[end] = code & 0xFF
            starts[end - start][start] = ord("0")
            if not count % ESCAPES_PER_STEP:
                yield
        if starts:
            self._decoded = _Mismatches(bytes(decoded), self._everywhere)
        self._escapes = {length: int(b"1" * PADDING + bits[::-1], 2) for length, bits in starts.items()}


def replace_secret(text: str, secret: str, replacement: str) -> str:
    """Return `text.replace(secret, replacement)`, without work that depends on partial matches."""
    steps = Haystack(text).find(Needle(secret))
    try:
        while True:
            next(steps)
    except StopIteration as done:
        kept = []
        position = 0
        for start in done.value if secret else ():
            if start >= position and text.startswith(secret, start):
                kept.append(text[position:start])
                position = start + len(secret)
        return replacement.join([*kept, text[position:]])


def _narrowest_alphabet(data: bytes, alphabets: Iterable[re.Pattern[bytes]] = ALPHABETS) -> int:
    return next(index for index, alphabet in enumerate(alphabets) if alphabet.fullmatch(data))


def _low_bytes(text: str) -> bytes:
    return text.encode() if text.isascii() else text.encode("utf-32-le", "surrogatepass")[::4]
