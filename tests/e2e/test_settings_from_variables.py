"""Nodes that are told by their environment what they would find in a file."""

import asyncio
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from support.closed_port import CLOSED_URL
from support.nodes.local_network_driver import ONE_OPERATOR, Start

from agent.config import AgentConfig
from hourglass.errors import ConfigError
from hourglass.localnet.nats_server import free_port
from hourglass.localnet.node_processes import NodeProcess
from hourglass.project.contract_addresses import CHAIN
from hourglass.settings.variables import PREFIX, variable_name
from hourglass.workflow.execution.state import ExecutionStatus

pytestmark = pytest.mark.network


def as_variables(process: NodeProcess) -> dict[str, str]:
    """An agent's file, section by section."""
    settings: dict[str, Any] = yaml.safe_load((process.log.parent / "config.yaml").read_text())
    return {variable_name(AgentConfig, (name,)): to_text(value) for name, value in settings.items()}


def to_text(value: Any) -> str:
    return value if isinstance(value, str) else yaml.safe_dump(value)


def environments_of_children(process: NodeProcess) -> Iterator[bytes]:
    for children in Path(f"/proc/{process.pid}/task").glob("*/children"):
        for child in children.read_text().split():
            yield Path(f"/proc/{child}/environ").read_bytes()


async def test_nodes_do_as_their_environment_says_and_handlers_see_nothing_of_it(
    start: Start, workflows: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HOURGLASS_CHAIN__RPC_URL", CLOSED_URL)  # of a node of the user's own
    spec = f"{workflows / 'single.py'}:single"
    play = await start(spec, weights=ONE_OPERATOR)

    agent, aggregator = play.agent(1), play.network.aggregators[0].process
    await agent.stop()
    without_file = NodeProcess(agent.name, ("agent", "run"), agent.log)
    with pytest.raises(ConfigError, match="HOURGLASS_CHIAN__QUORUM: unknown setting `chian`"):
        await without_file.start({**as_variables(agent), "HOURGLASS_CHIAN__QUORUM": "1"})
    try:
        await without_file.start({**as_variables(agent), "HOURGLASS_HANDLER_TIMEOUT_S": "30"})
        await aggregator.stop()
        port = await free_port()
        await aggregator.start({"HOURGLASS_API__PORT": str(port)})
        assert aggregator.ready_text == str(port)

        # Without this operator there is no quorum.
        execution = await play.execute(spec, b"x")
        assert await play.until_ended(execution) is ExecutionStatus.COMPLETED
        seen = await asyncio.to_thread(lambda: list(environments_of_children(without_file)))
        assert seen
        names = {variable.partition(b"=")[0].decode() for each in seen for variable in each.split(b"\0")}
        # By it handlers find their own contracts' addresses.
        assert {name for name in names if name.startswith(PREFIX)} <= {CHAIN}
    finally:
        await without_file.stop()
