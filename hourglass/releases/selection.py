"""Selects and reads the project files that go into a bundle.

The result depends only on the files' paths and contents. Git's ignore rules are not used, because some of them are
local to a machine.
"""

import io
import os
import re
from collections.abc import Iterator, Sequence
from itertools import islice
from pathlib import Path

from hourglass.errors import ReleaseError
from hourglass.project.contract_addresses import ADDRESSES, PROJECT
from hourglass.project.contract_objects import ABI_FILE_SUFFIXES
from hourglass.reasons import Reason
from hourglass.releases.abi_files import bundle_path, find_abi_uses
from hourglass.releases.archive import entry_size
from hourglass.releases.build_rules import ALL_RULES, CURRENT_RULES, BuildRules
from hourglass.releases.config import ReleaseConfig
from hourglass.releases.key_detection import KEY_FILES, key_in
from hourglass.releases.limits import MAX_BUNDLE_BYTES, MAX_FILES, MAX_PATH_DEPTH
from hourglass.releases.lock_files import LOCK_FILES, Lock, parse_lock
from hourglass.releases.paths import check_path
from hourglass.releases.patterns import Patterns
from hourglass.releases.text import quoted

ALWAYS_INCLUDED = (PROJECT, ADDRESSES)
"""The files that are always bundled if they exist. `contract_address` reads them at run time."""
SAFE_BATCHES = tuple(
    f"{name}.{suffix}"
    for name in ("safe-[0-9]*-" + 8 * "[0-9a-f]", "*.[0-9]*.safe")
    for suffix in ("json", "txt")
)
"""The files that `--safe` and `avs apply` write. Bundling one would change the digest that its calls register."""
ALWAYS_OMITTED = (
    ".git",
    ".hourglass",
    "__pycache__",
    "*.pyc",
    "*.pyo",
    ".DS_Store",
    "Thumbs.db",
    *SAFE_BATCHES,
)
OMITTED_BY_DEFAULT = (
    *(".*", "*~", "*.swp", "*.orig", "*.bak", "*.log", "*.tar", "*.bundle"),
    *("/venv/", "node_modules/", "*.egg-info/", "/build/", "/dist/", "/htmlcov/"),
    *("tests/", "/test/", "test_*.py", "*_test.py", "conftest.py", "/story.py"),
    *("*.sol", "/out/", "/cache/", "/broadcast/", "/foundry.toml", "/foundry.lock", "/remappings.txt"),
    *(
        "/readme*",
        "/changelog*",
        "/docs/",
        "/pyproject.toml",
        "/uv.lock",
        "/requirements*.in",
        "/requirements*.txt",
    ),
    *("keys/", "keystores/", "secrets/", "*.pem", *KEY_FILES),
    *("network*.yaml", "network*.yml", "agent.yaml", "aggregator.yaml", "signer.yaml"),
)
"""Patterns of the files that a bundle omits unless `include` lists them. Paths are converted to lower case before
matching. Add a pattern to new `BuildRules` instead, because it changes digests.
"""
FOREIGN_FOLDER_MARKERS = ("pyvenv.cfg", "conda-meta", "foundry.toml")
"""File names that mark a subfolder as a Python environment or a Solidity library. Such a folder is omitted by default.
"""
NORMALIZED_SUFFIXES = (".py", ".pyi", ".json", ".yaml", ".yml", ".toml")
"""The suffixes of files whose line endings are converted from CRLF to LF. Git may check out either form, and the bundle
must be the same on every machine.
"""

_ALWAYS_OMITTED = Patterns(ALWAYS_OMITTED)
_OMITTED_BY_DEFAULT = {rules: Patterns((*OMITTED_BY_DEFAULT, *rules.omitted_files)) for rules in ALL_RULES}


