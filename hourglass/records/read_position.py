"""The `cursor` in JSON output, which lets a program resume reading where it stopped.

A block number or a timestamp alone is not enough, because a reorg moves events to other blocks and nodes' clocks
differ. A cursor therefore holds a block and a time before which nothing can change, plus the keys of the later entries
already read.
"""

from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Sequence
from dataclasses import dataclass
from hashlib import sha256
from typing import Any, Self

from hourglass.errors import ConfigError
from hourglass.reasons import Reason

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
    """The keys of the entries already read at or after `block` and `at`."""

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
            raise ConfigError(Reason.INVALID_CONFIG, detail) from error


def cursor_key(value: object) -> bytes:
    """Return a short hash of `repr(value)`. Programs store cursors, so the `repr` of hashed values must stay stable."""
    return sha256(repr(value).encode()).digest()[:KEY_BYTES]


def with_cursor(rows: Sequence[dict[str, Any]], position: ReadPosition) -> list[dict[str, Any]]:
    """Add a `cursor` field to each row.

    Only the last row's field has a value, so a program that stops reading early never gets a cursor that skips rows.
    """
    return [row | {"cursor": str(position) if row is rows[-1] else ""} for row in rows]
