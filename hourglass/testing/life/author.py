"""Plays the project's author, with the operations behind the `hourglass` commands."""

from collections import defaultdict
from collections.abc import Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field, replace
from pathlib import Path

from hourglass.certificate.digests import definition_hash
from hourglass.chain.loop_time import loop_time
from hourglass.common.keccak import keccak
from hourglass.errors import ConfigError
from hourglass.operations.cancelling import cancel
from hourglass.operations.declared.top_up import top_up_project
from hourglass.operations.releases.publishing import publish_project
from hourglass.operations.releases.switching import Switch, SwitchOptions
from hourglass.operations.schedules.account import ScheduleAccount
from hourglass.operations.schedules.retrying import retry_event
from hourglass.operations.starting import start_workflow
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import unknown_name_error
from hourglass.testing.life.clock import Clock
from hourglass.testing.life.failures import CheckError
from hourglass.testing.life.history import History
from hourglass.testing.life.project import Project
from hourglass.testing.life.units import BLOCK_S, EPOCH, MINUTE
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.identifiers import Address, ExecutionId
from hourglass.workflow.release import with_release
from hourglass.workflow.schedules.terms import longest_stream_s, occurrences_per_day

MIRROR = "https://releases.example/bundle"
"""Nothing is downloaded, but a release that is not on the bus must name a mirror."""
OPTIONS = SwitchOptions(wait=False, timeout_s=1, force=True)
"""Operators run every release at once, so their readiness is not read."""
DEFAULT_DEPOSIT_ETHER = "1"
"""The deposit of each schedule of a project without `funding`, as in a rehearsal."""
HANDOVER_S = 2 * MINUTE
MAX_IDLE_STARTS_PER_DAY = 4


@dataclass(slots=True)
class Author:
    """The account that publishes and funds the project, and owns its contracts."""

    project: Project
    folder: Path
    """The project with the addresses of this life."""
    account: ScheduleAccount
    clock: Clock
    history: History
    feeds: dict[str, Address] = field(default_factory=dict)
    published: dict[bytes | None, dict[bytes, Workflow]] = field(default_factory=lambda: defaultdict(dict))
    """For each release's digest, its workflows by their definitions' hashes. None has those without a release."""
    added_wei: int = 0
    """The sum of the stories' top-ups."""
    _releases: int = 0
    _paused: list[Address] = field(default_factory=list)

    @property
    def frequent_workflows(self) -> list[str]:
        """The workflows whose timers are paused between stories, because their executions would fill the life."""
        return [
            name
            for name, workflow in self.project.workflows.items()
            if not longest_stream_s(self.project.definitions[name])
            and sum(map(occurrences_per_day, workflow.schedules)) > MAX_IDLE_STARTS_PER_DAY
        ]

    async def launch(self) -> None:
        """Publish the first release. Raises ConfigError if the service cannot act."""
        self._build_release()
        switch = await self._publish()
        if not switch.registrations:
            await self.clock.until(_find_admission(switch))
            switch = await self._publish()
        if switch.blockers:
            raise ConfigError(Reason.SERVICE_STOPPED, " ".join(blocker.detail for blocker in switch.blockers))
        self.feeds.update({feed.name: feed.address for feed in switch.declared.feeds})

    async def propose_release(self) -> float:
        """Build the same code as a new release, and return the time at which the consumers' policies admit it."""
        self._build_release()
        # A feed that its readers update has a policy, but is no workflow's consumer.
        has_policies = bool(self.project.config.policies or self.feeds)
        if has_policies or any(definition.consumers for definition in self.project.definitions.values()):
            return _find_admission(await self._publish())
        return loop_time()

    async def switch_release(self) -> None:
        """Register the proposed release, and move the running streams and waits to it."""
        switch = await self._publish()
        if not switch.registrations and _find_admission(switch) > loop_time():
            raise CheckError(
                "upgrade", "The new release was not registered, because a policy does not admit it yet."
            )
        # The command cancels a replaced stream once an aggregator's API has a value, and a life has no such API.
        for old in (handover.old for handover in switch.handovers if handover.state == "waiting"):
            await self.clock.sleep(HANDOVER_S)
            if self.history.executions[old].is_running:
                with self._awake():
                    await cancel(self.account.chain, self.account.sender, old)

    async def execute(self, name: str, payload: bytes) -> ExecutionId:
        """Start a workflow's latest version. Raises ConfigError or ChainError."""
        latest = await self.account.chain.latest_workflow(self.account.address, name)
        if latest is None:
            raise unknown_name_error(f"Workflow {name!r} is not in `workflows` of hourglass.yaml.")
        with self._awake():
            return await start_workflow(self.account, latest, payload)

    async def retry(self, execution: ExecutionId) -> None:
        """Run `hourglass workflow retry`. Raises ConfigError or ChainError."""
        with self._awake():
            await retry_event(self.account, execution)

    async def top_up(self, wei: int) -> None:
        """Run `hourglass fees deposit`. Raises ConfigError or ChainError."""
        with self._awake():
            self.added_wei += sum(
                part.deposited for part in await top_up_project(self.account, self.folder, wei, None)
            )

    async def pause_frequent_timers(self) -> None:
        """Pause the timers of `frequent_workflows`."""
        for overview in (
            await self.account.schedules.list_timed_overviews() if self.frequent_workflows else ()
        ):
            if overview.workflow in self.frequent_workflows and overview.is_active:
                await self.account.send_owner_call(overview.schedule, "setPaused", True)
                self._paused.append(overview.schedule)

    async def resume_timers(self) -> None:
        """Undo `pause_frequent_timers`."""
        while self._paused:
            await self.account.send_owner_call(self._paused.pop(), "setPaused", False)

    async def find_timers(self) -> Sequence[float]:
        """Return the times at which an aggregator can start an occurrence."""
        if not any(workflow.schedules for workflow in self.project.workflows.values()):
            return ()
        schedules = self.account.schedules
        times = []
        running = {execution.workflow for execution in self.history.running}
        for overview in await schedules.list_timed_overviews():
            is_blocked = overview.workflow in running and not await schedules.allows_overlaps(
                overview.schedule
            )
            if overview.is_active and overview.next_at is not None and not is_blocked:
                times.append(overview.next_at - EPOCH)
        return times

    @property
    def _digest(self) -> bytes:
        built = self.project.bundle.digest
        return built if self._releases == 1 else bytes(keccak(built + self._releases.to_bytes(4)))

    def _build_release(self) -> None:
        self._releases += 1
        for name, definition in self.project.definitions.items():
            released = definition_hash(with_release(definition, self._digest))
            self.published[self._digest][released] = self.project.workflows[name]

    async def _publish(self) -> Switch:
        funding = self.project.config.funding
        has_funding = funding.deposit is not None or funding.schedules is not None
        built = replace(self.project.bundle, digest=self._digest), list(self.project.workflows.values())
        deposit = None if has_funding else DEFAULT_DEPOSIT_ETHER
        with self._awake():
            return await publish_project(
                self.account, self.folder, OPTIONS, mirrors=[MIRROR], deposit=deposit, built=built
            )

    def _awake(self) -> AbstractContextManager[None]:
        """Prevent skips during a command, whose timeouts would end."""
        return self.clock.awaiting(loop_time)


def _find_admission(switch: Switch) -> float:
    return max([loop_time(), *(proposal.admitted_at - EPOCH + BLOCK_S for proposal in switch.proposals)])
