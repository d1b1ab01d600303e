"""Counts the blocks from a tick of the keeper template to its effect, with real nodes and a gas deposit.

The benchmark mines Ethereum's 12 s slots itself. A slot ends early once a transaction is pending, and takes no time
while no tick is due.
"""

import asyncio
from contextlib import aclosing, suppress
from pathlib import Path
from statistics import median_low
from tempfile import TemporaryDirectory

from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.fees.gas_deposits import CONTRACT, GAS_DEPOSITS
from hourglass.cli.common.network import load_network
from hourglass.cli.common.screen import print_note
from hourglass.cli.common.sending import open_silent_payer
from hourglass.cli.local.project_network import start_project_network
from hourglass.client import Client
from hourglass.devtools.bench.gas import FIRST_PHASE
from hourglass.devtools.bench.monthly_gas import open_auction
from hourglass.devtools.bench.template_service import cover_consumer
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.operations.project.templates import write_project
from hourglass.project.contract_addresses import placeholder_address
from hourglass.project.workflow_files import load_workflow
from hourglass.testing.story import LocalChain
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.identifiers import Address, BlockNumber, Tick
from hourglass.workflow.streams.series import TickSchedule, tick_schedule_of

SLOT_S, POLL_S = 12, 0.05
OPERATORS, ACTIONS, MAX_BLOCKS = 5, 6, 20


async def measure() -> list[dict[str, int]]:
    """Return one row with the most blocks that one of a few actions took, and their median gas after the first.

    The row is empty if the local chain cannot impersonate the account that deploys the template's mock.
    """
    async with Anvil.start() as anvil:
        try:
            await anvil.rpc.request("anvil_impersonateAccount", str(anvil.accounts[0].address))
        except RpcRefusedError as error:
            print_note(f"The keeper does not run on real nodes, because that needs anvil itself: {error}")
            return [{}]
    with TemporaryDirectory(prefix="hourglass-") as parent:
        write_project(folder := Path(parent) / "service", "keeper")
        async with (
            start_project_network(folder, operators=OPERATORS, schedules=True) as network,
            open_silent_payer(load_network(network.nodes.network_file)) as payer,
            Client.from_network(network.nodes.network_file) as client,
        ):
            keeper = load_workflow(str(folder / "workflow.py"))
            chain, (stream,) = payer.chain, keeper.compile().phases
            await cover_consumer(payer, stream)
            target = placeholder_address("Target")
            node, ticks = network.nodes.anvil, await _read_ticks(chain, stream)
            counts = []
            for _ in range(ACTIONS):
                idle = ticks.due_time(Tick(ticks.tick_at(await node.block_timestamp() + SLOT_S) + 1))
                await node.mine_at(idle)
                # The aggregator waits for the signatures of only those operators that signed the previous tick.
                await _wait_for_tick(client, keeper, idle)
                counts.append(await _count_blocks(node, network.chain, target, idle, idle + ticks.interval_s))
            gas = await _read_paid_gas(chain)
    return [{"blocks from tick to effect": max(counts), "gas with real nodes": median_low(gas[1:])}]


async def _read_paid_gas(chain: EvmChain) -> list[int]:
    """Return the gas of each transaction that the gas deposit has paid for."""
    topics = (load_contract(CONTRACT).event_topic("Reimbursed"),)
    logs = await chain.logs_matching(GAS_DEPOSITS, topics, BlockNumber(0), (await chain.head()).number)
    return [receipt.gas_used for log in logs if (receipt := await chain.receipt(log.tx_hash))]


async def _read_ticks(chain: EvmChain, stream: PhaseDefinition) -> TickSchedule:
    events = (logged.event for logged in await chain.events(BlockNumber(0), (await chain.head()).number))
    (started,) = (event for event in events if isinstance(event, WorkflowExecutionStarted))
    view = await chain.phase(started.execution_id, FIRST_PHASE)
    assert view is not None
    return tick_schedule_of(stream.metadata, view.started_at, view.deadline)


async def _wait_for_tick(client: Client, keeper: Workflow, time: int) -> None:
    async with (
        asyncio.timeout(MAX_BLOCKS * SLOT_S),
        aclosing(client.stream(keeper, keeper.phases[0])) as ticks,
    ):
        async for tick in ticks:
            if tick.time.timestamp() >= time:
                return


async def _count_blocks(
    node: DevelopmentChain, local: LocalChain, target: Address, idle: int, due: int
) -> int:
    """Make an upkeep due between the ticks at `idle` and `due`. Return its distance from the block at `due`."""
    closed = await local.call(target, "closedCount()(uint256)")
    await open_auction(local, {"Target": target})
    await node.set_automine(False)
    for time in range(idle + 2 * SLOT_S, due + 1, SLOT_S):
        await node.mine_at(time)
    for blocks in range(1, MAX_BLOCKS + 1):
        with suppress(TimeoutError):
            async with asyncio.timeout(SLOT_S):
                while not int((await node.request("txpool_status"))["pending"], 16):
                    await asyncio.sleep(POLL_S)
        await node.mine_at(due + blocks * SLOT_S)
        if await local.call(target, "closedCount()(uint256)") > closed:
            await node.set_automine(True)
            return blocks
    raise RuntimeError(f"The keeper did not act within {MAX_BLOCKS} blocks of its tick.")
