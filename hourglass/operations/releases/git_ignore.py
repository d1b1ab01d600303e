"""Finds the files that Git ignores. They often hold secrets, which a public bundle must not include by accident."""

import os
import subprocess
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from hourglass.releases.patterns import Patterns

GIT_TIMEOUT_S = 30.0


def ignored_by_git(folder: Path, paths: Collection[str]) -> list[str]:
    """Return the relative paths that Git ignores. Without Git or a repository, the folder's `.gitignore` decides.

    Such files are often private, and a release is public.
    """
    with suppress(OSError, subprocess.TimeoutExpired):
        # With the index, Git leaves out committed files, but fails if any path is inside a submodule.
        for options in ((), ("--no-index",)):
            checked = subprocess.run(
                ["git", "check-ignore", "-z", "--stdin", *options],
                cwd=folder,
                input="\0".join(paths).encode(),
                capture_output=True,
                timeout=GIT_TIMEOUT_S,
                check=False,
            )
            if checked.returncode in (0, 1):  # 1 means that no path is ignored
                return [os.fsdecode(path) for path in checked.stdout.split(b"\0") if path]
    try:
        lines = [line.strip() for line in (folder / ".gitignore").read_text("utf-8", "replace").splitlines()]
    except OSError:
        return []
    rules = [
        (Patterns([line.removeprefix("!")]), line[0] != "!") for line in lines if line and line[0] != "#"
    ]
    return [path for path in paths if _is_ignored(path, rules)]


def _is_ignored(path: str, rules: list[tuple[Patterns, bool]]) -> bool:
    """Apply the last matching rule to each folder on the way to the file, and to the file."""
    names = path.split("/")
    for depth in range(1, len(names) + 1):
        step = "/".join(names[:depth])
        is_folder = depth < len(names)
        if next(
            (ignores for patterns, ignores in reversed(rules) if patterns.matches(step, is_folder)), False
        ):
            return True
    return False
