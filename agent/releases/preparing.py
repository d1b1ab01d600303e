"""Downloads, installs and starts one creator's releases. All jobs draw on the creator's `WorkBudget`."""

import asyncio
from dataclasses import replace
from functools import partial

from agent.releases import policy
from agent.releases.installer import Installation
from agent.releases.jobs import Job
from agent.releases.state import CreatorState
from agent.sandbox.confinement import protected_paths
from hourglass.chain.contracts.releases import Announcement
from hourglass.errors import HourglassError
from hourglass.reasons import Reason

MAX_BACKGROUND_JOBS = 2
"""Maximum number of one creator's releases that are downloaded or checked concurrently. A release that a phase is
waiting for does not count.
"""


class _MirrorsBusyError(Exception):
    """Raised when a bundle must come from a mirror, but another background download is already using the creator's
    mirrors.
    """


class Preparer:
    """Runs a creator's jobs in the given task group. Each release has at most one active job."""

    def __init__(self, state: CreatorState, tasks: asyncio.TaskGroup) -> None:
        self._state = state
        self._tasks = tasks

    def start_background_jobs(self) -> None:
        """Start the downloads and checks that are due and that the budget allows."""
        now = asyncio.get_running_loop().time()
        busy = {job.digest for job in self._state.jobs}
        # First attempts go first, so that retries of broken releases cannot hold up a fix.
        for digest in sorted(self._state.announced, key=self._state.retries.backoff):
            if sum(job.is_background for job in self._state.jobs) >= MAX_BACKGROUND_JOBS:
                return
            if digest in busy or self._state.retries.backoff(digest)[1] > now:
                continue
            if not self._can_afford(digest, now):
                return
            record = self._state.records[digest]
            hold = self._state.hold(digest)
            if hold is None:
                if (
                    self._state.is_stale(digest)
                    or record.failure is not None
                    or not record.permissions  # stored by version 0.6.0
                    or digest in self._state.unchecked
                ):
                    self.start_job(digest, runs_code=True)
            elif hold.status in policy.WAITING and not self._state.is_readable(digest):
                self.start_job(digest, runs_code=False)

    def _can_afford(self, digest: bytes, now: float) -> bool:
        if digest not in self._state.retries:
            return not self._state.installer.budget.wait_s()
        return now >= self._state.retries.resume_at and not self._state.installer.budget.wait_s(
            policy.RETRY_RESERVE
        )

    def start_job(self, digest: bytes, runs_code: bool) -> Job:
        """Start a job for an announced release."""
        self._state.installer.budget.charge(cpu_s=policy.ATTEMPT_COST_S)
        job = Job(digest, runs_code, asyncio.get_running_loop().time())
        job.task = self._tasks.create_task(self._run_job(job, self._state.announced[digest]))
        # A callback, because a task that is cancelled before its first step never runs its `finally`.
        job.task.add_done_callback(lambda _: self._end_job(job))
        self._state.jobs.append(job)
        return job

    def _end_job(self, job: Job) -> None:
        job.code = None
        job.settled.set()
        self._state.jobs.remove(job)
        self._state.wake.set()

    async def _run_job(self, job: Job, announcement: Announcement) -> None:
        try:
            installation = await self._prepare(job, announcement)
            if installation is None or not self._state.is_allowed(job):
                return
            if job.is_background:
                self._state.installer.budget.charge(cpu_s=policy.TRIAL_START_COST_S)
            runtime = self._state.runtime
            async with runtime.start(installation, protected_paths(self._state.shared)) as code:
                self._state.update(job.digest, loaded_in=runtime.fingerprint)
                job.code = code
                if declared := self._state.records[job.digest].chains:
                    self._state.depths.require(
                        job.digest,
                        {
                            chain_id: depth
                            for chain_id, depth in sorted(code.read_depths)
                            if chain_id in declared
                        },
                    )
                self._state.update(job.digest, has_loaded=True, failure=None)
                self._keep_accepted(job)
                self._state.update(
                    job.digest, definitions=tuple(sorted(map(bytes.hex, code.definition_hashes)))
                )
                self._state.retries.succeed(job.digest)
                self._state.unchecked.discard(job.digest)
                job.settled.set()
                self._state.wake.set()
                if job.is_background and not self._keep_warm(job):
                    job.stop()
                await asyncio.Future()
        except _MirrorsBusyError:
            self._state.retries.postpone(
                job.digest, Reason.BUNDLE_UNAVAILABLE, asyncio.get_running_loop().time()
            )
        except Exception as error:
            self._fail(job.digest, *self._state.describe(error))

    def _keep_accepted(self, job: Job) -> None:
        """Record that the release has run, unless only its entry in `decisions` accepts it, which can be removed."""
        acceptance = self._state.acceptance.without_listing(job.digest)
        if self._state.is_allowed(job) and acceptance.hold(job.digest, self._state.now) is None:
            self._state.update(job.digest, is_accepted=True)
            if acceptance.delay_for(job.digest) is not None:
                self._state.update(job.digest, needs_no_approval=True)

    async def _prepare(self, job: Job, announcement: Announcement) -> Installation | None:
        """Download the release, and install it if the job may run it."""
        room = (
            self._room()
            if job.runs_code
            else self._state.installer.room_for_review(self._state.config, self._state.waiting())
        )
        bundle = await self._state.installer.bundle(announcement, partial(self._download, job), room)
        self._state.records[job.digest] = policy.downloaded(self._state.records[job.digest], bundle.manifest)
        self._state.read_secrets()
        if not job.runs_code:
            self._state.update(job.digest, failure=None)
            self._state.retries.succeed(job.digest)
        if not job.runs_code or not self._state.is_allowed(job):
            return None
        shared = self._state.shared
        runtime = self._state.runtime
        installation = await self._state.installer.install(
            bundle,
            shared.index,
            runtime.host.request_index,
            self._room,
            runtime.confinement(protected_paths(shared)),
            self._state.records[job.digest].wheels,
        )
        self._state.update(job.digest, wheels=installation.wheels)
        return installation

    async def _download(self, job: Job, announcement: Announcement) -> bytes:
        """Download the release's bundle.

        Only one background job at a time may use mirrors, so that slow mirrors cannot block all downloads.
        """
        is_slot_taken = any(other.is_background and other.may_use_mirrors for other in self._state.jobs)
        if announcement.mirrors and job.is_background and is_slot_taken:
            try:
                return await self._state.runtime.download(
                    replace(announcement, mirrors=()), self._state.installer.budget
                )
            except HourglassError as error:
                if error.reason is Reason.BUNDLE_UNAVAILABLE:
                    raise _MirrorsBusyError from error
                raise
        job.may_use_mirrors = bool(announcement.mirrors)
        try:
            return await self._state.runtime.download(announcement, self._state.installer.budget)
        finally:
            job.may_use_mirrors = False

    def _room(self) -> int:
        return self._state.installer.room(self._state.config, self._state.in_use(), self._state.waiting())

    def _keep_warm(self, job: Job) -> bool:
        """Keep the job's process running if it belongs to the latest release, which is likely to be called soon.

        Return True if the process is kept.
        """
        if job.digest != next(iter(self._state.announced), None):
            return False
        for other in self._state.counted_jobs():
            if other.last_call is None and not other.calls:
                other.stop()
        job.is_background = len(self._state.counted_jobs()) >= self._state.config.max_processes
        return not job.is_background

    def _fail(self, digest: bytes, reason: Reason, detail: str) -> None:
        self._state.retries.fail(digest, reason, asyncio.get_running_loop().time())
        if reason is Reason.SANDBOX_UNAVAILABLE:
            self._state.unchecked.update(self._state.announced)
        if self._state.records[digest].failure != (reason, detail):
            self._state.log.warning(
                "a release failed",
                digest=f"0x{digest.hex()}",
                reason=reason.code,
                detail=detail,
                advice=reason.advice,
            )
        self._state.update(digest, failure=(reason, detail))
