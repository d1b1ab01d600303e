"""The state of one creator's releases, which the creator's loops and calls share."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field, replace

import structlog

from agent.performers.python import PythonPerformer
from agent.reading.other_chains import OtherChains
from agent.releases import policy
from agent.releases.acceptance import Acceptance
from agent.releases.config import CreatorConfig, ReleasesConfig
from agent.releases.folder import CreatorFolder
from agent.releases.installer import Installer
from agent.releases.policy import Decision, ReleaseRecord
from agent.releases.port import ReleaseReport
from agent.releases.runtime import ConfinedRuntime
from hourglass.chain.client import EvmChain
from hourglass.chain.config import AgentChainConfig
from hourglass.chain.contracts.releases import Announcement, Announcements
from hourglass.chain.port import ChainState
from hourglass.chain.reading.history_probes import keeps_state, pinned_read_age_s
from hourglass.errors import HourglassError
from hourglass.reasons import Reason
from hourglass.secrets.redaction import ConfinedText, hide_paths, redact, redact_for_publication
from hourglass.workflow.identifiers import Address
from messages.releases import ReleaseState, ReleaseStatus

MAX_FAILURE_LENGTH = 1_000

log = structlog.get_logger(__name__)
PROBE_RETRY_S = 30.0

Need = tuple[int, int]
"""A chain ID, and the number of source blocks by which a read lies behind the head."""


@dataclass(frozen=True, slots=True)
class Sources:
    """The connections that all creators use."""

    announcements: Announcements
    head_time: Callable[[], Awaitable[int]]
    """Returns the head block's timestamp. Raises ChainError."""
    runtime: Callable[[CreatorConfig], ConfinedRuntime]
    chain: EvmChain | None = None
    """The agent's chain client. Each creator gets a copy that sends its requests through the creator's host."""
    other_chains: tuple[AgentChainConfig, ...] = ()
    confirmations: int = 0
    """The source chain's confirmations, for which deterministic handlers wait."""
    poll_interval_s: float = 0.0
    """The setting `chain.poll_interval_s`, of which the default interval between reads of announcements is a multiple.
    """

    @property
    def chain_ids(self) -> set[int]:
        """The chains that releases can read."""
        source = () if self.chain is None else (self.chain.chain_id,)
        return {*source, *(other.chain_id for other in self.other_chains)}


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
    code: PythonPerformer | None = None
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


class Retries:
    """The backoff of each failing release, and of all of a creator's releases together. Times are event loop times."""

    def __init__(self) -> None:
        self._releases: dict[bytes, tuple[int, float]] = {}
        """For each failing release, the number of consecutive failures and the time of the next retry."""
        self._failures = 0
        """The consecutive failures of all releases together."""
        self.resume_at = 0.0
        """The time before which no release is retried."""

    def __contains__(self, digest: bytes) -> bool:
        return digest in self._releases

    def backoff(self, digest: bytes) -> tuple[int, float]:
        """Return the release's number of consecutive failures, and the time of its next attempt."""
        return self._releases.get(digest, (0, 0.0))

    def postpone(self, digest: bytes, reason: Reason, now: float) -> None:
        """Lengthen the backoff of one release."""
        failures = self.backoff(digest)[0] + 1
        self._releases[digest] = failures, now + policy.retry_after_s(reason, failures)

    def fail(self, digest: bytes, reason: Reason, now: float) -> None:
        """Lengthen the backoff of the release, and that of the creator."""
        self._failures += 1
        if (excess := self._failures - policy.FREE_FAILURES) > 0:
            self.resume_at = now + policy.retry_after_s(Reason.BUNDLE_UNAVAILABLE, excess)
        self.postpone(digest, reason, now)

    def succeed(self, digest: bytes) -> None:
        """End the backoff of the release, and that of the creator."""
        self.forget(digest)
        self._failures = 0
        self.resume_at = 0.0

    def hasten(self, digest: bytes) -> None:
        """Allow the release's next attempt at once, but keep its count of failures."""
        if digest in self._releases:
            self._releases[digest] = self._releases[digest][0], 0.0

    def forget(self, digest: bytes) -> None:
        """End the backoff of one release."""
        self._releases.pop(digest, None)