def read_project(folder: Path, config: ReleaseConfig, rules: BuildRules = CURRENT_RULES) -> dict[str, bytes]:
    """Return the contents of the selected files by path. Raises ReleaseError or OSError."""
    root = folder.resolve()
    walk = _walk(root, "", Patterns(config.include), Patterns(config.exclude), rules, is_selected=True)
    paths = list(islice(walk, MAX_FILES + 1))
    if len(paths) > MAX_FILES:
        raise ReleaseError(
            Reason.BUNDLE_TOO_LARGE, f"It has more than {MAX_FILES:,} files, reached at {quoted(paths[-1])}."
        )
    files = {}
    total = 0
    abi_files: set[str] = set()
    # Modules come first, because they name the ABI files.
    pending = sorted(paths, key=lambda path: not path.endswith(".py"))
    for path in pending:
        check_path(path)
        _check_link(root, path, paths)
        files[path] = _normalized(path, _read(root, path), rules, is_abi=path in abi_files)
        total += entry_size(len(files[path]))
        if total > MAX_BUNDLE_BYTES:
            largest = max(files, key=lambda name: len(files[name]))
            raise ReleaseError(
                Reason.BUNDLE_TOO_LARGE,
                f"It exceeds {MAX_BUNDLE_BYTES:,} bytes. The largest file so far is {quoted(largest)}.",
            )
        if kind := key_in(path, files[path]):
            raise ReleaseError(Reason.KEY_IN_BUNDLE, f"{quoted(path)} looks like {kind}.")
        if path.endswith(".py"):
            abi_files.update(_abi_files(root, path, files[path], config))
            added = sorted(abi_files.difference(paths))
            paths += added
            pending += added
    return {path: files[path] for path in paths}


def _abi_files(root: Path, module: str, source: bytes, config: ReleaseConfig) -> Iterator[str]:
    """Yield the existing files that a module passes to `contract`, unless `exclude` lists them."""
    for use in find_abi_uses(source):
        if use.path is None or not use.path.lower().endswith(ABI_FILE_SUFFIXES):
            continue
        path = bundle_path(use.path, module, (root / PROJECT).is_file())
        if path.startswith(("/", "../")) or not os.path.isfile(root / path):
            continue  # The build reports the cause.
        if not _is_excluded(Path(path), Patterns(config.exclude)):
            _link_target(root, path)
            yield path


def _is_excluded(file: Path, exclude: Patterns) -> bool:
    steps = ((step.as_posix(), step != file) for step in (*file.parents[:-1], file))
    return any(_ALWAYS_OMITTED.matches(*step) or exclude.matches(*step) for step in steps)


def would_select(file: Path, config: ReleaseConfig) -> bool:
    """Return True if a file at this relative path would go into the bundle. The file need not exist."""
    if _is_excluded(file, Patterns(config.exclude)):
        return False
    include = Patterns(config.include)
    is_selected = True
    for step in (*reversed(file.parents[:-1]), file):
        path = step.as_posix()
        is_folder = step != file
        is_omitted = _OMITTED_BY_DEFAULT[CURRENT_RULES].matches(path.lower(), is_folder)
        is_selected = include.matches(path, is_folder) or (is_selected and not is_omitted)
    return is_selected or file.as_posix() in ALWAYS_INCLUDED


def read_lock(folder: Path, names: Sequence[str] = LOCK_FILES) -> Lock:
    """Parse the first of these lock files that exists. Return an empty lock if none does.

    Raises ReleaseError or OSError.
    """
    root = folder.resolve()
    for name in names:
        if os.path.lexists(root / name):
            _link_target(root, name)
            return parse_lock(name, _read(root, name))
    return Lock()


def _walk(
    root: Path, prefix: str, include: Patterns, exclude: Patterns, rules: BuildRules, is_selected: bool
) -> Iterator[str]:
    """Yield the paths in a folder that belong in the bundle. If the folder is omitted by default, only paths that match
    `include` are yielded.
    """
    for name in sorted(os.listdir(root / prefix)):
        path = prefix + name
        entry = root / prefix / name
        is_folder = entry.is_dir()
        if path in ALWAYS_INCLUDED:
            yield path
            continue
        if _ALWAYS_OMITTED.matches(path, is_folder) or exclude.matches(path, is_folder):
            continue
        is_wanted = include.matches(path, is_folder) or (
            is_selected and not _is_omitted(entry, path, is_folder, rules)
        )
        if not is_wanted and not (is_folder and include.reaches_into(path)):
            continue
        # A linked or too deeply nested folder is yielded like a file, and the caller rejects it.
        if is_folder and not entry.is_symlink() and path.count("/") < MAX_PATH_DEPTH:
            yield from _walk(root, f"{path}/", include, exclude, rules, is_wanted)
        else:
            yield path


