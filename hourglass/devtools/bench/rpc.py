"""Counts the RPC requests of nodes, and measures how quickly a node receives the events of a new block."""

import asyncio
import json
import re
import statistics
from collections import Counter
from collections.abc import AsyncIterator, Callable, Coroutine, Sequence
from contextlib import aclosing, asynccontextmanager, closing, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from http.client import HTTPConnection
from math import inf
from pathlib import Path
from typing import Any, TypeVar
from unittest.mock import patch
from urllib.parse import urlsplit

from agent import node as agent_node
from agent.conditions.event_search import WatchedChains
from agent.config import AgentConfig
from agent.egress.egress import Egress
from agent.handlers import Handlers
from agent.node_io import Connections
from agent.self_check.watch import run_self_checks
from agent.signer.opening import open_signer
from agent.signer.signer import OperatorKeys, Signer
from aggregator import node as aggregator_node
from aggregator.config import AggregatorConfig
from aggregator.extensions.opening import open_contracts
from aggregator.extensions.schedules.jobs import forecasts
from aggregator.extensions.schedules.jobs.starts import LIST_REFRESH_S
from hourglass.bls.signatures import LocalBlsSigner, default_backend
from hourglass.certificate.digests import definition_hash
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.endpoints.new_blocks import HeadNotifier
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.events import followed_blocks, poll_schedule
from hourglass.chain.events.watcher import watch
from hourglass.chain.loop_time import loop_time
from hourglass.chain.port import Block
from hourglass.chain.transactions.account import Account
from hourglass.cli.common.screen import print_note
from hourglass.common.keccak import keccak
from hourglass.devtools.bench import template_service
from hourglass.devtools.bench.distant_network import BLOCK_S
from hourglass.devtools.bench.network import start_bench_network
from hourglass.devtools.bench.phase import WORKFLOW
from hourglass.devtools.bench.template_service import DEPOSIT_WEI, FEES, create_schedule
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import LOCAL_AVS, OperatorRegistration, deploy_local
from hourglass.localnet.local_network import temporary_folder
from hourglass.monitoring.config import AlertsConfig
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.payer import Payer, ReportingSender
from hourglass.operations.project.contracts import deploy_contracts
from hourglass.operations.project.templates import write_project
from hourglass.operations.registration import register
from hourglass.project.workflow_files import load_workflow
from hourglass.runtime.http_fetch import FetchRequest, fetch
from hourglass.settings.loading import load_settings
from hourglass.testing.chain_under_test import KEYS, SET
from hourglass.testing.direct_performer import DirectPerformer
from hourglass.testing.fakes.bus import MemoryBus, MemoryHub
from hourglass.testing.fakes.journal import MemoryJournal
from hourglass.testing.memory_settings import agent_settings, aggregator_settings
from hourglass.testing.paced_chain import PacedChain, PacedEvent
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.identifiers import Address, BlockNumber, OperatorSetId
from hourglass.workflow.schedules.terms import DAY_S
from messages.subjects import STREAMS

HOUR_S = 3_600
WARM_UP_S = 120
ROUND_TRIP_S = 0.08
POLL_S = 1.0
EVENT_INTERVAL_BLOCKS = 7
"""The number of blocks between two simulated events in the measurement of event delays."""

Config = TypeVar("Config", AgentConfig, AggregatorConfig)
T = TypeVar("T")
NodeRunner = Callable[[EvmChain], Coroutine[Any, Any, None]]


@dataclass(frozen=True, slots=True)
class BlockTiming:
    """The timing of a simulated chain: the block time, and how late a new block may reach the RPC endpoint."""

    name: str
    block_s: float
    late_s: tuple[float, float] = (0.0, 0.0)

    def chain(self, **more: Any) -> PacedChain:
        """Return a simulated chain with this block timing."""
        return PacedChain(self.block_s, late_s=self.late_s, round_trip_s=ROUND_TRIP_S, **more)


