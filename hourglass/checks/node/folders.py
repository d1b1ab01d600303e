"""Checks a folder that a node's settings name."""

from pathlib import Path

from hourglass.checks.results import CheckResult, stops
from hourglass.common.file_presence import is_folder


def find_folder_problem(folder: Path, advice_if_missing: str) -> CheckResult | None:
    """Return the result for a folder that is missing or cannot be reached, or else None."""
    try:
        if is_folder(folder):
            return None
    except OSError as error:
        advice = "Let the node's user search every folder on that path, and check its symbolic links."
        return stops(f"The folder {folder} cannot be reached: {error.strerror}.", advice=advice)
    return stops(f"The folder {folder} does not exist.", advice=advice_if_missing)
