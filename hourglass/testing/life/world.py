"""Launches a project on a new AVS, and holds the parties of its life."""

import asyncio
from collections.abc import AsyncIterator, Coroutine, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from random import Random
from typing import Any

from hourglass.chain.config import ChainConfig, ConnectionConfig, OtherChainConfig
from hourglass.chain.endpoints.opening import connection_wrapper
from hourglass.chain.endpoints.rpc import RpcConnection
from hourglass.chain.transactions.account import Account
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.localnet.project.fixed_addresses import deploy_at_known_addresses
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.payer import Payer, ReportingSender
from hourglass.operations.progress import Progress
from hourglass.operations.project.call_names import CallNames
from hourglass.operations.schedules.account import open_schedule_account
from hourglass.project.contract_addresses import LOCAL_CHAIN
from hourglass.testing.fakes.bus import MemoryHub
from hourglass.testing.life.apis import Apis
from hourglass.testing.life.author import Author
from hourglass.testing.life.avs import Avs, deploy_avs
from hourglass.testing.life.chain.endpoints import AuthorEndpoint, NodeEndpoint
from hourglass.testing.life.chain.evm import Evm
from hourglass.testing.life.chain.ledger import Ledger
from hourglass.testing.life.chain.reads import Reads
from hourglass.testing.life.clock import Clock
from hourglass.testing.life.handlers import WatchedPerformer
from hourglass.testing.life.history import History
from hourglass.testing.life.machines import Aggregator, Machine, Operator, Site
from hourglass.testing.life.obstacles import Obstacles
from hourglass.testing.life.project import Project
from hourglass.testing.life.status import Parties, Status, open_status
from hourglass.testing.life.timeline import Timeline
from hourglass.testing.life.units import BLOCK_S
from hourglass.testing.mock_http import MockSecret, mock_egress
from hourglass.testing.story import LocalChain
from hourglass.workflow.identifiers import Address

AUTHOR_URL = "http://author.example"
NEIGHBOUR_URL = "http://neighbour.example"


@dataclass(frozen=True, slots=True)
class Setting:
    """The settings that every run of a life shares."""

    project: Project
    operators: int
    secrets: Mapping[str, str | MockSecret] | None


class StageHooks:
    """The parts of a world that Hourglass's own tests replace or follow."""

    async def deploy_avs(self, chain: DevelopmentChain, project: Project, operators: int) -> Avs:
        """Deploy the AVS that runs the project."""
        return await deploy_avs(chain, project.operator_sets, operators, project.required_stake)

    async def deploy_destinations(self, world: World) -> None:
        """Set up the destination chains of a world whose AVS has just been deployed."""

    def list_destinations(self, rpc_url: str) -> tuple[OtherChainConfig, ...]:
        """Return the `chains` setting of the party that has this endpoint of the source chain."""
        return ()

    def record_skip(self, seconds: int) -> None:
        """Record a skip that is about to begin."""


@dataclass(frozen=True, slots=True)
class Stage:
    """The resources of one run."""

    evm: Evm
    accounts: tuple[Account, ...]
    """Anvil's funded accounts. The first is the author's."""
    folder: Path
    """An empty temporary folder."""
    timeline: Timeline
    hooks: StageHooks


