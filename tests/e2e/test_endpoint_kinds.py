"""Nodes and commands that reach the chain by WebSocket or IPC, whose node is restarted under them."""

import json
from pathlib import Path
from typing import Literal

import pytest
from support.chain.anvil_restarts import restart_from_state, save_and_stop
from support.nodes.local_network_driver import WORKFLOWS, LocalNetworkDriver

from hourglass.chain.client import EvmChain
from hourglass.cli.common.network import load_network
from hourglass.localnet.local_network import NetworkPlan, OperatorPlan, start_local
from hourglass.workflow.execution.state import ExecutionStatus

pytestmark = pytest.mark.network


SPEC = f"{WORKFLOWS / 'single.py'}:single"
ANNOUNCED = "new blocks are announced"


@pytest.mark.parametrize("kind", ["ws", "ipc"])
async def test_a_network_goes_on_when_its_chains_node_is_restarted(
    kind: Literal["ws", "ipc"], tmp_path: Path
) -> None:
    plan = NetworkPlan((OperatorPlan("operator-1", 100, (SPEC,)),), endpoint=kind)
    async with start_local(plan) as network:
        config = load_network(network.network_file)
        assert not config.chain.rpc_url.startswith("http")
        async with EvmChain.connect(config.chain) as chain:
            play, log = LocalNetworkDriver(network, chain, config), network.aggregators[0].process.log

            async def subscribed_again() -> bool:
                return log.read_text().count(ANNOUNCED) == 2

            assert await play.until_ended(await play.execute(SPEC, b"1")) is ExecutionStatus.COMPLETED
            assert log.read_text().count(ANNOUNCED) == 1
            await save_and_stop(network.anvil, tmp_path / "state")
            await restart_from_state(network.anvil, tmp_path / "state")
            assert await play.until_ended(await play.execute(SPEC, b"2")) is ExecutionStatus.COMPLETED
            await play.until("a new subscription", subscribed_again)
            said = [json.loads(line) for line in log.read_text().splitlines()]
    assert not [entry for entry in said if entry["level"] == "error"], (
        "and nothing but this project's own lines"
    )
    assert {entry.get("reason") for entry in said} <= {None, "chain_unreachable"}, (
        "it understands all that it is asked"
    )