def _is_omitted(entry: Path, path: str, is_folder: bool, rules: BuildRules) -> bool:
    if _OMITTED_BY_DEFAULT[rules].matches(path.lower(), is_folder):
        return True
    if is_folder:
        return any((entry / marker).exists() for marker in FOREIGN_FOLDER_MARKERS)
    return entry.suffix in (".yaml", ".yml") and entry.is_file() and _is_network_file(entry)


def _is_network_file(file: Path) -> bool:
    """Return True if a file's content looks like network or node settings. Such files often contain an API key in an
    RPC URL.
    """
    with file.open("rb") as stream:
        text = stream.read(MAX_BUNDLE_BYTES).removeprefix(b"\xef\xbb\xbf")
    return b"rpc_url" in text and re.search(rb"(?m)^chain:", text) is not None


def _link_target(root: Path, path: str) -> str:
    target = Path(os.path.realpath(root / path))
    if not target.is_relative_to(root):
        raise ReleaseError(
            Reason.BUNDLE_UNSAFE_ENTRY, f"{quoted(path)} is a symbolic link that leaves the project."
        )
    return target.relative_to(root).as_posix()


def _check_link(root: Path, path: str, selected: list[str]) -> None:
    """Check that a symbolic link points to a file in the bundle. Otherwise the link could publish the content of an
    omitted file.
    """
    if (root / path).is_symlink() and (target := _link_target(root, path)) not in selected:
        raise ReleaseError(
            Reason.BUNDLE_UNSAFE_ENTRY,
            f"{quoted(path)} is a symbolic link to {quoted(target)}, which is not a file in the bundle.",
        )


def _read(root: Path, path: str) -> bytes:
    if not (root / path).is_file():
        raise ReleaseError(Reason.BUNDLE_UNSAFE_ENTRY, f"{quoted(path)} is not a regular file.")
    with (root / path).open("rb") as stream:
        # CRLF line endings can double the size of a file that fits.
        content = stream.read(2 * MAX_BUNDLE_BYTES + 1)
    if len(content) > 2 * MAX_BUNDLE_BYTES:
        raise ReleaseError(
            Reason.BUNDLE_TOO_LARGE, f"{quoted(path)} alone exceeds {MAX_BUNDLE_BYTES:,} bytes."
        )
    return content


def _normalized(path: str, content: bytes, rules: BuildRules, is_abi: bool) -> bytes:
    # A NUL byte indicates UTF-16 or binary data, which Git does not convert either.
    if not (is_abi or path.lower().endswith(NORMALIZED_SUFFIXES)) or b"\0" in content:
        return content
    content = content.replace(b"\r\n", b"\n")
    return _without_sections(content, rules.omitted_sections) if path == PROJECT else content


def _without_sections(content: bytes, sections: tuple[bytes, ...]) -> bytes:
    """Remove the sections. An unindented comment belongs to a section if another of its entries follows."""
    kept: list[bytes] = []
    undecided: list[bytes] = []
    is_omitted = False
    for line in io.BytesIO(content):
        if is_omitted and line.startswith((b" ", b"\t", b"}", b"]")):
            undecided.clear()
        elif is_omitted and line.startswith((b"#", b"\n")):
            if undecided or line != b"\n":
                undecided.append(line)
        else:
            kept += undecided
            undecided.clear()
            is_omitted = line.startswith(sections)
            if not is_omitted:
                kept.append(line)
    return b"".join(kept + undecided)
