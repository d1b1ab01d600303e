"""Opens the releases in an agent's configuration, and decides whether a local agent may run them unconfined."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

import structlog

from agent.config import AgentConfig
from agent.performers.probe import find_missing_sandbox
from agent.releases.port import Releases
from agent.sandbox.confinement import protected_paths
from agent.sandbox.quota import CHAIN_READ_SLOTS, SharedSlots
from hourglass.bus.port import BundleStore
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.releases import open_releases
from hourglass.chain.endpoints.shared_reads import CoalescedReads
from hourglass.chain.port import Block
from hourglass.project.contract_addresses import CHAIN
from hourglass.releases.sandbox_waiver import SandboxWaiver, find_waiver

if TYPE_CHECKING:
    from agent.releases.manager import ChangedSettings


LOOPBACK_HOSTS = frozenset({"127.0.0.1", "::1", "localhost"})


log = structlog.get_logger(__name__)


async def find_local_waiver(config: AgentConfig) -> SandboxWaiver | None:
    """Return the user's waiver if the agent follows a local chain on this machine, and the machine has no sandbox.

    No setting or option grants this. An agent signs only for the chain ID in its settings, so an agent that qualifies
    cannot serve a public network. See `hourglass.releases.sandbox_waiver` for the releases that it then runs.

    An agent calls this once, before any release runs, so a sandbox that fails later never causes a fallback.
    """
    if config.releases is None:
        return None
    urls = config.chain.rpc_url, *config.chain.fallback_rpc_urls
    if any(urlsplit(url).hostname not in LOOPBACK_HOSTS for url in urls):
        return None
    waiver = find_waiver(config.chain.chain_id)
    return waiver if waiver is not None and await find_missing_sandbox() else None


@asynccontextmanager
async def follow_releases(
    config: AgentConfig,
    chain: EvmChain,
    store: BundleStore,
    settings_file: Path | None = None,
    changed_settings: "ChangedSettings" = lambda: None,
    waiver: SandboxWaiver | None = None,
) -> AsyncIterator[Releases]:
    """Follow the accepted creators for the duration of the context. `waiver` comes from `find_local_waiver`.

    Raises:
        ConfigError: The directory or a creator's settings cannot be used.
        ChainError: `chain.releases` is not a `Releases` contract.
    """
    if config.releases is None or (contract := await open_releases(chain, config.chain)) is None:
        yield Releases()
        return
    # Only an agent that follows releases needs the installer and its libraries.
    from agent.releases.manager import ReleaseManager
    from agent.releases.runtime import ConfinedRuntimes
    from agent.releases.state import Sources

    if waiver is not None:
        log.warning("this local agent has no sandbox, and runs its user's own releases unconfined")

    heads = CoalescedReads[None, Block]()

    async def head_time() -> int:
        # All creators are polled at the same moment.
        return (await heads.read(None, chain.head)).timestamp

    runtime = ConfinedRuntimes(
        store=store,
        environment={CHAIN: str(config.chain.chain_id)},
        # `releases` can change while the agent runs, so each start adds the paths that it names at that time.
        protected=protected_paths(config.model_copy(update={"releases": None}), settings_file),
        chain_slots=SharedSlots(CHAIN_READ_SLOTS),
        chain=config.chain,
        other_chains=config.chains,
        waiver=waiver,
    )
    sources = Sources(
        contract,
        head_time,
        runtime,
        chain,
        config.chains,
        config.chain.confirmations,
        config.chain.poll_interval_s,
    )
    async with ReleaseManager.open(config.releases, sources, changed_settings) as manager:
        yield manager
