"""A whole network on this machine: NATS, anvil, the contracts, and each node as its own process.

`hourglass dev`, the demo, the benchmarks and the end-to-end tests use it. All files are in a temporary folder. Leaving
the context ends every process and removes the folder.
"""

import asyncio
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Literal

from hourglass.avs.direct.mailbox import TaskTerms
from hourglass.avs.membership.joined_settings import joined_agent_chain
from hourglass.chain.config import OtherChainConfig, WatchedChainConfig
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.quorum_limits import DEFAULT_TABLE_AGE_S, default_min_stake
from hourglass.chain.reading.view_calls import ContractCalls
from hourglass.chain.transactions.account import Account
from hourglass.localnet.anvil import DEFAULT_CHAIN_ID, Anvil
from hourglass.localnet.deployment import (
    LOCAL_FEES,
    Deployment,
    DeploymentScript,
    OperatorSetRef,
    deploy_local,
    local_operator_set_id,
)
from hourglass.localnet.development_chain import follow_clock, keep_mining
from hourglass.localnet.forked_chain import Upstream
from hourglass.localnet.forked_nodes import preload
from hourglass.localnet.handler_access import HandlerAccess
from hourglass.localnet.nats_server import CLI_BUS_USER, NatsServer, authorize_nodes, bus_settings, free_port
from hourglass.localnet.node_files import NodeFolder, OperatorSecrets, new_account
from hourglass.localnet.node_processes import NodeProcess
from hourglass.localnet.task_mailbox import deploy_mailbox
from hourglass.project.contract_addresses import PROJECT, project_folder
from hourglass.runtime.open_files import raise_open_file_limit
from hourglass.workflow.identifiers import Address, ChainId, OperatorSetId
from messages.subjects import agent_consumer_name, aggregator_consumer_name

POLL_INTERVAL_S = 0.05
RELEASES_POLL_INTERVAL_S = 0.5
DEFAULT_OPERATOR_SETS: tuple[OperatorSetRef, ...] = (1,)
THRESHOLD = 6_667
"""The share of stake that must sign a cross-chain report: two thirds, in basis points."""


@dataclass(frozen=True, slots=True)
class SecondChain:
    """A local destination chain and the contracts that carry cross-chain reports to it."""

    anvil: Anvil
    reports: Address
    deliveries: Address
    guard: Address | None = None

    def settings(self) -> dict[str, Any]:
        """Return the `chains` entry with which aggregators and CLI commands connect to the destination chain."""
        config = OtherChainConfig(
            chain_id=self.anvil.chain_id,
            rpc_url=self.anvil.rpc_url,
            deliveries=str(self.deliveries),
            guard=str(self.guard) if self.guard else None,
            # Local ether is worth nothing.
            budget_ether_per_day=100.0,
        )
        return config.model_dump(mode="json", exclude_defaults=True)

    def agent_settings(self) -> dict[str, Any]:
        """Return the agents' `chains` setting for the destination chain. Agents send no transactions there, so the
        setting has no gas budget.
        """
        config = self.settings()
        return {name: value for name, value in config.items() if name in WatchedChainConfig.model_fields}


@asynccontextmanager
async def start_destination_chain(
    first: Anvil, deployment: Deployment, operator_set: OperatorSetRef, is_ecdsa: bool
) -> AsyncIterator[SecondChain]:
    """Start a destination chain from a copy of the source chain's state, and deploy the cross-chain contracts.

    Copied contracts have the same address on both chains. The destination chain accepts reports signed by
    `operator_set`. On real networks, EigenLayer transports the operator tables.
    """
    script = await DeploymentScript.for_account(first, deployment.admin)
    reports = script.deploy("Reports", str(deployment.state_machine), str(deployment.deliveries))
    await script.run()
    async with Anvil.start(chain_id=first.chain_id + 1) as anvil:
        await anvil.copy_from(first)
        avs, number = deployment.operator_set_id(operator_set)
        verifier = deployment.ecdsa_table if is_ecdsa else deployment.operator_table
        verifier_arguments = str(verifier), is_ecdsa, (str(avs), number), THRESHOLD
        script = await DeploymentScript.for_account(anvil, deployment.admin)
        limits = await _default_min_stake(anvil, verifier, (avs, number)), DEFAULT_TABLE_AGE_S
        deliveries = script.deploy(
            "GuardedRemoteDeliveries",
            first.chain_id,
            str(reports),
            *verifier_arguments,
            limits,
            deployment.guard,
        )
        await script.run()
        yield SecondChain(anvil, reports, deliveries, deployment.guard)


