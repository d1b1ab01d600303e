"""Measures the depeg guard's gas, and the false alarms that spend its day, with production nodes on virtual time."""

import asyncio
import time
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from statistics import fmean
from typing import Any

import httpx

from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.transactions.measured_gas import GasCost
from hourglass.common.keccak import keccak
from hourglass.devtools.bench.distant_network import BLOCK_S
from hourglass.devtools.bench.gas import ETHER, count_new_slots
from hourglass.devtools.bench.monitor_requests import VirtualNodes
from hourglass.devtools.bench.template_service import (
    FEES,
    GWEI,
    MAX_GAS_PRICE_WEI,
    PROTOCOL_RECIPIENT,
    create_schedule,
)
from hourglass.extensions.schedules.contracts.client import EvmSchedules, SpendingLimits
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import OperatorRegistration, deploy_local
from hourglass.localnet.local_network import temporary_folder
from hourglass.localnet.project.feeds import register_with_feeds
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.payer import Payer, ReportingSender
from hourglass.operations.project.contracts import deploy_contracts
from hourglass.operations.project.settings import load_project
from hourglass.operations.project.templates import write_project
from hourglass.project.workflow_files import load_file, load_workflow
from hourglass.testing.chain_under_test import KEYS, SET
from hourglass.testing.mock_http import mock_egress
from hourglass.testing.story import LocalChain
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.identifiers import WORD_BYTES, Address
from hourglass.workflow.schedules.terms import DAY_S

TEMPLATE = "depeg-guard"
FALSE_ALARM = "depeg guard, false alarm"
PAUSE = "depeg guard, pause"
DOLLARS = {FALSE_ALARM: 1.0, PAUSE: 0.9}
"""The price that the API returns for each kind of event."""
OPERATORS = 4
REPEATS = 3
"""The events of each kind that are measured. One more comes first, and creates the service's lasting slots."""
WARM_UP_BLOCKS = 10
EVENT_BLOCKS = 14
WITHDRAWAL = 250_000 * ETHER
CALL_GAS = 300_000
FLOOD_BASE_FEE_GWEI = 100


@dataclass(slots=True)
class _PriceApi:
    dollars: float = 1.0

    def respond(self, _request: httpx.Request) -> httpx.Response:
        return httpx.Response(httpx.codes.OK, json={"price": self.dollars})


@dataclass(frozen=True, slots=True)
class _Guard:
    """A deployed guard, with the nodes that serve it."""

    nodes: VirtualNodes
    pool: Address
    api: _PriceApi

    async def measure(self, repeats: int) -> list[dict[str, Any]]:
        rows = []
        async with self.nodes.run(self.nodes.connect(), self.nodes.connect()):
            # The extra second keeps the benchmark's requests apart from the mining of blocks.
            await asyncio.sleep(WARM_UP_BLOCKS * BLOCK_S + 1)
            for kind in DOLLARS:
                _first, *later = [await self._play(kind) for _ in range(1 + repeats)]
                gas = round(fmean(cost.gas for cost in later))
                rows.append(
                    {"transaction": kind, "gas": gas, "new slots": later[-1].new_slots, "paid back": ""}
                )
        return rows

    async def flood(self) -> list[dict[str, Any]]:
        """Cause one false alarm after another at a high base fee, until an event starts nothing."""
        base_fee_wei = FLOOD_BASE_FEE_GWEI * GWEI
        async with self.nodes.run(self.nodes.connect(), self.nodes.connect()):
            await asyncio.sleep(1)
            await self._follow_blocks(WARM_UP_BLOCKS, base_fee_wei)
            handled = 0
            while await self._withdraw(base_fee_wei):
                handled += 1
        return [{"template": TEMPLATE, "base fee": FLOOD_BASE_FEE_GWEI, "false alarms in a day": handled}]

    async def _withdraw(self, base_fee_wei: int | None = None) -> list[GasCost]:
        """Cause one event, and return the cost of each of the aggregator's transactions for it."""
        customer = self.nodes.anvil.accounts[2]
        await self._send(customer.address, _encode("withdraw(uint256)", WITHDRAWAL))
        return await self._follow_blocks(EVENT_BLOCKS, base_fee_wei)

    async def _follow_blocks(self, count: int, base_fee_wei: int | None) -> list[GasCost]:
        """Return the costs of the aggregator's transactions in the next blocks, at this base fee unless None."""
        costs = []
        for _ in range(count):
            if base_fee_wei is not None:
                await self.nodes.connect().request("anvil_setNextBlockBaseFeePerGas", hex(base_fee_wei))
            await asyncio.sleep(BLOCK_S)
            costs += await self._read_latest_costs()
        return costs

    async def _play(self, kind: str) -> GasCost:
        """Cause one event of this kind, and return the sum of the aggregator's transactions for it."""
        owner = self.nodes.anvil.accounts[0]
        self.api.dollars = DOLLARS[kind]
        costs = await self._withdraw()
        call = {"to": str(self.pool), "data": _encode("paused()")}
        is_paused = bool(int(await self.nodes.connect().request("eth_call", call, "latest"), 16))
        if not costs or is_paused != (kind == PAUSE):
            raise RuntimeError(
                f"{EVENT_BLOCKS} blocks after the event of `{kind}`, the aggregator has sent {len(costs)} "
                f"transactions and `paused()` returns {is_paused}, which the scenario does not expect"
            )
        if is_paused:
            await self._send(owner.address, _encode("unpause()"))
            await asyncio.sleep(WARM_UP_BLOCKS * BLOCK_S)
        return GasCost(sum(cost.gas for cost in costs), sum(cost.new_slots for cost in costs))

    async def _send(self, sender: Address, data: str) -> None:
        transaction = {"from": str(sender), "to": str(self.pool), "data": data, "gas": hex(CALL_GAS)}
        # The aggregator follows the tips of recent blocks, so a high tip here would raise its costs.
        transaction |= {"maxFeePerGas": hex(MAX_GAS_PRICE_WEI), "maxPriorityFeePerGas": hex(GWEI)}
        await self.nodes.connect().request("eth_sendTransaction", transaction)

    async def _read_latest_costs(self) -> list[GasCost]:
        """Return the cost of each of the aggregator's transactions in the latest block."""
        rpc = self.nodes.connect()
        costs = []
        tracer = {"tracer": "prestateTracer", "tracerConfig": {"diffMode": True}}
        for transaction in (await rpc.request("eth_getBlockByNumber", "latest", True))["transactions"]:
            if Address.parse(transaction["from"]) == self.nodes.aggregator.address:
                receipt = await rpc.request("eth_getTransactionReceipt", transaction["hash"])
                trace = await rpc.request("debug_traceTransaction", transaction["hash"], tracer)
                costs.append(GasCost(int(receipt["gasUsed"], 16), count_new_slots(trace)))
        return costs


