"""Forge computes gas limits with its own EVM, which lacks the Amsterdam fork."""

from collections.abc import Callable
from pathlib import Path

import pytest
from support.projects.script_project import AGGREGATORS, ScriptProject, example_context

from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import deploy_local

FEES = ("--with-gas-price", "3gwei", "--priority-gas-price", "1gwei")
"""The test node has no eth_feeHistory."""


@pytest.mark.processes
@pytest.mark.soak
async def test_a_script_deploys_after_the_fork_only_with_the_nodes_estimates(
    on_fork: Callable[[str], None], tmp_path: Path
) -> None:
    on_fork("amsterdam")
    project = ScriptProject.create(tmp_path)
    async with Anvil.start() as anvil:
        context = await example_context(anvil.rpc_url, await deploy_local(anvil, [], AGGREGATORS), (1, 2, 3))
        failed = await project.broadcast(context, *FEES, "--slow")
        assert "Transaction Failure" in failed.stdout
        done = await project.broadcast(context, *FEES, "--slow", "--skip-simulation")
        assert done.returncode == 0, done.stdout
        assert "Unchanged workflow: price-oracle" in (await project.broadcast(context)).stdout
