"""Services on Ethereum's pace: a block every 12 seconds, one slot without any, and one block that is replaced."""

import asyncio
import time
from contextlib import suppress
from dataclasses import replace
from itertools import count
from pathlib import Path

import pytest
from support.commands import run
from support.nodes.local_network_driver import LocalNetworkDriver
from support.waiting import TIMEOUT_S, eventually

from hourglass.chain.calls import ExecuteWorkflow
from hourglass.chain.client import EvmChain
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.common.network import load_network
from hourglass.cli.common.sending import open_silent_payer
from hourglass.cli.local.examples import serve_example_prices
from hourglass.cli.local.plan import network_plan
from hourglass.cli.local.project import LocalProject
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.local_network import LocalNetwork, start_local
from hourglass.monitoring.status_client import fetch_phases
from hourglass.project.contract_addresses import read_addresses
from hourglass.project.workflow_files import load_workflow
from hourglass.testing.story import LocalChain
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.identifiers import ExecutionId, PhaseIndex
from hourglass.workflow.streams.alarms import decode_found

pytestmark = pytest.mark.network


BLOCK_S, TICK_S = 12, 6
REPLACED, MISSED = 1, 2
"""Slots, counted from the one in which the first value is certified."""
THEFT_S = 30
ETHER = 10**18


async def begin_now(anvil: Anvil) -> None:
    """Set the chain's clock to this machine's, and mine a block for each transaction."""
    await anvil.request("evm_setIntervalMining", 0)
    # Real time: the chain's clock cannot go back, so this machine's must catch up.
    await asyncio.sleep(1 + await newest(anvil) - time.time())
    await anvil.mine_at(int(time.time()))
    await anvil.set_automine(True)


async def newest(anvil: Anvil) -> int:
    """The newest block's time."""
    return int((await anvil.request("eth_getBlockByNumber", "latest", False))["timestamp"], 16)


async def start(driver: LocalNetworkDriver, spec: str) -> ExecutionId:
    """Execute a registered workflow."""
    registered = await driver.chain.latest_workflow(driver.admin.address, load_workflow(spec).name)
    assert registered is not None
    call = ExecuteWorkflow(registered.workflow_id, b"")
    receipt = await TransactionSender(driver.chain, driver.admin).send(call)
    (started,) = (e.event for e in receipt.events if isinstance(e.event, WorkflowExecutionStarted))
    return started.execution_id


async def missed_at_start(network: LocalNetwork, watch: ExecutionId) -> int:
    """Wait for the first value, and count the ticks before it. Those are lost to starting the handlers' processes."""

    async def certified_ticks() -> list[int]:
        phases = await asyncio.to_thread(fetch_phases, network.api_url, watch, "") or ()
        known = (tick for phase in phases for tick in (phase["ticks"] or {}).get("known", ()))
        return [tick["tick"] for tick in known if not tick["missed"]]

    return min(await eventually(certified_ticks, "the first value")) - 1


def between_ticks(started_at: int, now: int) -> int:
    """Return the latest time up to `now` that is halfway between two ticks.

    Without a depth, a block that arrives as a tick is due splits the operators between two heads. If that block holds
    the theft, the tick has no value.
    """
    return now - (now - started_at - TICK_S // 2) % TICK_S


async def mine_slots(anvil: Anvil, began: int) -> None:
    """Mine one block in each slot, but for the one that is missed."""
    for slot in count(1):
        # Real time: between blocks, nodes must tick by their own clocks.
        await asyncio.sleep(began + slot * BLOCK_S - time.time())
        if slot != MISSED:
            await anvil.mine_at(began + slot * BLOCK_S)
        if slot == REPLACED:
            # Real time: the lifetime of the replaced block.
            await asyncio.sleep(1)
            await anvil.reorg(1)


@pytest.mark.timeout(4 * TIMEOUT_S)
async def test_template_services_miss_no_tick_and_deliver_with_slow_blocks(tmp_path: Path) -> None:
    projects = []
    for template in ("security-monitor", "price-oracle"):
        assert run("new", template, "--template", template, cwd=tmp_path).returncode == 0
        # The chain changes its block time under the running monitor, which a depth does not follow.
        source = tmp_path / template / "workflow.py"
        source.write_text(source.read_text("utf-8").replace(", depth=3", ""), "utf-8")
        projects.append(LocalProject(tmp_path / template, lambda _: None))
    specs = tuple(spec for project in projects for spec in project.specs)

    async def prepare(network: LocalNetwork) -> None:
        for project in projects:
            await project.prepare(network)

    async with serve_example_prices() as feed_url:
        plan = replace(network_plan(feed_url, specs, 5, {}), block_s=BLOCK_S)
        async with start_local(plan, prepare=prepare) as network:
            config = load_network(network.network_file)
            async with EvmChain.connect(config.chain) as chain:
                await _watch_and_report(LocalNetworkDriver(network, chain, config), projects, specs)


async def _watch_and_report(
    driver: LocalNetworkDriver, projects: list[LocalProject], specs: tuple[str, ...]
) -> None:
    anvil = driver.network.anvil
    local = LocalChain.from_anvil(anvil, lambda _: None)
    addresses = {
        name: at
        for project in projects
        for name, at in read_addresses(project.folder, anvil.chain_id).items()
    }
    await begin_now(anvil)
    for spec in specs:
        registered = await asyncio.to_thread(
            run, "workflow", "register", spec, "--network", str(driver.network.network_file), cwd=Path.cwd()
        )
        assert registered.returncode == 0, registered.stderr
    async with open_silent_payer(load_network(driver.network.network_file)) as payer:
        await projects[1].register(payer, load_workflow(specs[1]))
    watch, _ = [await start(driver, spec) for spec in specs]
    await anvil.set_automine(False)
    missed = await missed_at_start(driver.network, watch)
    view = await driver.chain.phase(watch, PhaseIndex(0))
    assert view is not None
    began = between_ticks(view.started_at, int(time.time()))
    mining = asyncio.create_task(mine_slots(anvil, began))
    try:
        # Real time: the stream must run through the replaced block and the missed slot.
        await asyncio.sleep(began + THEFT_S - time.time())
        await local.send(addresses["Vault"], "withdraw(uint256)", 5 * ETHER, sender=2)
        await local.until(addresses["Vault"], "paused()(bool)")
        await local.until(projects[1].feeds["Feed"], "stored()(int256)")
        alarm = decode_found(await driver.result(watch, 0))
    finally:
        mining.cancel()
        with suppress(asyncio.CancelledError):
            await mining
    due = (alarm.time - view.started_at) // TICK_S + 1
    assert alarm.count == due - missed, f"a tick after the first value is missing: {driver.network.logs()}"
    assert alarm.count >= THEFT_S // TICK_S