async def _default_min_stake(anvil: Anvil, verifier: Address, operator_set: tuple[Address, int]) -> int:
    table = load_contract("OperatorTable")
    calls = ContractCalls(anvil.rpc, ChainId(anvil.chain_id), verifier, table)
    (timestamp,) = await calls.read("latestReferenceTimestamp", operator_set)
    (totals,) = await calls.read("getTotalStakeWeights", operator_set, timestamp)
    return default_min_stake(totals[0])


@dataclass(frozen=True, slots=True)
class OperatorPlan:
    """One operator of a local network."""

    name: str
    weight: int | Mapping[OperatorSetRef, int]
    """The operator's stake: one weight for all operator sets, or a weight per operator set."""
    workflows: tuple[str, ...]
    access: HandlerAccess = field(default_factory=HandlerAccess, kw_only=True)
    """The secrets and mock servers for `ctx.http`."""
    environment: Mapping[str, str] = field(default_factory=dict)
    """The handlers' environment."""
    performer: Mapping[str, Any] | None = None
    """The gRPC performer, as in the agent's settings."""
    releases: Mapping[str, Any] | None = None
    """The agent's `releases` setting. An empty mapping accepts the releases of the network's user without a delay.

    Missing keys get defaults. `directory` is one of the operator's folders. `creators` has one entry with no delay. A
    creator's `address` is that of the network's user.
    """

    def stakes(self, operator_sets: Sequence[OperatorSetRef]) -> dict[OperatorSetRef, int]:
        """The stake by operator set."""
        weights = (
            self.weight if isinstance(self.weight, Mapping) else dict.fromkeys(operator_sets, self.weight)
        )
        return {
            operator_set: weights[operator_set] for operator_set in operator_sets if weights.get(operator_set)
        }


@dataclass(frozen=True, slots=True)
class NetworkPlan:
    """The configuration of a local network."""

    operators: tuple[OperatorPlan, ...]
    operator_sets: tuple[OperatorSetRef, ...] = DEFAULT_OPERATOR_SETS
    aggregators: int = 1
    ecdsa_sets: tuple[OperatorSetRef, ...] = ()
    """The operator sets that sign with ECDSA."""
    tasks: Mapping[OperatorSetRef, TaskTerms] = field(default_factory=dict)
    """The operator sets that also run TaskMailbox tasks. The TaskMailbox is deployed only if there is at least one."""
    pace: Mapping[str, float] = field(default_factory=dict)
    chain_id: int = DEFAULT_CHAIN_ID
    chains: int = 1
    """The number of chains. With 2, a destination chain with the next chain ID is started as well."""
    declared_chains: tuple[int, ...] = ()
    """The IDs of the chains that workflows read. Each additional chain starts as a copy of the source chain."""
    chain_port: int | None = None
    block_s: float | None = None
    """The interval between blocks once the network has started, in seconds. If the value is None, each transaction is
    mined immediately.
    """
    has_joined_timing: bool = False
    """If True, nodes poll and wait for confirmations as after `avs join`. A phase then needs `block_s`."""
    bus_port: int | None = None
    secured: bool = False
    """If True, the bus uses TLS, keys and permissions."""
    api_port: int = 0
    streams_ports: tuple[int, ...] = ()
    """The `public_streams` ports of the first aggregators."""
    collector: str | None = None
    """The URL to which all nodes send traces."""
    reload: bool = False
    """If True, operators load changed handlers automatically."""
    endpoint: Literal["http", "ws", "ipc"] = "http"
    """The transport over which nodes connect to the chain."""
    sandbox: Mapping[str, Any] | None = None
    """The agents' `sandbox` setting, which confines the operators' workflow files."""
    fees: bool = False
    free_feeds: bool = True
    """If False, aggregators update the admin's feeds only if a gas deposit reimburses them."""
    upstream: Upstream | None = None
    """The chain that the source chain forks. `chain_id` must be `FORK_CHAIN` then."""


@dataclass(slots=True)
class LocalNode:
    """An agent or aggregator on a local network."""

    name: str
    account: Account
    process: NodeProcess


