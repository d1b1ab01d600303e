"""The interface through which the rest of the agent reaches released code."""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple, TypedDict

from agent.performers.port import Performer
from agent.reading.other_chains import OtherChains
from agent.sandbox.quota import Quota
from hourglass.chain.contracts.releases import Announcement
from hourglass.chain.port import Chain
from hourglass.errors import HandlerError, HourglassError
from hourglass.reasons import Reason
from hourglass.secrets.known import KnownSecrets
from hourglass.workflow.identifiers import Address, OperatorSetId, ReleaseId
from messages.releases import ReleaseState


@dataclass(frozen=True, slots=True)
class ReleaseReport:
    """An operator's view of an announced release."""

    announcement: Announcement
    state: ReleaseState
    previous: Announcement | None
    """The earlier release with which a review compares this release."""
    decision: str
    """The decision that the agent last logged, as in `ReleaseRecord.decision`."""
    decided_at: int


class CreatorSummary(NamedTuple):
    """A creator's name and resources, for metrics."""

    project: str
    """The project of the creator's latest release, or an empty string if there is none."""
    workers: Quota
    host: Quota
    process_count: int


class Releases:
    """The releases of the creators that an operator accepts.

    This class accepts no creator. `ReleaseManager` overrides every method.
    """

    def performer(self, release: ReleaseId) -> Performer:
        """Return the performer that runs the release.

        If the release may not run, HandlerError is raised either here or when the performer is called.
        """
        raise HandlerError(Reason.CREATOR_NOT_ACCEPTED, f"The creator is {release.creator}.")

    async def chain(self, creator: Address) -> Chain | None:
        """Return the creator's separate chain connection, or None if there is none. Raises ChainError."""
        return None

    def other_chains(self, creator: Address) -> OtherChains:
        """Return the creator's connections to the operator's other chains."""
        return {}

    def max_calls(self, creator: Address) -> int | None:
        """Return the creator's limit on concurrent calls, or None if the creator is not accepted."""
        return None

    def known_secrets(self, creator: Address) -> KnownSecrets:
        """Return the secrets that the creator's code may have seen.

        Check the code's output only for these secrets. Checking for other secrets would tell the code whether it had
        guessed one.
        """
        return KnownSecrets()

    def require_loaded(self, release: ReleaseId, definition_hash: bytes) -> None:
        """Raise HandlerError unless the release is accepted now, has loaded, and compiled to the definition."""
        self.performer(release)

    def is_barred(self, creator: Address, operator_set: OperatorSetId) -> bool:
        """Return True if the operator accepts the creator only in other operator sets."""
        return False

    def warnings(self) -> list[HourglassError]:
        """Return a warning while the settings file has changes that the agent cannot apply."""
        return []

    def reports(self) -> list[ReleaseReport]:
        """Return a report on each announced release. Each creator's latest release comes first."""
        return []

    def bundle_file(self, release: ReleaseId) -> Path | None:
        """Return the path of an announced release's bundle, or None if the agent does not have the bundle."""
        return None

    def summaries(self) -> Mapping[Address, CreatorSummary]:
        """Return the name and resources of each accepted creator."""
        return {}

    def bus_metadata(self) -> dict[str, str]:
        """Return the consumer metadata for the releases. It is read for every batch of messages, so it is cached."""
        return {}


class ReleaseRow(TypedDict):
    """The state of one announced release on this agent."""

    creator: str
    project: str
    digest: str
    announced_at: int
    state: str
    """`announced`, `waiting_for_delay`, `waiting_for_approval`, `rejected`, `installing`, `missing_secret`,
    `missing_endpoint`, `failed` or `ready`.
    """
    detail: str
    """The missing secrets or chains, a failure's reason code and cause, or why no baseline applies."""
    until: int | None
    """The Unix time at which the delay ends, while the release waits for it."""
    compared_with: str | None
    """The digest of the project's previous accepted release, with which `hourglass agent review` compares."""
    decision: str | None
    """`approved_by_command`, `rejected_by_command`, `accepted_automatically`, or the release's value in `decisions`
    followed by `_in_settings`.
    """
    decided_at: int | None
    """The Unix time at which the agent applied the decision."""


def release_row(report: ReleaseReport) -> ReleaseRow:
    """Return the row that the agent's status and its commands show."""
    return {
        "creator": str(report.announcement.creator),
        "project": report.announcement.project,
        "digest": f"0x{report.announcement.digest.hex()}",
        "announced_at": report.announcement.announced_at,
        "state": report.state.status.value,
        "detail": report.state.detail,
        "until": report.state.until,
        "compared_with": None if report.previous is None else f"0x{report.previous.digest.hex()}",
        "decision": report.decision or None,
        "decided_at": report.decided_at if report.decision else None,
    }
