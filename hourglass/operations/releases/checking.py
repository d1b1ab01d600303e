"""Checks that operators can install, load and run a project's bundle, and that it publishes nothing by accident."""

import asyncio
import os
import sys
import sysconfig
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from importlib.metadata import packages_distributions
from pathlib import Path, PurePosixPath

from packaging.utils import canonicalize_name

from hourglass.errors import ReleaseError
from hourglass.operations.progress import Progress
from hourglass.operations.project.settings import load_project
from hourglass.operations.releases.git_ignore import ignored_by_git
from hourglass.operations.releases.package_index import find_index
from hourglass.operations.releases.rehearsal import install_in_cache, installation_folder, load_bundle
from hourglass.project.provided_modules import provided_modules
from hourglass.reasons import Reason
from hourglass.releases.bundle import Bundle
from hourglass.releases.config import ReleaseConfig
from hourglass.releases.install import list_wheels
from hourglass.releases.lock_checks import (
    PYPROJECT,
    OperatorPlatform,
    check_declared,
    check_export,
    check_platforms,
    declares_python,
)
from hourglass.releases.lock_files import REQUIREMENTS, UV_LOCK, Lock
from hourglass.releases.manifest import Dependency
from hourglass.releases.patterns import Patterns
from hourglass.releases.selection import read_lock
from hourglass.releases.source_checks import Use, candidate_paths, find_uses
from hourglass.releases.text import escaped, quoted

MAX_LISTED_FILES = 20
OLDEST_MINOR_VERSION = 14
"""The oldest Python 3 that runs this version. It evaluates annotations later than earlier ones, and parses more."""
FORMER_DEFAULT_PYTHON = "3.11"
"""The default of `release.python` up to 0.9.0, whose projects state it only in `requires-python`."""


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
        *_check_older_python(folder, config),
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


def _check_older_python(folder: Path, config: ReleaseConfig) -> Iterator[str]:
    """Warn if operators may run a Python that cannot run this build, so that no check here shows that code loads."""
    limit = (
        f"this build cannot check that the code loads on a Python before 3.{OLDEST_MINOR_VERSION}. Until all operators "
        "have upgraded, build and publish with Hourglass 0.9.0."
    )
    if int(config.python.partition(".")[2]) < OLDEST_MINOR_VERSION:
        yield f"`release.python` is {config.python}, but {limit}"
    elif "python" not in config.model_fields_set:
        with suppress(OSError):
            if declares_python((folder / PYPROJECT).read_bytes(), FORMER_DEFAULT_PYTHON):
                yield (
                    f"{PYPROJECT} allows Python {FORMER_DEFAULT_PYTHON}, but {limit} Afterwards, set "
                    f'`requires-python = ">={config.python}"`.'
                )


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
