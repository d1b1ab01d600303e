"""Counts the RPC requests of nodes that serve monitors or a keeper, over hours of virtual time.

Each monitor is a project from the `security-monitor` template, with its own schedule, consumer, trust policy and stream
fees, on a local chain with the real contracts. The aggregator has the jobs and settings of `hourglass aggregator run`.

Ticks cause no requests in an aggregator, so the monitors tick rarely.
Forecasts are refreshed too rarely for a window, so one refresh is measured afterwards and counts at its real rate.
"""

import asyncio
import json
import re
from collections.abc import AsyncIterator, Callable, Coroutine, Sequence
from contextlib import asynccontextmanager, closing
from dataclasses import dataclass, field, replace
from functools import partial
from http.client import HTTPConnection
from math import inf
from pathlib import Path
from typing import Any
from unittest.mock import patch
from urllib.parse import urlsplit

from agent import node as agent_node
from agent.conditions.remote_deliveries import WatchedChains
from agent.egress.egress import Egress
from agent.handlers import Handlers
from agent.node_io import Connections
from agent.signer.signer import OperatorKeys, Signer
from aggregator import node as aggregator_node
from aggregator.extensions.opening import open_contracts
from aggregator.extensions.schedules.jobs import forecasts
from aggregator.extensions.schedules.jobs.starts import LIST_REFRESH_S
from hourglass.bls.signatures import LocalBlsSigner, default_backend
from hourglass.certificate.digests import definition_hash
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.loop_time import loop_time
from hourglass.chain.transactions.account import Account
from hourglass.cli.common.screen import print_note
from hourglass.common.keccak import keccak
from hourglass.devtools.bench import template_service
from hourglass.devtools.bench.distant_network import BLOCK_S
from hourglass.devtools.bench.rpc import HOUR_S, ROUND_TRIP_S, start_self_checks
from hourglass.devtools.bench.template_service import DEPOSIT_WEI, FEES, create_schedule
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import LOCAL_AVS, OperatorRegistration, deploy_local
from hourglass.localnet.local_network import temporary_folder
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.payer import Payer, ReportingSender
from hourglass.operations.project.contracts import deploy_contracts
from hourglass.operations.project.templates import write_project
from hourglass.operations.registration import register
from hourglass.project.workflow_files import load_workflow
from hourglass.testing.chain_under_test import KEYS, SET
from hourglass.testing.direct_performer import DirectPerformer
from hourglass.testing.fakes.bus import MemoryBus, MemoryHub
from hourglass.testing.fakes.journal import MemoryJournal
from hourglass.testing.memory_settings import agent_settings, aggregator_settings
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.identifiers import Address, OperatorSetId
from hourglass.workflow.schedules.terms import DAY_S, ScheduleKind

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

    async def simulate[T](self, count: Callable[[], Coroutine[Any, Any, T]]) -> T:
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
        # Without a round trip, each job's timer would stay at the very instant of a block, and the order of the two
        # would decide for the whole run whether the job shares the watcher's reads.
        endpoint = self.connect(ROUND_TRIP_S)
        with patch.object(forecasts, "MAX_AGE_S", inf):
            async with self.run(endpoint, self.connect()) as ready:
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
        overview, *_ = await schedules.list_served_schedules(ScheduleKind.TIMED)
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
        await agent_node.run(config, connections, partial(start_self_checks, chain, config))
