"""Downloads and keeps one creator's bundles and installations, within the creator's limits. Runs none of their code."""

import asyncio
import shutil
import sysconfig
import tempfile
from collections.abc import Awaitable, Callable, Collection, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import structlog

from agent.host.client import Host
from agent.releases import seal
from agent.releases.bytecode import compile_packages
from agent.releases.config import CreatorConfig
from agent.releases.folder import CreatorFolder, write_durably
from agent.releases.policy import Decision, evictions
from agent.sandbox.confinement import Confinement
from hourglass.bus.fetch import fetch_bundle
from hourglass.bus.mirrors import create_mirror_guard
from hourglass.bus.port import BundleStore
from hourglass.chain.contracts.releases import Announcement
from hourglass.errors import ReleaseError
from hourglass.reasons import Reason
from hourglass.releases.bundle import Bundle, open_bundle, unpack
from hourglass.releases.index_requests import RequestIndex
from hourglass.releases.install import InstallLimits, install_dependencies
from hourglass.releases.limits import MAX_BUNDLE_BYTES, MIB
from hourglass.releases.manifest import Dependency, Manifest
from hourglass.runtime.atomic_files import STAGING_PREFIX
from hourglass.runtime.work_budget import Work, WorkBudget

Download = Callable[[Announcement], Awaitable[bytes]]

PLATFORM = sysconfig.get_config_var("SOABI")
"""The Python version and machine type, which decide the wheels that can be installed."""
THREADS = 3
"""Number of threads for each creator's file work. Signing uses other threads, so hashing a large installation never
delays it.
"""


log = structlog.get_logger(__name__)


class Downloader:
    """Fetches one creator's bundles. Raises ConfigError if the creator's `ca_file` is unusable.

    Without a `host`, as in commands, this process requests the mirrors.
    """

    def __init__(self, config: CreatorConfig, store: BundleStore | None, host: Host | None = None) -> None:
        egress = config.egress
        self._guard = create_mirror_guard(
            config.private_mirrors, egress.ca_file, egress.allowed_hosts, egress.proxy
        )
        self._store = store
        self._download = None if host is None else host.download_from_mirror

    async def download(self, announcement: Announcement, work: Work | None = None) -> bytes:
        """Download and return the bundle of an announced release. Raises RefusedError."""
        return await fetch_bundle(
            announcement.creator,
            announcement.digest,
            announcement.size,
            announcement.mirrors,
            self._store,
            max_bytes=MAX_BUNDLE_BYTES,
            guard=self._guard,
            work=work,
            download=self._download,
        )


@dataclass(frozen=True, slots=True)
class Installation:
    """A release whose files are complete and verified."""

    digest: bytes
    manifest: Manifest
    folder: Path
    wheels: tuple[str, ...] = ()
    """The wheels to use for a reinstallation, as in `ReleaseRecord.wheels`."""

    @property
    def code(self) -> Path:
        """The folder with the bundle's files."""
        return self.folder / "code"

    @property
    def packages(self) -> Path:
        """The folder with the dependencies."""
        return self.folder / "packages"


