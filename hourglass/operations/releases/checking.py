"""Checks that operators can install, load and run a project's bundle, and that it publishes nothing by accident."""

import asyncio
import hashlib
import json
import os
import platform
import re
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from importlib.metadata import packages_distributions
from pathlib import Path, PurePosixPath

from packaging.utils import canonicalize_name

import hourglass
from hourglass.errors import ReleaseError
from hourglass.operations.progress import Progress
from hourglass.operations.project.settings import load_project
from hourglass.operations.releases.package_index import find_index
from hourglass.project.contract_addresses import CHAIN, LOCAL_CHAIN
from hourglass.project.provided_modules import library_folders, provided_modules
from hourglass.reasons import Reason
from hourglass.releases.bundle import Bundle, unpack
from hourglass.releases.config import ReleaseConfig
from hourglass.releases.install import install_dependencies, list_wheels
from hourglass.releases.lock_checks import (
    PYPROJECT,
    OperatorPlatform,
    check_declared,
    check_export,
    check_platforms,
)
from hourglass.releases.lock_files import REQUIREMENTS, UV_LOCK, Lock
from hourglass.releases.manifest import Dependency
from hourglass.releases.patterns import Patterns
from hourglass.releases.selection import read_lock
from hourglass.releases.source_checks import Use, candidate_paths, find_uses
from hourglass.releases.text import escaped, quoted
from hourglass.runtime.process_group import child_process_group
from hourglass.runtime.user_cache import cache_folder

MAX_LISTED_FILES = 20
GIT_TIMEOUT_S = 30.0
KEPT_INSTALLATIONS = 3
"""The number of installed lock files that stay in the user's cache."""
CONFINED_LOAD_COMMAND: tuple[str, ...] = (sys.executable, "-P", "-m", "agent.releases.trial_load")
"""`-P` keeps the project's folder off the import path, because it may have its own module named `agent`."""
UNCONFINED_LOAD = Path(__file__).with_name("unconfined_load.py")
UNCONFINED_TIMEOUT_S = 60.0
INCOMPLETE = re.compile(r"\b(ModuleNotFound|Import|FileNotFound|Permission)Error\b")
"""The exceptions that no setting of an operator can prevent."""
MISSING_MODULE = re.compile(r"ModuleNotFoundError: No module named ('[\w.]+')")


async def check_bundle(
    folder: Path, bundle: Bundle, progress: Progress, chain_id: int | None = None, *, loads: bool = True
) -> None:
    """Check the bundle of the project in this folder, and pass each warning to `progress`.

    Args:
        folder: The project folder.
        bundle: The project's bundle.
        progress: Receives the warnings.
        chain_id: The chain whose contract addresses the workflows use. Default: as in this process.
        loads: Install the locked wheels and load the bundle, as an operator would.

    Raises:
        ReleaseError: Operators could not install or load the bundle.
    """
    config = load_project(folder).release
    lock = read_lock(folder)
    python = config.python
    uses = find_uses(bundle.files, (entry.path for entry in bundle.manifest.workflows), python)
    progress.warn(
        *check_patterns(folder, config, bundle.files),
        *_check_ignored(folder, bundle),
        *_check_lock(folder, lock, python),
        *_check_paths(folder, bundle, uses.paths),
        *(
            f"{use.place}: Python {python}, which operators run, cannot parse this: {use.name}."
            for use in uses.syntax_errors
        ),
        *(
            f"{use.place}: the `abi` of this `contract()` is computed, so the build cannot check that the bundle has "
            "its file. Write the path as a plain string, or create the contract object outside the function."
            for use in uses.unresolved_abis
        ),
    )
    if not loads:
        return
    packages = None
    if lock.dependencies:
        try:
            packages = await _install(folder, lock, python, progress)
        except (ReleaseError, OSError) as error:
            cause = error.detail if isinstance(error, ReleaseError) else f"{error.strerror}."
            progress.warn(
                f"The locked packages cannot be installed here, so the release was not test-loaded. {cause} "
                "PIP_INDEX_URL chooses the package index."
            )
            return
    try:
        with progress.step("Loading the release as an operator would"):
            failure = await load_bundle(bundle, packages, chain_id)
    except OSError as error:  # for example, in a container without a writable folder
        failure = f"The release was not test-loaded: {error.strerror}."
    progress.warn(*filter(None, [failure]), *_check_imports(uses.imports, packages))


