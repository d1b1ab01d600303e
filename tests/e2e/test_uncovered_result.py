"""A real aggregator in a gas spike that the payer's balance does not cover."""

import asyncio
import json
from pathlib import Path

import pytest
from support.commands import Shell, local_network
from support.waiting import eventually_blocking

from hourglass.chain.client import EvmChain
from hourglass.cli.common.network import load_network

pytestmark = pytest.mark.network

GATES = Path(__file__).parent / "workflows" / "gates.py"
SPIKE_WEI = 100 * 10**9


async def spike(shell: Shell) -> None:
    async with EvmChain.connect(load_network(shell.network_file).chain) as chain:
        await chain.rpc.request("anvil_setNextBlockBaseFeePerGas", hex(SPIKE_WEI))
        await chain.rpc.request("evm_mine")


def test_why_explains_a_held_result_and_a_top_up_sends_it(tmp_path: Path) -> None:
    with local_network(tmp_path, f"{GATES}:gates", operators=1, fees=True) as shell:
        author = shell.run_json("fees", "deposit", "1", "--per-day", "1")["account"]
        shell.run_json("workflow", "register", f"{GATES}:gates", "--trigger-source", author)
        execution = shell.run_json("workflow", "execute", "gates", "--no-wait")["execution"]
        shell.run_json("fees", "withdraw")
        asyncio.run(spike(shell))
        shell.run_json("workflow", "trigger", execution, "price", "--price", "6000")

        def explain_in_spike() -> dict[str, str]:
            asyncio.run(spike(shell))
            return dict(json.loads(shell.run("why", execution, "price", "-o", "json").stdout))

        eventually_blocking(lambda: explain_in_spike()["cause"] == "balance_spent", details=explain_in_spike)
        assert "top-up" in json.dumps(explain_in_spike())
        shell.run_json("fees", "deposit", "1")
        eventually_blocking(lambda: shell.run_json("status", execution)[0]["status"] == "COMPLETED")
