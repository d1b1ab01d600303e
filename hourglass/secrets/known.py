"""The secrets that this process knows, and a search for them in their usual encodings.

`hourglass.secrets.settings` decides which values are secrets; `hourglass.secrets.redaction` removes them from output.
Untrusted code chooses many of these texts, so only `hourglass.secrets.oblivious` may compare a text with a secret.
"""

import re
import threading
from base64 import b64encode
from bisect import bisect_right
from collections.abc import Generator, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from functools import cache, cached_property
from typing import Protocol

from hourglass.secrets.escapes import (
    ALPHANUMERIC,
    BACKSLASHES,
    MAX_ESCAPE_LENGTH,
    escape_tolerant_pattern,
    escaped_pattern,
)
from hourglass.secrets.oblivious import Haystack, Needle, Prefilter

MIN_LENGTH = 6
MIN_DISTINCT = 4
"""The minimum number of distinct characters in a secret. Values such as `00000000` occur in normal output by chance, so
they are not treated as secrets.
"""
MIN_LENGTH_IN_RESULTS = 8
"""Minimum length of a secret that causes a handler's result to be rejected if the result contains it. Shorter secrets
could match by chance and stop a phase, so this limit is above `MIN_LENGTH`.
"""
HEXADECIMAL = re.compile(r"(?:0x)?((?:[0-9a-fA-F]{2}){8,64})")
URL_SAFE = str.maketrans("+/", "-_")
MAX_NUMBER_BYTES = 64
"""Maximum size in bytes of a secret that is also searched for as a decimal number. Python refuses to format very large
integers.
"""
WINDOW = 32 * 1024
"""Number of text positions that are searched together."""
LINE_BREAK = rf"[\r\n\t ]+|{BACKSLASHES}[rnt]|(?i:%0[ad]|&(?:#1[03]|#x0?[ad]|newline);)"
"""Matches a line break, plain or escaped, or indentation."""
SYMBOLS = "+/-_"
"""The characters of base64 that may be escaped."""
REPLACEMENTS: tuple[str, ...] = ("", *SYMBOLS)
BLOCK = 2_048


class SearchBudget(Protocol):
    """An account of CPU time. See `hourglass.runtime.cpu_budget.CpuBudget`."""

    def charging(self) -> AbstractContextManager[None]:
        """Charge the account for the `with` block."""

    async def run[T](self, steps: Generator[None, None, T]) -> T:
        """Run the steps within the budget and return their result."""


@dataclass(frozen=True, slots=True, repr=False)
class Secret:
    """A value that must not leave the node."""

    value: str | bytes
    blocks_results: bool = True
    """True if a result that contains this value is rejected. False if the value is only redacted from text, because an
    honest handler may return it.
    """
    may_wrap: bool = False
    """True if `search` also finds the value's base64 and hex forms when they are broken into lines."""
    is_literal: bool = False
    """True to find only this exact text, without encodings or escapes."""


@dataclass(frozen=True, repr=False)  # without slots, for the cached pattern
class _SecretEncoding:
    """One encoding of a secret."""

    source: str
    secret: Secret
    text: str
    may_be_escaped: bool = False
    is_wrapped: bool = False
    """True if this encoding is also searched for with line breaks removed from the text. See `UnwrappedText`."""

    @cached_property
    def max_length(self) -> int:
        """An upper bound on the length of a match."""
        escapable = len(ALPHANUMERIC.sub("", self.text)) if self.may_be_escaped else 0
        return len(self.text) + escapable * MAX_ESCAPE_LENGTH

    @cached_property
    def needle(self) -> Needle:
        return Needle(self.text, self.may_be_escaped)

    @cached_property
    def pattern(self) -> re.Pattern[str]:
        """The exact pattern. It may only be tried where `needle` was found."""
        return re.compile(escape_tolerant_pattern(self.text) if self.may_be_escaped else re.escape(self.text))


