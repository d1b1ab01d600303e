"""The secrets that this process knows, and a search for them in their usual encodings.

`hourglass.secrets.settings` decides which values are secrets; `hourglass.secrets.redaction` removes them from output.
"""

import re
import threading
from base64 import b64encode
from collections.abc import Generator, Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property

MIN_LENGTH = 6
MIN_DISTINCT = 4
"""The minimum number of distinct characters in a secret. Values such as `00000000` occur in normal output by chance, so
they are not treated as secrets.
"""
MIN_LENGTH_IN_RESULTS = 8
"""The minimum length of a secret for which a result that contains it is rejected. This exceeds `MIN_LENGTH`, because a
false positive would stop a phase.
"""
HEXADECIMAL = re.compile(r"(?:0x)?((?:[0-9a-fA-F]{2}){8,64})")
ALPHANUMERIC = re.compile(r"[0-9A-Za-z]+")
PIECE = re.compile(r"[0-9A-Za-z]+|\\+|.", re.DOTALL)
BACKSLASHES = r"\\{1,8}"
"""Matches the backslashes of nested escaping, such as a repr inside JSON inside a JSON log line."""
URL_SAFE = str.maketrans("+/", "-_")
SHORT_ESCAPES = {"\n": "n", "\r": "r", "\t": "t", "\b": "b", "\f": "f"}
LINE_BREAK = rf"(?:[\r\n\t ]|{BACKSLASHES}[rn]|%0[AaDd]|&#1[03];){{0,16}}+"
"""Matches an optional line break, plain or escaped, with the next line's indentation."""
MAX_ESCAPE_LENGTH = 64
MAX_LINE_BREAK_LENGTH = 16 * 9
WINDOW = 32 * 1024
"""The number of positions that one step of `search` tries."""
ENTITIES = {"&": "amp", "<": "lt", ">": "gt", '"': "quot"}


@dataclass(frozen=True, slots=True, repr=False)
class Secret:
    """A value that must not leave the node."""

    value: str | bytes
    blocks_results: bool = True
    """True if a result that contains this value is rejected. False if the value is only redacted from text, because an
    honest handler may return it.
    """
    may_wrap: bool = False
    """True to also find the value's base64 and hex forms when they are broken into lines, which is slower."""


@dataclass(frozen=True, repr=False)  # without slots, for the cached pattern
class _SecretEncoding:
    """One encoding of a secret."""

    source: str
    secret: Secret
    text: str
    anchor: str
    """A substring that escaping never changes. Searching for it first is much faster than running the pattern."""
    is_wrapped: bool = False

    @cached_property
    def max_length(self) -> int:
        """An upper bound on the length of a match."""
        if self.anchor == self.text:
            return len(self.text)
        escapable = len(ALPHANUMERIC.sub("", self.text))
        breaks = len(self.text) if self.is_wrapped else 0
        return len(self.text) + escapable * MAX_ESCAPE_LENGTH + breaks * MAX_LINE_BREAK_LENGTH

    @cached_property
    def pattern(self) -> re.Pattern[str]:
        if self.is_wrapped:
            return re.compile(LINE_BREAK.join(map(_escape_tolerant_pattern, self.text)))
        if self.anchor == self.text:
            return re.compile(re.escape(self.text))
        return re.compile("".join(map(_escape_tolerant_pattern, PIECE.findall(self.text))))