class CreatorState:
    """One creator's settings, announcements, records and jobs. Must be used only from the event loop."""

    def __init__(
        self, config: CreatorConfig, shared: ReleasesConfig, sources: Sources, runtime: ConfinedRuntime
    ) -> None:
        self.address = Address.parse(config.address)
        self.config = config
        self.shared = shared
        self.sources = sources
        self.runtime = runtime
        self.listings = config.listings
        self.installer = Installer(CreatorFolder(shared.directory, self.address))
        self.log = log.bind(creator=config.address)
        self.wake = asyncio.Event()
        """Set to have the policy applied before the next poll."""
        self.announced: dict[bytes, Announcement] = {}
        self.has_read = False
        self.now = 0
        """The block time at which the announcements were last updated."""
        self.records: dict[bytes, ReleaseRecord] = {}
        self.decisions: dict[bytes, Decision | None] = {}
        """The decisions of the operator's commands. `listings` has those in the settings."""
        self.unsaved_history: list[str] = []
        self.missing_secrets: dict[bytes, tuple[str, ...]] = {}
        self.depths = StateDepths(
            sources.chain, sources.confirmations, [other.chain_id for other in sources.other_chains]
        )
        self.jobs: list[Job] = []
        self.retries = Retries()
        self.unchecked: set[bytes] = set()
        """Releases that loaded successfully in the past, for example before a restart, and must be checked by loading
        them again.
        """
        self._problems: dict[str, str] = {}

    @property
    def acceptance(self) -> Acceptance:
        """The operator's policy, applied to the current records and decisions."""
        return Acceptance(self.config.delay_s, self.listings, self.records, self.decisions)

    def reports(self) -> list[ReleaseReport]:
        """Return a report on each announced release, latest first."""
        projects = {digest: announcement.project for digest, announcement in reversed(self.announced.items())}
        previous = self.acceptance.previous_releases(projects)
        return [
            ReleaseReport(
                announcement,
                self.depths.reported(digest, self.state_of(digest)),
                self.announced[previous[digest]] if digest in previous else None,
                self.records[digest].decision,
                self.records[digest].decided_at,
            )
            for digest, announcement in self.announced.items()
        ]

    def states(self) -> dict[bytes, ReleaseState]:
        """Return the state of each announced release, latest first."""
        return {digest: self.depths.reported(digest, self.state_of(digest)) for digest in self.announced}

    async def read_decisions(self, announced: Collection[bytes] = ()) -> None:
        """Read the decisions on all known releases and on newly `announced` ones, and copy them to the records.

        Withdrawn releases are included, because their rejection suspends the baselines too.
        """
        digests = {*self.records, *announced}
        rejected = {
            digest for digest in digests if digest in self.records and self.records[digest].is_rejected
        }
        decisions = await self.installer.read_decisions(digests, rejected)
        self.decisions.update(decisions)
        for digest, decision in decisions.items():
            if decision in (Decision.APPROVED, Decision.REJECTED) and digest in self.records:
                self.update(
                    digest,
                    is_rejected=decision is Decision.REJECTED,
                    is_approved=decision is Decision.APPROVED,
                )

    def read_secrets(self) -> None:
        """Find the secrets that each accepted release lacks."""
        declared = {
            digest: (self.records[digest].hosts, self.records[digest].secrets)
            for digest in self.announced
            if self.hold(digest) is None
        }
        missing = {
            (hosts, secrets): self.runtime.missing_secrets(hosts, secrets) if secrets else ()
            for hosts, secrets in set(declared.values())
        }
        self.missing_secrets = {digest: missing[names] for digest, names in declared.items()}

    def hold(self, digest: bytes) -> ReleaseState | None:
        """Return the release's state if it is rejected or waiting for review, or None if it is accepted."""
        return self.acceptance.hold(digest, self.now)

    def state_of(self, digest: bytes) -> ReleaseState:
        """Return the state of an announced release."""
        return self.hold(digest) or policy.accepted_state(
            self.records[digest],
            self.missing_secrets.get(digest, ()),
            self.is_preparing(digest),
            self.is_stale(digest),
            policy.missing_chains(self.records[digest], self.sources.chain_ids),
        )

    def is_stale(self, digest: bytes) -> bool:
        """Return True unless the release has loaded with the current software and settings."""
        record = self.records[digest]
        return not record.has_loaded or record.loaded_in != self.runtime.fingerprint

    def is_allowed(self, job: Job) -> bool:
        """Return True if the operator's policy lets the job continue."""
        if job.digest not in self.announced:
            return False
        hold = self.hold(job.digest)
        return hold is None or (not job.runs_code and hold.status is not ReleaseStatus.REJECTED)

    def is_readable(self, digest: bytes) -> bool:
        """Return True if the operator can review the release's bundle."""
        return bool(self.records[digest].permissions) and self.installer.has_bundle(digest)

    def is_preparing(self, digest: bytes) -> bool:
        """Return True if a job may be writing the release's files. Jobs that are being stopped count too."""
        return any(job.digest == digest and not job.settled.is_set() for job in self.jobs)

    def counted_jobs(self) -> list[Job]:
        """Return the jobs that count towards `max_processes`."""
        return [job for job in self.jobs if not job.is_background and not job.task.cancelling()]

    def active_job(self, digest: bytes) -> Job | None:
        """Return the release's job, unless it is ending."""
        return next((job for job in self.jobs if job.digest == digest and job.is_active), None)

    def in_use(self) -> set[bytes]:
        """Return the releases that have a job, and must therefore stay on disk."""
        return {job.digest for job in self.jobs}

    def waiting(self) -> set[bytes]:
        """Return the releases that await the operator's review."""
        return {digest for digest, state in self.states().items() if state.status in policy.WAITING}

    def update(self, digest: bytes, **changes: object) -> None:
        """Change fields of the release's record."""
        self.records[digest] = replace(self.records[digest], **changes)  # type: ignore[arg-type]

    @asynccontextmanager
    async def reporting(self, event: str) -> AsyncIterator[None]:
        """Log errors instead of raising them, so that one creator cannot stop the agent. A repeated error is logged
        once.
        """
        try:
            yield
        except Exception as error:
            reason, detail = self.describe(error)
            if self._problems.get(event) != reason.code:
                self.log.warning(event, reason=reason.code, detail=detail)
            self._problems[event] = reason.code
        else:
            self._problems.pop(event, None)

    def describe(self, error: BaseException) -> tuple[Reason, str]:
        """Return an error's reason code and a description that is safe to publish.

        The operator's paths and this creator's secrets are removed. Other secrets are not searched for. An error can
        quote the author's text, so redacting them would let the author test guesses.
        """
        while isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
        if isinstance(error, HourglassError) and error.reason is Reason.SANDBOX_EXPOSES_SECRET:
            self.log.error("the sandbox would expose a secret", detail=error.detail)
            return error.reason, "The operator's log has the details."
        if isinstance(error, HourglassError):
            detail = error.detail.replace(f"{self.installer.folder.installed}/", "")
            detail = ConfinedText(redact(detail, self.runtime.known_secrets))
            return error.reason, hide_paths(redact_for_publication(detail))[:MAX_FAILURE_LENGTH]
        if isinstance(error, OSError):
            return Reason.RELEASE_STORAGE_FAILED, f"{error.strerror}."
        self.log.error("unexpected error while handling a release", exc_info=error)
        return Reason.CODE_DOES_NOT_LOAD, f"{type(error).__name__} in the agent."


