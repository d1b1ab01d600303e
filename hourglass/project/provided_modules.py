"""Limits a release to the installed packages that Hourglass itself requires, which every agent has.

An agent on the author's machine shares its environment with the author's packages. Without this limit, a release that
forgot to lock one of them would run there, and fail at real operators. This is no security boundary.
"""

import os
import sys
from collections.abc import Iterable, Iterator
from functools import cache
from importlib import machinery
from pathlib import Path
from types import ModuleType

import msgpack

DISTRIBUTION = "hourglass-workflow"


def library_folders() -> list[Path]:
    """Return the folders of this process's installed packages, without PYTHONPATH entries and editable checkouts."""
    installed = [Path(entry) for entry in sys.path if Path(entry).name in ("site-packages", "dist-packages")]
    return list(dict.fromkeys(path.absolute() for path in (*installed, Path(msgpack.__file__).parents[1])))


@cache
def provided_modules() -> tuple[str, ...] | None:
    """Return the modules and regular packages of Hourglass's requirements, including its installed extras.

    Returns None if Hourglass runs without being installed, because its requirements are then unknown.
    """
    # Only the agent needs these, and the handler process should start fast.
    from importlib.metadata import distribution

    from packaging.requirements import Requirement
    from packaging.utils import canonicalize_name

    modules = {"hourglass"}
    seen = set[tuple[str, str]]()
    pending = [(DISTRIBUTION, "")]
    while pending:
        name, extra = entry = pending.pop()
        if entry in seen:
            continue
        seen.add(entry)
        try:
            installed = distribution(name)
        except ModuleNotFoundError:
            if name == DISTRIBUTION:
                return None
            continue
        if not extra:
            # Debian's packages have no RECORD.
            record = installed.read_text("RECORD")
            modules.update(
                _modules_in(record) if record else (installed.read_text("top_level.txt") or name).split()
            )
        for requirement in map(Requirement, installed.requires or ()):
            marker = requirement.marker
            if name == DISTRIBUTION or marker is None or marker.evaluate({"extra": extra}):
                pending += [
                    (canonicalize_name(requirement.name), wanted) for wanted in ("", *requirement.extras)
                ]
    return tuple(sorted(modules))


def _modules_in(record: str) -> Iterator[str]:
    """Yield the outermost modules and regular packages in a RECORD file. Namespace packages are shared with others."""
    paths = {line.partition(",")[0] for line in record.splitlines()}
    for path in paths:
        if path.endswith((".py", ".so", ".pyd")) and not path.startswith(".."):
            *folders, file = path.split("/")
            depths = range(1, len(folders) + 1)
            depth = next((n for n in depths if "/".join((*folders[:n], "__init__.py")) in paths), None)
            yield ".".join(folders[:depth] if depth else (*folders, file.partition(".")[0]))


def hide_other_modules(provided: Iterable[str]) -> None:
    """Make this process find only the `provided` modules in its `library_folders`."""
    names = frozenset(provided)
    namespaces = {prefix for name in names for prefix in _prefixes(name)}
    roots = tuple(os.path.join(folder, "") for folder in library_folders())

    class Finder(machinery.FileFinder):
        def find_spec(self, fullname: str, target: ModuleType | None = None) -> machinery.ModuleSpec | None:
            is_provided = fullname in namespaces or not names.isdisjoint(_prefixes(fullname))
            return super().find_spec(fullname, target) if is_provided else None

    def create_finder(entry: str) -> Finder:
        if not os.path.join(entry, "").startswith(roots):
            raise ImportError(entry)  # leaves the entry to the next hook
        return Finder(
            entry,
            (machinery.ExtensionFileLoader, machinery.EXTENSION_SUFFIXES),
            (machinery.SourceFileLoader, machinery.SOURCE_SUFFIXES),
            (machinery.SourcelessFileLoader, machinery.BYTECODE_SUFFIXES),
        )

    sys.path_hooks.insert(0, create_finder)
    for entry in [entry for entry in sys.path_importer_cache if os.path.join(entry, "").startswith(roots)]:
        del sys.path_importer_cache[entry]


def _prefixes(name: str) -> Iterator[str]:
    parts = name.split(".")
    return (".".join(parts[:depth]) for depth in range(1, len(parts) + 1))
