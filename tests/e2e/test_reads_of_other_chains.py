"""Real agents read a second anvil, and a replay reads the same block."""

import asyncio
import json
from pathlib import Path

import pytest
from support.commands import run
from support.nodes.local_network_driver import LocalNetworkDriver

from hourglass.chain.client import EvmChain
from hourglass.cli.common.network import load_network
from hourglass.localnet.local_network import NetworkPlan, OperatorPlan, start_local
from hourglass.workflow.encoding.value_codecs import INTS
from hourglass.workflow.execution.state import ExecutionStatus

pytestmark = pytest.mark.network


HOLDER = "0x" + "70" * 20
SOURCE = f"""
from hourglass import Context, Workflow

flow = Workflow("flow", chains=[8453])

@flow.immediate(operator_set=1, threshold="100%", timeout=600)
async def read(ctx: Context) -> list[int]:
    base = await ctx.chain.on(8453)
    return [base.block, ctx.chain.time, await base.balance("{HOLDER}")]
"""


async def test_operators_and_replay_read_one_block_of_a_declared_chain(tmp_path: Path) -> None:
    (tmp_path / "flow.py").write_text(SOURCE)
    spec = f"{tmp_path / 'flow.py'}:flow"
    operators = tuple(OperatorPlan(f"operator-{number}", 100, (spec,)) for number in (1, 2))
    async with start_local(NetworkPlan(operators, declared_chains=(8453,))) as network:
        (base,), config = network.read_chains, load_network(network.network_file)
        await base.request("anvil_setBalance", HOLDER, hex(5))
        await base.mine()
        await network.anvil.increase_time(1)
        async with EvmChain.connect(config.chain) as chain:
            driver = LocalNetworkDriver(network, chain, config)
            execution = await driver.execute(spec, b"")
            assert await driver.until_ended(execution) is ExecutionStatus.COMPLETED
            number, time, balance = INTS.decode((await driver.phase(execution, 0)).result)
        chosen, child = [await base.request("eth_getBlockByNumber", hex(number + n), False) for n in (0, 1)]
        assert int(chosen["timestamp"], 16) <= time < int(child["timestamp"], 16)
        assert balance == 5

        options = "--handlers", spec, "-n", str(network.network_file), "--chain-url", f"8453={base.rpc_url}"
        replayed = await asyncio.to_thread(
            run, "replay", f"0x{execution.hex()}", *options, "-o", "json", cwd=tmp_path
        )
        assert [row["verdict"] for row in json.loads(replayed.stdout)] == ["exact"]
