"""The interface through which the rest of the agent reaches released code."""

from collections.abc import Mapping
from typing import NamedTuple, Protocol

from agent.other_chains import OtherChains
from agent.performers.port import Performer
from hourglass.chain.port import Chain
from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.secrets.known import KnownSecrets
from hourglass.workflow.identifiers import Address
from messages.releases import ReleaseState


class ReleaseId(NamedTuple):
    """Identifies a release by its creator's address and its digest, both taken from the on-chain workflow."""

    creator: Address
    digest: bytes


class Releases(Protocol):
    """The releases of the creators that an operator accepts."""

    def performer(self, release: ReleaseId) -> Performer:
        """Return the performer that runs the release.

        If the release may not run, HandlerError is raised either here or when the performer is called.
        """
        ...

    async def chain(self, creator: Address) -> Chain | None:
        """Return the creator's separate chain connection, or None if there is none. Raises ChainError."""
        ...

    def other_chains(self, creator: Address) -> OtherChains:
        """Return the creator's connections to the operator's other chains."""
        ...

    def max_calls(self, creator: Address) -> int | None:
        """Return the creator's limit on concurrent calls, or None if the creator is not accepted."""
        ...

    def known_secrets(self, creator: Address) -> KnownSecrets:
        """Return the secrets that the creator's code may have seen.

        Check the code's output only for these secrets. Checking for other secrets would tell the code whether it had
        guessed one.
        """
        ...

    def require_loaded(self, release: ReleaseId, definition_hash: bytes) -> None:
        """Raise HandlerError unless the release is accepted now, has loaded, and compiled to the definition."""
        ...

    def states(self) -> Mapping[Address, Mapping[bytes, ReleaseState]]:
        """Return the states of each accepted creator's announced releases, latest first."""
        ...

    def process_counts(self) -> Mapping[Address, int]:
        """Return the number of running processes for each accepted creator."""
        ...

    def bus_metadata(self) -> dict[str, str]:
        """Return the consumer metadata for the releases. It is read for every batch of messages, so it is cached."""
        ...


class NoReleases:
    """The `Releases` of an agent that accepts no creator."""

    def performer(self, release: ReleaseId) -> Performer:
        """Raise HandlerError(CREATOR_NOT_ACCEPTED)."""
        raise HandlerError(Reason.CREATOR_NOT_ACCEPTED, f"The creator is {release.creator}.")

    async def chain(self, creator: Address) -> Chain | None:
        """Return no connection."""
        return None

    def other_chains(self, creator: Address) -> OtherChains:
        """Return no chains."""
        return {}

    def max_calls(self, creator: Address) -> int | None:
        """Return None, because no creator is accepted."""
        return None

    def known_secrets(self, creator: Address) -> KnownSecrets:
        """Return no secrets."""
        return KnownSecrets()

    def require_loaded(self, release: ReleaseId, definition_hash: bytes) -> None:
        """Raise HandlerError(CREATOR_NOT_ACCEPTED)."""
        self.performer(release)

    def states(self) -> Mapping[Address, Mapping[bytes, ReleaseState]]:
        """Return no states."""
        return {}

    def process_counts(self) -> Mapping[Address, int]:
        """Return no counts."""
        return {}

    def bus_metadata(self) -> dict[str, str]:
        """Return no metadata."""
        return {}
