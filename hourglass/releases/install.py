"""Installs a release's locked dependencies from wheels.

The module does not use pip. The agent's container image has no pip, and pip cannot limit download sizes or unpacked
sizes. The lock file lists every package, so no dependency resolution is needed.
"""

import asyncio
import hashlib
import io
import stat
import sysconfig
import threading
import zipfile
import zlib
from collections.abc import Callable, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path
from typing import TypeVar

from packaging.markers import Marker

from hourglass.errors import ReleaseError
from hourglass.reasons import Reason
from hourglass.releases.bundle import Staging
from hourglass.releases.index_requests import RequestIndex, request_index
from hourglass.releases.limits import MIB
from hourglass.releases.manifest import Dependency
from hourglass.releases.text import quoted
from hourglass.releases.wheel_index import (
    INDEX_DISCOUNT,
    IndexFile,
    SimpleIndex,
    WheelFolder,
    WheelSource,
    usable_wheels,
    wheel_tags,
)
from hourglass.runtime.work_budget import Work

T = TypeVar("T")

THIS_PLATFORM = f"Python {sysconfig.get_python_version()} on {sysconfig.get_platform()}"
MAX_DIRECTORY_BYTES = 8 * MIB
"""The maximum size of a wheel's list of files (the zip central directory). `zipfile` loads the whole list before the
files can be counted, so the list needs its own limit.
"""
MAX_PATH_BYTES = 512
MAX_NAME_BYTES = 255
MAX_DEPTH = 32
DISK_BLOCK = 4096
STARTUP_MODULES = ("sitecustomize", "usercustomize")
"""The modules that Python imports automatically at startup if they are on the import path."""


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
        except (ValueError, KeyError, RecursionError):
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

    async def in_thread(self, work: Callable[[], T]) -> T:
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


class WheelExtractor:
    """Extracts untrusted wheels into one folder, within limits that they share. Nothing in them is imported or run.

    Args:
        folder: An empty folder.
        max_bytes: The disk space for all wheels. Each file and folder counts as whole blocks of 4 KiB.
        max_files: The number of files and folders.
        checkpoint: Called between chunks. It may raise to abort.
    """

    def __init__(self, folder: Path, max_bytes: int, max_files: int, checkpoint: Callable[[], None]) -> None:
        self._folder = folder
        self._checkpoint = checkpoint
        self._max_bytes = max_bytes
        self._max_files = max_files
        self._bytes = self._files = 0
        self._folders: set[tuple[str, ...]] = set()

    def extract(self, wheel: Path) -> None:
        """Extract a wheel's importable files. Raises ReleaseError, or OSError if the disk fails."""
        try:
            with _BoundedFile(wheel) as stream, zipfile.ZipFile(stream) as archive:
                entries = [(entry, names) for entry in archive.infolist() if (names := _destination(entry))]
                # `zipfile` never returns more than an entry's declared size, so the limits can be checked first.
                for entry, names in entries:
                    self._reserve(names, entry.file_size)
                written: set[tuple[str, ...]] = set()
                for entry, names in entries:
                    if names in written:
                        raise _invalid(f"{quoted(entry.filename)} occurs twice.")
                    written.add(names)
                    self._copy(archive, entry, self._folder.joinpath(*names))
        except (zipfile.BadZipFile, zlib.error, EOFError, ValueError, RuntimeError, OverflowError) as error:
            raise _invalid(f"It is not a valid zip archive ({type(error).__name__}).") from None

    def _reserve(self, names: tuple[str, ...], size: int) -> None:
        self._checkpoint()
        folders = {names[:depth] for depth in range(1, len(names))} - self._folders
        self._folders |= folders
        self._files += 1 + len(folders)
        self._bytes += size + -size % DISK_BLOCK + len(folders) * DISK_BLOCK
        if self._files > self._max_files:
            raise _too_large(f"The wheels have more than {self._max_files:,} files and folders.")
        if self._bytes > self._max_bytes:
            raise _too_large(f"The wheels unpack to more than {self._max_bytes:,} bytes.")

    def _copy(self, archive: zipfile.ZipFile, entry: zipfile.ZipInfo, file: Path) -> None:
        self._checkpoint()
        try:
            file.parent.mkdir(parents=True, exist_ok=True)
            # As with pip, a later wheel replaces a file: namespace packages share an `__init__.py`.
            with archive.open(entry) as source, file.open("wb") as output:
                while chunk := source.read(MIB):
                    self._checkpoint()
                    output.write(chunk)
        except (FileExistsError, NotADirectoryError, IsADirectoryError):
            raise _invalid(f"{quoted(entry.filename)} uses one path as both a file and a folder.") from None


def _destination(entry: zipfile.ZipInfo) -> tuple[str, ...]:
    """Return the path at which a wheel's entry is installed, split into components. The result is empty for an entry
    that is skipped.
    """
    path = entry.orig_filename
    names = tuple(path.removesuffix("/").split("/"))
    if {"", ".", ".."} & {*names} or "\\" in path or ":" in names[0] or not path.isprintable():
        raise _invalid(f"{quoted(path)} is not a plain relative path.")
    longest_name = max(len(name.encode()) for name in names)
    if len(path.encode()) > MAX_PATH_BYTES or longest_name > MAX_NAME_BYTES or len(names) > MAX_DEPTH:
        raise _invalid(f"{quoted(path)} is too long or too deeply nested.")
    if stat.S_IFMT(entry.external_attr >> 16) not in (0, stat.S_IFREG, stat.S_IFDIR):
        raise _invalid(f"{quoted(path)} is a link or a device.")
    # `zipfile` does not bound the output of one bzip2 or LZMA chunk.
    if entry.compress_type not in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED):
        raise _invalid(f"{quoted(path)} uses a compression method other than deflate.")
    if entry.header_offset < 0:
        raise _invalid(f"{quoted(path)} starts before the archive.")
    if names[0].endswith(".data") and len(names) > 1:
        # Scripts, headers and data for the installation prefix are not importable.
        names = names[2:] if names[1] in ("purelib", "platlib") else ()
    # Python could import a wheel's bytecode in place of its source. Agents compile the source themselves.
    if not names or path.endswith(("/", ".pyc")) or "__pycache__" in names:
        return ()
    top = names[0].lower()
    is_startup_hook = top.partition(".")[0] in STARTUP_MODULES or top.endswith((".pth", ".start"))
    return () if is_startup_hook else names


class _BoundedFile(io.FileIO):
    """A file that rejects large reads. This stops `zipfile` from loading an oversized list of files from a wheel."""

    def read(self, size: int | None = -1, /) -> bytes:
        if size is not None and size > MAX_DIRECTORY_BYTES:
            raise _too_large(f"The wheel's list of files exceeds {MAX_DIRECTORY_BYTES:,} bytes.")
        return super().read(-1 if size is None else size)


def _invalid(detail: str) -> ReleaseError:
    return ReleaseError(Reason.WHEEL_INVALID, detail)


def _too_large(detail: str) -> ReleaseError:
    return ReleaseError(Reason.DEPENDENCIES_TOO_LARGE, detail)
