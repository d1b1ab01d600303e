"""The state of one creator's releases, which the creator's loops and calls share."""

import asyncio
from collections.abc import AsyncIterator, Collection
from contextlib import asynccontextmanager
from dataclasses import replace

import structlog

from agent.releases import policy
from agent.releases.acceptance import Acceptance
from agent.releases.config import CreatorConfig, ReleasesConfig
from agent.releases.folder import CreatorFolder
from agent.releases.installer import Installer
from agent.releases.jobs import Job, Sources
from agent.releases.policy import Decision, ReleaseRecord
from agent.releases.port import ReleaseReport
from agent.releases.retries import Retries
from agent.releases.runtime import ConfinedRuntime
from agent.releases.state_depth import StateDepths
from hourglass.chain.contracts.releases import Announcement
from hourglass.errors import HourglassError
from hourglass.reasons import Reason
from hourglass.secrets.host_paths import hide_paths
from hourglass.secrets.redaction import ConfinedText, redact, redact_for_publication
from hourglass.workflow.identifiers import Address
from messages.releases import ReleaseState, ReleaseStatus

MAX_FAILURE_LENGTH = 1_000

log = structlog.get_logger(__name__)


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
