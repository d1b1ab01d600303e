"""Reads from the chain which releases a creator has announced, and which workflow versions run each release."""

from collections.abc import AsyncIterator, Collection, Sequence
from dataclasses import dataclass
from functools import partial

from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.contracts.releases import Announcement, EvmReleases, open_releases
from hourglass.chain.encoding import decoding
from hourglass.chain.endpoints.block_ranges import read_in_ranges, sparse_search_range_size
from hourglass.chain.events.execution_events import find_block_at_time
from hourglass.errors import ConfigError
from hourglass.operations.progress import Progress
from hourglass.reasons import Reason
from hourglass.releases.text import quoted
from hourglass.settings.usage_errors import invalid_config_error, unknown_name_error
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.execution.events import LoggedEvent, WorkflowRegistered
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber, ChainTime
from hourglass.workflow.release import release_of

MIN_PREFIX_DIGITS = 8
SHORT_DIGEST_BYTES = 6


@dataclass(frozen=True, slots=True)
class ReleaseHistory:
    """One creator's release announcements and workflow versions, each listed oldest first.

    Versions registered before the first announcement are left out.
    """

    creator: Address
    announcements: tuple[Announcement, ...]
    versions: tuple[RegisteredWorkflow, ...]

    def versions_of(self, digest: bytes) -> list[RegisteredWorkflow]:
        """Return the workflow versions that run the release with this digest."""
        return [version for version in self.versions if release_of(version.definition) == digest]

    def is_latest(self, version: RegisteredWorkflow) -> bool:
        """Return True if schedules and new executions use this version."""
        name = version.definition.name
        return all(
            other.version <= version.version for other in self.versions if other.definition.name == name
        )

    def release_before(self, version: RegisteredWorkflow) -> bytes | None:
        """Return the last other release that this workflow ran before this version, if any."""
        name = version.definition.name
        own = release_of(version.definition)
        earlier = (
            release_of(other.definition)
            for other in reversed(self.versions)
            if other.definition.name == name and other.version < version.version
        )
        return next((digest for digest in earlier if digest not in (None, own)), None)

    def find(self, text: str) -> Announcement:
        """Return the announcement with this digest, or digest prefix. Raises ConfigError."""
        prefix = text.lower().removeprefix("0x").removeprefix("sha256:")
        if len(prefix) < MIN_PREFIX_DIGITS:
            raise invalid_config_error(
                f"{quoted(text)} is too short: write at least {MIN_PREFIX_DIGITS} hex digits."
            )
        matches = [entry for entry in self.announcements if entry.digest.hex().startswith(prefix)]
        if len(matches) != 1:
            raise unknown_name_error(
                f"{self.creator} has {len(matches) or 'no'} announced releases whose digest starts with "
                f"{quoted(text)}: see `hourglass release list`."
            )
        return matches[0]

    def project_of(self, workflows: Collection[str]) -> str | None:
        """Return the project of the latest release that one of the named workflows has run, or None."""
        projects = {entry.digest: entry.project for entry in self.announcements}
        digests = (
            release_of(version.definition)
            for version in reversed(self.versions)
            if version.definition.name in workflows
        )
        return next((projects[digest] for digest in digests if digest in projects), None)

    def current_projects(self) -> list[str]:
        """Return the projects whose releases are some workflow's latest version on this state machine, sorted.

        An announcement alone does not count: it may never have been registered, or only on an earlier state machine.
        """
        latest = {version.definition.name: release_of(version.definition) for version in self.versions}
        return sorted({entry.project for entry in self.announcements if entry.digest in latest.values()})

    def rollback_target(self, project: str | None) -> Announcement:
        """Return the release that a rollback selects by default. Raises ConfigError.

        Releases are ordered by their first registration, and the newest is assumed to be faulty. Among the others, the
        most recently registered release is selected. If a version without a release replaced the newest release, that
        version is assumed to be faulty instead.

        A rollback does not change which release is newest. Running an interrupted rollback again therefore selects the
        same release. Withdrawn releases keep their place in the order, so a withdrawal cannot change the selection.
        """
        announced = {entry.digest: entry for entry in self.announcements}
        released = [
            (version.definition.name, digest)
            for version in self.versions
            if (digest := release_of(version.definition)) is not None
        ]
        own = {
            digest
            for _, digest in released
            if digest in announced and project in (None, announced[digest].project)
        }
        if len(projects := sorted({announced[digest].project for digest in own})) > 1:
            raise invalid_config_error(
                f"{self.creator} has several projects ({', '.join(projects)}): pass --project, or a digest."
            )
        # A withdrawal deletes the label, so the workflows' names identify the project of a withdrawn release.
        names = {name for name, digest in released if digest in own}
        own |= {digest for name, digest in released if name in names and digest not in announced}
        registered = [digest for _, digest in released if digest in own]
        by_first_registration = list(dict.fromkeys(registered))
        candidates = [
            digest
            for digest in registered
            if digest != by_first_registration[-1] or self._was_replaced_by_local_files(digest)
        ]
        if not candidates:
            raise unknown_name_error(
                f"{self.creator} has no earlier release to return to: see `hourglass release list`."
            )
        target = candidates[-1]
        if target not in announced:
            raise unknown_name_error(
                f"The previous release, {short_digest(target)}, was withdrawn: name a digest from "
                "`hourglass release list`."
            )
        return announced[target]

    def _was_replaced_by_local_files(self, digest: bytes) -> bool:
        """Return True if one of this release's workflows has a later version without a release."""
        first = {version.definition.name: version.version for version in reversed(self.versions_of(digest))}
        return any(
            release_of(version.definition) is None
            and version.version > first.get(version.definition.name, version.version)
            for version in self.versions
        )


