"""Compares two bundles for an operator's review. The output is bounded and safe to print on a terminal."""

import hashlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from difflib import Match, SequenceMatcher
from io import StringIO
from typing import Literal

from hourglass.releases.bundle import Bundle
from hourglass.releases.manifest import Dependency, Manifest
from hourglass.releases.text import escaped
from hourglass.workflow.rules import Rules

MAX_PATCH_CHARS = 1_000_000
MAX_COMPARISONS = 3_000_000
"""The maximum number of line comparisons in one diff. Crafted files could otherwise make difflib take cubic time.
Beyond the limit, a changed region is shown as removed and added in full.
"""
MAX_ALIGNED_LINES = 200_000
"""The maximum number of lines to compare, summed over all files. Beyond the limit, a changed file is shown as removed
and added in full.
"""


@dataclass(frozen=True, slots=True)
class Changes:
    """The entries that were added to and removed from a list in the manifest, such as the list of hosts."""

    added: tuple[str, ...]
    removed: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class FileChange:
    """A file that differs between two bundles."""

    path: str
    status: Literal["added", "removed", "modified"]
    is_shown: bool
    """True if the patch shows the whole change to this file. False if the file is binary or the patch reached its size
    limit.
    """


@dataclass(frozen=True, slots=True)
class BundleDiff:
    """The differences between two bundles. `str()` returns the full report. The `patch` field may be truncated, but the
    other fields are always complete.
    """

    lists: Mapping[str, Changes]
    """The changes to each list in the manifest, by the name of an entry, such as "host"."""
    files: tuple[FileChange, ...]
    patch: str
    """A unified diff, with Python files first and unprintable characters escaped."""
    is_truncated: bool

    def summary(self) -> str:
        """Return one line for each changed permission, dependency, workflow and file."""
        lines = [
            f"{verb} {label}: {entry}"
            for label, changes in self.lists.items()
            for verb, entries in (("added", changes.added), ("removed", changes.removed))
            for entry in entries
        ]
        lines += (
            f"{file.status} file: {file.path}{'' if file.is_shown else ' (not fully shown in the diff)'}"
            for file in self.files
        )
        return "\n".join(lines) or "No changes."

    def __str__(self) -> str:
        # The summary comes last, so that a long patch cannot scroll new permissions off the screen.
        warning = "The diff is truncated. Extract both bundles with `tar` to review the rest."
        return "\n\n".join(filter(None, (self.patch, warning * self.is_truncated, self.summary())))


def diff_bundles(old: Bundle | None, new: Bundle, max_chars: int = MAX_PATCH_CHARS) -> BundleDiff:
    """Compare two bundles.

    Args:
        old: The earlier bundle, or None to show everything in `new` as added.
        new: The later bundle.
        max_chars: The maximum length of the patch.

    Returns:
        The differences.
    """
    before = old.files if old else {}
    paths = [path for path in {*before, *new.files} if before.get(path) != new.files.get(path)]
    # Code first, so that a large data file cannot push it out of the patch.
    paths.sort(key=lambda path: (not path.endswith(".py"), path))
    budget = _Budget()
    patch = list[str]()
    files = []
    is_truncated = False
    for path in paths:
        contents = before.get(path), new.files.get(path)
        for line in () if is_truncated else _file_patch(path, *contents, budget):
            shown = escaped(line[: max_chars + 1])
            max_chars -= len(shown) + 1
            if is_truncated := max_chars < 0:
                break
            patch.append(shown)
        is_shown = not is_truncated and not any(map(_is_binary, contents))
        if path not in before:
            files.append(FileChange(path, "added", is_shown))
        else:
            files.append(FileChange(path, "modified" if path in new.files else "removed", is_shown))
    earlier = _entries(old.manifest) if old else {}
    later = _entries(new.manifest)
    lists = {label: _changes(earlier.get(label, ()), entries) for label, entries in later.items()}
    return BundleDiff(lists, tuple(files), "\n".join(patch), is_truncated)


