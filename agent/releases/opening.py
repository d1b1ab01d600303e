"""Opens the releases in an agent's configuration."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import TYPE_CHECKING

import structlog

from agent.config import AgentConfig
from agent.releases.port import Releases
from agent.sandbox.confinement import protected_paths
from agent.sandbox.quota import CHAIN_READ_SLOTS
from agent.sandbox.shared_slots import SharedSlots
from hourglass.bus.port import BundleStore
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.releases import open_releases
from hourglass.chain.endpoints.shared_reads import CoalescedReads
from hourglass.chain.port import Block
from hourglass.project.contract_addresses import CHAIN
from hourglass.releases.sandbox_waiver import SandboxWaiver

if TYPE_CHECKING:
    from agent.releases.manager import ChangedSettings


log = structlog.get_logger(__name__)


@asynccontextmanager
async def follow_releases(
    config: AgentConfig,
    chain: EvmChain,
    store: BundleStore,
    settings_file: Path | None = None,
    changed_settings: ChangedSettings = lambda: None,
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
    from agent.releases.jobs import Sources
    from agent.releases.manager import ReleaseManager
    from agent.releases.runtime import ConfinedRuntimes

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