@dataclass(slots=True)
class World:
    """A project and its AVS. `open_world` fills in the fields that are not arguments."""

    setting: Setting
    stage: Stage
    apis: Apis
    group: asyncio.TaskGroup
    stack: AsyncExitStack
    """Holds the connections of the author and of `status`."""
    hub: MemoryHub = field(default_factory=MemoryHub)
    obstacles: Obstacles = field(default_factory=Obstacles)
    tasks: set[asyncio.Task[Any]] = field(default_factory=set)
    endpoints: dict[str, RpcConnection] = field(default_factory=dict)
    reads: Reads = field(init=False)
    clock: Clock = field(init=False)
    chain: LocalChain = field(init=False)
    avs: Avs = field(init=False)
    contracts: dict[str, Address] = field(init=False)
    """The project's contracts, by name."""
    history: History = field(init=False)
    author: Author = field(init=False)
    operators: Sequence[Operator] = field(init=False)
    aggregators: Sequence[Aggregator] = field(init=False)
    status: Status = field(init=False)

    def __post_init__(self) -> None:
        self.reads = Reads(Ledger(self.stage.evm))
        self.clock = Clock(self.reads.ledger, self.stage.hooks.record_skip)
        rpc = self.endpoints[AUTHOR_URL] = AuthorEndpoint(AUTHOR_URL, self.reads, self.clock.sleep)
        self.endpoints[NEIGHBOUR_URL] = NodeEndpoint(NEIGHBOUR_URL, self.reads)
        accounts = tuple(account.address for account in self.stage.accounts)
        self.chain = LocalChain(rpc, accounts, self.stage.timeline.add, BLOCK_S, {}, self.apis.prices)

    @property
    def machines(self) -> list[Machine]:
        """The operators' and the aggregators' machines."""
        return [*self.operators, *self.aggregators]

    def spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Run work until it ends, or the life does. An error ends the life."""
        task = self.group.create_task(work)
        self.tasks.add(task)
        task.add_done_callback(self.tasks.discard)
        return task

    def route(self, config: ConnectionConfig, _: RpcConnection) -> RpcConnection:
        """Return the endpoint that a client's settings name, in place of its HTTP connection."""
        return self.endpoints[config.rpc_url]

    @asynccontextmanager
    async def connect(self, account: Account, url: str) -> AsyncIterator[Payer]:
        """Connect an account to the network as a command does."""
        destinations = self.stage.hooks.list_destinations(url)
        network = NetworkConfig(chain=ChainConfig(**self.avs.chain_settings(url)), chains=destinations)
        async with network.connect() as chain:
            yield Payer(network, chain, ReportingSender.for_network(chain, network, account, Progress()))

    async def deploy(self) -> None:
        """Deploy the AVS and the project's contracts, and run the `prepare` of `story.py`."""
        project = self.setting.project
        chain = DevelopmentChain(AUTHOR_URL, LOCAL_CHAIN, self.stage.accounts, self.chain.rpc)
        self.avs = await self.stage.hooks.deploy_avs(chain, project, self.setting.operators)
        await self.stage.hooks.deploy_destinations(self)
        self.contracts = await deploy_at_known_addresses(project.folder, chain, self.avs.deployment)
        self.history = self.clock.history = History(
            project, self.avs.deployment, self.stage.evm, self.stage.timeline
        )
        if project.prepare is not None:
            await project.prepare(self.chain)

    async def launch(self) -> None:
        """Start the nodes, and publish the project."""
        project = self.setting.project
        history = self.history
        folder = project.mirror(self.stage.folder / "project", self.contracts)
        history.names = CallNames.of_loaded(folder, LOCAL_CHAIN)
        payer = replace(
            await self.stack.enter_async_context(self.connect(self.stage.accounts[0], AUTHOR_URL)),
            project=folder,
        )
        self.author = Author(project, folder, await open_schedule_account(payer), self.clock, history)
        self.clock.find_timers = self.author.find_timers
        self._build_machines()
        for machine in self.machines:
            machine.start()
        await self.author.launch()
        feeds = self.author.feeds
        self.chain = replace(self.chain, feeds=feeds)
        history.names = replace(
            history.names,
            contracts={**history.names.contracts, **{feed: name for name, feed in feeds.items()}},
        )
        streams = (
            phase
            for definition in project.definitions.values()
            for phase in definition.phases
            if phase.is_stream
        )
        history.stream_consumers = {
            *feeds.values(),
            *(phase.consumer.account for phase in streams if phase.consumer),
        }
        history.is_published = True
        parties = Parties(self.author, self.hub, self.operators, self.aggregators)
        self.status = await self.stack.enter_async_context(open_status(parties))

    def _build_machines(self) -> None:
        self.operators = [
            Operator(
                self._build_site(f"operator {number}"),
                identity,
                self.stage.folder / f"{number}.sqlite",
                self._open_performer,
            )
            for number, identity in enumerate(self.avs.operators, 1)
        ]
        self.aggregators = [
            Aggregator(self._build_site(f"aggregator {number}"), account)
            for number, account in enumerate(self.avs.aggregators, 1)
        ]

    def _build_site(self, name: str) -> Site:
        endpoint = NodeEndpoint(f"http://{name.replace(' ', '-')}.example", self.reads)
        self.endpoints[endpoint.url] = endpoint
        destinations = self.stage.hooks.list_destinations(endpoint.url)
        return Site(name, endpoint, self.avs.chain_settings(endpoint.url), self.hub, self.spawn, destinations)

    def _open_performer(self, release: bytes | None) -> WatchedPerformer:
        egress = mock_egress(self.setting.project.permissions, self.apis.serve, self.setting.secrets)
        workflows = self.author.published[release]
        return WatchedPerformer(workflows, egress=egress, report_wait=self.history.record_wait)


@asynccontextmanager
async def open_world(setting: Setting, stage: Stage, seed: int) -> AsyncIterator[World]:
    """Yield a world whose chain runs. Everything stops on exit."""
    async with AsyncExitStack() as stack, asyncio.TaskGroup() as group:
        world = World(setting, stage, Apis(Random(seed)), group, stack)
        connection_wrapper.set(world.route)
        world.spawn(world.clock.run())
        try:
            yield world
        finally:
            for task in list(world.tasks):
                task.cancel()
