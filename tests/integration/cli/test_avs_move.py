"""The owner and each party move an AVS from EigenLayer's tables to its own."""

from pathlib import Path
from typing import Any

import pytest
import yaml
from support.guides.avs_launch import Launch
from support.guides.avs_operators import make_keystores_cheap
from support.guides.avs_own_tables import (
    advance,
    choose_own_tables,
    editing,
    join_as,
    latest_table,
    launch_with_own_tables,
    read_invitation,
)
from support.guides.saved_launches import SavedLaunches

from hourglass.avs.deployment import MACHINE_ROLES
from hourglass.avs.file_writing import write_record
from hourglass.errors import ConfigError

pytestmark = pytest.mark.processes


def read(file: Path | str) -> Any:
    return yaml.safe_load(Path(file).read_text())


def read_keys(folder: Path) -> dict[Path, bytes]:
    return {
        file: file.read_bytes() for name in ("*.json", "*.nk") for file in folder.glob(f"joined-*/{name}")
    }


def delete_state_machine(file: Path | str) -> None:
    lines = Path(file).read_text().splitlines(keepends=True)
    Path(file).write_text("".join(line for line in lines if "state_machine:" not in line))


async def move(launch: Launch) -> Any:
    """Take the owner's steps. Each step that is left out is named by the next error."""
    lock, network = launch.file.with_suffix(".lock"), launch.file.with_name("network.yaml")
    choose_own_tables(launch)
    with pytest.raises(ConfigError, match="upgrade#move-an-avs-to-its-own-tables"):
        await launch.plan()
    delete_state_machine(lock)
    with pytest.raises(ConfigError, match="an earlier state machine: move it"):
        await launch.apply("owner")
    network.rename(network.with_suffix(".old.yaml"))
    async with launch.open() as interrupted:
        await write_record(lock, interrupted)
    assert read(lock)["avs"] == str(interrupted.avs), "an adopted AVS has its address nowhere else"
    return await launch.settle()


async def test_a_moved_avs_keeps_its_address_and_operators_and_each_party_its_keys(
    launches: SavedLaunches, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    make_keystores_cheap(monkeypatch)
    async with launches.restore(tmp_path) as launch:
        launch.edit(bus=None)
        avs, destination = (await launch.apply("owner"))["avs"], launch.rehearsal.chains[1]
        former = read(tmp_path / "avs.lock")["chains"][31_337]["contracts"]
        endpoint = f"--destination-rpc-url={destination.chain_id}={destination.rpc_url}"
        files = {
            "operator": (await join_as(launch, "operator", "--allocate", "100%", key="operator-1"))[
                "settings"
            ],
            "aggregator": (await join_as(launch, "aggregator", endpoint, key="aggregator-1"))["settings"],
        }
        read_chain = {"chain_id": destination.chain_id, "rpc_url": destination.rpc_url}
        deliveries = read_invitation(launch)["chains"][0]["contracts"]["deliveries"]
        with editing(files["operator"]) as before:
            before["chains"] = [read_chain | {"deliveries": deliveries}]
        keys = read_keys(tmp_path)

        output = await move(launch)
        assert (output["avs"], [wait["for"] for wait in output["waiting"]]) == (avs, ["slasher"])
        contracts = read(tmp_path / "avs.lock")["chains"][31_337]["contracts"]
        assert {role for role in former if former[role] != contracts.get(role)} == MACHINE_ROLES | {
            "state_machine"
        }
        assert await latest_table(launch)

        await advance(launch, 1)
        for role, file in files.items():
            with pytest.raises(ConfigError, match=r"delete `chain\.state_machine`"):
                await join_as(launch, role)
            delete_state_machine(file)
            joined = await join_as(launch, role)
            chain = read(file)["chain"]
            assert "reports" not in chain
            assert all(
                chain[name] == contracts[name] for name in ("state_machine", "deliveries", "schedules")
            )
            # The operator commits to the new judge, and is in the first table.
            assert len(joined["sent"]) == (role == "operator")
            assert {wait["for"] for wait in joined["waiting"]} <= {"bus credentials"}
        assert read(files["operator"]) | {"chain": None} == before | {"chain": None, "chains": [read_chain]}
        assert (read(files["aggregator"])["chains"], read(files["aggregator"])["judge"]) == (
            [],
            contracts["judge"],
        )
        assert read_keys(tmp_path) == keys


@pytest.mark.parametrize("difference", ["guard", "tables", "chain"])
async def test_settings_without_a_state_machine_accept_only_the_invitation_of_a_move(
    launches: SavedLaunches, tmp_path: Path, difference: str
) -> None:
    async with launches.restore(tmp_path, launch_with_own_tables) as launch:
        file = (await join_as(launch, "payer"))["settings"]
        with editing(file) as settings, editing(tmp_path / "invitation.yaml") as invitation:
            del settings["chain"]["state_machine"]
            if difference == "guard":
                settings["chain"]["guard"] = launch.address("payer")
            elif difference == "chain":
                settings["chain"]["chain_id"] += 1
            else:
                for curve in ("bn254", "ecdsa"):
                    del invitation["chain"]["contracts"][f"{curve}_verifier"]
        with pytest.raises(ConfigError, match=f"but .*{difference}.* belongs to another AVS"):
            await join_as(launch, "payer")
        assert read(file) == settings