def require_locked_imports(bundle: Bundle) -> None:
    """Raise ReleaseError if the loaded workflows have imported a module that operators lack. Nothing is installed."""
    uses = find_uses(bundle.files, (entry.path for entry in bundle.manifest.workflows)).imports
    if not uses or not (provided := provided_modules()):
        return
    loaded = sys.modules.keys() - {name.partition(".")[0] for name in provided}
    origins = packages_distributions()
    locked = {pin.name for pin in bundle.manifest.dependencies}
    for use in uses:
        # An import inside a block may never run, or its error may be caught. Only a test load can tell.
        if not bundle.files[use.file].splitlines()[use.line - 1].startswith((b"import ", b"from ")):
            continue
        module = use.name.partition(".")[0]
        if module in loaded and locked.isdisjoint(map(canonicalize_name, origins.get(module, locked))):
            raise ReleaseError(Reason.BUNDLE_INCOMPLETE, next(_check_imports([use], None)))


async def _install(folder: Path, lock: Lock, python: str, progress: Progress) -> Path:
    packages = installation_folder(lock.dependencies)
    # An installation shows that wheels exist for this machine. `requirements.txt` does not name those for others.
    is_unverified = lock.file == REQUIREMENTS and not _runs_like_operators(python)
    is_cached = await asyncio.to_thread(_touch, packages)
    index = await asyncio.to_thread(find_index, folder) if is_unverified or not is_cached else None
    if is_unverified and index is not None:
        platform = OperatorPlatform(python)
        with suppress(ReleaseError):  # the installation reports an unreachable index
            if missing := await _without_wheel(lock.dependencies, index, platform):
                progress.warn(
                    f"{REQUIREMENTS} locks no wheel of {', '.join(missing)} for {platform}, which operators run. "
                    f"Lock with `--universal --python-version {python}`, or set `release.python` in hourglass.yaml."
                )
    if not is_cached:
        await progress.during("Installing the locked packages", install_in_cache(lock.dependencies, index))
    return packages


def _touch(folder: Path) -> bool:
    """Mark a cached folder as recently used. Return False if it does not exist."""
    with suppress(OSError):
        os.utime(folder)
    return folder.is_dir()


def _runs_like_operators(python: str) -> bool:
    return ("{}.{}".format(*sys.version_info), sysconfig.get_platform()) == (python, "linux-x86_64")


async def _without_wheel(
    dependencies: Sequence[Dependency], index: str, platform: OperatorPlatform
) -> list[str]:
    return [
        f"{dependency.name}=={dependency.version}"
        for dependency in dependencies
        if platform.needs(dependency.marker)
        and not platform.supports_any(await list_wheels(dependency, index))
    ]


def _check_ignored(folder: Path, bundle: Bundle) -> Iterator[str]:
    if ignored := ignored_by_git(folder, bundle.files):
        more = f" and {len(ignored) - MAX_LISTED_FILES} more" if len(ignored) > MAX_LISTED_FILES else ""
        yield (
            f"Git ignores {', '.join(ignored[:MAX_LISTED_FILES])}{more}, which the release contains. A published "
            "release is public: add private files to `release.exclude` in hourglass.yaml, and commit the others."
        )


def _check_lock(folder: Path, lock: Lock, python: str) -> Iterator[str]:
    yield from check_platforms(lock, python)
    with suppress(OSError):
        yield from check_declared(lock, (folder / PYPROJECT).read_bytes(), python)
    if lock.file != UV_LOCK:
        with suppress(ReleaseError, OSError):  # the release does not depend on this file
            yield from check_export(lock, read_lock(folder, (UV_LOCK,)))


