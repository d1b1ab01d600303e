"""`hourglass avs apply` replaces an AVS's fee vault with one of the other kind."""

import re
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from support.chain.fee_vaults import RELEASE_0_8_0, RELEASE_0_9_0, vault_build
from support.chain.real_safe import RealSafe
from support.guides.avs_launch import EARLIER_FEES, Launch, changes, waits
from support.guides.saved_launches import SavedLaunches

from hourglass.avs.config import DEFAULT_FEES
from hourglass.avs.deployment import MACHINE
from hourglass.chain.encoding.codec import Contract
from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS, GAS_DEPOSITS_0_9
from hourglass.errors import ConfigError

pytestmark = pytest.mark.processes


@pytest.fixture
async def launch(launches: SavedLaunches, tmp_path: Path) -> AsyncIterator[Launch]:
    async with launches.restore(tmp_path) as started:
        started.edit(chains=[], slashing=None, fees=EARLIER_FEES)
        yield started


def contracts(plan: Any) -> Any:
    return plan["chains"][0]["contracts"]


def notes(plan: Any) -> str:
    return " ".join(note["detail"] for note in plan["notes"])


async def connected_vault(launch: Launch) -> str:
    return str(await launch.view(MACHINE, contracts(await launch.plan())["state_machine"], "feeVault"))


async def test_a_safe_moves_to_the_at_cost_vault_through_the_timelock_and_back(launch: Launch) -> None:
    safe = await RealSafe.deploy(launch.source)
    launch.edit(owner=str(safe.address))
    await launch.settle(safe)
    unchanged, earlier = await launch.plan(), await connected_vault(launch)
    assert changes(unchanged) == []
    assert "at_cost: true" in notes(unchanged)

    launch.edit(fees=DEFAULT_FEES)
    plan = await launch.plan()
    assert [change.split()[0] for change in changes(plan)] == ["deploy"] * 4 + ["set", "charge"]
    assert f"finish in the vault {earlier}" in notes(plan)
    assert "14 days after the switch" in notes(plan)
    assert "No balance can pay" not in notes(plan)
    assert "Consider lower prices" not in notes(plan)
    assert "must send" not in notes(plan), "the default quote is below the earlier default fee"
    await safe.execute_file((await launch.apply())["batches"][0]["file"])
    held = await launch.apply()
    assert (waits(held), held["sent"], await connected_vault(launch)) == ([(31_337, "timelock")], [], earlier)
    await launch.settle(safe)

    done = await launch.plan()
    assert (changes(done), contracts(done)) == ([], contracts(plan))
    assert "vault" not in notes(done)
    assert await connected_vault(launch) == contracts(plan)["fee_vault"] != earlier
    assert (await launch.view("AtCostVault", contracts(plan)["fee_vault"], "terms"))[0] == 2 * 10**13
    recorded = yaml.safe_load(launch.file.with_suffix(".lock").read_text())["chains"][31_337]
    assert recorded["contracts"] | recorded["vault_modules"] == contracts(plan)

    launch.edit(fees=None)
    assert "stop at the switch" in notes(await launch.plan())

    launch.edit(fees=EARLIER_FEES)
    with pytest.raises(ConfigError, match="`fees` lacks `at_cost`"):
        await launch.plan()
    launch.edit(fees=EARLIER_FEES | {"at_cost": False})
    back = await launch.plan()
    assert changes(back) == [f"charge fees through {earlier}"]
    assert "has no budgets" in notes(back)
    await launch.settle(safe)
    assert await connected_vault(launch) == earlier


async def test_the_plan_warns_of_what_a_swap_would_break_and_the_owner_can_abandon_it(launch: Launch) -> None:
    await launch.settle()
    earlier, chain = await connected_vault(launch), launch.settings()["chain"]
    owner = (
        "--network",
        str(launch.file.with_name("network.yaml")),
        "--key",
        str(launch.file.with_name("owner.key")),
    )
    pricer = await launch.command("deploy", "load-pricer", "--floor", "0.05", "--ceiling", "0.1", *owner)
    kept = {
        "at_cost": True,
        "phase_fee": "0.05 ether",
        "max_gas_price": "50 gwei",
        "pricer": pricer["load pricer"],
    }
    launch.edit(fees=kept)
    warned = notes(await launch.plan())
    for text in (f"load of the vault {earlier}", "must send 0.09 ETH", "`phase_fee` is 0.05 ETH", "50 gwei"):
        assert text in warned

    launch.edit(chain=chain | {"contracts": {"fee_vault": earlier}})
    with pytest.raises(ConfigError, match="Remove the address to replace the vault"):
        await launch.plan()
    launch.edit(chain=chain)
    assert len((await launch.apply())["sent"]) == 4
    launch.edit(fees=EARLIER_FEES)
    abandoned = await launch.plan()
    assert (changes(abandoned), contracts(abandoned)["fee_vault"]) == ([], earlier)


@pytest.mark.parametrize("release", [RELEASE_0_9_0, pytest.param(RELEASE_0_8_0, marks=pytest.mark.soak)])
async def test_a_released_vault_stays_until_the_file_names_its_replacement(
    launch: Launch, monkeypatch: pytest.MonkeyPatch, release: str
) -> None:
    def load_released(name: str) -> Contract:
        return vault_build(name, release if "Vault" in name else None).contract

    launch.edit(fees=DEFAULT_FEES)
    with monkeypatch.context() as patched:
        patched.setattr("hourglass.avs.deployment.load_contract", load_released)
        await launch.settle()
    earlier, plan = await connected_vault(launch), await launch.plan()
    assert (changes(plan), contracts(plan)["fee_vault"]) == ([], earlier)
    network = "--network", str(launch.file.with_name("network.yaml"))
    assert "vault" in (flaws := str(await launch.command("doctor", "contracts", *network)))
    assert ("upgrade#move-to-a-new-vault" in flaws, "cash" in flaws) == (True, release == RELEASE_0_8_0)

    lock = launch.file.with_suffix(".lock")
    assert str(GAS_DEPOSITS) in lock.read_text()
    lock.write_text(lock.read_text().replace(str(GAS_DEPOSITS), str(GAS_DEPOSITS_0_9)))
    assert contracts(await launch.plan())["gas_deposits"] == str(GAS_DEPOSITS)

    (named,) = re.findall(r'`chain.contracts.fee_vault: "(0x\w+)"`', notes(plan))
    launch.edit(chain=launch.settings()["chain"] | {"contracts": {"fee_vault": named}})
    assert "until the author runs `hourglass release publish` again" in notes(await launch.plan())
    await launch.settle()
    done = await launch.plan()
    assert (changes(done), await connected_vault(launch)) == ([], named)
    assert "vault" not in notes(done)
    assert "move-to-a-new-vault" not in str(await launch.command("doctor", "contracts", *network))
