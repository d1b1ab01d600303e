"""Matches paths against patterns in the style of .gitignore, with the same result on every platform."""

from collections.abc import Iterable, Sequence
from fnmatch import fnmatchcase


class Patterns:
    """A set of patterns. `*`, `?` and `[a-z]` match within a name, and `**` matches any number of folders.

    A pattern with a leading or inner slash is relative to the root. Any other matches a name at any depth. A trailing
    slash restricts a pattern to folders.
    """

    def __init__(self, patterns: Iterable[str]) -> None:
        self._names: list[tuple[str, bool]] = []
        self._anchored: list[tuple[list[str], bool]] = []
        for pattern in patterns:
            body = pattern.removesuffix("/")
            is_folder_only = pattern.endswith("/")
            if "/" in body:
                self._anchored.append((body.removeprefix("/").split("/"), is_folder_only))
            else:
                self._names.append((body, is_folder_only))

    def matches(self, path: str, is_folder: bool) -> bool:
        """Return True if a pattern matches this path itself. Its parent folders are not considered."""
        names = path.split("/")
        return any(
            fnmatchcase(names[-1], name) for name, folder_only in self._names if is_folder or not folder_only
        ) or any(
            len(parts) in _positions(parts, names)
            for parts, folder_only in self._anchored
            if is_folder or not folder_only
        )

    def reaches_into(self, folder: str) -> bool:
        """Return True if one of the patterns could match a path inside this folder. Only patterns that are relative to
        the root are considered.
        """
        names = folder.split("/")
        return any(_positions(parts, names) - {len(parts)} for parts, _ in self._anchored if parts[0] != "**")


def _positions(parts: Sequence[str], names: Sequence[str]) -> set[int]:
    """Match a path against the start of a pattern. Return every number of pattern components that can match the whole
    path.
    """
    positions = _skipping_wildcards(parts, {0})
    for name in names:
        matching = (index for index in positions if index < len(parts) and fnmatchcase(name, parts[index]))
        positions = _skipping_wildcards(parts, {index + (parts[index] != "**") for index in matching})
    return positions


def _skipping_wildcards(parts: Sequence[str], positions: set[int]) -> set[int]:
    for index, part in enumerate(parts):
        if part == "**" and index in positions:
            positions.add(index + 1)
    return positions
