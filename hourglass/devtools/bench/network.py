"""The local network on which benchmarks run their workflows, and the versions that they compare."""

import asyncio
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import yaml

from hourglass.chain.calls import RegisterWorkflow
from hourglass.chain.client import EvmChain
from hourglass.cli.common.network import load_network
from hourglass.cli.common.sending import open_silent_payer
from hourglass.client.execution import view_if_ended
from hourglass.localnet.local_network import (
    LocalNetwork,
    LocalNode,
    NetworkPlan,
    OperatorPlan,
    start_local,
    temporary_folder,
)
from hourglass.operations.payer import Payer
from hourglass.project.workflow_files import load_workflow
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import ExecutionId

PrepareHook = Callable[[LocalNetwork], Awaitable[None]]

WEIGHTS = (400, 250, 150, 120, 80)


@asynccontextmanager
async def start_bench_network(
    code: Mapping[str, str],
    operators: int = len(WEIGHTS),
    prepare: PrepareHook | None = None,
    releases: Mapping[str, Any] | None = None,
    **plan: Any,
) -> AsyncIterator[tuple[LocalNetwork, Payer]]:
    """Start a local network and register these workflows. Yield the network and the registering account.

    `code` maps each workflow's variable name to its source code. `plan` holds extra `NetworkPlan` fields.
    """
    with temporary_folder() as folder:
        for name, text in code.items():
            (folder / f"{name}.py").write_text(text, "utf-8")
        specs = tuple(f"{folder / name}.py:{name}" for name in code)
        plans = tuple(
            OperatorPlan(f"operator-{n + 1}", WEIGHTS[n % len(WEIGHTS)], specs, releases=releases)
            for n in range(operators)
        )
        async with (
            start_local(NetworkPlan(plans, **plan), prepare=prepare) as network,
            open_silent_payer(load_network(network.network_file)) as payer,
        ):
            for spec in specs:
                await payer.sender.send(RegisterWorkflow(load_workflow(spec).compile()))
            yield network, payer


async def wait_for_execution_end(chain: EvmChain, execution: ExecutionId, poll_s: float) -> None:
    """Poll until the execution has ended. Raises ChainError."""
    while view_if_ended(await chain.execution(execution)) is None:
        await asyncio.sleep(poll_s)


def set_endpoint(network: LocalNetwork, node: LocalNode, url: str) -> None:
    """Give a node this RPC endpoint, and the default poll interval instead of a local network's short one."""
    file = network.folder / node.name / "config.yaml"
    settings = yaml.safe_load(file.read_text("utf-8"))
    settings["chain"]["rpc_url"] = url
    del settings["chain"]["poll_interval_s"]
    file.write_text(yaml.safe_dump(settings), "utf-8")


def python_interpreters(against: Path | None) -> dict[str, Path]:
    """Return the path of each version's Python interpreter, this version's first. Raises ConfigError."""
    versions = {"this version": Path(sys.executable)}
    if against is not None:
        versions["the other"] = against.resolve() / ".venv/bin/python"
        if not versions["the other"].exists():
            raise invalid_config_error(
                f"--against: {versions['the other']} does not exist. Install that version into its own .venv."
            )
    return versions
