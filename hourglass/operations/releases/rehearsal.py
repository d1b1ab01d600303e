"""Installs and loads a bundle as an operator would, before anyone announces it."""

import asyncio
import hashlib
import json
import os
import platform
import re
import shutil
import sys
import sysconfig
import tempfile
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import hourglass
from hourglass.common.bounded_json import parse_json
from hourglass.errors import ReleaseError
from hourglass.project.contract_addresses import CHAIN, LOCAL_CHAIN
from hourglass.project.provided_modules import library_folders, provided_modules
from hourglass.reasons import Reason
from hourglass.releases.bundle import Bundle, unpack
from hourglass.releases.install import install_dependencies
from hourglass.releases.manifest import Dependency
from hourglass.runtime.process_group import child_process_group
from hourglass.runtime.user_cache import cache_folder

KEPT_INSTALLATIONS = 3
"""The number of installed lock files that stay in the user's cache."""
CONFINED_LOAD_COMMAND: tuple[str, ...] = (sys.executable, "-P", "-m", "agent.releases.trial_load")
"""`-P` keeps the project's folder off the import path, because it may have its own module named `agent`."""
UNCONFINED_LOAD = Path(__file__).with_name("unconfined_load.py")
UNCONFINED_TIMEOUT_S = 60.0
INCOMPLETE = re.compile(r"\b(ModuleNotFound|Import|FileNotFound|Permission)Error\b")
"""The exceptions that no setting of an operator can prevent."""
MISSING_MODULE = re.compile(r"ModuleNotFoundError: No module named ('[\w.]+')")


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
            failure = None
            warning = f"The release was not test-loaded in the sandbox: {error}"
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
        failure: str | None = parse_json(output)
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
