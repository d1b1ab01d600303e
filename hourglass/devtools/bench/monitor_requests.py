"""Counts an aggregator's RPC requests while it serves monitors, over hours of virtual time.

Each monitor is a project from the `security-monitor` template, with its own schedule, consumer, trust policy and stream
fees, on a local chain with the real contracts. The aggregator has the jobs and settings of `hourglass aggregator run`.

Ticks cause no requests in an aggregator, so the monitors tick rarely.
Forecasts are refreshed too rarely for a window, so one refresh is measured afterwards and counts at its real rate.
"""

import asyncio
import json
import re
from collections.abc import Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from functools import partial
from http.client import HTTPConnection
from math import inf
from pathlib import Path
from typing import Any
from unittest.mock import patch
from urllib.parse import urlsplit

from agent import node as agent_node
from agent.handlers import Handlers
from agent.node_io import Connections
from agent.signer.signer import OperatorKeys, Signer
from aggregator import node as aggregator_node
from aggregator.extensions.schedules.jobs import forecasts
from aggregator.extensions.schedules.jobs.starts import LIST_REFRESH_S
from hourglass.bls.signatures import LocalBlsSigner, default_backend
from hourglass.certificate.digests import definition_hash
from hourglass.chain.calls import Account
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.loop_time import loop_time
from hourglass.cli.common.screen import print_note
from hourglass.cli.nodes.aggregator import open_contracts
from hourglass.devtools.bench.distant_network import BLOCK_S
from hourglass.devtools.bench.template_service import DEPOSIT_WEI, FEES, create_schedule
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
from hourglass.workflow.schedules.terms import DAY_S

INTERVAL_S = 600
TEMPLATE = "security-monitor"
INTERVAL_OPTION = re.compile(r'interval="(\d+)s"')
WARM_UP_S = 1_800
"""Time for all monitors to start, and for the rechecks of their starts to end."""
STATE_BLOCKS = 128
"""The history of a pruned node. With every block's state, 500 monitors would take over 50 GB of disk."""
BLOCK_GAS = 10**9
TIMEOUT_S = 120
PROGRESS_STEP = 10


async def measure(counts: Sequence[int], hours: int) -> list[dict[str, Any]]:
    """Return a row for each number of monitors. Requests are counted for `hours`."""
    return [await _measure(count, hours * 3_600) for count in sorted(counts)]


def _warm_up_s(count: int) -> int:
    """Return the time until the steady state, in which every schedule has its forecast."""
    return WARM_UP_S + round(count // forecasts.MAX_READS_PER_REFRESH * LIST_REFRESH_S)


async def _measure(count: int, seconds: int) -> dict[str, Any]:
    async with Anvil.start(extra_arguments=("--prune-history", str(STATE_BLOCKS))) as anvil:
        aggregator, operator = anvil.accounts[1], anvil.accounts[-1]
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
            await anvil.set_automine(False)
            await anvil.request("evm_setBlockGasLimit", hex(BLOCK_GAS))
            with closing(HTTPConnection(urlsplit(anvil.rpc_url).netloc, timeout=TIMEOUT_S)) as connection:
                epoch = (await chain.head()).timestamp
                nodes = _Nodes(chain, connection, settings, aggregator, operator, workflows, epoch)
                return await asyncio.to_thread(run_simulated, partial(nodes.count_requests, seconds), 0)


async def _deploy_monitor(folder: Path, payer: Payer, deliveries: Address) -> Workflow:
    write_project(folder, TEMPLATE)
    code, payer = folder / "workflow.py", replace(payer, project=folder)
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
    requests: int = 0

    async def request(self, method: str, *parameters: Any) -> Any:
        self.requests += 1
        await asyncio.sleep(0)
        body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": parameters})
        self.connection.request("POST", "/", body.encode(), {"Content-Type": "application/json"})
        response = json.load(self.connection.getresponse())
        if "error" in response:
            raise RpcRefusedError(response["error"])
        return response["result"]


@dataclass(slots=True)
class _Nodes:
    """An aggregator and the agent of the only operator."""

    chain: EvmChain
    connection: HTTPConnection
    settings: dict[str, Any]
    aggregator: Account
    operator: Account
    workflows: Sequence[Workflow]
    epoch: int

    async def count_requests(self, seconds: int) -> dict[str, Any]:
        endpoint, hub, ready = self._connect(), MemoryHub(), list[aggregator_node.AggregatorNode]()
        config, chain = aggregator_settings(self.settings), replace(self.chain, rpc=endpoint)
        contracts, extensions = await open_contracts(config, chain)
        serving = aggregator_node.run(
            config, chain, MemoryBus(hub), self.aggregator, ready.append, contracts, extensions=extensions
        )
        with patch("time.time", lambda: self.epoch + loop_time()), patch.object(forecasts, "MAX_AGE_S", inf):
            async with asyncio.TaskGroup() as group:
                tasks = [group.create_task(job) for job in (self._mine(), serving, self._run_agent(hub))]
                await asyncio.sleep(_warm_up_s(len(self.workflows)))
                before, sent = endpoint.requests, await self._count_transactions()
                await asyncio.sleep(seconds)
                polling = endpoint.requests - before
                states = [stream["health"]["state"] for stream in ready[0].report.streams()]
                for task in tasks:
                    task.cancel()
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

    def _connect(self) -> _BlockingEndpoint:
        return _BlockingEndpoint(self.chain.rpc.url, self.connection)

    async def _count_forecast_requests(self) -> int:
        endpoint = self._connect()
        schedules = EvmSchedules(replace(self.chain, rpc=endpoint), Address.parse(self.settings["schedules"]))
        overview, *_ = await schedules.list_served_schedules(for_events=False)
        await schedules.read_funding(overview)  # A running node has cached the definition already.
        before = endpoint.requests
        await schedules.read_funding(overview)
        return endpoint.requests - before

    async def _count_transactions(self) -> int:
        account = str(self.aggregator.address)
        return int(await self._connect().request("eth_getTransactionCount", account, "latest"), 16)

    async def _mine(self) -> None:
        while True:
            await asyncio.sleep(BLOCK_S)
            await self._connect().request("evm_mine", self.epoch + round(loop_time()))

    async def _run_agent(self, hub: MemoryHub) -> None:
        operator_set = OperatorSetId(LOCAL_AVS, SET)
        config = agent_settings(self.settings, [operator_set])
        chain = replace(self.chain, rpc=self._connect())
        keys = OperatorKeys(self.operator, {operator_set: LocalBlsSigner(KEYS[0], default_backend())})
        signer = Signer(MemoryJournal(), keys)
        signer.record_heartbeat((await chain.head()).timestamp)
        served = {definition_hash(workflow.compile()): workflow for workflow in self.workflows}
        handlers = Handlers(DirectPerformer(served), config.handler_timeout_s)
        contracts, _ = await open_contracts(aggregator_settings(self.settings), chain)
        connections = Connections(chain, MemoryBus(hub), signer, handlers, initiators=contracts.initiators)
        await agent_node.run(config, connections)
