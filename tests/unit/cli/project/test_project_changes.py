"""Which of a project's contracts are no longer what was deployed."""

import asyncio
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import AsyncMock

import pytest
from support.waiting import eventually, on_virtual_time

from hourglass.chain.contracts.builds import Build
from hourglass.chain.contracts.create2 import compute_create2_address
from hourglass.cli.local import project as local_project
from hourglass.cli.local.project import LocalProject
from hourglass.operations.project.changes import changed_contracts
from hourglass.operations.project.contracts import creation_code
from hourglass.operations.project.creations import create2_salt
from hourglass.operations.project.policies import policy_code
from hourglass.operations.project.resolved import ResolvedProject
from hourglass.operations.project.settings import load_project
from hourglass.project.contract_addresses import LOCAL_CHAIN, write_addresses
from hourglass.workflow.identifiers import Address

CREATOR, DELIVERIES, BY_HAND = (Address(bytes([number]) * 20) for number in (1, 2, 3))
NAMED = {"creator": CREATOR, "deliveries": DELIVERIES}
SETTINGS = """
contracts:
  Feed: [PriceFeed, $deliveries, $creator, prices, {decimals}, ETH / USD]
  Unknown: [NeverCompiled]
"""


@pytest.fixture
def project(tmp_path: Path) -> Path:
    """A project whose feed is deployed as its settings say."""
    (tmp_path / "hourglass.yaml").write_text(SETTINGS.format(decimals=2))
    code = creation_code(tmp_path, "PriceFeed", ["$deliveries", "$creator", "prices", 2, "ETH / USD"], NAMED)
    feed = compute_create2_address(code, create2_salt("Feed"))
    write_addresses(tmp_path, LOCAL_CHAIN, {"Feed": feed, "Unknown": BY_HAND})
    return tmp_path


def test_a_contract_is_named_once_its_arguments_have_changed(project: Path) -> None:
    assert changed_contracts(project, LOCAL_CHAIN, NAMED) == {}
    (project / "hourglass.yaml").write_text(SETTINGS.format(decimals=8))
    assert changed_contracts(project, LOCAL_CHAIN, NAMED).keys() == {"Feed"}
    assert changed_contracts(project, LOCAL_CHAIN, {"deliveries": DELIVERIES}) == {}, "nobody knows for whom"
    assert changed_contracts(project, 1, NAMED) == {}, "it is not there"


def test_a_released_policy_has_changed_only_if_its_settings_have(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    settings = (
        "policies: {Policy: {workflow: prices, operator_sets: [1], threshold: 67%, min_stake: 1, delay: 2d}}"
    )
    (tmp_path / "hourglass.yaml").write_text(settings)
    references = {**NAMED, "guard": BY_HAND, "owner": BY_HAND, "avs": BY_HAND}
    released = Build("TrustPolicy", "dbc3f360").contract
    with monkeypatch.context() as patch:
        patch.setattr(
            "hourglass.extensions.delivery.contracts.trust_policy.load_contract", lambda _: released
        )
        code = policy_code(load_project(tmp_path).policies["Policy"], references)
    write_addresses(tmp_path, 1, {"Policy": compute_create2_address(code, create2_salt("Policy"))})
    assert changed_contracts(tmp_path, 1, references) == {}
    (tmp_path / "hourglass.yaml").write_text(settings.replace("2d", "3d"))
    assert changed_contracts(tmp_path, 1, references).keys() == {"Policy"}


def test_a_real_contract_is_not_compared_with_its_stand_in(project: Path) -> None:
    (project / "hourglass.yaml").write_text("stand_ins: {Token: [LoadPricer, $creator, 1, 2, 3, 4]}")
    for chain_id, named in ((1, set()), (LOCAL_CHAIN, {"Token"})):
        write_addresses(project, chain_id, {"Token": BY_HAND})
        assert changed_contracts(project, chain_id, NAMED).keys() == named


@on_virtual_time
async def test_a_running_network_says_what_to_compile_and_to_restart(
    project: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(local_project, "POLL_INTERVAL_S", 0.01)
    said: list[str] = []
    monkeypatch.setattr(
        "hourglass.localnet.project.contracts.read_local_references", AsyncMock(return_value=NAMED)
    )
    resolved = AsyncMock(return_value=ResolvedProject.offline(project))
    monkeypatch.setattr("hourglass.localnet.project.contracts.resolve_locally", resolved)
    network = cast("Any", SimpleNamespace(anvil=SimpleNamespace(chain_id=LOCAL_CHAIN), deployment=None))
    telling = asyncio.create_task(LocalProject(project, said.append).watch_contracts(network))

    async def told() -> str:
        await eventually(lambda: said)
        return said.pop()

    await asyncio.sleep(0.1)
    assert said == []
    (project / "hourglass.yaml").write_text(SETTINGS.format(decimals=8))
    assert await told() == "Feed has changed since it was deployed: restart `hourglass dev`."
    (project / "contracts").mkdir()
    (project / "contracts" / "Feed.sol").write_text("contract Feed {}")
    assert await told() == "contracts/Feed.sol has changed: run `forge build`, and restart `hourglass dev`."
    telling.cancel()