def _check_paths(folder: Path, bundle: Bundle, uses: Sequence[Use]) -> Iterator[str]:
    """Yield a warning for each file or folder that the code names, the project has, and the bundle omits."""
    bundled = {str(step) for path in bundle.files for step in (Path(path), *Path(path).parents)}
    reported = set()
    for use in uses:
        candidates = candidate_paths(use)
        path = next((path for path in candidates if os.path.exists(folder / path)), None)
        if (
            path is not None
            and path not in reported
            and bundled.isdisjoint(str(Path(name)) for name in candidates)
        ):
            reported.add(path)
            yield (
                f"{use.place} names {quoted(path)}, which the bundle omits. If handlers read it, add it to "
                "`release.include` in hourglass.yaml."
            )


def _check_imports(uses: Sequence[Use], packages: Path | None) -> Iterator[str]:
    reported = set()
    for use in uses:
        if (missing := _missing_module(use.name, packages)) and missing not in reported:
            reported.add(missing)
            yield (
                f"{use.place} imports {escaped(missing)}, which is neither bundled nor locked, so operators may not "
                "have it. Add its package with `uv add`, or its file to `release.include` in hourglass.yaml."
            )


def _missing_module(name: str, packages: Path | None) -> str | None:
    """Return the first part of a dotted name that the packages lack. Several wheels can share a namespace package."""
    parts = name.split(".")
    if packages is None:
        return parts[0]
    for depth, part in enumerate(parts, start=1):
        if any(file.suffix in (".py", ".so", ".pyd") for file in packages.glob(f"{part}.*")):
            return None
        packages /= part
        if not packages.is_dir():
            return ".".join(parts[:depth])
        if any(packages.glob("__init__.*")):
            return None
    return None


def check_patterns(folder: Path, config: ReleaseConfig, files: Collection[str]) -> Iterator[str]:
    """Yield a warning for each pattern of `release.include` that matches none of the bundle's files or folders."""
    folders = {str(parent) for path in files for parent in PurePosixPath(path).parents[:-1]}
    entries = [(path, False) for path in files] + [(path, True) for path in folders]
    for pattern in config.include:
        patterns = Patterns((pattern,))
        if any(patterns.matches(path, is_folder) for path, is_folder in entries):
            continue
        if (folder / pattern.strip("/")).exists():
            remedy = "It exists: check `release.exclude`, or name a folder's files, as in out/**/*.json."
        elif "/" in pattern.removesuffix("/"):
            remedy = "Create the file first, for example by compiling, or correct the pattern."
        else:
            remedy = (
                "Create the file first, or write its path if it is in a folder that is omitted by default."
            )
        yield f"`release.include` lists {quoted(pattern)}, which matches nothing in the bundle. {remedy}"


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


class _LoaderError(Exception):
    """Raised if the agent's loader ends without a verdict."""


def installation_folder(dependencies: Sequence[Dependency]) -> Path:
    """Return the folder in the user's cache for these dependencies on this interpreter. It may not exist yet."""
    key = repr((dependencies, sys.implementation.cache_tag, sysconfig.get_platform()))
    return cache_folder() / "packages" / hashlib.sha256(key.encode()).hexdigest()[:32]


async def install_in_cache(dependencies: Sequence[Dependency], index: str | None) -> None:
    """Install the dependencies into their `installation_folder`. Raises ReleaseError or OSError."""
    folder = installation_folder(dependencies)
    try:
        await install_dependencies(dependencies, folder, index)
    except OSError:
        if not folder.is_dir():  # otherwise a concurrent build was faster
            raise
    await asyncio.to_thread(_evict, folder.parent)


def _evict(cache: Path) -> None:
    with suppress(OSError):
        for folder in sorted(cache.glob("[0-9a-f]*"), key=os.path.getmtime)[:-KEPT_INSTALLATIONS]:
            # Renamed first, so that an interruption leaves no partial installation under a valid name.
            folder.rename(cache / f"old-{folder.name}")
        for folder in cache.glob("old-*"):
            shutil.rmtree(folder)


