"""Runs a template's nodes behind a provider, on virtual time and the real contracts.

Five agents and an aggregator start cold with the default settings, and use the product's own HTTP client. A node that
exits starts again, as under systemd.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple
from unittest.mock import patch

import httpx
from support.chain.transactions import enqueue_blocking
from support.providers.profiles import DAY_S
from support.providers.provider import Provider
from support.providers.simulated import Node, blocking_node, simulate_provider

from agent import node as agent_node
from agent.conditions.remote_deliveries import WatchedChains
from agent.handlers import Handlers
from agent.node_io import Connections
from agent.self_check.watch import run_self_checks
from agent.signer.signer import OperatorKeys, Signer
from aggregator import node as aggregator_node
from aggregator.extensions.opening import open_contracts
from hourglass.bls.signatures import LocalBlsSigner, default_backend
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.initiators import EvmInitiators
from hourglass.chain.loop_time import loop_time
from hourglass.common.keccak import keccak
from hourglass.devtools.bench.template_service import TemplateService, open_template_service
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.schedules.contracts.client import open_schedules
from hourglass.testing.chain_under_test import KEYS, SET
from hourglass.testing.direct_performer import DirectPerformer
from hourglass.testing.fakes.bus import MemoryBus, MemoryHub
from hourglass.testing.fakes.journal import MemoryJournal
from hourglass.testing.memory_settings import agent_settings, aggregator_settings
from hourglass.testing.mock_http import mock_egress
from hourglass.testing.story import calldata
from hourglass.testing.virtual_time import run_simulated

BLOCK_S, RESTART_S = 12, 5
FIRST_NEED_S = 60
LATE_S = 300
"""The time after which a need counts as missed. It is the lifetime of the depeg guard's call."""
AGGREGATOR = "aggregator"
AGENTS = [f"agent-{number + 1}" for number in range(len(KEYS))]


class Need(NamedTuple):
    """How the owner of a template's contract makes work due, and the events that show the work."""

    contract: str
    transactions: tuple[bytes, ...]
    effect: str
    end: str | None = None
    """The state machine's event that must follow the effect."""


NEEDS = {
    "keeper": Need("Target", (calldata("open(uint256)", 1),), "Closed(uint256)"),
    "depeg-guard": Need(
        "Pool",
        (calldata("unpause()"), calldata("withdraw(uint256)", 250_000)),
        "Paused()",
        "WorkflowCompleted(bytes32)",
    ),
}


@dataclass
class Outcome:
    delays_s: list[int] = field(default_factory=list)
    """For each need that was served, the time from its block to its effect's block."""
    exits: list[str] = field(default_factory=list)
    ready: set[str] = field(default_factory=set)
    daily_requests: dict[str, Counter[str]] = field(default_factory=dict)
    """Each node's billed requests by method during the idle time, scaled to a day."""