async def require_releases(chain: EvmChain, config: ChainConfig) -> EvmReleases:
    """Return a client for `chain.releases`. Raises ConfigError(CONTRACT_MISSING) if that setting is absent."""
    if (releases := await open_releases(chain, config)) is None:
        raise ConfigError(
            Reason.CONTRACT_MISSING,
            "The network file does not set `chain.releases`. `hourglass deploy releases` deploys that contract.",
        )
    return releases


async def read_history(releases: EvmReleases, creator: Address, progress: Progress) -> ReleaseHistory:
    """Read a creator's releases and versions. Raises ChainError."""
    chain = releases.chain
    announcements = await releases.announcements(creator)
    versions = []
    if announcements:
        topics = (None, [creator.rjust(WORD_BYTES, b"\0")])
        async for logged in events_since(
            chain, announcements[0].announced_at, "WorkflowRegistered", topics, progress
        ):
            event = logged.event
            if isinstance(event, WorkflowRegistered) and (version := await chain.workflow(event.workflow_id)):
                versions.append(version)
    return ReleaseHistory(creator, announcements, tuple(versions))


async def events_since(
    chain: EvmChain,
    since: ChainTime,
    name: str,
    indexed: Sequence[Sequence[bytes] | None],
    progress: Progress,
) -> AsyncIterator[LoggedEvent]:
    """Yield the state machine's events with this name from a time on. `indexed` lists each field's accepted values."""
    topics = [
        None if values is None else [f"0x{value.hex()}" for value in values]
        for values in ([chain.machine.event_topic(name)], *indexed)
    ]

    async def read(first: BlockNumber, last: BlockNumber) -> tuple[LoggedEvent, ...]:
        query = {"address": str(chain.state_machine), "fromBlock": hex(first), "toBlock": hex(last)}
        return await chain.logs(query | {"topics": topics}, partial(decoding.decode_events, chain.machine))

    first = await find_block_at_time(chain, since)
    last = (await chain.head()).number
    async for start, events in read_in_ranges(read, first, last, size=sparse_search_range_size()):
        progress.advance(start - first, last + 1 - first)
        for logged in events:
            yield logged


def short_digest(digest: bytes) -> str:
    """Return a shortened digest for display. The `hourglass release` commands accept this short form as an argument."""
    return f"0x{digest[:SHORT_DIGEST_BYTES].hex()}"


def find_removed_workflows(
    history: ReleaseHistory, names: Collection[str], label: str, *, is_label_given: bool = False
) -> list[str]:
    """Return the creator's other workflows whose latest version is a release of this project.

    A default label is only the name of a workflow, which another project may have had. The release must therefore
    also have contained one of the project's present workflows, unless the creator has named the label.

    Args:
        history: The creator's releases and versions.
        names: The project's workflows.
        label: The project's label.
        is_label_given: Whether the creator passed the label as an option.
    """
    shared = {release_of(past.definition) for past in history.versions if past.definition.name in names}
    own = {
        entry.digest
        for entry in history.announcements
        if entry.project == label and (is_label_given or entry.digest in shared)
    }
    latest = {version.definition.name: release_of(version.definition) for version in history.versions}
    return [name for name, digest in latest.items() if name not in names and digest in own]