@dataclass(slots=True)
class LocalNetwork:
    """A running local network."""

    folder: Path
    nats: NatsServer
    anvil: Anvil
    deployment: Deployment
    agents: list[LocalNode]
    aggregators: list[LocalNode]
    chain_url: str
    """The endpoint that all nodes use."""
    mailbox: Address | None = None
    second: SecondChain | None = None
    read_chains: list[Anvil] = field(default_factory=list)
    """The chains that run only because a workflow declares them."""
    upstream: Upstream | None = None
    """The chain that the source chain forks."""

    @property
    def network_file(self) -> Path:
        """The path of the `network.yaml` file that CLI commands use to connect to this network."""
        return self.folder / "network.yaml"

    @property
    def api_url(self) -> str:
        """The URL of the first aggregator's status API."""
        return f"http://127.0.0.1:{self.aggregators[0].process.ready_text}"

    @property
    def chains(self) -> list[Anvil]:
        """All chains, beginning with the source chain."""
        return [self.anvil, *(() if self.second is None else (self.second.anvil,)), *self.read_chains]

    def operator_name(self, address: str) -> str:
        """An operator's name by address."""
        return next((node.name for node in self.agents if str(node.account.address) == address), address)

    def logs(self) -> dict[str, str]:
        """Return each node's log by node name, for debugging."""
        nodes = (*self.agents, *self.aggregators)
        return {node.name: node.process.log.read_text("utf-8", errors="replace") for node in nodes}


@contextmanager
def temporary_folder() -> Iterator[Path]:
    """Yield a temporary folder that is removed when the context exits."""
    with tempfile.TemporaryDirectory(prefix="hourglass-") as folder:
        # On macOS, the path has a symbolic link, and handlers report their files by the resolved path.
        yield Path(folder).resolve()


@asynccontextmanager
async def start_local(
    plan: NetworkPlan,
    announce: Callable[[str], None] = lambda _: None,
    prepare: Callable[[LocalNetwork], Awaitable[None]] | None = None,
) -> AsyncIterator[LocalNetwork]:
    """Start a local network and yield it once all nodes are ready. On exit, stop all processes and remove all files.

    `announce` receives a progress message as each component becomes ready. `prepare` is called with the network before
    the nodes start, and may change their settings.
    """
    raise_open_file_limit()
    async with AsyncExitStack() as stack:
        folder = stack.enter_context(temporary_folder())
        operator_secrets = [
            OperatorSecrets.generate(operator.stakes(plan.operator_sets), plan.ecdsa_sets)
            for operator in plan.operators
        ]
        sets = {
            keys.account.address: tuple(map(local_operator_set_id, keys.stakes)) for keys in operator_secrets
        }
        aggregators = [new_account() for _ in range(plan.aggregators)]
        addresses = [account.address for account in aggregators]
        bus_folder = NodeFolder.make(folder, "nats").local_path
        socket = folder / "chain.ipc" if plan.endpoint == "ipc" else None
        start_chain = Anvil.start if plan.upstream is None else plan.upstream.start_fork
        nats, anvil, _ = await asyncio.gather(
            stack.enter_async_context(await _bus_server(plan, bus_folder, sets, addresses)),
            stack.enter_async_context(start_chain(port=plan.chain_port, chain_id=plan.chain_id, ipc=socket)),
            asyncio.to_thread(preload),
        )
        if plan.secured:
            # The user's address is known only once the chain runs, and a new NATS account needs a restart.
            authorize_nodes(bus_folder, nats.port, sets, addresses, anvil.accounts[0].address)
            await nats.stop()
            await nats.start_process()
        announce(f"NATS with JetStream on {nats.url}")
        chain_url = str(socket) if socket is not None else anvil.rpc_url.replace("http", plan.endpoint, 1)
        announce(f"chain {anvil.chain_id} (anvil) on {chain_url}")
        registrations = [keys.registration for keys in operator_secrets]
        deployment = await deploy_local(anvil, registrations, addresses, with_fees=plan.fees and LOCAL_FEES)
        network = LocalNetwork(
            folder,
            nats,
            anvil,
            deployment,
            agents=[],
            aggregators=[],
            chain_url=chain_url,
            upstream=plan.upstream,
        )
        if plan.tasks:
            terms = {
                deployment.operator_set_id(reference): task_terms
                for reference, task_terms in plan.tasks.items()
            }
            network.mailbox = await deploy_mailbox(anvil, deployment, terms)
        announce(f"contracts deployed, {len(operator_secrets)} operators registered with their stake")
        if plan.chains > 1:
            signing_set = plan.operator_sets[0]
            opening = start_destination_chain(anvil, deployment, signing_set, signing_set in plan.ecdsa_sets)
            network.second = await stack.enter_async_context(opening)
            destination = network.second.anvil
            announce(
                f"chain {destination.chain_id} (anvil) on {destination.rpc_url}, with the same operator tables"
            )
            stack.callback(asyncio.create_task(keep_mining(destination)).cancel)
        for chain_id in plan.declared_chains:
            if not 0 <= chain_id - plan.chain_id < plan.chains:
                start_other = Anvil.start if plan.upstream is None else plan.upstream.start_read_chain
                network.read_chains.append(await stack.enter_async_context(start_other(chain_id=chain_id)))
        mining = asyncio.create_task(keep_mining(anvil))
        stack.callback(mining.cancel)
        stack.push_async_callback(_stop_nodes, network)
        for operator, keys in zip(plan.operators, operator_secrets, strict=True):
            network.agents.append(_build_agent(network, plan, operator, keys))
        for number, account in enumerate(aggregators):
            network.aggregators.append(_build_aggregator(network, plan, number, account))
        if prepare is not None:
            await prepare(network)
        for other in network.read_chains:
            # The copy has the project's mock contracts at the same addresses.
            await other.copy_from(anvil)
        for other in network.chains[1:]:
            if other.chain_id in plan.declared_chains:
                stack.callback(asyncio.create_task(follow_clock(other, anvil)).cancel)
        async with asyncio.TaskGroup() as group:
            for node in (*network.aggregators, *network.agents):
                group.create_task(_start_nodes(node, announce))
        # A new journal does not permit signing for phases that began in the second when the agent started, so advance
        # the clock.
        await anvil.increase_time(1)
        if plan.block_s is not None:
            mining.cancel()
            await stack.enter_async_context(anvil.run_interval_mining(plan.block_s))
        root_folder = NodeFolder(folder, folder)
        root_folder.write_settings(network.network_file.name, _network_settings(network, root_folder))
        yield network


