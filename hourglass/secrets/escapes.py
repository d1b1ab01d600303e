"""Patterns for the ways in which URLs, JSON, HTML and string literals escape a character."""

import re
from collections.abc import Iterator, Set
from functools import cache
from html.entities import html5

ALPHANUMERIC = re.compile(r"[0-9A-Za-z]+")
UNIT = re.compile(r"(?=.)(\\*)([^0-9A-Za-z\\]?)([0-9A-Za-z]*)", re.DOTALL)
"""Matches backslashes, a symbol and a word. They form one unit because an escape can start with backslashes."""
MAX_BACKSLASH_RUN = 8
BACKSLASHES = rf"\\{{1,{MAX_BACKSLASH_RUN}}}"
"""Matches the run of backslashes that results from escaping a text several times, as with JSON inside JSON."""
SHORT_ESCAPES = {"\n": "n", "\r": "r", "\t": "t", "\b": "b", "\f": "f"}
MAX_ESCAPE_LENGTH = 64
ANY_ESCAPE = re.compile(
    r"%(?=([0-9a-f]{2})((?<=25)[0-9a-f]{2})?)"
    r"|\\(?=x([0-9a-f]{2})|u([0-9a-f]{4})([0-9a-f]{4})?|([nrtbf]|[^0-9a-z\\]))"
    r"|&(?=#([0-9]{1,15});|#x([0-9a-f]{1,14});|([0-9a-z]{2,31});)",
    re.IGNORECASE | re.ASCII,
)
"""Matches the first character of an escape, so that escapes may overlap. The last group holds the escaped value."""
SHORT_CODES = {letter: ord(character) for character, letter in SHORT_ESCAPES.items()}
NAMED_CODES = {name[:-1]: ord(text) for name, text in html5.items() if len(text) == 1 and name.endswith(";")}
ASCII_NAMES = {name.lower(): code for name, code in NAMED_CODES.items() if code < 128}


def escapes_in(text: str) -> Iterator[tuple[int, int, int]]:
    """Yield the start, end and character code of every way to read an escape in the text.

    This covers all that `escaped_pattern` matches, one byte or UTF-16 unit at a time.
    """
    for match in ANY_ESCAPE.finditer(text):
        start = match.start()
        percent, twice, byte, unit, wide, short, decimal, hexadecimal, name = match.groups()
        end = match.end(match.lastindex or 0)
        if percent:
            yield start, start + 3, int(percent, 16)
            if twice:
                yield start, end, int(twice, 16)
        elif name:
            if code := ASCII_NAMES.get(name.lower()) or NAMED_CODES.get(name):
                yield start, end + 1, code
        elif decimal or hexadecimal:
            yield start, end + 1, int(decimal) if decimal else int(hexadecimal, 16)
        else:
            before = text[max(start + 1 - MAX_BACKSLASH_RUN, 0) : start]
            for first in range(start - len(before) + len(before.rstrip("\\")), start + 1):
                if short:
                    yield first, end, SHORT_CODES.get(short.lower(), ord(short))
                else:
                    yield first, end - len(wide or ""), int(byte or unit, 16)
                if wide:
                    yield first, end, int(unit + wide, 16)


@cache
def spellings(symbol: str) -> Set[tuple[int, ...]]:
    """Return the sequences of character codes that can stand for a symbol, each code plain or escaped."""
    if symbol == " ":
        return {(ord(" "),), (ord("+"),)}
    utf16 = symbol.encode("utf-16-be", "replace")
    units = tuple(int.from_bytes(utf16[offset : offset + 2]) for offset in range(0, len(utf16), 2))
    return {(ord(symbol),), tuple(symbol.encode("utf-8", "replace")), units}


def escape_tolerant_pattern(text: str) -> str:
    """Return a pattern for a text, plain or escaped. Libraries differ in which characters they escape.

    Each unit of the text is an atomic group, which a later mismatch never re-enters. An attempt to match therefore
    takes linear time, however many ways there are to read an escape.
    """
    head = match[0] if (match := ALPHANUMERIC.match(text)) else ""
    rest = text[len(head) :]
    groups = []
    for unit in UNIT.finditer(rest):
        backslashes, symbol, word = unit.groups()
        # The next unit starts with a symbol. This decides whether `%25` is an escape, or `%` and then `25`.
        boundary = "(?![0-9A-Za-z])" if unit.end() < len(rest) else ""
        symbols = "".join(_symbol_pattern(piece) for piece in (backslashes, symbol) if piece)
        groups.append(f"(?>{symbols}{word}{boundary})")
    # A text that itself contains escapes, such as `&#38;`, can be misread by the groups.
    return f"{head}(?:{''.join(groups)}|{re.escape(rest)})"


def _symbol_pattern(piece: str) -> str:
    if piece.startswith("\\"):
        backslash = r"(?i:\\(?:u005c|x5c)?|%(?:25)?5c|&(?:#0{0,8}92|#x0{0,8}5c|bsol);)"
        return f"{backslash}{{{len(piece)},{8 * len(piece)}}}"
    # Results are searched as Latin-1, in which each byte is a character.
    plain = {piece, piece.encode("utf-8", "replace").decode("latin-1"), *("+" if piece == " " else "")}
    # Form encoding writes a space as `+`, which a second encoding escapes.
    escaped = "|".join(map(escaped_pattern, (" ", "+") if piece == " " else (piece,)))
    return f"(?:{escaped}|{'|'.join(map(re.escape, sorted(plain)))})"


@cache
def escaped_pattern(character: str) -> str:
    """Return a pattern that matches the escaped forms of a character. It must not be a letter, digit or backslash."""
    code = ord(character)
    utf16 = character.encode("utf-16-be", "replace").hex()
    names = {name[:-1].lower() for name, text in html5.items() if text == character and name.endswith(";")}
    escapes = [
        "".join(f"(?:%(?:25)?|{BACKSLASHES}x){byte:02x}" for byte in character.encode("utf-8", "replace")),
        "".join(f"{BACKSLASHES}u{utf16[offset : offset + 4]}" for offset in range(0, len(utf16), 4)),
        f"{BACKSLASHES}(?:x{code:02x}|u{code:08x}|{SHORT_ESCAPES.get(character) or re.escape(character)})",
        f"&(?:{'|'.join([f'#0{{0,8}}{code}', f'#x0{{0,8}}{code:x}', *sorted(names)])});",
    ]
    return f"(?i:{'|'.join(escapes)})"
