"""Multi-phase workflows for EigenLayer AVSs, in which a BLS stake quorum signs the result of every phase.

This is the package that AVS developers import. It loads neither the chain client nor the message bus client, so a
workflow file imports in milliseconds.
"""

from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from hourglass.exports import *  # noqa: F403

__version__ = "0.10.0"
"""The release version, also reported by the package metadata, `hourglass --version` and the metrics."""


def __getattr__(name: str) -> Any:
    """Import the public names from `exports` on first access, which halves the CLI's startup time."""
    if name == "__all__" or not name.startswith("_"):
        exports = import_module("hourglass.exports")
        if name == "__all__" or name in exports.__all__:
            return getattr(exports, name)
    raise AttributeError(f"module 'hourglass' has no attribute {name!r}")