async def _bus_server(
    plan: NetworkPlan,
    folder: Path,
    sets: Mapping[Address, tuple[OperatorSetId, ...]],
    aggregators: Sequence[Address],
) -> AbstractAsyncContextManager[NatsServer]:
    if not plan.secured:
        return NatsServer.start(folder, plan.bus_port)
    authorize_nodes(folder, port := plan.bus_port or await free_port(), sets, aggregators)
    return NatsServer.start(folder, port, secured=True)


async def _start_nodes(node: LocalNode, announce: Callable[[str], None]) -> None:
    await node.process.start()
    announce(f"{node.name} ready (process {node.process.pid})")


async def _stop_nodes(network: LocalNetwork) -> None:
    async with asyncio.TaskGroup() as group:
        for node in (*network.aggregators, *network.agents):
            group.create_task(node.process.stop(at_once=True))


def _build_agent(
    network: LocalNetwork, network_plan: NetworkPlan, plan: OperatorPlan, keys: OperatorSecrets
) -> LocalNode:
    folder = NodeFolder.make(network.folder, plan.name)
    is_joined = network_plan.has_joined_timing
    settings: dict[str, Any] = {
        "chain": _chain_addresses(network) | joined_agent_chain() if is_joined else _chain_settings(network),
        "bus": bus_settings(network.nats, agent_consumer_name(keys.account.address)),
        "journal": str(folder.node_path / "journal.sqlite"),
        "workflows": list(plan.workflows),
        "reload": network_plan.reload,
        "environment": dict(plan.environment),
        "egress": plan.access.write(folder),
        **({} if network_plan.sandbox is None else {"sandbox": dict(network_plan.sandbox)}),
    } | keys.write(folder, network.deployment)
    # The agent does not read this key. It is for commands that act as the operator.
    folder.write_secret("operator.key", keys.account.secret.hex())
    settings |= _tracing_settings(network_plan, plan.name)
    if plan.performer is not None:
        settings["performer"] = dict(plan.performer)
    if plan.releases is not None:
        settings["releases"] = _releases_settings(network, folder, plan.releases, settings["egress"])
    if network.second is not None:
        settings["chains"] = [network.second.agent_settings()]
    for other in network.read_chains:
        settings.setdefault("chains", []).append({"chain_id": other.chain_id, "rpc_url": other.rpc_url})
    return LocalNode(plan.name, keys.account, _build_node_process(folder, plan.name, "agent", settings))


