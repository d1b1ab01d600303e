"""Follows one creator's announcements, and installs, starts and stops that creator's releases.

Creators share no task, queue or limit, so one cannot delay another. Separate loops read the chain, apply the policy and
tidy the folder, so that a rejection waits for neither the RPC endpoint nor file work. Each release has at most one
`Job`, which downloads it, installs it and then owns its process. All jobs draw on the creator's `WorkBudget`.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Protocol

import structlog

from agent.performers.port import Performer
from agent.releases import policy
from agent.releases.config import CreatorConfig, ReleasesConfig
from agent.releases.folder import CreatorFolder
from agent.releases.installer import Installation, Installer
from agent.releases.policy import Decision, Record
from hourglass.chain.port import Chain
from hourglass.chain.releases import MAX_ANNOUNCEMENTS, Announcement, Announcements
from hourglass.errors import HandlerError, HourglassError
from hourglass.reasons import Reason
from hourglass.runtime.work_budget import Work
from hourglass.secrets.known import KnownSecrets
from hourglass.secrets.redaction import ConfinedText, redact, redact_for_publication
from hourglass.workflow.identifiers import Address
from messages.releases import ReleaseState, ReleaseStatus

MAX_BACKGROUND_JOBS = 2
"""Maximum number of one creator's releases that are downloaded or checked concurrently. A release that a phase is
waiting for does not count.
"""
START_WAIT_S = 10.0
"""Seconds after a release begins to start up during which calls wait for its process. After that, calls are refused
until the process is ready, and aggregators resend them.
"""
MAX_RECORDS = 2 * MAX_ANNOUNCEMENTS
"""Number of release records above which the oldest records of withdrawn releases are deleted. They are not deleted at
once, because a lagging endpoint can make a release look withdrawn.
"""
MAX_FAILURE_LENGTH = 1_000
USE_RESOLUTION_S = 600
"""Minimum seconds between updates of a release's last-used time. This avoids a disk write for every call."""
REVIEW_RESOLUTION_S = 60
"""Seconds between saves of how much of a release's review delay has passed. Unsaved progress is lost in a restart."""
REFUSALS = {
    ReleaseStatus.REJECTED: Reason.RELEASE_REJECTED,
    ReleaseStatus.WAITING_FOR_DELAY: Reason.RELEASE_DELAYED,
    ReleaseStatus.WAITING_FOR_APPROVAL: Reason.RELEASE_UNAPPROVED,
    ReleaseStatus.MISSING_SECRET: Reason.SECRET_MISSING,
}

log = structlog.get_logger(__name__)


class LoadedCode(Performer, Protocol):
    """A release's running process."""

    @property
    def definition_hashes(self) -> frozenset[bytes]:
        """The definitions to which the release's workflows compile."""
        ...


class Runtime(Protocol):
    """Downloads and starts one creator's releases, using that creator's settings."""

    async def download(self, announcement: Announcement, work: Work) -> bytes:
        """Return the announced bundle, and charge `work` for it. Raises HourglassError."""
        ...

    known_secrets: KnownSecrets
    """The secrets that the creator's code may have seen."""
    fingerprint: str
    """A checksum of the software and settings that decide whether a release loads."""

    def missing_secrets(self, hosts: tuple[str, ...], secrets: tuple[str, ...]) -> tuple[str, ...]:
        """Return the declared secrets that the operator does not supply for these hosts."""
        ...

    def start(self, installation: Installation) -> AbstractAsyncContextManager[LoadedCode]:
        """Load the release in a confined process. Raises HourglassError."""
        ...

    async def close(self) -> None:
        """Close all connections."""
        ...


@dataclass(frozen=True, slots=True)
class Sources:
    """The connections that all creators use."""

    announcements: Announcements
    head_time: Callable[[], Awaitable[int]]
    """Returns the head block's timestamp. Raises ChainError."""
    runtime: Callable[[CreatorConfig], Runtime]
    chain: Callable[[CreatorConfig], Awaitable[Chain]] | None = None
    """A function that returns a creator's separate chain connection. None if the chain is not reached through RPC
    endpoints.
    """


