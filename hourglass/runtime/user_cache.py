"""Locates the folder for the downloads and log searches that commands keep between runs."""

import os
import sys
from pathlib import Path


def cache_folder() -> Path:
    """Return Hourglass's folder in the user's cache. It may not exist yet, and is safe to delete."""
    default_folder = "Library/Caches" if sys.platform == "darwin" else ".cache"
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / default_folder) / "hourglass"
