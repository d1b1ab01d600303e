"""Runs one creator's releases, and applies the operator's policy to them.

Creators share no task, queue or limit, so one cannot delay another. Separate loops read the chain, apply the policy and
tidy the folder, so that a rejection waits for neither the RPC endpoint nor file work.
"""

import asyncio
import json
import time
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from agent.host.client import HostedRpc
from agent.reading.other_chains import other_chain
from agent.releases import policy
from agent.releases.acceptance import ACCEPTED_AUTOMATICALLY
from agent.releases.config import CreatorConfig, ReleasesConfig
from agent.releases.policy import Decision, ReleaseRecord
from agent.releases.polling import announcement_interval_s, seconds_to_next_read
from agent.releases.port import CreatorSummary
from agent.releases.preparing import Preparer
from agent.releases.runtime import ConfinedRuntime
from agent.releases.serving import ReleaseCalls
from agent.releases.state import CreatorState, Retries, Sources
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.releases import MAX_ANNOUNCEMENTS
from hourglass.chain.loop_time import loop_time
from hourglass.common.timestamps import format_timestamp
from messages.releases import ReleaseState, ReleaseStatus

AUTOMATIC = ("", ACCEPTED_AUTOMATICALLY)
REVIEW_RESOLUTION_S = 60
"""Seconds between saves of how much of a release's review delay has passed. Unsaved progress is lost in a restart."""
MAX_RECORDS = 2 * MAX_ANNOUNCEMENTS
"""Number of release records above which the oldest records of withdrawn releases are deleted. They are not deleted at
once, because a lagging endpoint can make a release look withdrawn.
"""


class CreatorReleases:
    """One accepted creator's releases. Must be used only from the event loop."""

    def __init__(
        self, config: CreatorConfig, shared: ReleasesConfig, sources: Sources, runtime: ConfinedRuntime
    ) -> None:
        self.state = CreatorState(config, shared, sources, runtime)
        self._tasks = asyncio.TaskGroup()
        self._preparer = Preparer(self.state, self._tasks)
        self._folder = FolderKeeper(self.state)
        self.calls = ReleaseCalls(self.state, self._preparer)
        self.chain: EvmChain | None = None
        if sources.chain is not None:
            rpc = HostedRpc(sources.chain.rpc.url, lambda: self.state.runtime.host)
            self.chain = replace(sources.chain, rpc=rpc, eigenlayer=None)
        self.other_chains = {
            other.chain_id: other_chain(
                other, HostedRpc(other.rpc_url, lambda: self.state.runtime.host, other.chain_id)
            )
            for other in sources.other_chains
        }
        self._retired: list[ConfinedRuntime] = []
        """Runtimes with earlier settings, which are closed once their jobs have ended."""
        self.advertised: dict[bytes, ReleaseState] = {}
        """The release states that the agent publishes on the bus. This object is replaced only when a state changes."""

    def bundle_file(self, digest: bytes) -> Path | None:
        """Return the path of an announced release's bundle, or None if the agent does not have the bundle."""
        installer = self.state.installer
        is_stored = digest in self.state.announced and installer.has_bundle(digest)
        return installer.folder.bundle_file(digest) if is_stored else None

    async def run(self) -> None:
        """Follow the creator until cancelled, then stop all of the creator's processes."""
        try:
            await self._folder.load()
            async with self._tasks:
                self._tasks.create_task(AnnouncementFollower(self.state).run())
                self._tasks.create_task(self._follow_policy())
                self._tasks.create_task(self._folder.run())
                self._tasks.create_task(self.state.depths.run(self.other_chains, self.state.wake))
        finally:
            self.state.installer.close()
            await self._close_retired()
            await self.state.runtime.close()

    async def _close_retired(self) -> None:
        while self._retired:
            await self._retired.pop().close()

    def configure(
        self, config: CreatorConfig, shared: ReleasesConfig, runtime: ConfinedRuntime | None
    ) -> None:
        """Apply changed settings. If a new runtime is given, running processes finish their calls and are then
        replaced.
        """
        if runtime is not None:
            self._retired.append(self.state.runtime)
            self.state.runtime = runtime
            for job in self.state.jobs:
                job.is_outdated = True
        self.state.config, self.state.listings, self.state.shared = config, config.listings, shared
        self.state.retries = Retries()
        self.state.wake.set()

    def stop_processes(self) -> None:
        """Stop all jobs at once, without waiting for their calls."""
        for job in self.state.jobs:
            job.stop()

    @property
    def process_count(self) -> int:
        """The number of processes that have loaded a release."""
        return sum(job.code is not None for job in self.state.jobs)

    @property
    def summary(self) -> CreatorSummary:
        """The creator's name and resources."""
        runtime = self.state.runtime
        project = next((announcement.project for announcement in self.state.announced.values()), "")
        return CreatorSummary(project, runtime.quota, runtime.host.supervisor.quota, self.process_count)

    async def _follow_policy(self) -> None:
        while True:
            self.state.wake.clear()
            async with self.state.reporting("cannot apply the policy for a creator's releases"):
                await self.state.read_decisions()
                self._stop_jobs()
                record_decisions(self.state)
                self.state.read_secrets()
                self.state.depths.retain(self.state.announced)
                self._preparer.start_background_jobs()
                self._advertise()
                if not any(job.is_outdated for job in self.state.jobs):
                    await self._close_retired()
                self._folder.request_tidying()
            with suppress(TimeoutError):
                async with asyncio.timeout(self.state.shared.poll_interval_s):
                    await self.state.wake.wait()

    def _stop_jobs(self) -> None:
        idle_since = asyncio.get_running_loop().time() - self.state.shared.idle_s
        # A running release may use the network only at an alarm or a new execution, whose tick cannot wait for a start.
        if not self.process_count:
            self.state.runtime.host.supervisor.stop_if_idle(idle_since)
        for job in self.state.jobs:
            is_idle = job.code is not None and (job.last_call or job.started_at) < idle_since
            if not self.state.is_allowed(job) or (not job.calls and (is_idle or job.is_outdated)):
                job.stop()

    def _advertise(self) -> None:
        states = self.state.states()
        for digest, state in states.items():
            if digest not in self.advertised or state.status is not self.advertised[digest].status:
                self.state.log.info(
                    "a release changed its state",
                    project=self.state.announced[digest].project,
                    digest=f"0x{digest.hex()}",
                    state=state.status.value,
                    detail=state.detail,
                )
        if states != self.advertised:
            self.advertised = states