@dataclass(slots=True, eq=False)
class Job:
    """The task that prepares one release and then owns its process."""

    digest: bytes
    runs_code: bool
    """True if the job runs the release's code. False if the job only downloads the release for the operator's review.
    """
    started_at: float
    task: asyncio.Task[None] = field(init=False)
    is_background: bool = True
    """True while the job does not count towards `max_processes`."""
    is_outdated: bool = False
    """True if the settings have changed since the process started. The process finishes its calls and gets no new ones.
    """
    may_use_mirrors: bool = False
    """True during a download that can fall back to the release's mirrors."""
    code: LoadedCode | None = None
    settled: asyncio.Event = field(default_factory=asyncio.Event)
    """Set when the code has loaded or the job has ended."""
    calls: int = 0
    last_call: float | None = None

    @property
    def is_active(self) -> bool:
        """True unless the job is ending."""
        return not (self.is_outdated or self.task.done() or self.task.cancelling())

    def stop(self) -> None:
        """Cancel the job and stop its process. Repeated calls do nothing, so the cleanup is not interrupted."""
        if not self.task.cancelling():
            self.task.cancel()


class _MirrorsBusyError(Exception):
    """Raised when a bundle must come from a mirror, but another background download is already using the creator's
    mirrors.
    """


def _coarse(records: Mapping[bytes, Record]) -> dict[bytes, Record]:
    return {
        digest: replace(record, review_s=record.review_s // REVIEW_RESOLUTION_S)
        for digest, record in records.items()
    }


class CreatorReleases:
    """One accepted creator's releases. Must be used only from the event loop."""

    def __init__(
        self, config: CreatorConfig, shared: ReleasesConfig, sources: Sources, runtime: Runtime
    ) -> None:
        self.address = Address.parse(config.address)
        self.config, self._shared, self._sources, self._runtime = config, shared, sources, runtime
        self._retired: list[Runtime] = []
        """Runtimes with earlier settings, which are closed once their jobs have ended."""
        self._installer = Installer(CreatorFolder(shared.directory, self.address))
        self._log = log.bind(creator=config.address)
        self._tasks = asyncio.TaskGroup()
        self._wake = asyncio.Event()
        self._needs_tidying = asyncio.Event()
        self._announced: dict[bytes, Announcement] = {}
        """The current announcements, latest first."""
        self._has_read = False
        self._now = 0
        self._in_review: set[bytes] = set()
        """The releases whose review delay was counting down at the latest chain read. Empty if that read failed."""
        self._records: dict[bytes, Record] = {}
        self._saved: dict[bytes, Record] = {}
        self._decisions: dict[bytes, Decision | None] = {}
        self._missing_secrets: dict[bytes, tuple[str, ...]] = {}
        self._jobs: list[Job] = []
        self._retries: dict[bytes, tuple[int, float]] = {}
        """For each failing release, the number of consecutive failures and the event loop time of the next retry."""
        self._failures, self._retries_resume_at = 0, 0.0
        """The consecutive failures of all releases together, and the event loop time before which none is retried."""
        self._unchecked: set[bytes] = set()
        """Releases that loaded successfully in the past, for example before a restart, and must be checked by loading
        them again.
        """
        self.advertised: dict[bytes, ReleaseState] = {}
        """The release states that the agent publishes on the bus. This object is replaced only when a state changes."""
        self._problems: dict[str, str] = {}

    async def run(self) -> None:
        """Follow the creator until cancelled, then stop all of the creator's processes."""
        try:
            await self._read_folder()
            async with self._tasks:
                self._tasks.create_task(self._follow_chain())
                self._tasks.create_task(self._follow_policy())
                self._tasks.create_task(self._keep_folder_tidy())
        finally:
            self._installer.close()
            await self._close_retired()
            await self._runtime.close()

    async def _read_folder(self) -> None:
        """Load the creator's records, and retry until that succeeds. An error must not stop the other creators."""
        is_read = False
        while not is_read:
            async with self._reporting("cannot read a creator's folder"):
                await self._installer.scan()
                self._saved = await self._installer.in_thread(self._installer.folder.read_records)
                self._records, is_read = dict(self._saved), True
            if not is_read:
                await asyncio.sleep(self._shared.poll_interval_s)

    async def _close_retired(self) -> None:
        while self._retired:
            await self._retired.pop().close()

    @property
    def known_secrets(self) -> KnownSecrets:
        """The secrets that the creator's code may have seen."""
        return self._runtime.known_secrets

    def configure(self, config: CreatorConfig, shared: ReleasesConfig, runtime: Runtime | None) -> None:
        """Apply changed settings. If a new runtime is given, running processes finish their calls and are then
        replaced.
        """
        if runtime is not None:
            self._retired.append(self._runtime)
            self._runtime = runtime
            for job in self._jobs:
                job.is_outdated = True
        self.config, self._shared = config, shared
        self._retries.clear()
        self._failures, self._retries_resume_at = 0, 0.0
        self._wake.set()

    def stop_processes(self) -> None:
        """Stop all jobs at once, without waiting for their calls."""
        for job in self._jobs:
            job.stop()

    def states(self) -> dict[bytes, ReleaseState]:
        """Return the state of each announced release, latest first."""
        return {digest: self._state(digest) for digest in self._announced}

    @property
    def process_count(self) -> int:
        """The number of processes that have loaded a release."""
        return sum(job.code is not None for job in self._jobs)

    def running_code(self, digest: bytes) -> LoadedCode | None:
        """Return the release's process if it is running."""
        job = self._active_job(digest)
        return None if job is None else job.code

    # ── Calls ─────────────────────────────────────────────────────────────────────────────────────────

    @asynccontextmanager
    async def serving(self, digest: bytes, timeout_s: float) -> AsyncIterator[LoadedCode]:
        """Yield the release's process for one call, and start it if necessary. Raises HandlerError."""
        self._require_servable(digest)
        if sum(job.calls for job in self._jobs) >= self.config.max_calls:
            raise HandlerError(Reason.RELEASE_BUSY, f"{self.config.max_calls} calls are running (max_calls).")
        job = self._job_for_call(digest)
        clock = asyncio.get_running_loop().time
        job.calls += 1
        try:
            if job.code is None:
                with suppress(TimeoutError):
                    async with asyncio.timeout_at(min(clock() + timeout_s, job.started_at + START_WAIT_S)):
                        await job.settled.wait()
                self._require_servable(digest)
            if job.code is None:
                raise HandlerError(Reason.RELEASE_STARTING, f"The release is 0x{digest.hex()}.")
            yield job.code
        except HandlerError:
            # If the process was stopped by the policy, report that instead of a crash.
            self._require_servable(digest)
            raise
        finally:
            job.calls -= 1
            job.last_call = clock()
        # A rejection during the call must also stop its result from being signed.
        self._require_servable(digest)

    def require_accepted(self, digest: bytes) -> None:
        """Raise HandlerError if the release is unannounced, rejected, or still waiting for its delay or approval."""
        if digest not in self._announced:
            reason = Reason.RELEASE_UNANNOUNCED if self._has_read else Reason.RELEASE_STARTING
            raise HandlerError(reason, f"Release 0x{digest.hex()} of {self.address}.")
        if (hold := self._hold(digest)) is not None:
            raise self._refusal(digest, hold)

    def require_loaded(self, digest: bytes, definition_hash: bytes) -> None:
        """Raise HandlerError unless the release is accepted, has loaded, and compiled to the definition.

        It need not be running or installed now, so an idle or evicted release does not miss the end of its series.
        """
        self.require_accepted(digest)
        record = self._records[digest]
        if not record.has_loaded:
            self._require_servable(digest)
            raise HandlerError(Reason.RELEASE_STARTING, f"The release is 0x{digest.hex()}.")
        if definition_hash.hex() not in record.definitions:
            raise HandlerError(
                Reason.RELEASE_MISMATCH, f"Release 0x{digest.hex()}, definition 0x{definition_hash.hex()}."
            )

    def _require_servable(self, digest: bytes) -> None:
        self.require_accepted(digest)
        if (state := self._state(digest)).status in REFUSALS:
            raise self._refusal(digest, state)
        if (failure := self._records[digest].failure) is not None:
            raise HandlerError(failure[0], ConfinedText(failure[1]))

    def _refusal(self, digest: bytes, state: ReleaseState) -> HandlerError:
        remaining = "" if state.until is None else f"{state.until - self._now} s remain"
        parts = f"Release 0x{digest.hex()} of {self.address}", remaining, state.detail
        return HandlerError(REFUSALS[state.status], ConfinedText(": ".join(filter(None, parts)) + "."))

    def _job_for_call(self, digest: bytes) -> Job:
        job = self._active_job(digest)
        if (job is None and self._is_preparing(digest)) or (job is not None and not job.runs_code):
            raise HandlerError(Reason.RELEASE_STARTING, f"The release is 0x{digest.hex()}.")
        if job is None or job.is_background:
            self._make_room()
            job = job or self._start_job(digest, runs_code=True)
            job.is_background = False
        if (now := int(time.time())) >= self._records[digest].used_at + USE_RESOLUTION_S:
            self._update(digest, used_at=now)
        return job

    def _make_room(self) -> None:
        """Stop the least recently used idle process if the creator is at `max_processes`."""
        counted = self._counted_jobs()
        if len(counted) < self.config.max_processes:
            return
        idle = [job for job in counted if job.code is not None and not job.calls]
        if not idle:
            raise HandlerError(Reason.RELEASE_BUSY, f"{len(counted)} releases are running (max_processes).")
        min(idle, key=lambda job: job.last_call or 0.0).stop()

    def _counted_jobs(self) -> list[Job]:
        return [job for job in self._jobs if not job.is_background and not job.task.cancelling()]

    def _active_job(self, digest: bytes) -> Job | None:
        return next((job for job in self._jobs if job.digest == digest and job.is_active), None)

    def _is_preparing(self, digest: bytes) -> bool:
        """Return True if a job may be writing the release's files. Jobs that are being stopped count too."""
        return any(job.digest == digest and not job.settled.is_set() for job in self._jobs)

    # ── The chain ─────────────────────────────────────────────────────────────────────────────────────

    async def _follow_chain(self) -> None:
        while True:
            async with self._reporting("cannot read a creator's announcements"):
                await self._read_announcements()
            await asyncio.sleep(self._shared.poll_interval_s)

    async def _read_announcements(self) -> None:
        in_review, self._in_review = self._in_review, set()
        listed = await self._sources.announcements.announcements(self.address)
        announced = {announcement.digest: announcement for announcement in reversed(listed)}
        is_delaying = any(state.status is ReleaseStatus.WAITING_FOR_DELAY for state in self.states().values())
        if announced != self._announced or is_delaying:
            now = max(await self._sources.head_time(), self._now)
            # Read before a release becomes known, so that it cannot run before its rejection is noticed.
            await self._read_decisions(announced)
            for digest, announcement in announced.items():
                record = self._records.get(digest)
                if record is not None and digest in in_review:
                    record = policy.reviewed(record, now - self._now, self._shared.poll_interval_s)
                self._records[digest] = policy.observe(record, announcement.announced_at)
                if announcement != self._announced.get(digest) and digest in self._retries:
                    # New mirrors are worth an early retry, but the creator must not be able to reset the backoff.
                    self._retries[digest] = self._retries[digest][0], 0.0
            if not self._has_read:
                latest = {announcement.project: announcement.digest for announcement in listed}
                self._unchecked = set(latest.values())
            self._announced, self._now = announced, now
            self._in_review = set(filter(self._is_delay_running, announced))
            self._read_secrets()
            self._forget_withdrawn()
            self._wake.set()
        self._has_read = True

    def _is_delay_running(self, digest: bytes) -> bool:
        hold = self._hold(digest)
        return (
            hold is not None and hold.status is ReleaseStatus.WAITING_FOR_DELAY and self._is_readable(digest)
        )

    def _is_readable(self, digest: bytes) -> bool:
        return self._records[digest].secrets is not None and self._installer.has_bundle(digest)

    def _forget_withdrawn(self) -> None:
        needed = {*self._announced, *(job.digest for job in self._jobs)}
        # Decided releases are kept for good, or the creator could flush out a rejection or the choice of wheels.
        undecided = {
            digest
            for digest, record in self._records.items()
            if not (record.is_rejected or record.is_approved)
        }
        withdrawn = sorted(undecided - needed, key=lambda digest: self._records[digest].announced_at)
        for digest in withdrawn[: max(len(undecided) - MAX_RECORDS, 0)]:
            del self._records[digest]
            self._retries.pop(digest, None)
            self._decisions.pop(digest, None)

    # ── The policy ────────────────────────────────────────────────────────────────────────────────────

    async def _follow_policy(self) -> None:
        while True:
            self._wake.clear()
            async with self._reporting("cannot apply the policy for a creator's releases"):
                await self._read_decisions(self._announced)
                self._stop_jobs()
                self._read_secrets()
                self._start_background_jobs()
                self._advertise()
                if not any(job.is_outdated for job in self._jobs):
                    await self._close_retired()
                self._needs_tidying.set()
            with suppress(TimeoutError):
                async with asyncio.timeout(self._shared.poll_interval_s):
                    await self._wake.wait()

    async def _read_decisions(self, digests: Collection[bytes]) -> None:
        decisions = await self._installer.read_decisions(digests)
        self._decisions.update(decisions)
        for digest, decision in decisions.items():
            if decision in (Decision.APPROVED, Decision.REJECTED) and digest in self._records:
                self._update(
                    digest,
                    is_rejected=decision is Decision.REJECTED,
                    is_approved=decision is Decision.APPROVED,
                )

    def _read_secrets(self) -> None:
        declared = {
            digest: (self._records[digest].hosts, self._records[digest].secrets)
            for digest in self._announced
            if self._hold(digest) is None
        }
        missing = {
            (hosts, secrets): self._runtime.missing_secrets(hosts, secrets) if secrets else ()
            for hosts, secrets in set(declared.values())
        }
        self._missing_secrets = {digest: missing[names] for digest, names in declared.items()}

    def _hold(self, digest: bytes) -> ReleaseState | None:
        return policy.hold(self._records[digest], self._decisions[digest], self.config.delay_s, self._now)

    def _state(self, digest: bytes) -> ReleaseState:
        return self._hold(digest) or policy.accepted_state(
            self._records[digest],
            self._missing_secrets.get(digest, ()),
            self._is_preparing(digest),
            self._is_stale(digest),
        )

    def _is_stale(self, digest: bytes) -> bool:
        """Return True unless the release has loaded with the current software and settings."""
        record = self._records[digest]
        return not record.has_loaded or record.loaded_in != self._runtime.fingerprint

    def _is_allowed(self, job: Job) -> bool:
        if job.digest not in self._announced:
            return False
        hold = self._hold(job.digest)
        return hold is None or (not job.runs_code and hold.status is not ReleaseStatus.REJECTED)

    def _stop_jobs(self) -> None:
        idle_since = asyncio.get_running_loop().time() - self._shared.idle_s
        for job in self._jobs:
            is_idle = job.code is not None and (job.last_call or job.started_at) < idle_since
            if not self._is_allowed(job) or (not job.calls and (is_idle or job.is_outdated)):
                job.stop()

    def _start_background_jobs(self) -> None:
        now = asyncio.get_running_loop().time()
        busy = {job.digest for job in self._jobs}
        # First attempts go first, so that retries of broken releases cannot hold up a fix.
        for digest in sorted(self._announced, key=lambda digest: self._retries.get(digest, (0, 0.0))):
            if sum(job.is_background for job in self._jobs) >= MAX_BACKGROUND_JOBS:
                return
            if digest in busy or self._retries.get(digest, (0, now))[1] > now:
                continue
            if not self._can_afford(digest, now):
                return
            record, hold = self._records[digest], self._hold(digest)
            if hold is None:
                if self._is_stale(digest) or record.failure is not None or digest in self._unchecked:
                    self._start_job(digest, runs_code=True)
            elif hold.status in policy.WAITING and not self._is_readable(digest):
                self._start_job(digest, runs_code=False)

    def _can_afford(self, digest: bytes, now: float) -> bool:
        if digest not in self._retries:
            return not self._installer.budget.wait_s()
        return now >= self._retries_resume_at and not self._installer.budget.wait_s(policy.RETRY_RESERVE)

    def _advertise(self) -> None:
        states = self.states()
        for digest, state in states.items():
            if digest not in self.advertised or state.status is not self.advertised[digest].status:
                self._log.info(
                    "a release changed its state",
                    project=self._announced[digest].project,
                    digest=f"0x{digest.hex()}",
                    state=state.status.value,
                    detail=state.detail,
                )
        if states != self.advertised:
            self.advertised = states

    async def _keep_folder_tidy(self) -> None:
        while True:
            await self._needs_tidying.wait()
            self._needs_tidying.clear()
            async with self._reporting("cannot update the folder of a creator's releases"):
                await self._tidy_folder()

    async def _tidy_folder(self) -> None:
        if not self._has_read:
            return
        proven = self._proven()
        used_at = {
            digest: max(record.used_at, record.announced_at) if digest in proven else 0
            for digest, record in self._records.items()
        }
        # Evicting without a decision could delete an accepted release in place of a rejected one.
        unknown = {digest for digest in self._announced if self._decisions[digest] is Decision.UNREADABLE}
        try:
            await self._installer.evict(self.config, used_at, self._pinned() | unknown, self._waiting())
        except OSError:
            await self._save_records()
            raise
        await self._save_records()

    async def _save_records(self) -> None:
        if _coarse(records := dict(self._records)) != _coarse(self._saved):
            await self._installer.in_thread(self._installer.folder.write_records, records)
            self._saved = records

    @asynccontextmanager
    async def _reporting(self, event: str) -> AsyncIterator[None]:
        """Log errors instead of raising them, so that one creator cannot stop the agent. A repeated error is logged
        once.
        """
        try:
            yield
        except Exception as error:
            reason, detail = self._describe(error)
            if self._problems.get(event) != reason.code:
                self._log.warning(event, reason=reason.code, detail=detail)
            self._problems[event] = reason.code
        else:
            self._problems.pop(event, None)

    # ── Jobs ──────────────────────────────────────────────────────────────────────────────────────────

    def _start_job(self, digest: bytes, runs_code: bool) -> Job:
        self._installer.budget.charge(cpu_s=policy.ATTEMPT_COST_S)
        job = Job(digest, runs_code, asyncio.get_running_loop().time())
        job.task = self._tasks.create_task(self._run_job(job, self._announced[digest]))
        # A callback, because a task that is cancelled before its first step never runs its `finally`.
        job.task.add_done_callback(lambda _: self._end_job(job))
        self._jobs.append(job)
        return job

    def _end_job(self, job: Job) -> None:
        job.code = None
        job.settled.set()
        self._jobs.remove(job)
        self._wake.set()

    async def _run_job(self, job: Job, announcement: Announcement) -> None:
        try:
            installation = await self._prepare(job, announcement)
            if installation is None or not self._is_allowed(job):
                return
            if job.is_background:
                self._installer.budget.charge(cpu_s=policy.TRIAL_START_COST_S)
            runtime = self._runtime
            async with runtime.start(installation) as code:
                self._update(job.digest, loaded_in=runtime.fingerprint)
                job.code = code
                is_accepted = self._records[job.digest].is_accepted or self._is_allowed(job)
                self._update(job.digest, has_loaded=True, is_accepted=is_accepted, failure=None)
                self._update(job.digest, definitions=tuple(sorted(map(bytes.hex, code.definition_hashes))))
                self._succeed(job.digest)
                self._unchecked.discard(job.digest)
                job.settled.set()
                self._wake.set()
                if job.is_background and not self._keep_warm(job):
                    job.stop()
                await asyncio.Future()
        except _MirrorsBusyError:
            self._schedule_retry(job.digest, Reason.BUNDLE_UNAVAILABLE)
        except Exception as error:
            self._fail(job.digest, *self._describe(error))

    async def _prepare(self, job: Job, announcement: Announcement) -> Installation | None:
        """Download the release, and install it if the job may run it."""
        room = (
            self._room() if job.runs_code else self._installer.room_for_review(self.config, self._waiting())
        )
        bundle = await self._installer.bundle(announcement, partial(self._download, job), room)
        self._records[job.digest] = policy.downloaded(self._records[job.digest], bundle.manifest)
        self._read_secrets()
        if not job.runs_code:
            self._update(job.digest, failure=None)
            self._succeed(job.digest)
        if not job.runs_code or not self._is_allowed(job):
            return None
        wheels = self._records[job.digest].wheels
        installation = await self._installer.install(bundle, self._shared.index, self._room(), wheels)
        self._update(job.digest, wheels=installation.wheels)
        return installation

    async def _download(self, job: Job, announcement: Announcement) -> bytes:
        """Download the release's bundle.

        Only one background job at a time may use mirrors, so that slow mirrors cannot block all downloads.
        """
        is_slot_taken = any(other.is_background and other.may_use_mirrors for other in self._jobs)
        if announcement.mirrors and job.is_background and is_slot_taken:
            try:
                return await self._runtime.download(replace(announcement, mirrors=()), self._installer.budget)
            except HourglassError as error:
                if error.reason is Reason.BUNDLE_UNAVAILABLE:
                    raise _MirrorsBusyError from error
                raise
        job.may_use_mirrors = bool(announcement.mirrors)
        try:
            return await self._runtime.download(announcement, self._installer.budget)
        finally:
            job.may_use_mirrors = False

    def _room(self) -> int:
        return self._installer.room(self.config, self._pinned(), self._waiting())

    def _proven(self) -> set[bytes]:
        """Return the accepted releases that have loaded. They are evicted last."""
        loaded = (digest for digest in self._announced if self._records[digest].has_loaded)
        return {digest for digest in loaded if self._hold(digest) is None}

    def _pinned(self) -> set[bytes]:
        """Return the releases that must stay on disk: those in use, and those that await the operator's review."""
        return {*self._waiting(), *(job.digest for job in self._jobs)}

    def _waiting(self) -> set[bytes]:
        return {digest for digest, state in self.states().items() if state.status in policy.WAITING}

    def _keep_warm(self, job: Job) -> bool:
        """Keep the job's process running if it belongs to the latest release, which is likely to be called soon.

        Return True if the process is kept.
        """
        if job.digest != next(iter(self._announced), None):
            return False
        for other in self._counted_jobs():
            if other.last_call is None and not other.calls:
                other.stop()
        job.is_background = len(self._counted_jobs()) >= self.config.max_processes
        return not job.is_background

    def _schedule_retry(self, digest: bytes, reason: Reason) -> None:
        failures = self._retries.get(digest, (0, 0.0))[0] + 1
        retry_s = policy.retry_after_s(reason, failures)
        self._retries[digest] = failures, asyncio.get_running_loop().time() + retry_s

    def _succeed(self, digest: bytes) -> None:
        self._retries.pop(digest, None)
        self._failures, self._retries_resume_at = 0, 0.0

    def _fail(self, digest: bytes, reason: Reason, detail: str) -> None:
        self._failures += 1
        if (excess := self._failures - policy.FREE_FAILURES) > 0:
            pause_s = policy.retry_after_s(Reason.BUNDLE_UNAVAILABLE, excess)
            self._retries_resume_at = asyncio.get_running_loop().time() + pause_s
        self._schedule_retry(digest, reason)
        if reason is Reason.SANDBOX_UNAVAILABLE:
            self._unchecked.update(self._announced)
        if self._records[digest].failure != (reason, detail):
            self._log.warning(
                "a release failed",
                digest=f"0x{digest.hex()}",
                reason=reason.code,
                detail=detail,
                advice=reason.advice,
            )
        self._update(digest, failure=(reason, detail))

    def _update(self, digest: bytes, **changes: object) -> None:
        self._records[digest] = replace(self._records[digest], **changes)  # type: ignore[arg-type]

    def _describe(self, error: BaseException) -> tuple[Reason, str]:
        """Return an error's reason code and a description that is safe to publish.

        The operator's paths and this creator's secrets are removed. Other secrets are not searched for. An error can
        quote the author's text, so redacting them would let the author test guesses.
        """
        while isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
        if isinstance(error, HourglassError) and error.reason is Reason.SANDBOX_EXPOSES_SECRET:
            self._log.error("the sandbox would expose a secret", detail=error.detail)
            return error.reason, "The operator's log has the details."
        if isinstance(error, HourglassError):
            detail = error.detail.replace(f"{self._installer.folder.installed}/", "")
            detail = ConfinedText(redact(detail, self.known_secrets))
            return error.reason, redact_for_publication(detail)[:MAX_FAILURE_LENGTH]
        if isinstance(error, OSError):
            return Reason.RELEASE_STORAGE_FAILED, f"{error.strerror}."
        self._log.error("unexpected error while handling a release", exc_info=error)
        return Reason.CODE_DOES_NOT_LOAD, f"{type(error).__name__} in the agent."