class Installer:
    """Manages one creator's releases on disk. Only one task at a time may work on each release."""

    def __init__(self, folder: CreatorFolder) -> None:
        self.folder = folder
        self.installed: dict[bytes, int] = {}
        self._bundles: dict[bytes, int] = {}
        self._fingerprints: dict[bytes, bytes] = {}
        """The fingerprints of the installations whose content was verified since the agent started."""
        self._wheels = asyncio.Lock()
        self._threads = ThreadPoolExecutor(THREADS, thread_name_prefix="releases")
        self.budget = WorkBudget(self._threads)
        """The budget for all work on the creator's releases. It is the only way to reach the threads."""
        self._decision_thread = ThreadPoolExecutor(1, thread_name_prefix="decisions")

    async def read_decisions(
        self, digests: Collection[bytes], rejected: Collection[bytes]
    ) -> dict[bytes, Decision | None]:
        """Read the operator's approvals and rejections. Uses its own thread, so that installations cannot delay a
        rejection. `rejected` lists the releases whose record has a rejection.
        """
        return await asyncio.get_running_loop().run_in_executor(
            self._decision_thread,
            lambda: {digest: self.folder.read_decision(digest, digest in rejected) for digest in digests},
        )

    async def in_thread[T](self, work: Callable[..., T], *arguments: Any) -> T:
        """Run a blocking function in a thread.

        If the caller is cancelled, wait for the function to finish. Otherwise it could write files after they were
        cleaned up.
        """
        future = self.budget.submit(work, *arguments)
        try:
            return await asyncio.shield(future)
        except asyncio.CancelledError:
            with suppress(Exception):
                await asyncio.shield(future)
            raise

    def close(self) -> None:
        """Release the threads."""
        self._threads.shutdown(wait=False)
        self._decision_thread.shutdown(wait=False)

    async def scan(self) -> None:
        """Find the releases on disk, and delete whatever an interrupted agent left incomplete."""
        self._bundles, self.installed = await self.in_thread(_scan, self.folder)

    def has_bundle(self, digest: bytes) -> bool:
        """Return True if the bundle is on disk."""
        return digest in self._bundles

    async def bundle(self, announcement: Announcement, download: Download, max_bytes: int) -> Bundle:
        """Return the bundle from disk, or download and save it. Raises HourglassError or OSError."""
        digest = announcement.digest
        bundle = await self.in_thread(self.folder.read_bundle, digest)
        if bundle is None:
            self._bundles.pop(digest, None)
            # The download itself refuses a size beyond the format's limit, with a more specific reason.
            if max_bytes < announcement.size <= MAX_BUNDLE_BYTES:
                raise _no_room(announcement.size, max_bytes)
            bundle = await self.in_thread(open_bundle, await download(announcement), digest)
            # Counted first, because the write completes even if the task is cancelled.
            self._bundles[digest] = len(bundle.data)
            try:
                await self.in_thread(write_durably, self.folder.bundle_file(digest), bundle.data)
            except OSError:
                del self._bundles[digest]
                raise
        self._bundles[digest] = len(bundle.data)
        return bundle

    async def install(
        self,
        bundle: Bundle,
        index: str | None,
        request: RequestIndex,
        room: Callable[[], int],
        confinement: Confinement,
        wheels: tuple[str, ...] = (),
    ) -> Installation:
        """Verify the release's installation, and create it if it is missing or corrupt.

        `wheels` are those of an earlier installation. No other wheel of their packages is accepted, so the author
        cannot change accepted code by uploading another locked wheel. The dependencies are compiled in `confinement`.

        Raises:
            ReleaseError: A dependency cannot be installed, or a new installation exceeds `room()`.
            OSError: The folder cannot be read or written.
        """
        digest = bundle.digest
        installation = Installation(digest, bundle.manifest, self.folder.installed / digest.hex(), wheels)
        if digest in self.installed:
            if await self.in_thread(self._is_intact, installation):
                return installation
            log.warning("a release's files have changed; installing it again", digest=f"0x{digest.hex()}")
            del self.installed[digest]
        await self.in_thread(shutil.rmtree, installation.folder, True)
        await self.budget.admit()
        try:
            await self.in_thread(unpack, bundle, installation.code)
            chosen = await self._install_packages(installation, index, request, room)
            if chosen:
                await self._compile_packages(installation, confinement, room)
            measured = await self.in_thread(seal.measure, installation.folder)
            # Nothing is awaited between the check and the reservation, so concurrent jobs cannot share the same room.
            if measured.disk_bytes > (left := room()):
                raise _no_room(measured.disk_bytes, left)
            self.installed[digest] = measured.disk_bytes
            await self.in_thread(seal.write_seal, installation.folder, measured)
            self._fingerprints[digest] = await self.in_thread(seal.fingerprint, installation.folder)
        except BaseException:
            self.installed.pop(digest, None)
            await self.in_thread(shutil.rmtree, installation.folder, True)
            raise
        return replace(installation, wheels=tuple(f"{PLATFORM} {sha256}" for sha256 in chosen))

    def room(self, config: CreatorConfig, in_use: Collection[bytes], waiting: Collection[bytes]) -> int:
        """Return the creator's disk limit minus the size of the releases in use, in bytes.

        The bundles that are `waiting` for review do not count, so that they cannot crowd out an accepted release.
        """
        installed = sum(self.installed.get(digest, 0) for digest in in_use)
        return max(config.disk_mib * MIB - installed - self._bundle_bytes(set(in_use).difference(waiting)), 0)

    def room_for_review(self, config: CreatorConfig, waiting: Collection[bytes]) -> int:
        """Return the bytes left for bundles that await review. They have a second allowance of `disk_mib`."""
        return max(config.disk_mib * MIB - self._bundle_bytes(waiting), 0)

    def _bundle_bytes(self, digests: Collection[bytes]) -> int:
        return sum(self._bundles.get(digest, 0) for digest in digests)

    async def evict(
        self,
        config: CreatorConfig,
        used_at: Mapping[bytes, int],
        in_use: Collection[bytes],
        waiting: Collection[bytes],
    ) -> None:
        """Delete unused releases to stay within the creator's limits.

        Releases that are missing from `used_at` are always deleted. Others are deleted as needed, least recently used
        first. The bundles that are `waiting` for review stay. Raises OSError.
        """
        idle = {*self.installed, *self._bundles}.difference(in_use)
        forgotten = idle.difference(used_at)
        uninstall, delete = evictions(
            sorted(idle, key=lambda digest: used_at.get(digest, 0)),
            self.installed,
            {digest: size for digest, size in self._bundles.items() if digest not in waiting},
            config.max_releases,
            config.disk_mib * MIB,
        )
        # Nothing is awaited until the files are out of the way, so no task can start to use them meanwhile.
        for digest in forgotten.union(delete).difference(waiting).intersection(self._bundles):
            self.folder.bundle_file(digest).unlink(missing_ok=True)
            del self._bundles[digest]
        if not (evicted := forgotten.union(uninstall).intersection(self.installed)):
            return
        self.folder.installed.mkdir(parents=True, exist_ok=True)
        trash = Path(tempfile.mkdtemp(prefix=STAGING_PREFIX, dir=self.folder.installed))
        for digest in evicted:
            with suppress(FileNotFoundError):
                (self.folder.installed / digest.hex()).rename(trash / digest.hex())
            del self.installed[digest]
            self._fingerprints.pop(digest, None)
        await self.in_thread(shutil.rmtree, trash, True)

    async def _install_packages(
        self, installation: Installation, index: str | None, request: RequestIndex, room: Callable[[], int]
    ) -> tuple[str, ...]:
        if not installation.manifest.dependencies:
            installation.packages.mkdir()
            return ()
        dependencies = await self.in_thread(_with_earlier_wheels, installation)
        async with self._wheels:
            limits = InstallLimits()
            max_bytes = room()
            limits = replace(
                limits,
                download_bytes=min(limits.download_bytes, max_bytes),
                unpacked_bytes=min(limits.unpacked_bytes, max_bytes),
                files=min(limits.files, max_bytes // seal.BYTES_PER_INODE),
            )
            return await install_dependencies(
                dependencies, installation.packages, index, limits, work=self.budget, request=request
            )

    async def _compile_packages(
        self, installation: Installation, confinement: Confinement, room: Callable[[], int]
    ) -> None:
        # Bytecode is optional, so it leaves room for a release of the same size, which an upgrade needs.
        async with self._wheels:
            max_bytes = room() - 2 * await self.in_thread(seal.measure_size, installation.folder)
            confinement = replace(confinement, readable=(installation.packages,))
            await compile_packages(installation.packages, confinement, max_bytes, self.in_thread)

    def _is_intact(self, installation: Installation) -> bool:
        try:
            fingerprint = seal.fingerprint(installation.folder)
            if self._fingerprints.get(installation.digest) != fingerprint:
                sealed = seal.read_seal(installation.folder)
                if sealed is None or sealed.content_hash != seal.measure(installation.folder).content_hash:
                    return False
        except seal.DAMAGE:
            return False
        self._fingerprints[installation.digest] = fingerprint
        return True


def _with_earlier_wheels(installation: Installation) -> list[Dependency]:
    earlier = set(installation.wheels)
    narrowed = []
    for dependency in installation.manifest.dependencies:
        hashes = tuple(sha256 for sha256 in dependency.hashes if f"{PLATFORM} {sha256}" in earlier)
        narrowed.append(replace(dependency, hashes=hashes or dependency.hashes))
    return narrowed


def _no_room(needed: int, left: int) -> ReleaseError:
    return ReleaseError(
        Reason.RELEASE_STORAGE_FAILED, f"The release needs {needed:,} bytes, but disk_mib leaves {left:,}."
    )


def _children(folder: Path) -> list[Path]:
    """List a folder that may be missing. Unlike `glob`, this raises OSError if the listing fails."""
    try:
        return list(folder.iterdir())
    except seal.DAMAGE:
        return []


def _scan(folder: CreatorFolder) -> tuple[dict[bytes, int], dict[bytes, int]]:
    bundles = {}
    installed = {}
    for leftover in (*folder.path.glob(f"{STAGING_PREFIX}*"), *folder.bundles.glob(f"{STAGING_PREFIX}*")):
        with suppress(OSError):
            leftover.unlink()
    for file in _children(folder.bundles):
        if file.suffix == ".tar":
            with suppress(*seal.DAMAGE, ValueError):
                bundles[bytes.fromhex(file.stem)] = file.stat().st_size
    for path in _children(folder.installed):
        if (sealed := seal.read_seal(path)) is None:
            shutil.rmtree(path, ignore_errors=True)
        else:
            with suppress(ValueError):
                installed[bytes.fromhex(path.name)] = sealed.disk_bytes
    return bundles, installed
