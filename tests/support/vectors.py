"""Reads the conformance data."""

import json
from typing import Any

from support.folders import TESTS


def load(name: str) -> dict[str, Any]:
    """Load one JSON file of `conformance/data/`."""
    data: dict[str, Any] = json.loads((TESTS / "conformance" / "data" / f"{name}.json").read_text("utf-8"))
    return data


def raw(text: str) -> bytes:
    """Decode hexadecimal text with an optional 0x prefix."""
    return bytes.fromhex(text.removeprefix("0x"))
