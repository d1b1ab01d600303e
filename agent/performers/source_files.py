"""Locates the source files of local workflows without running them."""

import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from hashlib import sha256
from itertools import islice
from pathlib import Path

from hourglass.errors import ConfigError
from hourglass.project.contract_addresses import PROJECT, project_folder
from hourglass.project.stated_rules import read_rules
from hourglass.workflow.rules import Rules

MAX_WATCHED_FILES = 1_000
SKIPPED_FOLDERS = frozenset({"node_modules", "site-packages", "__pycache__"})


def source_folders(specs: Iterable[str]) -> tuple[Path, ...]:
    """Return the import folder of each workflow file. For a file inside a package, this is the folder above the
    package.
    """
    folders = []
    for spec in specs:
        location = spec.rpartition(":")[0] or spec
        if location.endswith(".py"):
            folder = Path(location).resolve().parent
            while folder.name.isidentifier() and (folder / "__init__.py").is_file():
                folder = folder.parent
            folders.append(folder)
    return tuple(dict.fromkeys(folders))


def rule_files(folders: Iterable[Path]) -> tuple[Path, ...]:
    """Return the projects' files that state the rules of these folders' code. Raises ConfigError if one is invalid."""
    projects = dict.fromkeys(project_folder(folder.resolve()) for folder in folders)
    return tuple(folder / PROJECT for folder in projects if read_rules(folder) is not Rules.UNSTATED)


def hash_sources(specs: Iterable[str]) -> dict[str, str]:
    """Return the SHA-256 of each Python file in the workflows' folders, and the rules that each project states."""
    folders, hashes = source_folders(specs), {}
    for project in map(project_folder, folders):
        with suppress(ConfigError):  # The missing entry then causes a reload, which reports the error.
            if (rules := read_rules(project)) is not Rules.UNSTATED:
                hashes[str(project / PROJECT)] = rules.name
    for path in islice(_python_files(folders), MAX_WATCHED_FILES):
        with suppress(OSError):
            hashes[str(path)] = sha256(path.read_bytes()).hexdigest()
    return hashes


def _python_files(folders: Iterable[Path]) -> Iterator[Path]:
    for folder in folders:
        for parent, children, names in os.walk(folder):
            children[:] = [name for name in children if name[0] != "." and name not in SKIPPED_FOLDERS]
            yield from (Path(parent, name) for name in names if name.endswith(".py"))
