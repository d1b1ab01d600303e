"""Finds flaws in a project's own contracts that an update of the Solidity library cannot fix."""

import os
import re
from collections.abc import Iterator
from pathlib import Path

FOREIGN_FOLDERS = frozenset({"lib", "node_modules", "dependencies", "out", "cache"})
"""The top-level folders of a Foundry project that hold dependencies and build output."""
GUIDE = "the manual's page archive/contracts#update-your-own-feed"
NO_HALT = (
    "calls `_move`, so the feed does not halt: after a move beyond its bounds, it serves the earlier price "
    "as current"
)
NO_TABLE_CHECK = (
    "does not call `_requireTableSurvivedResume`, so ejected operators can set a price after the guard's "
    "resume"
)
_COMMENT_OR_STRING = re.compile(r"""//[^\n]*|/\*.*?\*/|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'""", re.DOTALL)


def find_outdated_contracts(project: Path) -> Iterator[tuple[Path, str]]:
    """Yield each flaw with its file. The search is textual, and finds only direct heirs of the library's bases."""
    for folder, subfolders, names in os.walk(project):
        skipped = FOREIGN_FOLDERS if Path(folder) == project else ()
        subfolders[:] = sorted(name for name in subfolders if name not in skipped and name[0] != ".")
        for file in sorted(Path(folder, name) for name in names if name.endswith(".sol")):
            if file.is_file() and os.access(file, os.R_OK):
                yield from ((file, flaw) for flaw in _flaws(file.read_text("utf-8", "replace")))


def _flaws(source: str) -> Iterator[str]:
    code = _COMMENT_OR_STRING.sub(" ", source)
    # A brace after a parenthesis opens named arguments, not the contract's body.
    bases = set(re.findall(r"\w+", " ".join(re.findall(r"\bcontract\s+\w+\s+is\b((?:\(\s*\{|[^{])*)", code))))
    calls = set(re.findall(r"\b(\w+)\s*\(", code))
    if bases & {"BoundedPrices", "GuardedStream"} and "_move" in calls:
        yield NO_HALT
    if "GuardedStream" in bases and "_update" in calls and "_requireTableSurvivedResume" not in calls:
        yield NO_TABLE_CHECK