STEADY = BlockTiming("12 s", 12, (0.5, 0.6))
UNEVEN = BlockTiming("12 s, 1 to 4 s late", 12, (1, 4))
FAST = BlockTiming("200 ms", 0.2, (0, 0.05))


@dataclass(slots=True)
class _Endpoint:
    """A fake RPC client that simulates headers and logs. Other requests go to a local chain and are cached."""

    url: str
    blocks: PacedChain
    requests: Counter[str] = field(default_factory=Counter)
    _cached_responses: dict[str, dict[str, Any]] = field(default_factory=dict)

    async def request(self, method: str, *parameters: Any) -> Any:
        self.requests[method] += 1
        if method == "eth_getBlockByNumber":
            block_tag = parameters[0]
            block = await (
                self.blocks.head()
                if block_tag == "latest"
                else self.blocks.block(BlockNumber(int(block_tag, 16)))
            )
            return None if block is None else _as_json(block)
        await asyncio.sleep(ROUND_TRIP_S)
        if method == "eth_getLogs":
            return []
        if method == "eth_call":
            parameters = (parameters[0], "latest", *parameters[2:])
        body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": parameters})
        if body not in self._cached_responses:
            # The request blocks, because virtual time does not support sockets.
            response = fetch(FetchRequest(self.url, data=body.encode(), use_proxy=False), 60, 60)
            self._cached_responses[body] = json.loads(response)
        if "error" in self._cached_responses[body]:
            raise RpcRefusedError(self._cached_responses[body]["error"])
        return self._cached_responses[body]["result"]


def _as_json(block: Block) -> dict[str, str]:
    return {
        "number": hex(block.number),
        "hash": "0x" + block.hash.hex(),
        "parentHash": "0x" + block.parent_hash.hex(),
        "timestamp": hex(block.timestamp),
        "baseFeePerGas": hex(10**9),
    }


async def measure(hours: int) -> list[dict[str, Any]]:
    """Return one row per combination of idle node and block timing.

    The nodes run production code with the settings of `avs join`, on virtual time. Their contract calls go to a local
    chain with the real contracts. Block headers are simulated. These headers have no bloom filter, so a node must query
    the logs of every block.
    """
    async with start_bench_network({"echo": WORKFLOW}, 1, has_joined_timing=True) as (network, payer):
        nodes = network.agents[0], network.aggregators[0]
        for node in nodes:
            await node.process.stop()
        agent_file, aggregator_file = (network.folder / node.name / "config.yaml" for node in nodes)
        agent = _without_api(load_settings(agent_file, AgentConfig))
        aggregator = _without_api(load_settings(aggregator_file, AggregatorConfig))
        # No alert fires, so the URL is only a placeholder. It points to the network's own local chain.
        alerting = aggregator.model_copy(update={"alerts": AlertsConfig(url=network.anvil.rpc_url)})
        plain, alerts = (
            partial(_run_aggregator, config, nodes[1].account) for config in (aggregator, alerting)
        )
        cases: tuple[tuple[str, BlockTiming, NodeRunner], ...] = (
            ("agent", STEADY, partial(_run_agent, agent)),
            ("aggregator", STEADY, plain),
            ("aggregator with alerts", STEADY, alerts),
            ("aggregator", UNEVEN, plain),
            ("aggregator", FAST, plain),
        )
        head = await payer.chain.head()
        rows = []
        for name, pace, run in cases:
            endpoint = _Endpoint(
                network.anvil.rpc_url, pace.chain(start=head.number, start_time=head.timestamp)
            )
            count = partial(_count_requests_per_day, run, payer.chain, endpoint, hours * HOUR_S)
            requests = await asyncio.to_thread(run_simulated, count, 0)
            delays = await asyncio.to_thread(_delay_columns, None if name == "agent" else pace, hours)
            rows.append({"node": name, "blocks": pace.name, "requests_a_day": requests} | delays)
        return rows


