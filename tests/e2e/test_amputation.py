"""The core type-checks and runs a workflow after extensions and tools are deleted from a copy of the source.

The full tree deploys the contracts and starts the execution. Nodes and handlers run from the copy.
"""

import asyncio
import json
import os
import shutil
import site
import subprocess
import sysconfig
import venv
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from support.nodes.local_network_driver import WORKFLOWS
from support.nodes.network_driver import NetworkDriver

from hourglass.chain.client import EvmChain
from hourglass.cli.common.network import load_network
from hourglass.localnet.local_network import (
    LocalNetwork,
    LocalNode,
    NetworkPlan,
    OperatorPlan,
    start_local,
)
from hourglass.localnet.node_processes import STOP_TIMEOUT_S
from hourglass.runtime.process_group import child_process_group
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.phases import PhaseType

ROOT = Path(__file__).parents[2]
CORE_NODE = Path(__file__).with_name("core_node.py")
FIVE_TYPES = f"{WORKFLOWS / 'five_types.py'}:five"
PACKAGES = ("hourglass", "agent", "aggregator", "messages")
DELETED = (
    "aggregator.extensions",
    "hourglass.extensions",
    "hourglass.devtools",
    # The packages that import those.
    "hourglass.avs",
    "hourglass.checks",
    "hourglass.cli",
    "hourglass.client",
    "hourglass.localnet",
    "hourglass.operations",
    "hourglass.replay",
    "hourglass.templates",
    "hourglass.testing",
)


@dataclass(frozen=True)
class Core:
    """A copy of the source without the deleted packages, and an interpreter that can import no other copy."""

    source: Path
    python: Path
    environment: dict[str, str] = field(repr=False)


@pytest.fixture
def core(tmp_path: Path) -> Core:
    source, prefix = tmp_path / "source", tmp_path / "venv"
    for package in PACKAGES:
        shutil.copytree(ROOT / package, source / package)
    for name in DELETED:
        shutil.rmtree(source.joinpath(*name.split(".")))
    (source / "hourglass" / "pytest_plugin.py").unlink()  # the test kit's entry point
    shutil.copy(ROOT / "pyproject.toml", source)

    # PYTHONPATH is not enough: the editable install's import hook would find the deleted packages in the checkout.
    # A folder that is listed in a .pth file provides its libraries, but its own .pth files and hooks are not loaded.
    venv.create(prefix, symlinks=True)
    site_packages = Path(sysconfig.get_path("purelib", "venv", {"base": str(prefix)}))
    (site_packages / "core.pth").write_text("\n".join([str(source), *site.getsitepackages()]), "utf-8")
    environment = {
        name: value for name, value in os.environ.items() if name not in ("PYTHONPATH", "MYPYPATH")
    }
    return Core(source, prefix / "bin" / "python", environment)


@pytest.mark.processes
@pytest.mark.timeout(300)
def test_core_passes_strict_mypy(core: Core) -> None:
    # The cache only saves time: mypy checks a module again if its source or one of its imports changed or is missing.
    if (cache := ROOT / os.environ.get("MYPY_CACHE_DIR", ".mypy_cache")).is_dir():
        shutil.copytree(cache, core.source / ".mypy_cache", ignore=shutil.ignore_patterns("darwin"))
    command = [str(core.python), "-m", "mypy", "--strict", "--cache-dir", ".mypy_cache", *PACKAGES]

    result = subprocess.run(
        command, cwd=core.source, env=core.environment, capture_output=True, text=True, check=False
    )

    assert result.returncode == 0, result.stdout + result.stderr


@asynccontextmanager
async def running(core: Core, node: LocalNode) -> AsyncIterator[None]:
    """Run the node from the copy, and check that it cannot import the deleted packages."""
    role, *_, config_file = node.process.arguments
    with node.process.log.open("wb") as log:
        process = await asyncio.create_subprocess_exec(
            *(core.python, "-P", CORE_NODE, role, config_file, *DELETED),
            stdout=subprocess.PIPE,
            stderr=log,
            cwd=core.source,
            env=core.environment,
            process_group=child_process_group(),
        )
    try:
        assert process.stdout is not None
        ready = await process.stdout.readline()
        assert ready, node.process.log.read_text("utf-8")
        assert json.loads(ready) == {"roots": [str(core.source)], "importable": []}
        yield
    finally:
        with suppress(ProcessLookupError):
            process.terminate()
        try:
            await asyncio.wait_for(process.wait(), STOP_TIMEOUT_S)
        except TimeoutError:
            process.kill()
            await process.wait()


@pytest.mark.network
async def test_core_completes_all_five_phase_types(core: Core) -> None:
    operators = tuple(
        OperatorPlan(f"operator-{number}", 100, (FIVE_TYPES,), {"OBSERVES": "101"}) for number in (1, 2)
    )
    nodes: list[LocalNode] = []

    async def take_over_nodes(network: LocalNetwork) -> None:
        """Keep the nodes' keys and settings, but prevent `start_local` from starting them from the full
        tree."""
        nodes.extend([*network.aggregators, *network.agents])
        network.aggregators.clear()
        network.agents.clear()

    def logs() -> dict[str, str]:
        return {node.name: node.process.log.read_text("utf-8") for node in nodes}

    async with AsyncExitStack() as stack:
        plan = NetworkPlan(operators, operator_sets=(1, 2, 3))
        network = await stack.enter_async_context(start_local(plan, prepare=take_over_nodes))
        for node in nodes:
            await stack.enter_async_context(running(core, node))
        # A new journal signs nothing that started in the same second as its agent.
        await network.anvil.increase_time(1)
        config = load_network(network.network_file)
        chain = await stack.enter_async_context(EvmChain.connect(config.chain))
        driver = NetworkDriver(chain, config, network.deployment.admin, logs)

        execution = await driver.execute(FIVE_TYPES, b"ETH/USD")

        assert await driver.until_ended(execution) is ExecutionStatus.COMPLETED
        phases = [await driver.phase(execution, index) for index in range(5)]
        assert {phase.phase_type for phase in phases} == set(PhaseType)
        assert {phase.status for phase in phases} == {PhaseStatus.COMPLETED}
        assert phases[4].result.startswith(b"ETH/USD=101 after ")
