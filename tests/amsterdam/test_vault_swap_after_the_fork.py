"""After the fork, the at-cost vault and each of its modules can still be deployed by `hourglass avs apply`."""

from collections.abc import Callable
from pathlib import Path

import pytest
from support.guides.avs_launch import EARLIER_FEES, changes, start_launch

from hourglass.avs.config import DEFAULT_FEES
from hourglass.avs.deployment import MACHINE

pytestmark = [pytest.mark.processes, pytest.mark.timeout(300)]


async def test_an_avs_moves_to_the_at_cost_vault(on_fork: Callable[[str], None], tmp_path: Path) -> None:
    on_fork("amsterdam")
    async with start_launch(tmp_path) as launch:
        launch.edit(chains=[], slashing=None, fees=EARLIER_FEES)
        await launch.settle()
        launch.edit(fees=DEFAULT_FEES)
        await launch.settle()
        plan = await launch.plan()
        contracts = plan["chains"][0]["contracts"]
        assert changes(plan) == []
        vault = await launch.view(MACHINE, contracts["state_machine"], "feeVault")
        assert str(await launch.view("AtCostVault", vault, "modules")) == contracts["vault_starts"]
