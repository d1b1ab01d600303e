"""Joins base64 and hex text that is broken into lines, so that a plain search finds a secret in it.

A pattern that allows a line break after every character would take seconds to compile for a long secret.
"""

import re
from bisect import bisect_right
from collections.abc import Iterator
from functools import cache

from hourglass.secrets.escapes import BACKSLASHES, MAX_ESCAPE_LENGTH, escaped_pattern

LINE_BREAK = rf"[\r\n\t ]+|{BACKSLASHES}[rnt]|(?i:%0[ad]|&(?:#1[03]|#x0?[ad]|newline);)"
"""Matches a line break, plain or escaped, or indentation."""
SYMBOLS = "+/-_"
"""The characters of base64 that may be escaped."""
REPLACEMENTS: tuple[str, ...] = ("", *SYMBOLS)
BLOCK = 2_048


class UnwrappedText:
    """A copy of a text with whitespace removed and escaped base64 characters restored.

    Run the `build` generator to its end before using the copy.
    """

    def __init__(self, original: str) -> None:
        self.text = ""
        self._original = original
        self._starts, self._original_starts = [0], [0]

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