class KnownSecrets:
    """Secrets by their source, which is a file or a setting. Safe to use from several threads."""

    def __init__(self) -> None:
        self._forms: tuple[_SecretEncoding, ...] = ()
        self._lock = threading.Lock()

    def register(self, source: str, secrets: Iterable[Secret]) -> None:
        """Replace the secrets registered for `source`. The source's name may appear in published messages."""
        forms = [form for secret in dict.fromkeys(secrets) for form in _secret_encodings(source, secret)]
        with self._lock:
            self._forms = (*(form for form in self._forms if form.source != source), *forms)

    def clear(self) -> None:
        """Forget all secrets."""
        with self._lock:
            self._forms = ()

    def find_secret_spans(self, text: str) -> list[tuple[int, int]]:
        """Return the start and end of each secret in the text, in order, with overlapping ones merged."""
        found = [
            match.span()
            for form in self._forms
            if form.anchor in text
            for match in form.pattern.finditer(text)
        ]
        merged: list[tuple[int, int]] = []
        for start, end in sorted(found):
            if merged and start < merged[-1][1]:
                merged[-1] = (merged[-1][0], max(end, merged[-1][1]))
            else:
                merged.append((start, end))
        return merged

    def search(self, text: str) -> Generator[list[tuple[int, int]], None, None]:
        """Search a long text in short steps. Each yields the spans that it found, which may overlap others."""
        for form in self._forms:
            for start in range(0, len(text), WINDOW):
                end = start + WINDOW + form.max_length
                if text.find(form.anchor, start, end) < 0:
                    yield []
                else:
                    spans = (match.span() for match in form.pattern.finditer(text, start, end))
                    yield [span for span in spans if span[0] < start + WINDOW]

    def find_leaked_secret_source(self, result: bytes, inputs: Iterable[bytes] = ()) -> str | None:
        """Return the source of a secret that the result contains, or None.

        Secrets that also occur in the public `inputs` are ignored. Otherwise an attacker could put guesses in the
        payload of a handler that echoes it, and learn which guess is rejected. A key that several operators share could
        also be used to stop the phase.
        """
        leaked = self._find_secrets(result)
        if leaked:
            for data in inputs:
                for secret in self._find_secrets(data):
                    leaked.pop(secret, None)
        return next(iter(leaked.values()), None)

    def _find_secrets(self, data: bytes) -> dict[Secret, str]:
        text = data.decode("latin-1")
        return {
            form.secret: form.source
            for form in self._forms
            if form.anchor in text
            and form.secret.blocks_results
            and len(form.secret.value) >= MIN_LENGTH_IN_RESULTS
            and form.pattern.search(text)
        }


KNOWN = KnownSecrets()
"""The process-wide secret registry. Code that reads a secret registers it here, and all output is redacted with it."""


def _secret_encodings(source: str, secret: Secret) -> Iterator[_SecretEncoding]:
    value = secret.value
    if not _is_distinctive(value):
        return
    if isinstance(value, bytes):
        binary, texts = value, set[str]()
    else:
        texts = {value, *_encodings(value.encode("utf-8", "replace"))}
        digits = HEXADECIMAL.fullmatch(value)
        binary = bytes.fromhex(digits[1]) if digits else b""
    if _is_distinctive(binary.lstrip(b"\0")):
        texts |= {*_encodings(binary), repr(binary)[2:-1], str(int.from_bytes(binary, "big"))}
        yield _SecretEncoding(source, secret, binary.decode("latin-1"), binary.decode("latin-1"))
    for text in sorted(texts):
        yield _SecretEncoding(source, secret, text, max(ALPHANUMERIC.findall(text), key=len, default=""))
    if secret.may_wrap and isinstance(value, str):
        for text in sorted({*_encodings(value.encode("utf-8", "replace"))}):
            yield _SecretEncoding(source, secret, text, "", is_wrapped=True)


def _is_distinctive(value: str | bytes) -> bool:
    return len(value) >= MIN_LENGTH and len(set(value)) >= MIN_DISTINCT


def _encodings(data: bytes) -> Iterator[str]:
    # `hex()` of a number drops leading zeros.
    for digits in (data.hex(), data.hex().lstrip("0")):
        yield from (digits, digits.upper())
    # Inside a longer base64 text, as in Basic authentication, the value starts at one of three offsets. These are the
    # characters that depend on the value alone.
    for offset in range(3):
        encoded = b64encode(bytes(offset) + data).decode()[
            -(-offset * 8 // 6) : (offset + len(data)) * 8 // 6
        ]
        yield from (encoded, encoded.translate(URL_SAFE))


def _escape_tolerant_pattern(piece: str) -> str:
    """Return a pattern for a piece of text, plain or escaped. Libraries differ in which characters they escape."""
    if ALPHANUMERIC.fullmatch(piece):
        return piece
    if piece.startswith("\\"):
        return rf"(?:\\|%(?:25)?5[Cc]){{{len(piece)},{8 * len(piece)}}}"
    code, utf8, utf16 = (
        ord(piece),
        piece.encode("utf-8", "replace"),
        piece.encode("utf-16-be", "replace").hex(),
    )
    escaped = [
        "".join(f"(?:%(?:25)?|{BACKSLASHES}x){byte:02x}" for byte in utf8),
        "".join(f"{BACKSLASHES}u{utf16[offset : offset + 4]}" for offset in range(0, len(utf16), 4)),
        f"{BACKSLASHES}(?:x{code:02x}|u{code:08x}|{SHORT_ESCAPES.get(piece) or re.escape(piece)})",
        f"&(?:#0{{0,8}}{code}|#x{code:x}|{ENTITIES.get(piece, 'apos')});",
    ]
    # Results are searched as Latin-1, in which each byte is a character.
    plain = {piece, utf8.decode("latin-1"), *("+" if piece == " " else "")}
    return f"(?:(?i:{'|'.join(escaped)})|{'|'.join(map(re.escape, sorted(plain)))})"
