"""Real nodes charge a keeper's author what `hourglass bench gas` says."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import yaml
from earlier_templates import write_guarded_upkeep_project
from support.commands import Shell, local_network
from support.projects.bench_keepers import earlier_form
from support.waiting import TIMEOUT_S, eventually

from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.devtools.bench.monthly_gas import measure_action_blocks
from hourglass.devtools.bench.template_service import GWEI, GasMarket, open_template_service
from hourglass.extensions.delivery.contracts.measured_gas import ACTION
from hourglass.testing.story import LocalChain
from hourglass.workflow.identifiers import Address, BlockNumber
from tests.support.projects.gas_goals import ACTION_GOAL

pytestmark = [pytest.mark.network, pytest.mark.timeout(4 * TIMEOUT_S)]

BASE_FEE_WEI = GWEI // 4
"""Nodes add a tip of the same size, so they pay 0.5 gwei."""
ACTIONS, BLOCK_S, SKIP_S = 3, 0.5, 100


@asynccontextmanager
async def steady_base_fee(chain: EvmChain) -> AsyncIterator[None]:
    async def hold() -> None:
        while True:
            await chain.rpc.request("anvil_setNextBlockBaseFeePerGas", hex(BASE_FEE_WEI))
            await asyncio.sleep(BLOCK_S / 5)  # Real time: anvil lowers the base fee after each empty block.

    async with asyncio.TaskGroup() as group:
        holding = group.create_task(hold())
        yield
        holding.cancel()


async def bill_of_nodes(shell: Shell) -> int:
    """Return what ACTIONS upkeeps cost, from the start of one execution to that of a later one."""
    config = ChainConfig(**yaml.safe_load(shell.network_file.read_text("utf-8"))["chain"])
    async with EvmChain.connect(config) as chain, steady_base_fee(chain):
        vault = await AtCostVault.current(chain)
        accounts = tuple(map(Address.parse, await chain.rpc.request("eth_accounts")))
        local, author = LocalChain(chain.rpc, accounts, print), accounts[0]
        addresses = json.loads((shell.folder / "addresses.json").read_text("utf-8"))
        target = Address.parse(addresses[str(chain.chain_id)]["Target"])

        async def funds_once_started(count: int) -> int:
            async def started() -> list[dict]:
                head = (await chain.head()).number
                locks = [lock async for lock in vault.events("Locked", BlockNumber(0), head)]
                return locks[count - 1 :]

            (lock,) = await eventually(started, f"execution {count}")
            return await vault.credit(None, author) + lock["amount"]

        funds = [await funds_once_started(1)]
        for done in range(1, ACTIONS + 2):
            await local.send(target, "open(uint256)", 1, sender=4)
            for _ in range(2):  # until the auction has ended, and until a check has reached that block
                await chain.rpc.request("evm_increaseTime", SKIP_S // 2)
                await chain.rpc.request("evm_mine")
            funds.append(await funds_once_started(done + 1))
            assert await local.call(target, "closedCount()(uint256)") == done
    # The first execution pays for new storage.
    return funds[1] - funds[-1]


async def bill_of_benchmark(folder: Path) -> int:
    async with open_template_service(folder, "keeper", GasMarket(BASE_FEE_WEI)) as service:
        funds = []
        for _ in range(ACTIONS + 1):
            execution = await service.start()
            await service.local.send(service.contracts["Target"], "open(uint256)", 1, sender=2)
            await execution.finish(SKIP_S)
            funds.append(await service.authors_funds())
    return funds[0] - funds[-1]


async def test_real_nodes_act_one_block_after_the_tick_with_the_benchmarks_gas() -> None:
    (row,) = await measure_action_blocks()
    assert row["blocks from tick to effect"] == 1
    assert ACTION.gas * 0.95 < row["gas with real nodes"] <= ACTION_GOAL


async def test_real_nodes_charge_the_benchmarks_bill_for_alarms_within_a_tenth(tmp_path: Path) -> None:
    write_guarded_upkeep_project(tmp_path / "keeper")
    (tmp_path / "keeper" / "story.py").unlink()
    with local_network(tmp_path / "keeper", fees=True, options=("--block-time", str(BLOCK_S))) as shell:
        real = await bill_of_nodes(shell)
    with earlier_form():
        expected = await bill_of_benchmark(tmp_path / "benchmark")
    print(  # noqa: T201
        f"{ACTIONS} upkeeps cost {real / 1e18:.6f} ether with real nodes, and {expected / 1e18:.6f} in the benchmark"
    )
    assert real == pytest.approx(expected, rel=0.1)
