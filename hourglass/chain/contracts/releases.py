"""Client for the `Releases` contract, in which creators announce the bundles that they want operators to install."""

from dataclasses import dataclass, field
from functools import partial
from typing import Protocol

from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.deployed_contract import DeployedContract
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.chain.encoding.view_batches import MAX_VIEWS
from hourglass.chain.endpoints.shared_reads import CoalescedReads
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, ChainTime

MAX_ANNOUNCEMENTS = 64
"""Maximum number of announcements per creator. The `Releases` contract enforces this limit and the limits below."""
MAX_PROJECT_BYTES = 64
MAX_MIRRORS = 4
MAX_MIRROR_BYTES = 256


@dataclass(frozen=True, slots=True)
class Announcement:
    """A release that its creator has announced and not withdrawn. The creator chooses every field except
    `announced_at`.
    """

    creator: Address
    project: str
    """A label that groups the releases of one project. The contract accepts only printable ASCII without spaces."""
    digest: bytes
    size: int
    """The bundle's size in bytes."""
    mirrors: tuple[str, ...]
    """URLs of the bundle, in printable ASCII. The creator can replace them later."""
    announced_at: ChainTime
    """The timestamp of the announcement's block. Announcing again after a withdrawal resets it."""


class Announcements(Protocol):
    """A source of announcements."""

    async def announcements(self, creator: Address) -> tuple[Announcement, ...]:
        """Return the creator's announcements, oldest first, without withdrawn ones. Raises ChainError.

        There are at most `MAX_ANNOUNCEMENTS`, and their digests are distinct.
        """


@dataclass(slots=True)
class EvmReleases(DeployedContract):
    """A client for the `Releases` contract. Announcements are cached, so a poll that finds no change reads one storage
    slot. Concurrent polls of different creators share one request.
    """

    contract: Contract = field(default_factory=partial(load_contract, "Releases"))
    _latest: dict[Address, tuple[bytes, tuple[Announcement, ...]]] = field(default_factory=dict, init=False)
    """The revision and announcements of each creator that was polled."""
    _revision_reads: CoalescedReads[None, dict[Address, bytes | None]] = field(
        default_factory=CoalescedReads, init=False
    )

    async def announcements(self, creator: Address) -> tuple[Announcement, ...]:
        """Return the creator's announcements, oldest first, without withdrawn ones. Raises ChainError."""
        cached = self._latest.get(creator)
        if cached is not None and cached[0] == await self._read_revision(creator):
            return cached[1]
        revision, rows = await self.read("announcementsOf", str(creator))
        announcements = tuple(
            Announcement(creator, project, bytes(digest), size, tuple(mirrors), ChainTime(announced_at))
            for digest, size, announced_at, project, mirrors in rows
        )
        self._latest[creator] = revision, announcements
        return announcements

    async def _read_revision(self, creator: Address) -> bytes:
        revisions = (
            await self._revision_reads.read(None, self._read_all_revisions) if len(self._latest) > 1 else {}
        )
        return revisions.get(creator) or bytes(await self.read_one("revisionOf", str(creator)))

    async def _read_all_revisions(self) -> dict[Address, bytes | None]:
        """Return the polled creators' revisions, or none if the endpoint refuses to batch them."""
        creators = list(self._latest)
        calls = [
            (self.address, self.contract.encode_call("revisionOf", str(creator))) for creator in creators
        ]
        words: list[bytes | None] = []
        try:
            for first in range(0, len(calls), MAX_VIEWS):
                words += await self.chain.call_views(calls[first : first + MAX_VIEWS])
        except ChainError as error:
            if not isinstance(error, RevertedError) and error.reason is not Reason.ENDPOINT_REFUSED:
                raise
            return {}
        return dict(zip(creators, words, strict=True))

    def announce(self, project: str, digest: bytes, size: int, mirrors: tuple[str, ...] = ()) -> CallContract:
        """Build the call that announces a release of the sender."""
        return self.build_call("announce", project, digest, size, list(mirrors))

    def set_mirrors(self, digest: bytes, mirrors: tuple[str, ...]) -> CallContract:
        """Build the call that replaces an announcement's mirrors and keeps its time."""
        return self.build_call("setMirrors", digest, list(mirrors))

    def withdraw(self, digest: bytes) -> CallContract:
        """Build the call that withdraws an announcement of the sender."""
        return self.build_call("withdraw", digest)


async def open_releases(chain: EvmChain, config: ChainConfig) -> EvmReleases | None:
    """Return a client for `chain.releases`, or None if that setting is absent.

    Raises ChainError(CONTRACT_MISSING) if the address is not a `Releases` contract.
    """
    if config.releases is None:
        return None
    address = Address.parse(config.releases)
    try:
        await chain.view(load_contract("Releases"), address, "MAX_ANNOUNCEMENTS")
    except RevertedError as error:
        detail = f"`chain.releases`: {address} on chain {chain.chain_id} is not a Releases contract."
        raise ChainError(Reason.CONTRACT_MISSING, detail) from error
    return EvmReleases(chain, address)