def _without_api(config: Config) -> Config:
    return config.model_copy(update={"api": None})


async def _count_requests_per_day(run: NodeRunner, chain: EvmChain, endpoint: _Endpoint, seconds: int) -> int:
    clock = asyncio.get_running_loop().time
    # Nodes compare block timestamps with the wall clock.
    with patch("time.time", lambda: endpoint.blocks.start_time + clock()):
        async with asyncio.TaskGroup() as group:
            node = group.create_task(run(replace(chain, rpc=endpoint)))
            await asyncio.sleep(WARM_UP_S)
            endpoint.requests.clear()
            await asyncio.sleep(seconds)
            node.cancel()
    return endpoint.requests.total() * DAY_S // seconds


def _self_check(chain: EvmChain, config: AgentConfig, node: agent_node.AgentNode) -> None:
    node.group.create_task(run_self_checks(chain, config, node))


async def _run_agent(config: AgentConfig, chain: EvmChain) -> None:
    bus = MemoryBus(MemoryHub())
    handlers = Handlers(DirectPerformer({}), config.handler_timeout_s)
    await bus.ensure_streams(STREAMS)
    async with open_signer(config, default_backend()) as signer:
        await agent_node.run(
            config, Connections(chain, bus, signer, handlers), partial(_self_check, chain, config)
        )


async def _run_aggregator(config: AggregatorConfig, account: Account, chain: EvmChain) -> None:
    _, extensions = await open_contracts(config, chain)
    await aggregator_node.run(config, chain, MemoryBus(MemoryHub()), account, extensions=extensions)


def _delay_columns(pace: BlockTiming | None, hours: int) -> dict[str, str]:
    """Return the table columns that compare event delays under two polling strategies.

    One strategy is adaptive polling. The other polls every second and reads every block header.
    """
    if pace is None:
        return {"delay_ms": "", "plain_polling_ms": ""}
    seconds = min(hours * HOUR_S * pace.block_s, DAY_S)
    delays = run_simulated(partial(event_delays, pace, seconds), 0)
    with patch.object(poll_schedule, "MAX_SLOT_S", 0), patch.object(followed_blocks, "FAST_BLOCK_S", 0):
        # An interval that does not divide the block time samples every offset between polls and blocks.
        plain = run_simulated(partial(event_delays, pace, seconds, 0.997 * POLL_S), 0)
    return {"delay_ms": _summarize_delays(delays), "plain_polling_ms": _summarize_delays(plain)}


def _summarize_delays(delays_s: list[float]) -> str:
    return f"mean {1_000 * statistics.mean(delays_s):.0f}, max {1_000 * max(delays_s):.0f}"


async def event_delays(pace: BlockTiming, seconds: float, poll_s: float = POLL_S) -> list[float]:
    """Return the delay from each event's appearance at the endpoint until the chain follower yields it."""
    chain = pace.chain(has_event=lambda number, _: number % EVENT_INTERVAL_BLOCKS == 1)
    delays = []
    await asyncio.sleep(pace.block_s)
    with suppress(TimeoutError):
        async with (
            asyncio.timeout(seconds),
            aclosing(watch(chain, BlockNumber(0), poll_s, heads=HeadNotifier())) as events,
        ):
            async for event in events:
                if isinstance(event, PacedEvent):
                    delays.append(loop_time() - chain.block_available_at(event.block))  # noqa: PERF401
    return delays


INTERVAL_S = 600
TEMPLATE = "security-monitor"
INTERVAL_OPTION = re.compile(r'interval="(\d+)s"')
MONITOR_WARM_UP_S = 1_800
"""Time for all monitors to start, and for the rechecks of their starts to end."""
STATE_BLOCKS = 128
"""The history of a pruned node. With every block's state, 500 monitors would take over 50 GB of disk."""
BLOCK_GAS = 10**9
TIMEOUT_S = 120
PROGRESS_STEP = 10
KEEPER_WARM_UP_S = 600
UPKEEP_S = 300
CLOSED_COUNT = "0x" + keccak(b"closedCount()")[:4].hex()
OPEN_AUCTION = "0x" + (keccak(b"open(uint256)")[:4] + (1).to_bytes(32)).hex()


