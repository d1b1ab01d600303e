"""Installs a release's locked dependencies from wheels. Nothing in a wheel is imported or executed (see `wheels.py`).

The module does not use pip. The agent's container image has no pip, and pip cannot limit download sizes or unpacked
sizes. The lock file lists every package, so no dependency resolution is needed.
"""

import asyncio
import hashlib
import sysconfig
import threading
from collections.abc import Callable, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path

from packaging.markers import Marker

from hourglass.errors import ReleaseError
from hourglass.reasons import Reason
from hourglass.releases.index_requests import RequestIndex, request_index
from hourglass.releases.limits import MIB
from hourglass.releases.manifest import Dependency
from hourglass.releases.staging import Staging
from hourglass.releases.wheel_index import (
    INDEX_DISCOUNT,
    IndexFile,
    SimpleIndex,
    WheelFolder,
    WheelSource,
    usable_wheels,
    wheel_tags,
)
from hourglass.releases.wheels import WheelExtractor
from hourglass.runtime.work_budget import Work

THIS_PLATFORM = f"Python {sysconfig.get_python_version()} on {sysconfig.get_platform()}"


@dataclass(frozen=True, slots=True)
class InstallLimits:
    """The limits for all dependencies of one release together."""

    timeout_s: float = 600.0
    download_bytes: int = 256 * MIB
    unpacked_bytes: int = 1024 * MIB
    files: int = 50_000


async def install_dependencies(
    dependencies: Sequence[Dependency],
    folder: Path,
    index: str | Path | None,
    limits: InstallLimits | None = None,
    work: Work | None = None,
    request: RequestIndex = request_index,
) -> tuple[str, ...]:
    """Install dependencies into a new folder, without running any of their code. Return the hashes of the wheels.

    The folder appears atomically. A failure or cancellation leaves nothing behind. Put the folder on the handler
    process's import path only after that process is confined.

    Args:
        dependencies: The manifest's dependencies. Those whose marker excludes this interpreter are skipped.
        folder: The destination, which must be missing or empty.
        index: The operator's index: the HTTP(S) URL of a Simple Repository API, or a folder of wheels. With None, only
            a release without dependencies can be installed.
        limits: The limits on time, size and file count.
        work: The threads and the budget for all downloading, parsing and unpacking.
        request: Sends the requests to an HTTP(S) index.

    Raises:
        ReleaseError: INDEX_UNREACHABLE, which includes the timeout and is worth a retry. WHEEL_UNAVAILABLE,
            WHEEL_INVALID, DEPENDENCIES_TOO_LARGE or MANIFEST_INVALID.
        OSError: The folder is not empty, or cannot be written.
    """
    limits = limits or InstallLimits()
    work = work or Work()
    needed = await work.run(_for_this_interpreter, dependencies)
    if needed and index is None:
        raise ReleaseError(
            Reason.WHEEL_UNAVAILABLE, f"The release needs {needed[0]}, but no index is configured."
        )
    installation = _Installation(Staging(folder), limits, work)
    deadline = asyncio.timeout(limits.timeout_s)
    try:
        async with deadline:
            for dependency in needed:
                await installation.add(dependency, _source(index or "", request, work))
            await installation.flush()
        installation.staging.commit()
    except TimeoutError:
        if not deadline.expired():
            raise
        raise ReleaseError(
            Reason.INDEX_UNREACHABLE, f"The installation did not finish within {limits.timeout_s:g} s."
        ) from None
    finally:
        await installation.in_thread(installation.staging.discard)
    return tuple(installation.hashes)


async def list_wheels(dependency: Dependency, index: str) -> list[str]:
    """Return the names of the index's wheels that the dependency may lock, for all platforms. Raises ReleaseError."""
    files = await _source(index, request_index, Work()).files(dependency)
    return [file.name for file in files if wheel_tags(dependency, file)]