class _Encodings:
    """A fixed set of encodings, prepared for searches on first use."""

    def __init__(self, forms: Iterable[_SecretEncoding] = ()) -> None:
        self.forms = tuple(forms)

    @cached_property
    def prefilter(self) -> Prefilter:
        return Prefilter(form.text for form in self.forms)

    @cached_property
    def blocking_results(self) -> _Encodings:
        return _Encodings(
            form
            for form in self.forms
            if form.secret.blocks_results and len(form.secret.value) >= MIN_LENGTH_IN_RESULTS
        )


_Match = tuple[_SecretEncoding, tuple[int, int]]


class KnownSecrets:
    """Secrets by their source, which is a file or a setting. Safe to use from several threads.

    Args:
        budget: The account that pays for searches, if all texts come from one untrusted party.
    """

    def __init__(self, budget: SearchBudget | None = None) -> None:
        self.budget = budget
        self._encodings = _Encodings()
        self._lock = threading.Lock()

    def register(self, source: str, secrets: Iterable[Secret]) -> None:
        """Replace the secrets registered for `source`. The source's name may appear in published messages."""
        forms = [form for secret in dict.fromkeys(secrets) for form in _secret_encodings(source, secret)]
        with self._lock:
            kept = [form for form in self._encodings.forms if form.source != source]
            self._encodings = _Encodings(kept + forms)

    def clear(self) -> None:
        """Forget all secrets."""
        with self._lock:
            self._encodings = _Encodings()

    def find_secret_spans(self, text: str) -> list[tuple[int, int]]:
        """Return the start and end of each secret in the text, in order, with overlapping ones merged."""
        matches = [span for _, span in self._all_matches(text, self._encodings)]
        merged: list[tuple[int, int]] = []
        for start, end in sorted(matches):
            if merged and start < merged[-1][1]:
                merged[-1] = (merged[-1][0], max(end, merged[-1][1]))
            else:
                merged.append((start, end))
        return merged

    def first_secret_start(self, text: str) -> Generator[None, None, int | None]:
        """Return the position of the first secret in the text, or None. Searches in short steps."""
        starts = []
        for match in _matches(text, self._encodings.forms):
            starts += [match[1][0]] if match else []
            yield
        return min(starts, default=None)

    def search(self, text: str) -> Generator[list[tuple[int, int]]]:
        """Search a long text for secrets, in short steps. Each step yields the positions of its matches, which may
        overlap.
        """
        forms = [form for form in self._encodings.forms if len(form.text) <= len(text)]
        for match in _matches(text, forms):
            yield [match[1]] if match else []
        if wrapped := [form for form in forms if form.is_wrapped]:
            unwrapped = UnwrappedText(text)
            for _ in unwrapped.build():
                yield []
            for match in _matches(unwrapped.text, wrapped):
                yield [unwrapped.original_span(*match[1])] if match else []

    def find_leaked_secret_source(self, result: bytes, inputs: Iterable[bytes] = ()) -> str | None:
        """Return the file or setting whose secret appears in the result, or None.

        Secrets that also occur in the public `inputs` are ignored, for two reasons. An attacker could send guesses to a
        handler that returns its payload, and see which guess is rejected. An attacker who knows a key shared by several
        operators could also make them all reject the result.
        """
        leaked = self._find_secrets(result)
        if leaked:
            for data in inputs:
                for secret in self._find_secrets(data):
                    leaked.pop(secret, None)
        return next(iter(leaked.values()), None)

    def _find_secrets(self, data: bytes) -> dict[Secret, str]:
        matches = self._all_matches(data.decode("latin-1"), self._encodings.blocking_results)
        return {form.secret: form.source for form, _ in matches}

    def _all_matches(self, text: str, encodings: _Encodings) -> list[_Match]:
        if not encodings.forms:
            return []
        with nullcontext() if self.budget is None else self.budget.charging():
            if encodings.prefilter.rules_out(text):
                return []
            return list(filter(None, _matches(text, encodings.forms)))


KNOWN = KnownSecrets()
"""The process-wide secret registry. Code that reads a secret registers it here, and all output is redacted with it."""


