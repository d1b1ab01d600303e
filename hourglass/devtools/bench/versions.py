"""The versions that a benchmark compares."""

import sys
from pathlib import Path

from hourglass.settings.usage_errors import invalid_config_error


def python_interpreters(against: Path | None) -> dict[str, Path]:
    """Return the path of each version's Python interpreter, this version's first. Raises ConfigError."""
    versions = {"this version": Path(sys.executable)}
    if against is not None:
        versions["the other"] = against.resolve() / ".venv/bin/python"
        if not versions["the other"].exists():
            raise invalid_config_error(
                f"--against: {versions['the other']} does not exist. Install that version into its own .venv."
            )
    return versions
