"""Parses JSON with a limit on its depth.

Python's parser accepts tens of thousands of levels, which is more than `repr` or `==` can then follow.
Those would fail far from the place where the text arrived, so the limit applies while parsing.
"""

import json
from typing import Any

MAX_DEPTH = 1_000
"""The most arrays and objects that may contain one another. A compiler's artifact can need hundreds."""


def parse_json(text: str | bytes | bytearray, **options: Any) -> Any:
    """Parse as `json.loads` does. Raises ValueError for invalid text, and RecursionError beyond `MAX_DEPTH`."""
    value = json.loads(text, **options)
    if _count_openings(text) > MAX_DEPTH:
        require_shallow(value)
    return value


def require_shallow(value: object) -> None:
    """Raise RecursionError if lists and dictionaries are nested more than `MAX_DEPTH` deep."""
    level = [value] if isinstance(value, (list, dict)) else []
    for _ in range(MAX_DEPTH):
        if not level:
            return
        level = [
            member
            for container in level
            for member in (container.values() if isinstance(container, dict) else container)
            if isinstance(member, (list, dict))
        ]
    if level:
        raise RecursionError(f"the JSON is nested more than {MAX_DEPTH} levels deep")


def _count_openings(text: str | bytes | bytearray) -> int:
    """Return an upper bound of the depth, which spares most texts the walk through their values."""
    if isinstance(text, str):
        return text.count("[") + text.count("{")
    return text.count(b"[") + text.count(b"{")