def _source(index: str | Path, request: RequestIndex, work: Work) -> WheelSource:
    if isinstance(index, str) and index.startswith(("http://", "https://")):
        return SimpleIndex(request, index, work)
    return WheelFolder(Path(index), work)


def _for_this_interpreter(dependencies: Sequence[Dependency]) -> list[Dependency]:
    needed: dict[str, Dependency] = {}
    applies = cache(lambda marker: Marker(marker).evaluate())
    for dependency in dependencies:
        try:
            if dependency.marker and not applies(dependency.marker):
                continue
        except ValueError, KeyError, RecursionError:
            raise ReleaseError(Reason.MANIFEST_INVALID, f"The marker of {dependency} is invalid.") from None
        earlier = needed.setdefault(dependency.name, dependency)
        if earlier.version != dependency.version:
            raise ReleaseError(
                Reason.MANIFEST_INVALID, f"Both {earlier} and {dependency} apply on this machine."
            )
    return list(needed.values())


class _AbortedError(Exception):
    """Ends a worker thread after its task was cancelled."""


class _Installation:
    """One installation in progress, with its remaining budget."""

    def __init__(self, staging: Staging, limits: InstallLimits, work: Work) -> None:
        self.staging = staging
        self._limits = limits
        self._work = work
        self.hashes: list[str] = []
        self._downloaded = 0
        self._aborted = threading.Event()
        self._wheel = staging.scratch / "download.whl"
        self._extractor = WheelExtractor(
            staging.content, limits.unpacked_bytes, limits.files, self._checkpoint
        )

    async def add(self, dependency: Dependency, source: WheelSource) -> None:
        """Download and extract a wheel for the dependency. The wheel is the most suitable one whose hash is in the lock
        file.
        """
        try:
            candidates = await self._work.run(usable_wheels, dependency, await source.files(dependency))
            for file in candidates:
                if (sha256 := await self._download(source, file)) in dependency.hashes:
                    self.hashes.append(sha256)
                    await self._work.admit()
                    await self.in_thread(lambda: self._extractor.extract(self._wheel))
                    return
            raise ReleaseError(
                Reason.WHEEL_UNAVAILABLE,
                "The downloaded wheel does not have a locked hash."
                if candidates
                else f"The index has no wheel with a locked hash for {THIS_PLATFORM}.",
            )
        except ReleaseError as error:
            raise ReleaseError(
                error.reason, f"{dependency.name}=={dependency.version}: {error.detail}"
            ) from None

    async def flush(self) -> None:
        """Write the installed files to disk."""
        await self.in_thread(lambda: self.staging.flush(self._checkpoint))

    async def in_thread[T](self, work: Callable[[], T]) -> T:
        """Run a blocking function in a thread.

        On cancellation, stop the function and wait for the thread. The thread could otherwise write files after the
        cleanup.
        """
        future = self._work.submit(work)
        try:
            return await asyncio.shield(future)
        except asyncio.CancelledError:
            self._aborted.set()
            with suppress(Exception):
                await asyncio.shield(future)
            raise

    async def _download(self, source: WheelSource, file: IndexFile) -> str:
        """Save the file, and return its SHA-256."""
        sha256 = hashlib.sha256()
        with self._wheel.open("wb") as output:

            def save(chunk: bytes) -> None:
                sha256.update(chunk)
                output.write(chunk)

            async with aclosing(source.read(file)) as chunks:
                async for chunk in chunks:
                    self._downloaded += len(chunk)
                    if self._downloaded > self._limits.download_bytes:
                        raise ReleaseError(
                            Reason.DEPENDENCIES_TOO_LARGE,
                            f"The downloads exceed {self._limits.download_bytes:,} bytes.",
                        )
                    await self._work.admit(len(chunk) // INDEX_DISCOUNT)
                    await self.in_thread(partial(save, chunk))
        return sha256.hexdigest()

    def _checkpoint(self) -> None:
        if self._aborted.is_set():
            raise _AbortedError
