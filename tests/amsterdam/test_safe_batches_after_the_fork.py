"""`--safe` simulates on anvil, which lacks the fork's rules, and must still size batches for a chain that has them."""

from collections.abc import Callable
from pathlib import Path

import pytest
from support.chain.backends import operator_registrations
from support.chain.real_safe import RealSafe
from support.chain.safe_commands import SafeUser

from hourglass.chain.contracts.create2 import FACTORY
from hourglass.chain.gas_limits import GAS_CAP, MAX_SIMULATION_GAS
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import DeploymentScript, deploy_local
from hourglass.testing.chain_under_test import THIRD_PARTY

pytestmark = [pytest.mark.timeout(300)]

SOURCE = """
from hourglass import Context, Workflow

shop = Workflow("shop")

@shop.immediate(operator_set=1, threshold="66.67%", timeout=60, deliver_to="{consumer}")
async def quote(ctx: Context) -> int:
    return 1
"""
FEEDS = "contracts:\n" + "".join(
    f"  {name}: [PriceFeed, $deliveries, $creator, prices, 2, {name}]\n" for name in "ABCDEFGH"
)


@pytest.mark.processes
async def test_safe_batches_are_split_and_reported_by_the_forks_gas_costs(
    on_fork: Callable[[str], None], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    on_fork("amsterdam")
    async with Anvil.start() as node:
        monkeypatch.delenv("HOURGLASS_ANVIL")  # the simulation runs on the real anvil
        deployed = await deploy_local(node, operator_registrations(), [THIRD_PARTY.address])
        # This node cannot place Safe's own factory, so Safe's contracts get other addresses.
        monkeypatch.setattr("support.chain.real_safe.SAFE_FACTORY", FACTORY)
        safe = await RealSafe.deploy(node)
        monkeypatch.setattr("hourglass.operations.safe.simulation.MULTI_SEND_ADDRESSES", (safe.multi_send,))
        script = await DeploymentScript.for_account(node, deployed.admin)
        machine = "WorkflowStateMachine", deployed.state_machine, 200_000
        script.call(*machine, "authorizeWorkflowCreator", str(safe.address), True)
        await script.run()
        (tmp_path / "w.py").write_text(SOURCE.format(consumer=deployed.releases))
        (tmp_path / "hourglass.yaml").write_text(FEEDS)
        monkeypatch.chdir(tmp_path)
        user = SafeUser(safe, tmp_path, {"chain": deployed.settings(node.rpc_url, node.chain_id)})

        used = []
        for command in (("workflow", "register", "w.py:shop"), ("deploy", "contracts")):
            for batch in (await user.propose(*command))["batches"]:
                used.append(int((await safe.execute_file(batch["file"]))["gasUsed"], 16))
                assert batch["gas"] == pytest.approx(used[-1], rel=0.01)
    _, first_part, _ = used
    assert GAS_CAP < first_part < MAX_SIMULATION_GAS < sum(used[1:])
