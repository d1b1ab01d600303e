"""Settings for nodes of releases up to 0.6.0, which need the operator's account key."""

from pathlib import Path
from typing import Any


def with_account_key(settings: dict[str, Any], key: Path) -> dict[str, Any]:
    """Return the settings with `operator_key` in place of `operator`, if they have that."""
    if "operator" not in settings:
        return settings
    others = {name: value for name, value in settings.items() if name != "operator"}
    return others | {"operator_key": {"file": str(key)}}