def _releases_settings(
    network: LocalNetwork, folder: NodeFolder, given: Mapping[str, Any], egress: object
) -> dict[str, Any]:
    user = {"address": str(network.deployment.admin.address), "egress": egress}
    creators = [user | dict(creator) for creator in given.get("creators", [{"delay_s": 0}])]
    defaults = {"directory": str(folder.node_path / "releases"), "poll_interval_s": RELEASES_POLL_INTERVAL_S}
    return defaults | dict(given) | {"creators": creators}


def _build_aggregator(network: LocalNetwork, plan: NetworkPlan, number: int, account: Account) -> LocalNode:
    name = f"aggregator-{number + 1}"
    folder = NodeFolder.make(network.folder, name)
    console: dict[str, object] = {"names": {str(node.account.address): node.name for node in network.agents}}
    if code_folders := _code_folders(plan):  # Earlier releases reject the setting, even if it is empty.
        console["projects"] = {str(network.deployment.admin.address): code_folders[0]}
    settings = {
        "chain": _chain_addresses(network) if plan.has_joined_timing else _chain_settings(network),
        "bus": bus_settings(network.nats, aggregator_consumer_name(account.address)),
        "key": {"file": folder.write_secret("account.key", account.secret.hex())},
        "api": {"port": plan.api_port if number == 0 else 0},
        "console": console,
        "pace": dict(plan.pace),
        # Local ether has no value, so do not limit spending on executions that third parties start.
        "strangers_ether_per_day": None,
        "feeds_of": [str(network.deployment.admin.address)] if plan.free_feeds else [],
        "judge": str(network.deployment.judge),
    } | _tracing_settings(plan, name)
    if number < len(plan.streams_ports):
        settings["public_streams"] = {"port": plan.streams_ports[number]}
    if network.second is not None:
        settings["chains"] = [network.second.settings()]
    if plan.tasks:
        avss = {network.deployment.operator_set_id(operator_set).avs for operator_set in plan.tasks}
        settings["tasks"] = {"avss": [str(avs) for avs in sorted(avss)]}
    return LocalNode(name, account, _build_node_process(folder, name, "aggregator", settings))


def _code_folders(plan: NetworkPlan) -> list[str]:
    """Return the folders of the workflows that are part of a project, or that a user is editing."""
    files = (Path(spec.partition(":")[0]) for operator in plan.operators for spec in operator.workflows)
    folders = (project_folder(file.resolve().parent) for file in files if file.is_file())
    return [str(folder) for folder in folders if plan.reload or (folder / PROJECT).is_file()]


def _tracing_settings(plan: NetworkPlan, name: str) -> dict[str, Any]:
    return {} if plan.collector is None else {"tracing": {"endpoint": plan.collector, "service_name": name}}


def _build_node_process(folder: NodeFolder, name: str, command: str, settings: dict[str, Any]) -> NodeProcess:
    config = folder.write_settings("config.yaml", settings)
    return NodeProcess(name, (command, "run", "--config", str(config)), folder.local_path / "log.jsonl")


def _network_settings(network: LocalNetwork, folder: NodeFolder) -> dict[str, Any]:
    return {
        "chain": _chain_settings(network),
        "key": {"file": folder.write_secret("user.key", network.deployment.admin.secret.hex())},
        "aggregators": [f"http://127.0.0.1:{node.process.ready_text}" for node in network.aggregators],
        "chains": [] if network.second is None else [network.second.settings()],
        "bus": bus_settings(network.nats, CLI_BUS_USER),
        "judge": str(network.deployment.judge),
        "names": {str(node.account.address): node.name for node in network.agents},
    }


def _chain_settings(network: LocalNetwork) -> dict[str, Any]:
    return _chain_addresses(network) | {"poll_interval_s": POLL_INTERVAL_S}


def _chain_addresses(network: LocalNetwork) -> dict[str, Any]:
    mailbox = {} if network.mailbox is None else {"task_mailbox": str(network.mailbox)}
    reports = {} if network.second is None else {"reports": str(network.second.reports)}
    common = network.deployment.settings(network.chain_url, network.anvil.chain_id)
    return common | mailbox | reports
