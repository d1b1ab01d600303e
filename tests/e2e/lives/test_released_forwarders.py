"""Services that release 0.8.0 has published keep acting under today's nodes and commands."""

import asyncio
import os
import subprocess
from pathlib import Path

import pytest
from e2e.lives.services import PAYOUTS, create_keeper, create_payouts, serve_a_need
from e2e.lives.world import Project, open_world
from support.released_code import released_python, unpack_release
from support.waiting import TIMEOUT_S

from hourglass.avs import deployment
from hourglass.chain.anvil.installation import find_anvil
from hourglass.chain.contracts.builds import Build, released_builds
from hourglass.chain.contracts.code_identity import creates
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS
from hourglass.workflow.rules import LATEST_RULES

pytestmark = [pytest.mark.network, pytest.mark.timeout(10 * TIMEOUT_S)]

RELEASE = "4362441f"


def load_released(name: str) -> Contract:
    build = Build(name, RELEASE)
    return build.contract if build in released_builds() else load_contract(name)


async def launch_with(code: Path, project: Project) -> None:
    """Deploy and publish with the commands of an unpacked release."""
    settings = project.folder / "hourglass.yaml"
    settings.write_text(settings.read_text().replace(f"rules: {LATEST_RULES:d}", ""))
    for words in (("deploy", "contracts"), ("release", "publish", "--yes")):
        await asyncio.to_thread(
            subprocess.run,
            [
                released_python(),
                "-m",
                "hourglass.cli",
                *words,
                "--network",
                project.world.network.network_file,
            ],
            cwd=project.folder,
            env=os.environ | {"PYTHONPATH": str(code), "HOURGLASS_ANVIL": find_anvil()},
            stdin=subprocess.DEVNULL,
            timeout=2 * TIMEOUT_S,
            check=True,
        )


async def test_forwarders_of_0_8_0_keep_acting_at_their_addresses(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (code := tmp_path / "release").mkdir()
    unpack_release(RELEASE, code)
    monkeypatch.setattr(deployment, "load_contract", load_released)
    async with open_world(tmp_path) as world:
        keeper = await create_keeper(world, "keeper")
        payouts = await create_payouts(world, PAYOUTS.replace(', calls_expire="never"', ""))
        forwarders = {"StreamForwarder": keeper, "ResultForwarder": payouts}
        for project in forwarders.values():
            await launch_with(code, project)
        world.streams, claims = 1, payouts.target("Claims")
        await serve_a_need(keeper)
        await claims.send("claim(uint256)", 1)
        await claims.until_calls(1)
        await assert_released(keeper, "GasDeposits", await find_gas_deposit(keeper))
        assert await find_outdated(keeper) >= {*forwarders, "GasDeposits"}

        keeper.edit("workflow.py", "performUpkeep(data)", 'performUpkeep(data + b"v2")')
        payouts.edit("workflow.py", "pay(amount)", "pay(2 * amount)")
        for project in forwarders.values():
            addresses = (project.folder / "addresses.json").read_text("utf-8")
            await project.launch()
            assert (project.folder / "addresses.json").read_text("utf-8") == addresses
        await serve_a_need(keeper)
        await claims.send("claim(uint256)", 10)
        await claims.until_calls(2)
        assert (await keeper.target("Target").read("release"), await claims.read("paid")) == (len(b"v2"), 21)

        assert await find_gas_deposit(keeper) == str(GAS_DEPOSITS), "publishing has moved the deposit"
        assert await find_outdated(keeper) >= forwarders.keys()
        for name, project in forwarders.items():
            await assert_released(project, name, forwarder := project.address("Forwarder"))
            assert any(forwarder in note and name in note for note in (await project.expect())["notes"])


async def find_gas_deposit(project: Project) -> str:
    (address,) = (
        fund["address"] for fund in (await project.expect())["funds"] if fund["kind"] == "gas deposit"
    )
    return address


async def find_outdated(project: Project) -> set[str]:
    checks = (await project.read_json("doctor contracts"))["checks"]
    return {check["about"].split()[0] for check in checks if check["verdict"] == "warns"}


async def assert_released(project: Project, name: str, address: str) -> None:
    code = await project.world.chain.request("eth_getCode", address, "latest")
    assert creates(Build(name, RELEASE).contract.bytecode, bytes.fromhex(code[2:]))
