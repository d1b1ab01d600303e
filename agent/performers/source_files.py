"""Locates the source files of local workflows without running them."""

import os
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from hashlib import sha256
from itertools import islice
from pathlib import Path

from hourglass.errors import ConfigError
from hourglass.project.contract_addresses import PROJECT, project_folder
from hourglass.project.stated_rules import parse_project_rules, read_rules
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


def hash_sources(specs: Sequence[str]) -> dict[str, str]:
    """Return the fingerprint of each Python file in the workflows' folders, and of their projects' files."""
    python_files = islice(_python_files(source_folders(specs)), MAX_WATCHED_FILES)
    return _fingerprint_readable(python_files) | hash_projects(specs)


def hash_projects(specs: Iterable[str]) -> dict[str, str]:
    """Return the fingerprint of the file of each project that the workflows belong to."""
    return _fingerprint_readable(project_folder(folder) / PROJECT for folder in source_folders(specs))


def find_hidden_rules(specs: Iterable[str], readable: Sequence[Path]) -> list[str]:
    """Return the projects' files that state rules which a sandbox with these readable paths cannot see.

    A sandbox's paths are fixed when the agent starts, and include a project's file only if it stated rules then.
    """
    return [
        file
        for file, fingerprint in hash_projects(specs).items()
        if fingerprint != Rules.UNSTATED.name
        and not any(Path(file).is_relative_to(path.resolve()) for path in readable)
    ]


def _fingerprint_readable(paths: Iterable[Path]) -> dict[str, str]:
    return {str(path): fingerprint for path in paths if (fingerprint := fingerprint_file(path))}


def fingerprint_file(path: Path) -> str:
    """Return a text that changes when the file's effect on the code does, or "" if the file cannot be read.

    Of a project's file, only the rules affect the code. Its other settings can change while agents run.
    """
    try:
        content = path.read_bytes()
    except OSError:
        return ""
    if path.name == PROJECT:
        with suppress(ConfigError):  # An invalid file causes a reload, which reports the error.
            return parse_project_rules(content, str(path)).name
    return sha256(content).hexdigest()


def _python_files(folders: Iterable[Path]) -> Iterator[Path]:
    for folder in folders:
        for parent, children, names in os.walk(folder):
            children[:] = [name for name in children if name[0] != "." and name not in SKIPPED_FOLDERS]
            yield from (Path(parent, name) for name in names if name.endswith(".py"))
