"""The `cursor` field in JSON output, which lets a program resume reading where it stopped.

A block number alone is not enough, because a reorg can move events to other blocks. A timestamp alone is not enough,
because nodes' clocks differ. A cursor therefore holds a block and a time that are old enough to be final. It also lists
the newer entries that were already read.
"""

from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Sequence
from dataclasses import dataclass
from hashlib import sha256
from typing import Any, Self

from hourglass.settings.usage_errors import invalid_config_error

CURSOR_PREFIX = "c1"
"""The version prefix of every cursor, which distinguishes a cursor from a time in `--since`."""
KEY_BYTES = 6


@dataclass(frozen=True, slots=True)
class ReadPosition:
    """A cursor that records which entries a program has already read."""

    block: int = 0
    """All chain events before this block have been read."""
    at: int = 0
    """All node messages and log lines before this Unix time have been read."""
    keys: frozenset[bytes] = frozenset()
    """Short hashes that identify the recent entries that were already read. Entries before `block` and `at` are left
    out.
    """

    def __str__(self) -> str:
        keys = urlsafe_b64encode(b"".join(sorted(self.keys))).decode("ascii")
        return f"{CURSOR_PREFIX}:{self.block}:{self.at}:{keys}"

    @classmethod
    def parse(cls, text: str) -> Self | None:
        """Parse a cursor, or return None for other text. Raises ConfigError(INVALID_CONFIG) for a corrupt cursor."""
        form, _, rest = text.partition(":")
        if form != CURSOR_PREFIX:
            return None
        try:
            block, at, encoded_keys = rest.split(":")
            raw = urlsafe_b64decode(encoded_keys)
            if len(raw) % KEY_BYTES:
                raise ValueError("the cursor is truncated")
            keys = frozenset(raw[start : start + KEY_BYTES] for start in range(0, len(raw), KEY_BYTES))
            return cls(int(block), int(at), keys)
        except ValueError as error:
            detail = f"--since: this cursor is damaged ({error}). Copy all of it."
            raise invalid_config_error(detail) from error


def cursor_key(value: object) -> bytes:
    """Return a short hash of `repr(value)`, which identifies an entry in a cursor.

    Programs save cursors. Changing the `repr` of a hashed value would invalidate those saved cursors.
    """
    return sha256(repr(value).encode()).digest()[:KEY_BYTES]


def with_cursor(rows: Sequence[dict[str, Any]], position: ReadPosition) -> list[dict[str, Any]]:
    """Add a `cursor` field to each row, and fill it in only on the last row.

    The cursor marks all rows as read. A program that stops before the last row must not receive it, or the program
    would miss rows.
    """
    return [row | {"cursor": str(position) if row is rows[-1] else ""} for row in rows]
