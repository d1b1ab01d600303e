"""Connects one creator's releases to the sandbox, the operator's HTTP policy and the bundle store."""

import sys
import zlib
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path

from agent.egress.egress import Egress
from agent.host.client import Host, SharedHistories
from agent.host.messages import HostSettings
from agent.performers.python import PythonPerformer
from agent.releases.config import CreatorConfig
from agent.releases.installer import Downloader, Installation
from agent.releases.loading import load_release
from agent.sandbox.confinement import Confinement, protected_paths
from agent.sandbox.quota import Quota
from agent.sandbox.shared_slots import SharedSlots
from hourglass import __version__
from hourglass.bus.port import BundleStore
from hourglass.chain.config import ConnectionConfig
from hourglass.chain.contracts.releases import MAX_ANNOUNCEMENTS
from hourglass.common.bounded_cache import BoundedCache
from hourglass.releases.sandbox_waiver import SandboxWaiver
from hourglass.runtime.cpu_budget import CpuBudget
from hourglass.secrets.known import KnownSecrets
from hourglass.secrets.settings import secrets_in_environment

Names = tuple[str, ...]


class ConfinedRuntime(Downloader):
    """Starts one creator's releases. They share one resource quota, one host process and one CPU account.

    Args:
        config: The creator's settings.
        store: The bus's bundle store.
        environment: Public variables for every release. The agent's `environment` is only for its local workflows.
        protected: The agent's keys and other files that no release may be able to read.
        chain_slots: The pool that the chain reads of all creators share.
        histories: The histories of the creator's secrets, which outlive a change of settings.
        chain: The endpoints of the creator's RPC connection.
        other_chains: The endpoints of the other chains that releases may declare.
        waiver: The result of `find_local_waiver`.

    Attributes:
        host: Performs the creator's network requests.
        quota: The limits that the creator's confined processes share.
        known_secrets: The secrets that the creator's code may have seen.
        fingerprint: A checksum of the software and settings that decide whether a release loads.
    """

    def __init__(
        self,
        config: CreatorConfig,
        store: BundleStore,
        environment: Mapping[str, str],
        protected: tuple[Path, ...],
        chain_slots: SharedSlots,
        histories: SharedHistories | None = None,
        chain: ConnectionConfig | None = None,
        other_chains: tuple[ConnectionConfig, ...] = (),
        waiver: SandboxWaiver | None = None,
    ) -> None:
        self._waiver = waiver
        self._environment = {**environment, **config.environment}
        loads_with = sys.version, __version__, sorted(self._environment.items()), config.limits.model_dump()
        self.fingerprint = f"{zlib.crc32(repr(loads_with).encode()):08x}"
        self._protected = (*protected, *protected_paths(config))
        account = CpuBudget(config.egress.cpu_share)
        self.quota = Quota(config.limits, event_loop=account, chain_slots=chain_slots)
        self.known_secrets = KnownSecrets(account)
        for name, secrets in secrets_in_environment(config.environment).items():
            self.known_secrets.register(f"environment.{name}", secrets)
        settings = HostSettings(
            egress=config.egress,
            private_mirrors=config.private_mirrors,
            chain=chain,
            archive=None if chain is None else chain.archive,
            other_chains=other_chains,
            chain_reads_per_second=config.limits.chain_reads_per_second,
        )
        self.host = Host(settings, config.address, self.quota, self.known_secrets, histories)
        super().__init__(config, store, self.host)
        self._egresses: BoundedCache[tuple[Names, Names], Egress] = BoundedCache(MAX_ANNOUNCEMENTS)

    def missing_secrets(self, hosts: Names, secrets: Names) -> Names:
        """Return the declared secrets that the operator does not supply for these hosts."""
        if (hosts, secrets) not in self._egresses:
            self._egresses.put_most_recent((hosts, secrets), Egress(hosts, secrets, self.host))
        return self._egresses[hosts, secrets].missing_secrets()

    @asynccontextmanager
    async def start(
        self, installation: Installation, protected: tuple[Path, ...]
    ) -> AsyncIterator[PythonPerformer]:
        """Load the release in the sandbox, with the permissions in its manifest. Raises ConfigError.

        `protected` adds the paths in the current `releases` setting, which include other creators' secrets.
        """
        manifest = installation.manifest
        async with load_release(
            installation.digest,
            manifest,
            installation.code,
            installation.packages,
            self._environment,
            self.quota,
            protected=(*self._protected, *protected),
            egress=Egress(manifest.hosts, manifest.secrets, self.host),
            waiver=self._waiver,
        ) as code:
            if code.has_stream:
                # The first tick cannot wait for the host that reads how its execution was started.
                self.host.prepare()
            yield code

    def confinement(self, protected: tuple[Path, ...]) -> Confinement:
        """Return a sandbox with the creator's quota, for work on the creator's files."""
        return Confinement(quota=self.quota, protected=(*self._protected, *protected))

    async def close(self) -> None:
        """Stop the host."""
        await self.host.aclose()


class ConfinedRuntimes:
    """A factory that creates a new `ConfinedRuntime` whenever a creator's settings change."""

    def __init__(
        self,
        store: BundleStore,
        environment: Mapping[str, str],
        protected: tuple[Path, ...],
        chain_slots: SharedSlots,
        chain: ConnectionConfig | None = None,
        other_chains: tuple[ConnectionConfig, ...] = (),
        waiver: SandboxWaiver | None = None,
    ) -> None:
        self._chain = chain
        self._other_chains = other_chains
        self._waiver = waiver
        self._shared = store, environment, protected, chain_slots
        self._histories: dict[str, SharedHistories] = {}

    def __call__(self, config: CreatorConfig) -> ConfinedRuntime:
        """Create a runtime for the creator. It also redacts the secrets from the creator's earlier settings. Raises
        ConfigError.
        """
        histories = self._histories.setdefault(config.address.lower(), SharedHistories())
        return ConfinedRuntime(
            config, *self._shared, histories, self._chain, self._other_chains, self._waiver
        )