async def load_bundle(bundle: Bundle, packages: Path | None, chain_id: int | None) -> str | None:
    """Load the bundle in a new process that has only its files and these packages, in the sandbox if there is one.

    Returns:
        A warning, if loading failed for a reason that can depend on the machine or on an operator's settings.

    Raises:
        ReleaseError: BUNDLE_INCOMPLETE, if a module or a file is missing or out of reach.
    """
    environment = {CHAIN: os.environ.get(CHAIN, str(LOCAL_CHAIN)) if chain_id is None else str(chain_id)}
    with tempfile.TemporaryDirectory(prefix="hourglass-release-") as temporary:
        folder = await asyncio.to_thread(Path(temporary).resolve)
        code = folder / "code"
        packages = packages or folder / "packages"
        await asyncio.to_thread(unpack, bundle, code)
        try:
            failure = await _load_confined(bundle, code, packages, environment)
            warning = None
        except _LoaderError as error:
            failure, warning = None, f"The release was not test-loaded in the sandbox: {error}"
        if failure is None:
            failure = await _load_unconfined(bundle, code, packages, environment)
        failure = failure.removeprefix(f"{', '.join(bundle.manifest.specs(code))}: ")
    if not (failure := failure.replace(f"{code}{os.sep}", "").replace(f"{packages}{os.sep}", "")):
        return warning
    if INCOMPLETE.search(failure):
        # The author has the module installed, so Python's own message would mislead.
        failure = MISSING_MODULE.sub(r"the module \1 is neither bundled nor locked", failure)
        raise ReleaseError(
            Reason.BUNDLE_INCOMPLETE,
            f"Operators have only the bundled files and the locked packages, and cannot load the release: {failure}",
        )
    return f"The release does not load with an operator's default settings: {failure}"


async def _load_confined(
    bundle: Bundle, code: Path, packages: Path, environment: dict[str, str]
) -> str | None:
    """Return the failure, which is empty if the bundle loads. Return None if the sandbox cannot be used."""
    if platform.system() != "Linux":
        return None
    options = {
        "digest": bundle.digest.hex(),
        "code": str(code),
        "packages": str(packages),
        "environment": environment,
    }
    process = await asyncio.create_subprocess_exec(
        *CONFINED_LOAD_COMMAND,
        json.dumps(options),
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
        process_group=child_process_group(),
    )
    try:
        output, errors = await process.communicate(bundle.manifest.encode())
    finally:
        with suppress(ProcessLookupError):
            process.kill()
        await process.wait()
    try:
        failure: str | None = json.loads(output)
    except ValueError:
        cause = errors.decode(errors="replace").strip().rpartition("\n")[2]
        raise _LoaderError(cause or f"its loader exited with {process.returncode}.") from None
    return failure


async def _load_unconfined(bundle: Bundle, code: Path, packages: Path, environment: dict[str, str]) -> str:
    options = {
        "specs": bundle.manifest.specs(code),
        "rules": bundle.manifest.applied_rules,
        "packages": str(packages),
        "libraries": list(map(str, library_folders())),
        "hourglass": str(Path(hourglass.__file__).parents[1]),
        "provided": provided_modules(),
    }
    loader = {name: os.environ[name] for name in ("LD_LIBRARY_PATH", "SYSTEMROOT") if name in os.environ}
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-I", "-S", "-B", str(UNCONFINED_LOAD), json.dumps(options)),
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.DEVNULL,
        stderr=asyncio.subprocess.PIPE,
        env=loader | environment,
        cwd=code,
    )
    try:
        _, output = await asyncio.wait_for(process.communicate(), UNCONFINED_TIMEOUT_S)
    except TimeoutError:
        return f"It was not loaded within {UNCONFINED_TIMEOUT_S:.0f} s."
    finally:
        with suppress(ProcessLookupError):
            process.kill()
        await process.wait()
    if process.returncode == 0:
        return ""
    return output.decode(errors="replace").strip().rpartition("\n")[2] or "The process exited while loading."