def _matches(text: str, forms: Sequence[_SecretEncoding]) -> Generator[_Match | None]:
    """Yield each encoding that occurs in the text with its position, and None wherever the search may be paused."""
    if not (forms := [form for form in forms if len(form.text) <= len(text)]):
        return
    overlap = max(form.max_length for form in forms)
    for offset in range(0, len(text), WINDOW):
        haystack = Haystack(text[offset : offset + WINDOW + overlap])
        yield None
        for form in forms:
            end = 0
            for start in (yield from haystack.find(form.needle)):
                if start < WINDOW and offset + start >= end:
                    if match := form.pattern.match(text, offset + start):
                        end = match.end()
                    yield (form, match.span()) if match else None


def _secret_encodings(source: str, secret: Secret) -> Iterator[_SecretEncoding]:
    value = secret.value
    if not _is_distinctive(value):
        return
    if isinstance(value, bytes):
        binary = value
        texts = set[str]()
    elif secret.is_literal:
        yield _SecretEncoding(source, secret, value)
        return
    else:
        encoded = {*_encodings(value.encode("utf-8", "replace"))}
        texts = {value} if secret.may_wrap else {value, *encoded}
        if secret.may_wrap:
            yield from (_SecretEncoding(source, secret, text, is_wrapped=True) for text in sorted(encoded))
        digits = HEXADECIMAL.fullmatch(value)
        binary = bytes.fromhex(digits[1]) if digits else b""
    if _is_distinctive(binary.lstrip(b"\0")):
        texts |= {*_encodings(binary)}
        if len(binary) <= MAX_NUMBER_BYTES:
            texts |= {repr(binary)[2:-1], str(int.from_bytes(binary, "big"))}
        else:
            # Every `\\x00` of a long value would be a separate, slow piece of the pattern.
            yield _SecretEncoding(source, secret, repr(binary)[2:-1])
        yield _SecretEncoding(source, secret, binary.decode("latin-1"))
    for text in sorted(texts):
        yield _SecretEncoding(source, secret, text, may_be_escaped=True)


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


class UnwrappedText:
    """A copy of a text with whitespace removed and escaped base64 characters restored.

    Run the `build` generator to its end before using the copy.

    A plain search then finds a secret in base64 or hex text that is broken into lines. A pattern that allows a line
    break after every character would take seconds to compile for a long secret.
    """

    def __init__(self, original: str) -> None:
        self.text = ""
        self._original = original
        self._starts = [0]
        self._original_starts = [0]

    def build(self) -> Iterator[None]:
        """Compute the `text` attribute in steps, yielding after each block of input."""
        blocks: list[str] = []
        while (start := self._original_starts[-1]) < len(self._original):
            end = start + BLOCK
            nearby = _wrapping().finditer(self._original, end - MAX_ESCAPE_LENGTH, end + MAX_ESCAPE_LENGTH)
            end = next((match.end() for match in nearby if match.start() < end < match.end()), end)
            blocks.append(_wrapping().sub(_replacement, self._original[start:end]))
            self._starts.append(self._starts[-1] + len(blocks[-1]))
            self._original_starts.append(end)
            yield
        self.text = "".join(blocks)

    def original_span(self, start: int, end: int) -> tuple[int, int]:
        """Convert a non-empty range of positions in `text` to the matching range in the original text."""
        return self._locate(start)[0], self._locate(end - 1)[1]

    def _locate(self, index: int) -> tuple[int, int]:
        block = bisect_right(self._starts, index) - 1
        position = self._original_starts[block] + index - self._starts[block]
        for match in _wrapping().finditer(self._original, *self._original_starts[block : block + 2]):
            if position < match.start():
                break
            if position == match.start() and _replacement(match):
                return match.span()
            position += len(match[0]) - len(_replacement(match))
        return position, position + 1


@cache
def _wrapping() -> re.Pattern[str]:
    groups = "|".join(f"({pattern})" for pattern in (LINE_BREAK, *map(escaped_pattern, SYMBOLS)))
    return re.compile(rf"(?=[\r\n\t \\%&])(?:{groups})")  # the lookahead skips other characters quickly


def _replacement(match: re.Match[str]) -> str:
    return REPLACEMENTS[(match.lastindex or 1) - 1]