async def measure_monitors(counts: Sequence[int], hours: int) -> list[dict[str, Any]]:
    """Return a row for each number of monitors, with an aggregator's requests over `hours` of virtual time.

    Each monitor is a project from the `security-monitor` template, with its own schedule, consumer, trust policy and
    stream fees, on a local chain with the real contracts. The aggregator has the jobs and settings of `hourglass
    aggregator run`.

    Ticks cause no requests in an aggregator, so the monitors tick rarely. Forecasts are refreshed too rarely for a
    window, so one refresh is measured afterwards and counts at its real rate.
    """
    return [await _measure_monitors(count, hours * HOUR_S) for count in sorted(counts)]


def _warm_up_s(count: int) -> int:
    """Return the time until the steady state, in which every schedule has its forecast."""
    return MONITOR_WARM_UP_S + round(count // forecasts.MAX_READS_PER_REFRESH * LIST_REFRESH_S)


async def _measure_monitors(count: int, seconds: int) -> dict[str, Any]:
    async with Anvil.start(extra_arguments=("--prune-history", str(STATE_BLOCKS))) as anvil:
        aggregator = anvil.accounts[1]
        operator = anvil.accounts[-1]
        registration = OperatorRegistration(operator.address, KEYS[0], {SET: (1,)})
        deployed = await deploy_local(anvil, [registration], [aggregator.address], with_fees=FEES)
        await anvil.fund(deployed.admin.address, 2 * count * DEPOSIT_WEI)
        settings = deployed.settings(anvil.rpc_url, anvil.chain_id)
        config = ChainConfig(**settings, poll_interval_s=0.01)
        async with EvmChain.connect(config) as chain:
            sender = ReportingSender.from_config(chain, deployed.admin, config)
            payer = Payer(NetworkConfig(chain=config), chain, sender)
            with temporary_folder() as folder:
                workflows = []
                for number in range(count):
                    if number % PROGRESS_STEP == 0:
                        print_note(f"Deploying monitor {number + 1} of {count} …")
                    project = folder / f"monitor-{number}"
                    workflows.append(await _deploy_monitor(project, payer, deployed.deliveries))
            print_note("Counting the aggregator's requests …")
            await anvil.request("evm_setBlockGasLimit", hex(BLOCK_GAS))
            nodes = VirtualNodes(anvil, chain, settings, aggregator, [operator], workflows)
            return await nodes.simulate(partial(nodes.count_requests, seconds))


async def measure_keeper(hours: int, every_s: int = UPKEEP_S) -> list[dict[str, Any]]:
    """Return the requests of an aggregator and of one of five agents that serve the `keeper` template."""
    with temporary_folder() as folder:
        async with template_service.open_template_service(folder / "keeper", "keeper") as service:
            (schedule,) = await service.schedules.list_timed_overviews()
            await service.advance_to(schedule.next_at or 0)
            anvil = service.anvil
            aggregator = service.aggregators[0]
            settings = service.deployment.settings(anvil.rpc_url, anvil.chain_id)
            operators = anvil.accounts[-len(KEYS) :]
            nodes = VirtualNodes(anvil, service.chain, settings, aggregator, operators, [service.workflow])
            count = partial(nodes.count_upkeeps, service.contracts["Target"], hours * HOUR_S, every_s)
            return await nodes.simulate(count)


async def _deploy_monitor(folder: Path, payer: Payer, deliveries: Address) -> Workflow:
    write_project(folder, TEMPLATE)
    code = folder / "workflow.py"
    payer = replace(payer, project=folder)
    code.write_text(INTERVAL_OPTION.sub(f"interval={INTERVAL_S}", code.read_text("utf-8")), "utf-8")
    await deploy_contracts(folder, payer.chain, payer.sender, deliveries)
    workflow = load_workflow(str(code))
    await register(payer, workflow.compile(), policy_timeout_s=inf)
    await create_schedule(payer, workflow)
    return workflow


@dataclass(slots=True)
class _BlockingEndpoint:
    """An RPC client that counts its requests. It blocks, because virtual time does not support sockets."""

    url: str
    connection: HTTPConnection
    round_trip_s: float = 0.0
    requests: int = 0

    async def request(self, method: str, *parameters: Any) -> Any:
        self.requests += 1
        await asyncio.sleep(self.round_trip_s)
        body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": parameters})
        self.connection.request("POST", "/", body.encode(), {"Content-Type": "application/json"})
        response = json.load(self.connection.getresponse())
        if "error" in response:
            raise RpcRefusedError(response["error"])
        return response["result"]


@dataclass(slots=True)
class VirtualNodes:
    """An aggregator and the operators' agents, on virtual time and a local chain."""

    anvil: Anvil
    chain: EvmChain
    settings: dict[str, Any]
    aggregator: Account
    operators: Sequence[Account]
    workflows: Sequence[Workflow]
    open_egress: Callable[[], Egress] | None = None
    """Creates the object that performs one agent's `ctx.http` requests."""
    connection: HTTPConnection = field(init=False)
    epoch: int = field(init=False)

    async def simulate(self, count: Callable[[], Coroutine[Any, Any, T]]) -> T:
        """Run `count` on virtual time, and return its result."""
        await self.anvil.set_automine(False)
        self.epoch = (await self.chain.head()).timestamp
        self.connection = HTTPConnection(urlsplit(self.anvil.rpc_url).netloc, timeout=TIMEOUT_S)
        with closing(self.connection), patch("time.time", lambda: self.epoch + loop_time()):
            return await asyncio.to_thread(run_simulated, count, 0)

    @asynccontextmanager
    async def run(
        self, endpoint: _BlockingEndpoint, agent: _BlockingEndpoint
    ) -> AsyncIterator[list[aggregator_node.AggregatorNode]]:
        """Mine blocks and run the nodes. The aggregator uses `endpoint`, and the first agent uses `agent`."""
        hub = MemoryHub()
        ready = list[aggregator_node.AggregatorNode]()
        config = aggregator_settings(self.settings)
        chain = replace(self.chain, rpc=endpoint)
        contracts, extensions = await open_contracts(config, chain)
        serving = aggregator_node.run(
            config, chain, MemoryBus(hub), self.aggregator, ready.append, contracts, extensions=extensions
        )
        agents = [
            self._run_agent(hub, at, self.connect() if at else agent) for at in range(len(self.operators))
        ]
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(job) for job in (self._mine(), serving, *agents)]
            yield ready
            for task in tasks:
                task.cancel()

    async def count_upkeeps(self, target: Address, seconds: int, every_s: int) -> list[dict[str, Any]]:
        """Make an upkeep due at each interval, and return a row of requests for each kind of node."""
        endpoints = {node: self.connect(ROUND_TRIP_S) for node in ("aggregator", "agent")}
        user = self.connect()
        delays = list[int]()
        due = seconds // every_s
        call = {"from": str(self.anvil.accounts[2].address), "to": str(target), "gas": hex(10**6)}
        count_closed = partial(user.request, "eth_call", call | {"data": CLOSED_COUNT}, "latest")
        async with self.run(*endpoints.values()):
            await asyncio.sleep(KEEPER_WARM_UP_S + 1)
            before = {node: endpoint.requests for node, endpoint in endpoints.items()}
            for _ in range(due):
                await user.request("eth_sendTransaction", call | {"data": OPEN_AUCTION})
                closed = await count_closed()
                for waited_s in range(BLOCK_S, every_s + 1, BLOCK_S):
                    await asyncio.sleep(BLOCK_S)
                    if closed and await count_closed() != closed:
                        closed = None
                        delays = [*delays, waited_s]
        upkeeps = {"upkeeps": f"{len(delays)} of {due}", "max_delay_s": max(delays, default=None)}
        return [
            {"node": node, "requests_a_day": (endpoint.requests - before[node]) * DAY_S // seconds} | upkeeps
            for node, endpoint in endpoints.items()
        ]

    async def count_requests(self, seconds: int) -> dict[str, Any]:
        """Return a row with the aggregator's requests while the monitors are quiet."""
        with patch.object(forecasts, "MAX_AGE_S", inf):
            async with self.run(endpoint := self.connect(), self.connect()) as ready:
                await asyncio.sleep(_warm_up_s(len(self.workflows)))
                before = endpoint.requests
                sent = await self._count_transactions()
                await asyncio.sleep(seconds)
                polling = endpoint.requests - before
                states = [stream["health"]["state"] for stream in ready[0].report.streams()]
        forecasting = (
            len(self.workflows) * await self._count_forecast_requests() * DAY_S / forecasts.MAX_AGE_S
        )
        per_day = round(polling * DAY_S / seconds + forecasting)
        return {
            "monitors": len(self.workflows),
            "running": states.count("running"),
            "transactions": await self._count_transactions() - sent,
            "warm_up_requests": before,
            "per_settlement": 0,  # a stream's result settles its ticks
            "requests_a_day": per_day,
            "per_monitor": per_day // len(self.workflows),
        }

    def connect(self, round_trip_s: float = 0.0) -> _BlockingEndpoint:
        """Return an RPC client for use on virtual time."""
        return _BlockingEndpoint(self.chain.rpc.url, self.connection, round_trip_s)

    async def _count_forecast_requests(self) -> int:
        endpoint = self.connect()
        schedules = EvmSchedules(replace(self.chain, rpc=endpoint), Address.parse(self.settings["schedules"]))
        overview, *_ = await schedules.list_served_schedules(for_events=False)
        await schedules.read_funding(overview)  # A running node has cached the definition already.
        before = endpoint.requests
        await schedules.read_funding(overview)
        return endpoint.requests - before

    async def _count_transactions(self) -> int:
        account = str(self.aggregator.address)
        return int(await self.connect().request("eth_getTransactionCount", account, "latest"), 16)

    async def _mine(self) -> None:
        while True:
            await asyncio.sleep(BLOCK_S)
            await self.connect().request("evm_setNextBlockTimestamp", self.epoch + round(loop_time()))
            await self.connect().request("evm_mine")

    async def _run_agent(self, hub: MemoryHub, index: int, endpoint: _BlockingEndpoint) -> None:
        operator_set = OperatorSetId(LOCAL_AVS, SET)
        config = agent_settings(self.settings, [operator_set])
        chain = replace(self.chain, rpc=endpoint)
        keys = OperatorKeys(
            self.operators[index], {operator_set: LocalBlsSigner(KEYS[index], default_backend())}
        )
        signer = Signer(MemoryJournal(), keys)
        signer.record_heartbeat((await chain.head()).timestamp)
        served = {definition_hash(workflow.compile()): workflow for workflow in self.workflows}
        egress = self.open_egress() if self.open_egress else None
        handlers = Handlers(DirectPerformer(served, egress=egress), config.handler_timeout_s)
        contracts, _ = await open_contracts(aggregator_settings(self.settings), chain)
        watched = WatchedChains(await open_deliveries(chain, config.chain))
        connections = Connections(
            chain, MemoryBus(hub), signer, handlers, None, watched, contracts.initiators
        )
        await agent_node.run(config, connections, partial(_self_check, chain, config))
