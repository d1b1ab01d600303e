"""Installs the Solidity library in a Foundry project."""

import json
import posixpath
import re
import shutil
from collections.abc import Collection
from pathlib import Path

from hourglass import __version__
from hourglass.common.bounded_json import parse_json
from hourglass.project.foundry_output import foundry_output
from hourglass.settings.usage_errors import file_errors, invalid_config_error

SOURCES = Path(__file__).resolve().parents[2] / "solidity"
"""The contracts' sources. In a checkout, this is a link to contracts/src."""
PUBLIC_FOLDERS = ("interfaces", "libraries", "consumers", "services", "scripts")
LIBRARY = Path("lib/hourglass")
"""The library's folder in a project. Foundry maps `hourglass/` to its `src` subfolder without any setting."""
VERSION_FILE = ".version"
"""The file that records the installed version, and marks the folder as safe to replace."""
IMPORT = re.compile(r'^(import [^;"]*")([^"]+)(";)', re.MULTILINE)
BUILD_PLACEHOLDER = re.compile(r'"\{\{(\w+)\.(abi|bytecode)\}\}"')
"""Stands for a bundled contract's ABI or creation code, so that scripts deploy the package's own builds."""


def install_library(project: Path) -> int:
    """Write the library into a project, and return the number of sources.

    Raises ConfigError if something else is in its place, or the folder cannot be written.
    """
    target = project / LIBRARY
    files = library_files()
    if target.is_symlink() or (target.exists() and not (target / VERSION_FILE).is_file()):
        raise invalid_config_error(f"{target} was not installed by this command: move it away first.")
    with file_errors(f"{target} cannot be written"):
        if target.exists():
            shutil.rmtree(target)
        target.mkdir(parents=True)
        (target / VERSION_FILE).write_text(f"{__version__}\n", "utf-8")
        for name in files:
            (target / "src" / name).parent.mkdir(parents=True, exist_ok=True)
            source = BUILD_PLACEHOLDER.sub(_build_literal, (SOURCES / name).read_text("utf-8"))
            (target / "src" / name).write_text(source, "utf-8")
    return len(files)


def lacks_library(project: Path) -> bool:
    """Return True if a project's own sources import the library, which is not installed. Raises ConfigError."""
    _, sources = foundry_output(project)
    texts = (path.read_text("utf-8", "replace") for path in (project / sources).rglob("*.sol"))
    imports = (match[2] for text in texts for match in IMPORT.finditer(text))
    return not (project / LIBRARY).exists() and any(name.startswith("hourglass/") for name in imports)


def library_files() -> list[str]:
    """Return the public sources that need no other package, with their imports, as paths below `SOURCES`."""
    files: set[str] = set()
    for folder in PUBLIC_FOLDERS:
        for path in (SOURCES / folder).rglob("*.sol"):
            needed = _with_imports(path.relative_to(SOURCES).as_posix(), set())
            if not any(name.startswith("@") for name in needed):
                files |= needed
    return sorted(files)


def editable_source(name: str, siblings: Collection[str]) -> str:
    """Return a source for a project's own folder. It imports from the library, except for the files in `siblings`."""

    def rewrite(match: re.Match[str]) -> str:
        imported = _resolve(name, match[2])
        return match[0] if imported in siblings else f"{match[1]}hourglass/{imported}{match[3]}"

    return IMPORT.sub(rewrite, (SOURCES / name).read_text("utf-8"))


def _build_literal(placeholder: re.Match[str]) -> str:
    contract, part = placeholder.groups()
    build = parse_json((SOURCES.parent / "chain" / "abi" / f"{contract}.json").read_text("utf-8"))
    if part == "bytecode":
        return f'hex"{build[part].removeprefix("0x")}"'
    return json.dumps(json.dumps(build[part], separators=(",", ":")))


def _with_imports(name: str, visited: set[str]) -> set[str]:
    if name not in visited:
        visited.add(name)
        for match in IMPORT.finditer("" if name.startswith("@") else (SOURCES / name).read_text("utf-8")):
            _with_imports(_resolve(name, match[2]), visited)
    return visited


def _resolve(importer: str, path: str) -> str:
    return (
        posixpath.normpath(posixpath.join(posixpath.dirname(importer), path))
        if path.startswith(".")
        else path
    )
