"""Multi-phase workflows for EigenLayer AVSs, with a BLS quorum of stake behind every phase.

This is what AVS developers import. It pulls in neither the chain client nor the bus client, so a workflow
file loads in milliseconds anywhere.
"""

from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from hourglass.exports import *  # noqa: F403

__version__ = "0.6.0"
"""The release: the package, `hourglass --version` and the metrics take it from here."""


def __getattr__(name: str) -> Any:
    """Loads what `exports` has when it is first wanted: commands start in half the time."""
    if name == "__all__" or not name.startswith("_"):
        exports = import_module("hourglass.exports")
        if name == "__all__" or name in exports.__all__:
            return getattr(exports, name)
    raise AttributeError(f"module 'hourglass' has no attribute {name!r}")
