"""Runs one creator's releases, and applies the operator's policy to them.

Creators share no task, queue or limit, so one cannot delay another. Separate loops read the chain, apply the policy and
tidy the folder, so that a rejection waits for neither the RPC endpoint nor file work.
"""

import asyncio
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from agent.host.client import HostedRpc
from agent.reading.other_endpoints import other_chain
from agent.releases.config import CreatorConfig, ReleasesConfig
from agent.releases.decision_log import record_decisions
from agent.releases.following import AnnouncementFollower
from agent.releases.jobs import Sources
from agent.releases.port import CreatorSummary
from agent.releases.preparing import Preparer
from agent.releases.retries import Retries
from agent.releases.runtime import ConfinedRuntime
from agent.releases.serving import ReleaseCalls
from agent.releases.state import CreatorState
from agent.releases.tidying import FolderKeeper
from hourglass.chain.client import EvmChain
from messages.releases import ReleaseState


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
        self.state.config = config
        self.state.listings = config.listings
        self.state.shared = shared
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
