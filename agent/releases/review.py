"""Reads an operator's releases from the chain and the releases directory, whether or not the agent is running."""

from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass

from agent.config import AgentConfig
from agent.egress.egress import Egress
from agent.egress.gateway import Gateway
from agent.releases import policy
from agent.releases.acceptance import Acceptance
from agent.releases.config import CreatorConfig, ReleasesConfig
from agent.releases.folder import CreatorFolder
from agent.releases.port import ReleaseReport
from hourglass.bus.nats import NatsBus
from hourglass.bus.nats_store import NatsStore
from hourglass.bus.port import BundleStore
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.releases import Announcement, open_releases
from hourglass.errors import BusError
from hourglass.releases.bundle import Bundle, open_bundle
from hourglass.releases.manifest import Manifest
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address


@dataclass(frozen=True, slots=True)
class KnownRelease(ReleaseReport):
    """An announced release of an accepted creator.

    Its state combines the settings, the operator's approval or rejection, and the outcome that the agent last recorded.
    """

    creator: CreatorConfig
    folder: CreatorFolder
    secret_problems: dict[str, str]
    """Explains why any of the release's declared secrets cannot be used.

    Empty until the agent has downloaded the release's bundle.
    """
    missing_chains: tuple[int, ...] = ()
    """The declared chains for which the operator has no endpoint. Empty until the agent has downloaded the bundle."""


def releases_setting(config: AgentConfig) -> ReleasesConfig:
    """Return the `releases` setting. Raises ConfigError if there is none."""
    if config.releases is None:
        raise invalid_config_error(
            "The settings have no `releases`. See the manual's page operators/releases."
        )
    return config.releases


async def read_releases(config: AgentConfig, chain: EvmChain) -> list[KnownRelease]:
    """Return the releases of all creators that the operator accepts. Raises ChainError or ConfigError.

    Each creator's releases are listed oldest first.
    """
    setting = releases_setting(config)
    contract = await open_releases(chain, config.chain)
    assert contract is not None, "AgentConfig requires chain.releases together with releases"
    now = (await chain.head()).timestamp
    known = []
    for creator in setting.creators:
        folder = CreatorFolder(setting.directory, Address.parse(creator.address))
        announcements = await contract.announcements(folder.creator)
        async with Gateway(creator.egress) as gateway:
            known += _evaluate(announcements, creator, folder, gateway, now, config.chain_ids)
    return known


def _evaluate(
    announcements: Sequence[Announcement],
    creator: CreatorConfig,
    folder: CreatorFolder,
    gateway: Gateway,
    now: int,
    chain_ids: frozenset[int],
) -> list[KnownRelease]:
    records = folder.read_records()
    known = []
    for announcement in announcements:
        digest = announcement.digest
        records[digest] = policy.observe(records.get(digest), announcement.announced_at)
    commands = {
        digest: folder.read_decision(digest, record.is_rejected) for digest, record in records.items()
    }
    acceptance = Acceptance(creator.delay_s, creator.listings, records, commands)
    announced = {announcement.digest: announcement for announcement in announcements}
    previous = acceptance.previous_releases({digest: entry.project for digest, entry in announced.items()})
    for digest, announcement in announced.items():
        record = records[digest]
        hold = acceptance.hold(digest, now)
        problems = Egress(record.hosts, record.secrets or (), gateway).secret_problems()
        missing = policy.missing_chains(record, chain_ids)
        state = hold or policy.accepted_state(record, problems, is_installing=False, missing_chains=missing)
        known.append(
            KnownRelease(
                announcement,
                state,
                announced[previous[digest]] if digest in previous else None,
                record.decision,
                record.decided_at,
                creator,
                folder,
                problems,
                missing,
            )
        )
    return known


def new_permissions(old: Bundle | None, new: Bundle) -> list[str]:
    """Return the hosts, secrets, chains and dependencies that `new` adds. A dependency with other hashes is new."""
    asked = new.manifest
    granted = Manifest(asked.workflows) if old is None else old.manifest
    return [
        *(f"host {host}" for host in asked.hosts if host not in granted.hosts),
        *(f"secret {name}" for name in asked.secrets if name not in granted.secrets),
        *(f"chain {chain_id}" for chain_id in asked.chains if chain_id not in granted.chains),
        *(f"dependency {locked}" for locked in asked.dependencies if locked not in granted.dependencies),
    ]


class Bundles:
    """Provides release bundles from the agent's folder, or by download if they are not there. Nothing is saved or
    executed.
    """

    def __init__(self, config: AgentConfig, stack: AsyncExitStack) -> None:
        self._config = config
        self._stack = stack
        self._store: BundleStore | None = None
        self._has_connected = False

    @classmethod
    @asynccontextmanager
    async def open(cls, config: AgentConfig) -> AsyncIterator[Bundles]:
        """Yield a reader, which connects to the bus on its first download."""
        async with AsyncExitStack() as stack:
            yield cls(config, stack)

    async def get(self, release: KnownRelease, announcement: Announcement) -> Bundle:
        """Return a bundle of the release's creator. Raises RefusedError or ReleaseError."""
        if (bundle := release.folder.read_bundle(announcement.digest)) is not None:
            return bundle
        if not self._has_connected:
            self._has_connected = True
            with suppress(BusError):  # mirrors work without the bus
                self._store = NatsStore(
                    await self._stack.enter_async_context(NatsBus.connect(self._config.bus))
                )
        from agent.releases.installer import Downloader  # An agent without releases does not load it.

        archive = await Downloader(release.creator, self._store).download(announcement)
        return open_bundle(archive, announcement.digest)