def _entries(manifest: Manifest) -> dict[str, Sequence[str]]:
    return {
        "rules": [] if manifest.rules is Rules.UNSTATED else [f"{manifest.rules:d}"],
        "host": manifest.hosts,
        "secret": manifest.secrets,
        "chain": [*map(str, manifest.chains)],
        "dependency": [*map(_with_fingerprint, manifest.dependencies)],
        "workflow": [escaped(f"{workflow.name} ({workflow.spec})") for workflow in manifest.workflows],
    }


def _with_fingerprint(dependency: Dependency) -> str:
    """Format a dependency with a fingerprint of its file hashes. The diff then shows changed hashes even if the version
    is the same.
    """
    fingerprint = hashlib.sha256("".join(dependency.hashes).encode()).hexdigest()[:40]
    return f"{dependency} (hash list {fingerprint})"


def _changes(old: Iterable[str], new: Iterable[str]) -> Changes:
    before = set(old)
    after = set(new)
    return Changes(tuple(sorted(after - before)), tuple(sorted(before - after)))


@dataclass(slots=True)
class _Budget:
    comparisons: int = MAX_COMPARISONS
    lines: int = MAX_ALIGNED_LINES


class _BoundedMatcher(SequenceMatcher[str]):
    """A difflib matcher with a limit on the number of comparisons. At the limit, it stops finding matches, so the diff
    becomes longer but stays correct.
    """

    def __init__(self, old: Sequence[str], new: Sequence[str], budget: _Budget) -> None:
        super().__init__(None, old, new)
        self._budget = budget
        occurrences: dict[str, list[int]] = vars(self)["b2j"]
        self._costs = [1 + len(occurrences.get(line, ())) for line in old]

    def find_longest_match(
        self, alo: int = 0, ahi: int | None = None, blo: int = 0, bhi: int | None = None
    ) -> Match:
        if self._budget.comparisons > 0:
            self._budget.comparisons -= sum(self._costs[alo:ahi])
        if self._budget.comparisons <= 0:
            return Match(alo, blo, 0)
        return super().find_longest_match(alo, ahi, blo, bhi)


def _file_patch(path: str, old: bytes | None, new: bytes | None, budget: _Budget) -> Iterator[str]:
    yield "--- /dev/null" if old is None else f"--- a/{path}"
    yield "+++ /dev/null" if new is None else f"+++ b/{path}"
    if _is_binary(old) or _is_binary(new):
        yield f"Binary file: {_describe(old)} -> {_describe(new)}"
        # Text that replaces a binary file can still be reviewed.
        if _is_binary(new):
            return
        old = None
    before = _lines(old or b"")
    after = _lines(new or b"")
    if len(before) + len(after) <= budget.lines:
        budget.lines -= len(before) + len(after)
        hunks: Iterable[Sequence[tuple[str, int, int, int, int]]]
        hunks = _BoundedMatcher(before, after, budget).get_grouped_opcodes()
    else:
        hunks = [[("replace", 0, len(before), 0, len(after))]]
    for hunk in hunks:
        yield f"@@ -{_range(hunk[0][1], hunk[-1][2])} +{_range(hunk[0][3], hunk[-1][4])} @@"
        for operation, old_start, old_end, new_start, new_end in hunk:
            yield from _prefixed(" " if operation == "equal" else "-", before[old_start:old_end])
            if operation != "equal":
                yield from _prefixed("+", after[new_start:new_end])


def _lines(content: bytes) -> list[str]:
    """Split text into lines at each line feed, keeping the line endings.

    `str.splitlines` is unsuitable, because it also splits at characters that do not end a line of Python code.
    """
    return StringIO(content.decode(), newline="\n").readlines()


def _prefixed(sign: str, lines: Iterable[str]) -> Iterator[str]:
    for line in lines:
        yield sign + line.removesuffix("\n")
        if not line.endswith("\n"):
            yield "\\ No newline at end of file"


def _range(start: int, end: int) -> str:
    return f"{start + (end > start)},{end - start}"


def _is_binary(content: bytes | None) -> bool:
    try:
        return content is not None and "\0" in content.decode()
    except UnicodeDecodeError:
        return True


def _describe(content: bytes | None) -> str:
    return (
        "absent"
        if content is None
        else f"{len(content):,} bytes, SHA-256 {hashlib.sha256(content).hexdigest()}"
    )
