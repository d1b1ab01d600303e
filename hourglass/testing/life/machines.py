"""The operators' and aggregators' machines. Each runs a production node with the settings of `hourglass avs join`."""

import asyncio
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import structlog

from agent import node as agent_node
from agent.conditions.remote_deliveries import WatchedChains
from agent.handlers import Handlers
from agent.journal.sqlite import Journal
from agent.node_io import Connections
from agent.performers.port import Performer
from agent.signer.signer import OperatorKeys, Signer
from aggregator import node as aggregator_node
from aggregator.extensions.opening import open_contracts, open_destination_chains
from hourglass.bls.signatures import LocalBlsSigner, default_backend
from hourglass.chain.client import EvmChain
from hourglass.chain.config import OtherChainConfig
from hourglass.chain.contracts.initiators import EvmInitiators
from hourglass.chain.transactions.account import Account
from hourglass.errors import BusError, ChainError
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.schedules.contracts.client import open_schedules
from hourglass.testing.fakes.bus import Link, MemoryBus, MemoryHub
from hourglass.testing.life.avs import OperatorIdentity
from hourglass.testing.life.chain.endpoints import NodeEndpoint
from hourglass.testing.life.handlers import InstalledReleases
from hourglass.testing.memory_settings import agent_settings, aggregator_settings
from hourglass.workflow.identifiers import Address

BUS_DELAY_S = 0.02, 0.06
RESTART_S = 5
"""The time after which a service manager starts a node again that could not reach the chain or the bus."""


@dataclass(frozen=True, slots=True)
class Site:
    """The resources of a machine, whichever node it runs."""

    name: str
    endpoint: NodeEndpoint
    chain_settings: dict[str, Any]
    hub: MemoryHub
    spawn: Callable[[Coroutine[Any, Any, None]], asyncio.Task[None]]
    destinations: tuple[OtherChainConfig, ...] = ()


class Machine(ABC):
    """A machine that can be switched off, and keeps its disk meanwhile."""

    def __init__(self, site: Site) -> None:
        self.site = site
        self._task: asyncio.Task[None] | None = None

    @property
    def is_running(self) -> bool:
        """True while the machine is on."""
        return self._task is not None

    def start(self) -> None:
        """Switch the machine on."""
        self._task = self._task or self.site.spawn(self._keep_running())

    async def stop(self) -> None:
        """Cut the machine's power."""
        task = self._task
        self._task = None
        if task is not None:
            task.cancel()
            await asyncio.wait([task])

    async def _keep_running(self) -> None:
        structlog.contextvars.bind_contextvars(node=self.site.name)
        while True:
            try:
                await self._run(MemoryBus(self.site.hub, link=Link(delay_s=BUS_DELAY_S)))
            except ChainError, BusError:
                await asyncio.sleep(RESTART_S)

    @abstractmethod
    async def _run(self, bus: MemoryBus) -> None:
        """Run the node until it is cancelled."""


class Operator(Machine):
    """An operator's agent, with a journal on disk."""

    def __init__(
        self,
        site: Site,
        identity: OperatorIdentity,
        journal: Path,
        open_performer: Callable[[bytes | None], Performer],
    ) -> None:
        super().__init__(site)
        self.address = identity.account.address
        signers = {
            operator_set: LocalBlsSigner(key, default_backend())
            for operator_set, key in identity.keys.items()
        }
        self._keys = OperatorKeys(self.address, signers)
        self._config = agent_settings(site.chain_settings, identity.keys, operator=str(self.address))
        self.node: agent_node.AgentNode | None = None
        """The node, once it is ready."""
        self._journal = journal
        self._open_performer = open_performer

    async def _run(self, bus: MemoryBus) -> None:
        config = self._config
        releases = InstalledReleases(self._open_performer)
        async with EvmChain.connect(config.chain, votes_on_head=True) as chain:
            deliveries = await open_deliveries(chain, config.chain)
            initiators = EvmInitiators(chain, deliveries, await open_schedules(chain, config.chain))
            handlers = Handlers(self._open_performer(None), config.handler_timeout_s, releases=releases)
            with Journal.open(self._journal) as journal:
                signer = Signer(journal, self._keys, time.time)
                connections = Connections(
                    chain, bus, signer, handlers, None, WatchedChains(deliveries), initiators
                )
                try:
                    await agent_node.run(config, connections, self._record_node)
                finally:
                    self.node = None

    def _record_node(self, node: agent_node.AgentNode) -> None:
        self.node = node


class Aggregator(Machine):
    """An aggregator with all extensions. Nobody reads its console, so that is off."""

    def __init__(self, site: Site, account: Account) -> None:
        super().__init__(site)
        self.account = account
        self.node: aggregator_node.AggregatorNode | None = None
        """The node, once it is ready."""
        self._config = aggregator_settings(site.chain_settings, console=None, chains=site.destinations)

    @property
    def address(self) -> Address:
        """The address of the account with which the node sends."""
        return self.account.address

    async def _run(self, bus: MemoryBus) -> None:
        try:
            async with (
                EvmChain.connect(self._config.chain) as chain,
                open_destination_chains(self._config, self.account) as destinations,
            ):
                contracts, extensions = await open_contracts(self._config, chain, destinations)
                await aggregator_node.run(
                    self._config,
                    chain,
                    bus,
                    self.account,
                    self._record_node,
                    contracts,
                    extensions=extensions,
                )
        finally:
            self.node = None

    def _record_node(self, node: aggregator_node.AggregatorNode) -> None:
        self.node = node
