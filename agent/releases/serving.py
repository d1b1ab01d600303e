"""Admits calls to one creator's releases, and gives each a running process."""

import asyncio
import time
from collections import deque
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from agent.performers.python import PythonPerformer
from agent.releases.jobs import Job
from agent.releases.preparing import Preparer
from agent.releases.state import CreatorState
from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.secrets.redaction import ConfinedText
from messages.releases import ReleaseState, ReleaseStatus

START_WAIT_S = 10.0
"""Seconds after a release begins to start up during which calls wait for its process. After that, calls are refused
until the process is ready, and aggregators resend them.
"""
ROOM_WAIT_S = 2.0
"""Seconds for which a call waits if `max_calls` are running. The ticks of hundreds of streams can be due at once."""
USE_RESOLUTION_S = 600
"""Minimum seconds between updates of a release's last-used time. This avoids a disk write for every call."""
REFUSALS = {
    ReleaseStatus.REJECTED: Reason.RELEASE_REJECTED,
    ReleaseStatus.WAITING_FOR_DELAY: Reason.RELEASE_DELAYED,
    ReleaseStatus.WAITING_FOR_APPROVAL: Reason.RELEASE_UNAPPROVED,
    ReleaseStatus.MISSING_SECRET: Reason.SECRET_MISSING,
    ReleaseStatus.MISSING_ENDPOINT: Reason.ENDPOINT_MISSING,
}


class ReleaseCalls:
    """Checks each call against the operator's policy and the creator's limits."""

    def __init__(self, state: CreatorState, preparer: Preparer) -> None:
        self._state = state
        self._preparer = preparer
        self._waiting = deque[asyncio.Event]()

    def running_code(self, digest: bytes) -> PythonPerformer | None:
        """Return the release's process if it is running."""
        job = self._state.active_job(digest)
        return None if job is None else job.code

    @asynccontextmanager
    async def serving(self, digest: bytes, timeout_s: float) -> AsyncIterator[PythonPerformer]:
        """Yield the release's process for one call, and start it if necessary. Raises HandlerError."""
        if self._is_full:
            self._require_servable(digest)
            await self._wait_for_room(min(ROOM_WAIT_S, timeout_s / 2))
        try:
            self._require_servable(digest)
            job = self._job_for_call(digest)
        except HandlerError:
            self._wake_next()
            raise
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
            self._wake_next()
        # A rejection during the call must also stop its result from being signed.
        self._require_servable(digest)

    @property
    def _is_full(self) -> bool:
        return sum(job.calls for job in self._state.jobs) >= self._state.config.max_calls

    async def _wait_for_room(self, timeout_s: float) -> None:
        """Wait until fewer than `max_calls` calls are running. The creator's lanes limit the number that wait."""
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while self._is_full:
                    self._waiting.append(turn := asyncio.Event())
                    try:
                        await turn.wait()
                    finally:
                        if not turn.is_set():
                            self._waiting.remove(turn)
        if self._is_full:
            raise HandlerError(
                Reason.RELEASE_BUSY, f"{self._state.config.max_calls} calls are running (max_calls)."
            )

    def _wake_next(self) -> None:
        if self._waiting:
            self._waiting.popleft().set()

    def require_accepted(self, digest: bytes) -> None:
        """Raise HandlerError if the release is unannounced, rejected, or still waiting for its delay or approval."""
        if digest not in self._state.announced:
            reason = Reason.RELEASE_UNANNOUNCED if self._state.has_read else Reason.RELEASE_STARTING
            raise HandlerError(reason, f"Release 0x{digest.hex()} of {self._state.address}.")
        if (hold := self._state.hold(digest)) is not None:
            raise self._refusal(digest, hold)

    def require_loaded(self, digest: bytes, definition_hash: bytes) -> None:
        """Raise HandlerError unless the release is accepted, has loaded, and compiled to the definition.

        It need not be running or installed now, so an idle or evicted release does not miss the end of its series.
        """
        self.require_accepted(digest)
        record = self._state.records[digest]
        if not record.has_loaded:
            self._require_servable(digest)
            raise HandlerError(Reason.RELEASE_STARTING, f"The release is 0x{digest.hex()}.")
        if definition_hash.hex() not in record.definitions:
            raise HandlerError(
                Reason.RELEASE_MISMATCH, f"Release 0x{digest.hex()}, definition 0x{definition_hash.hex()}."
            )

    def _require_servable(self, digest: bytes) -> None:
        self.require_accepted(digest)
        if (state := self._state.state_of(digest)).status in REFUSALS:
            raise self._refusal(digest, state)
        if (failure := self._state.records[digest].failure) is not None:
            raise HandlerError(failure[0], ConfinedText(failure[1]))

    def _refusal(self, digest: bytes, state: ReleaseState) -> HandlerError:
        remaining = "" if state.until is None else f"{state.until - self._state.now} s remain"
        parts = f"Release 0x{digest.hex()} of {self._state.address}", remaining, state.detail
        return HandlerError(REFUSALS[state.status], ConfinedText(": ".join(filter(None, parts)) + "."))

    def _job_for_call(self, digest: bytes) -> Job:
        job = self._state.active_job(digest)
        if (job is None and self._state.is_preparing(digest)) or (job is not None and not job.runs_code):
            raise HandlerError(Reason.RELEASE_STARTING, f"The release is 0x{digest.hex()}.")
        if job is None or job.is_background:
            self._make_room()
            job = job or self._preparer.start_job(digest, runs_code=True)
            job.is_background = False
        if (now := int(time.time())) >= self._state.records[digest].used_at + USE_RESOLUTION_S:
            self._state.update(digest, used_at=now)
        return job

    def _make_room(self) -> None:
        """Stop the least recently used idle process if the creator is at `max_processes`."""
        counted = self._state.counted_jobs()
        if len(counted) < self._state.config.max_processes:
            return
        idle = [job for job in counted if job.code is not None and not job.calls]
        if not idle:
            raise HandlerError(Reason.RELEASE_BUSY, f"{len(counted)} releases are running (max_processes).")
        min(idle, key=lambda job: job.last_call or 0.0).stop()
