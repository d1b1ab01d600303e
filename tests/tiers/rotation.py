"""Chooses the share that CI runs. The choice is committed, so a retry and a developer's own run get the same share."""

import subprocess
from pathlib import Path

from tiers.plan import SHARES

FILE = Path(".ci", "share")
MAX_COMMITS = 150
"""If nobody runs `make next-share`, the next share is due after this many commits. Most issues take fewer."""


def due_share(root: Path) -> int:
    return SHARES[(_read_turn(root) - 1) % len(SHARES)]


def advance(root: Path) -> int:
    """Make the next share due, and return it."""
    (root / FILE).write_text(f"{_read_turn(root) + 1}\n", "utf-8")
    return due_share(root)


def _read_turn(root: Path) -> int:
    def git(*arguments: str) -> str:
        return subprocess.run(
            ["git", *arguments], cwd=root, capture_output=True, text=True, check=True
        ).stdout.strip()

    is_committed = not git("status", "--porcelain", "--", str(FILE))
    chosen_in = git("log", "-1", "--format=%H", "--", str(FILE)) if is_committed else "HEAD"
    later_commits = int(git("rev-list", "--count", f"{chosen_in}..HEAD"))
    return int((root / FILE).read_text("utf-8")) + later_commits // MAX_COMMITS