def record_decisions(state: CreatorState) -> None:
    """Log each changed decision, copy it to the release's record, and queue the operator's for the history file.

    The file omits automatic acceptances, so that a creator cannot make it grow.
    """
    if not state.has_read:
        return
    acceptance = state.acceptance
    now = int(time.time())
    for digest, record in list(state.records.items()):
        if (decision := acceptance.label(digest)) == record.decision:
            continue
        is_by_operator = decision not in AUTOMATIC or record.decision not in AUTOMATIC
        announcement = state.announced.get(digest)
        if announcement is None and not is_by_operator:
            continue
        baseline = acceptance.baseline_of(digest) if decision == ACCEPTED_AUTOMATICALLY else None
        entry = {
            "project": None if announcement is None else announcement.project,
            "digest": f"0x{digest.hex()}",
            "decision": decision or None,
            "earlier_decision": record.decision or None,
        }
        state.log.info(
            "the decision on a release changed", **entry, baseline=baseline and f"0x{baseline.hex()}"
        )
        state.update(digest, decision=decision, decided_at=now)
        if is_by_operator:
            state.unsaved_history.append(json.dumps({"time": format_timestamp(now), **entry}))


def _coarse(records: Mapping[bytes, ReleaseRecord]) -> dict[bytes, ReleaseRecord]:
    return {
        digest: replace(record, review_s=record.review_s // REVIEW_RESOLUTION_S)
        for digest, record in records.items()
    }


class FolderKeeper:
    """Saves a creator's records, evicts releases to stay within the disk limits, and reserves room for rejections."""

    def __init__(self, state: CreatorState) -> None:
        self.state = state
        self._saved: dict[bytes, ReleaseRecord] = {}
        self._needs_tidying = asyncio.Event()

    def request_tidying(self) -> None:
        """Have `run` update the folder soon."""
        self._needs_tidying.set()

    async def load(self) -> None:
        """Load the creator's records, and retry until that succeeds. An error must not stop the other creators."""
        is_read = False
        while not is_read:
            async with self.state.reporting("cannot read a creator's folder"):
                await self.state.installer.scan()
                self._saved = await self.state.installer.in_thread(self.state.installer.folder.read_records)
                self.state.records = dict(self._saved)
                is_read = True
            if not is_read:
                await asyncio.sleep(self.state.shared.poll_interval_s)

    async def run(self) -> None:
        """Update the folder on request, until cancelled."""
        while True:
            await self._needs_tidying.wait()
            self._needs_tidying.clear()
            async with self.state.reporting("cannot update the folder of a creator's releases"):
                await self._tidy_folder()

    async def _tidy_folder(self) -> None:
        if not self.state.has_read:
            return
        proven = self._proven()
        used_at = {
            digest: max(record.used_at, record.announced_at) if digest in proven else 0
            for digest, record in self.state.records.items()
        }
        # Evicting without a decision could delete an accepted release in place of a rejected one.
        unknown = {
            digest for digest in self.state.announced if self.state.decisions[digest] is Decision.UNREADABLE
        }
        try:
            await self.state.installer.evict(
                self.state.config, used_at, self.state.in_use() | unknown, self.state.waiting()
            )
        except OSError:
            await self._save_records()
            raise
        await self._save_records()
        await self.state.installer.in_thread(self.state.installer.folder.reserve_rejections)

    def _proven(self) -> set[bytes]:
        """Return the accepted releases that have loaded. They are evicted last."""
        loaded = (digest for digest in self.state.announced if self.state.records[digest].has_loaded)
        return {digest for digest in loaded if self.state.hold(digest) is None}

    async def _save_records(self) -> None:
        records = dict(self.state.records)
        # The history goes first, so that a crash can repeat a line, but cannot lose one.
        if lines := self.state.unsaved_history[:]:
            # The records hold rejections, so a failure here must not keep them from being saved.
            async with self.state.reporting("cannot write the history of decisions"):
                await self.state.installer.in_thread(self.state.installer.folder.append_history, lines)
                del self.state.unsaved_history[: len(lines)]
        if _coarse(records) != _coarse(self._saved):
            await self.state.installer.in_thread(self.state.installer.folder.write_records, records)
            self._saved = records


class AnnouncementFollower:
    """Keeps a creator's announcements and records up to date."""

    def __init__(self, state: CreatorState) -> None:
        self.state = state
        self._in_review: set[bytes] = set()
        """The releases whose review delay was counting down at the latest chain read. Empty if that read failed."""

    async def run(self) -> None:
        """Poll the chain until cancelled."""
        failures = 0
        while True:
            failures += 1
            async with self.state.reporting("cannot read a creator's announcements"):
                await self._read_announcements()
                failures = 0
            if self.state.has_read:
                await self._wait_for_next_read(failures)
            else:
                # Until the first read, the creator's work is refused.
                await asyncio.sleep(self.state.shared.poll_interval_s)

    async def _wait_for_next_read(self, failures: int) -> None:
        """Wait for the regular read, or until a review delay begins or ends. Only a read counts a delay's time."""
        state = self.state
        pause_s = self.state.shared.poll_interval_s
        holds = filter(None, map(state.hold, self._in_review))
        remaining_s = (max(hold.until - state.now, pause_s) for hold in holds if hold.until)
        until = loop_time() + min(
            (seconds_to_next_read(loop_time(), self._interval_s, failures), *remaining_s)
        )
        while (left_s := until - loop_time()) > pause_s:
            await asyncio.sleep(pause_s)
            if not failures and self._in_review != set(filter(self._is_delay_running, state.announced)):
                return
        await asyncio.sleep(left_s)

    @property
    def _interval_s(self) -> float:
        return announcement_interval_s(self.state.shared, self.state.sources.poll_interval_s)

    async def _read_announcements(self) -> None:
        in_review = self._in_review
        self._in_review = set()
        listed = await self.state.sources.announcements.announcements(self.state.address)
        announced = {announcement.digest: announcement for announcement in reversed(listed)}
        is_delaying = any(
            state.status is ReleaseStatus.WAITING_FOR_DELAY for state in self.state.states().values()
        )
        if announced != self.state.announced or is_delaying:
            now = max(await self.state.sources.head_time(), self.state.now)
            # Read before a release becomes known, so that it cannot run before its rejection is noticed.
            await self.state.read_decisions(announced)
            for digest, announcement in announced.items():
                record = self.state.records.get(digest)
                if record is not None and digest in in_review:
                    record = policy.reviewed(record, now - self.state.now, self._interval_s)
                self.state.records[digest] = policy.observe(record, announcement.announced_at)
                if announcement != self.state.announced.get(digest):
                    # New mirrors are worth an early retry, but the creator must not be able to reset the backoff.
                    self.state.retries.hasten(digest)
            if not self.state.has_read:
                latest = {announcement.project: announcement.digest for announcement in listed}
                self.state.unchecked = set(latest.values())
            self.state.announced = announced
            self.state.now = now
            self._in_review = set(filter(self._is_delay_running, announced))
            self.state.read_secrets()
            self._forget_withdrawn()
            self.state.wake.set()
        self.state.has_read = True

    def _is_delay_running(self, digest: bytes) -> bool:
        hold = self.state.hold(digest)
        return (
            hold is not None
            and hold.status is ReleaseStatus.WAITING_FOR_DELAY
            and self.state.is_readable(digest)
        )

    def _forget_withdrawn(self) -> None:
        needed = {*self.state.announced, *(job.digest for job in self.state.jobs)}
        # Decided releases are kept for good, or the creator could flush out a rejection or the choice of wheels.
        undecided = {
            digest
            for digest, record in self.state.records.items()
            if not (record.is_rejected or record.is_approved or digest in self.state.listings)
        }
        withdrawn = sorted(undecided - needed, key=lambda digest: self.state.records[digest].announced_at)
        for digest in withdrawn[: max(len(undecided) - MAX_RECORDS, 0)]:
            del self.state.records[digest]
            self.state.retries.forget(digest)
            self.state.decisions.pop(digest, None)