@dataclass
class Network:
    service: TemplateService
    provider: Provider
    url: str
    node: Node
    epoch: int
    """The chain's time at the start of virtual time."""
    hub: MemoryHub = field(default_factory=MemoryHub)
    outcome: Outcome = field(default_factory=Outcome)

    async def run(self, need: Need, needs: int, idle_s: int) -> Outcome:
        with patch("time.time", lambda: self.epoch + loop_time()):
            starts = {AGGREGATOR: self._run_aggregator} | {
                name: partial(self._run_agent, self._open_signer(number))
                for number, name in enumerate(AGENTS)
            }
            tasks = [asyncio.create_task(self._supervise(name, start)) for name, start in starts.items()]
            tasks.append(asyncio.create_task(self._mine()))
            await asyncio.sleep(FIRST_NEED_S)
            for _ in range(needs):
                await self._serve(need)
            await self._count_requests(idle_s)
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
        return self.outcome

    def _request(self, method: str, *parameters: Any) -> Any:
        """Send a request past the provider."""
        return self.node({"jsonrpc": "2.0", "id": 1, "method": method, "params": parameters})["result"]

    async def _mine(self) -> None:
        while True:
            await asyncio.sleep(BLOCK_S - loop_time() % BLOCK_S + 0.5)
            self._request("evm_mine", self.epoch + int(loop_time()))

    async def _serve(self, need: Need) -> None:
        """Make work due, and record its delay unless it is late."""
        contract, owner = self.service.contracts[need.contract], self.service.deployment.admin.address
        for data in need.transactions:
            call = {"from": str(owner), "to": str(contract), "data": f"0x{data.hex()}", "gas": hex(300_000)}
            enqueue_blocking(self._request, call)
        first = int(self._request("eth_blockNumber"), 16) + 1

        def find(address: object, event: str) -> list[int]:
            query = {"address": str(address), "topics": [f"0x{keccak(event.encode()).hex()}"]}
            logs = self._request("eth_getLogs", query | {"fromBlock": hex(first - 1)})
            return [number for log in logs if (number := int(log["blockNumber"], 16)) >= first]

        for _ in range(LATE_S // BLOCK_S):
            await asyncio.sleep(BLOCK_S)
            effects = find(contract, need.effect)
            if effects and (need.end is None or find(self.service.chain.state_machine, need.end)):
                (effect,) = effects
                self.outcome.delays_s.append((effect - first) * BLOCK_S)
                return

    async def _count_requests(self, idle_s: int) -> None:
        if not idle_s:
            return
        await asyncio.sleep(5 * BLOCK_S)  # The last action's receipts and confirmations are not idle load.
        self.provider.served.clear()
        await asyncio.sleep(idle_s)
        for name, counts in self.provider.served.items():
            daily = {method: count * DAY_S // idle_s for method, count in counts.items()}
            self.outcome.daily_requests[name] = Counter(daily)

    async def _supervise(self, name: str, start: Callable[[str], Awaitable[None]]) -> None:
        while True:
            try:
                await start(name)
                self.outcome.exits.append(f"{name} returned")
            except Exception as error:
                self.outcome.exits.append(f"{name}: {error!r}")
            await asyncio.sleep(RESTART_S)

    def _chain_settings(self, name: str) -> dict[str, Any]:
        return self.service.deployment.settings(f"{self.url}/{name}", self.service.anvil.chain_id)

    async def _run_aggregator(self, name: str) -> None:
        config, account = aggregator_settings(self._chain_settings(name)), self.service.aggregators[0]
        async with EvmChain.connect(config.chain) as chain:
            await chain.require_table_source()
            contracts, extensions = await open_contracts(config, chain)
            await aggregator_node.run(
                *(config, chain, MemoryBus(self.hub), account),
                *(lambda _: self.outcome.ready.add(name), contracts),
                extensions=extensions,
            )

    def _open_signer(self, number: int) -> Signer:
        keys = {self.service.deployment.operator_set_id(SET): LocalBlsSigner(KEYS[number], default_backend())}
        signer = Signer(MemoryJournal(), OperatorKeys(self.service.operators[number], keys))
        signer.record_heartbeat(self.epoch)
        return signer

    async def _run_agent(self, signer: Signer, name: str) -> None:
        service = self.service
        config = agent_settings(self._chain_settings(name), [service.deployment.operator_set_id(SET)])
        depegged_price = httpx.Response(200, json={"price": 0.9})
        egress = mock_egress(service.workflow.permissions, lambda _: depegged_price, {})
        performer = DirectPerformer({service.registered.definition_hash: service.workflow}, egress=egress)
        async with EvmChain.connect(config.chain, votes_on_head=True) as chain:
            await chain.require_table_source()
            deliveries = await open_deliveries(chain, config.chain)
            initiators = EvmInitiators(chain, deliveries, await open_schedules(chain, config.chain))
            handlers, watched = Handlers(performer, config.handler_timeout_s), WatchedChains(deliveries, {})
            bus = MemoryBus(self.hub)
            connections = Connections(chain, bus, signer, handlers, None, watched, initiators)

            def on_ready(node: agent_node.AgentNode) -> None:
                self.outcome.ready.add(name)
                node.group.create_task(run_self_checks(chain, config, node))

            await agent_node.run(config, connections, on_ready)


async def run_template(
    folder: Path, template: str, provider: Provider, needs: int, idle_s: int = 0
) -> Outcome:
    """Deploy a template, make work due `needs` times in a row, and then count the requests of `idle_s` seconds."""
    async with open_template_service(folder, template) as service:
        for schedule in await service.schedules.list_timed_overviews():
            await service.advance_to(schedule.next_at or 0)
        await service.anvil.set_automine(False)
        epoch = (await service.chain.head()).timestamp
        with blocking_node(service.anvil.rpc_url) as node, simulate_provider(provider, node) as url:
            run = partial(Network(service, provider, url, node, epoch).run, NEEDS[template], needs, idle_s)
            return await asyncio.to_thread(run_simulated, run, 0)
