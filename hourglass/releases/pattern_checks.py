"""Checks that the patterns in `release.include` had an effect."""

from collections.abc import Collection, Iterator
from pathlib import Path, PurePosixPath

from hourglass.releases.config import ReleaseConfig
from hourglass.releases.patterns import Patterns
from hourglass.releases.text import quoted


def check_patterns(folder: Path, config: ReleaseConfig, files: Collection[str]) -> Iterator[str]:
    """Yield a warning for each pattern of `release.include` that matches none of the bundle's files or folders."""
    folders = {str(parent) for path in files for parent in PurePosixPath(path).parents[:-1]}
    entries = [(path, False) for path in files] + [(path, True) for path in folders]
    for pattern in config.include:
        patterns = Patterns((pattern,))
        if any(patterns.matches(path, is_folder) for path, is_folder in entries):
            continue
        if (folder / pattern.strip("/")).exists():
            remedy = "It exists: check `release.exclude`, or name a folder's files, as in out/**/*.json."
        elif "/" in pattern.removesuffix("/"):
            remedy = "Create the file first, for example by compiling, or correct the pattern."
        else:
            remedy = (
                "Create the file first, or write its path if it is in a folder that is omitted by default."
            )
        yield f"`release.include` lists {quoted(pattern)}, which matches nothing in the bundle. {remedy}"
