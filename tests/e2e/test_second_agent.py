"""An operator's agent runs on a second host, too, with the same keys and a journal of its own."""

import asyncio
import json
from pathlib import Path
from typing import Any

import pytest
import yaml
from support.nodes.local_network_driver import LocalNetworkDriver

from hourglass.chain.client import EvmChain
from hourglass.cli.common.network import load_network
from hourglass.localnet.local_network import NetworkPlan, OperatorPlan, start_local
from hourglass.localnet.nats_server import free_port
from hourglass.localnet.node_processes import NodeProcess
from hourglass.monitoring.probe import check_node
from hourglass.workflow.execution.state import ExecutionStatus

pytestmark = pytest.mark.network


def on_another_host(first: NodeProcess, folder: Path, port: int) -> NodeProcess:
    """Neither its journal nor its locks are seen there."""
    settings: dict[str, Any] = yaml.safe_load(first.log.with_name("config.yaml").read_text())
    settings |= {"journal": str(folder / "journal"), "key_locks": str(folder)}
    settings["api"] = {"host": "127.0.0.1", "port": port}
    config = folder / "config.yaml"
    config.write_text(yaml.safe_dump(settings))
    return NodeProcess("second", ("agent", "run", "--config", str(config)), folder / "log.jsonl")


def reasons(second: NodeProcess) -> list[str]:
    """Of all that it has logged."""
    lines = second.log.read_text().splitlines() if second.log.exists() else []
    return [json.loads(line).get("reason", "") for line in lines if line.startswith("{")]


async def test_second_agent_signs_nothing_until_the_first_stops(workflows: Path, tmp_path: Path) -> None:
    spec = f"{workflows / 'single.py'}:single"
    port = await free_port()
    async with start_local(NetworkPlan((OperatorPlan("operator-1", 100, (spec,)),))) as network:
        config = load_network(network.network_file)
        async with EvmChain.connect(config.chain) as chain:
            play, first = LocalNetworkDriver(network, chain, config), network.agents[0].process
            second = on_another_host(first, tmp_path, port)
            starting = asyncio.create_task(second.start())
            try:

                async def waits() -> bool:
                    return "bus_key_shared" in reasons(second)

                async def has_seen_the_first() -> bool:
                    return second.log.exists() and "earlier subscription" in second.log.read_text()

                await play.until("the second agent to see the first", has_seen_the_first)
                assert await play.until_ended(await play.execute(spec)) is ExecutionStatus.COMPLETED
                await play.until("the second agent to see the first work", waits)
                assert not starting.done()
                told = await asyncio.to_thread(check_node, f"http://127.0.0.1:{port}")
                assert "bus key: Another process is consuming this agent's requests" in str(told)
                assert '"signed"' not in second.log.read_text()
                await first.kill()
                await starting
                # What began in the second in which it took over, the first may have signed: its journal says so.
                await network.anvil.mine()
                await network.anvil.increase_time(2)
                assert await play.until_ended(await play.execute(spec)) is ExecutionStatus.COMPLETED
                assert '"signed"' in second.log.read_text()
            finally:
                starting.cancel()
                await second.kill()