def _encode(signature: str, *numbers: int) -> str:
    arguments = b"".join(number.to_bytes(WORD_BYTES) for number in numbers)
    return "0x" + (keccak(signature.encode())[:4] + arguments).hex()


async def measure(repeats: int = REPEATS) -> list[dict[str, Any]]:
    """Return a row for a false alarm and one for a pause, each with the mean of all transactions for one event."""
    return await _run_guard(partial(_Guard.measure, repeats=repeats))


async def measure_flood() -> list[dict[str, Any]]:
    """Return a row with the number of false alarms that the template's daily limits pay for at a high base fee."""
    return await _run_guard(_Guard.flood)


async def _run_guard(
    scenario: Callable[[_Guard], Coroutine[Any, Any, list[dict[str, Any]]]],
) -> list[dict[str, Any]]:
    """Play a scenario on a network with the default fees, 12 s blocks and the confirmations of `avs join`."""
    # Budgets apply per UTC day, so a scenario must not cross midnight.
    midnight = int(time.time()) // DAY_S * DAY_S
    async with Anvil.start(genesis_timestamp=midnight) as anvil:
        aggregator = anvil.accounts[1]
        operators = anvil.accounts[-OPERATORS:]
        registrations = [
            OperatorRegistration(account.address, key, {SET: (100 * ETHER,)})
            for account, key in zip(operators, KEYS, strict=False)
        ]
        deployed = await deploy_local(anvil, registrations, [aggregator.address], with_fees=FEES)
        await anvil.fund(PROTOCOL_RECIPIENT, 1)  # the AVS's account exists already
        settings = deployed.settings(anvil.rpc_url, anvil.chain_id)
        config = ChainConfig(**settings, poll_interval_s=0.02)
        async with EvmChain.connect(config) as chain:
            sender = ReportingSender.from_config(chain, deployed.admin, config)
            payer = Payer(NetworkConfig(chain=config), chain, sender)
            with temporary_folder() as folder:
                workflow, pool = await _deploy_guard(anvil, folder / "guard", payer, deployed.deliveries)
                api = _PriceApi()
                egress = partial(mock_egress, workflow.permissions, api.respond, None)
                nodes = VirtualNodes(anvil, chain, settings, aggregator, operators, [workflow], egress)
                return await nodes.simulate(partial(scenario, _Guard(nodes, pool, api)))


async def _deploy_guard(
    anvil: Anvil, folder: Path, payer: Payer, deliveries: Address
) -> tuple[Workflow, Address]:
    """Set up a new project whose creator's balance pays for everything. Return its workflow and its pool."""
    write_project(folder, TEMPLATE)
    payer = replace(payer, project=folder)
    contracts = await deploy_contracts(folder, payer.chain, payer.sender, deliveries)
    await load_file(folder / "story.py").prepare(LocalChain.from_anvil(anvil, lambda _: None))
    workflow = load_workflow(str(folder / "workflow.py"))
    await register_with_feeds(payer, workflow, folder)
    schedule = await create_schedule(payer, workflow)
    vault = await AtCostVault.current(payer.chain)
    assert vault is not None
    await payer.send(vault.build_sponsor_call([deliveries]))
    await _apply_daily_limits(payer, vault, schedule, folder)
    return workflow, next(contract.address for contract in contracts if contract.name == "Pool")


async def _apply_daily_limits(payer: Payer, vault: AtCostVault, schedule: Address, folder: Path) -> None:
    """Give the balance and the schedule the daily limits of the project's file."""
    funding = load_project(folder).funding
    assert funding.per_day is not None
    assert funding.schedules is not None
    assert funding.schedules.per_day is not None
    await payer.send(vault.build_set_budget_call(funding.per_day))
    limits = SpendingLimits(funding.schedules.per_day, MAX_GAS_PRICE_WEI)
    await payer.send(EvmSchedules.build_owner_call(schedule, "setLimits", limits.as_tuple()))