@dataclass(slots=True)
class StateDepths:
    """Probes whether other chains' endpoints keep the state that a creator's deterministic handlers read.

    A chain is probed until it passes, and only while a release needs it. The outcome changes only the state that the
    agent reports. Calls are still served, because a handler may read less than its workflow declares.
    """

    source: ChainState | None
    confirmations: int
    configured: Collection[int]
    """The IDs of the other chains that have an endpoint."""
    _needs: dict[bytes, list[Need]] = field(default_factory=dict)
    _problems: dict[Need, str] = field(default_factory=dict)
    """The outcome of each chain's latest probe, which is empty if the chain passed."""
    _has_need: asyncio.Event = field(default_factory=asyncio.Event)

    def require(self, digest: bytes, depths: Mapping[int, int]) -> None:
        """Record that a release may read these chains at a fixed block. The values are the ticks' `depth`, or 0."""
        # A tick can be due up to one block time after the head block.
        behind = {
            chain_id: max(self.confirmations, depth + 1 if depth else 0) for chain_id, depth in depths.items()
        }
        needed = [(chain_id, behind[chain_id]) for chain_id in self.configured if chain_id in behind]
        if self.source is not None and self._needs.get(digest) != needed:
            self._needs[digest] = needed
            self._has_need.set()

    def retain(self, announced: Collection[bytes]) -> None:
        """Forget the needs of withdrawn releases."""
        self._needs = {digest: needed for digest, needed in self._needs.items() if digest in announced}

    def reported(self, digest: bytes, state: ReleaseState) -> ReleaseState:
        """Return the state to report. A release is ready only once all its chains have passed."""
        if not state.is_ready:
            return state
        outcomes = [self._problems.get(need) for need in self._needs.get(digest, ())]
        if any(outcomes):
            return ReleaseState(ReleaseStatus.MISSING_ENDPOINT, ", ".join(filter(None, outcomes)))
        return ReleaseState(ReleaseStatus.INSTALLING) if None in outcomes else state

    async def run(self, chains: OtherChains, changed: asyncio.Event) -> None:
        """Probe until cancelled, and set `changed` after each probe."""
        while True:
            self._has_need.clear()
            for need in sorted(set[Need]().union(*self._needs.values())):
                if self._problems.get(need) != "":
                    self._problems[need] = await self._probe(chains, *need)
                    changed.set()
            with suppress(TimeoutError):
                async with asyncio.timeout(PROBE_RETRY_S if any(self._problems.values()) else None):
                    await self._has_need.wait()

    async def _probe(self, chains: OtherChains, chain_id: int, blocks: int) -> str:
        chain = chains[chain_id].state
        assert self.source is not None
        try:
            age_s = await pinned_read_age_s(self.source, blocks)
            return "" if await keeps_state(chain, age_s) else f"chain {chain_id} with {age_s:.0f} s of state"
        except HourglassError as error:
            # The outcome is published, and an error's detail names the endpoint.
            return f"chain {chain_id} could not be probed: {error.reason.code}"
