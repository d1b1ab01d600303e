"""The DevKit template runs a project's own Foundry scripts, as the stock template does."""

import asyncio
import json
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from support.chain.foundry import Author
from support.commands import error_message
from support.projects.devkit_project import KEYS, PASSWORD, Project, context, printed

from hourglass.localnet.anvil import Anvil

pytestmark = pytest.mark.processes
SCRIPT = """pragma solidity ^0.8.27;

interface Vm {
    function readFile(string calldata) external view returns (string memory);
    function writeJson(string calldata, string calldata) external;
    function parseJsonAddress(string calldata, string calldata) external pure returns (address);
    function parseJsonUint(string calldata, string calldata) external pure returns (uint256);
    function toString(address) external pure returns (string memory);
    function startBroadcast(uint256) external;
}

contract Deploy {
    Vm constant vm = Vm(0x7109709ECfa91a80626fF3989D68f67F5b1DD12D);

    function run(string memory environment, string memory context) public {
        string memory folder = string.concat("script/", environment, "/output/");
        address given = vm.parseJsonAddress(vm.readFile(string.concat(folder, "INPUT_output.json")), ".addresses.KEY");
        vm.startBroadcast(vm.parseJsonUint(context, ".context.deployer_private_key"));
        string memory made = vm.toString(address(new NAME(given)));
        string memory listing = string.concat('{"addresses": {"NAME": "', made, '"}}');
        vm.writeJson(listing, string.concat(folder, "OUTPUT_output.json"));
    }
}
"""
CONTRACT = """pragma solidity ^0.8.27;

contract NAME {
    address public given;

    constructor(address given_) {
        given = given_;
    }
}
"""


@pytest.fixture
async def anvil() -> AsyncIterator[Anvil]:
    async with Anvil.start() as started:
        yield started


@pytest.fixture
def project(anvil: Anvil, tmp_path: Path) -> Project:
    made = Project.create(tmp_path / "avs", context(anvil.rpc_url), verifier="local")
    made.prepare_for_nodes(executors=1)
    made.use_foundry()
    for folder in ("script", "src"):
        (made.folder / "contracts" / folder).mkdir()
    return made


def write_script(project: Project, file: str, name: str, reads: str, writes: str) -> Path:
    """Write a script that passes the address at `reads`, FILE.KEY, to a new contract."""
    source, key = reads.split(".")
    text = SCRIPT.replace("INPUT", source).replace("KEY", key).replace("OUTPUT", writes)
    path = project.folder / "contracts" / "script" / file
    path.write_text((text + 'import "../src/NAME.sol";\n').replace("NAME", name))
    (project.folder / "contracts" / "src" / f"{name}.sol").write_text(CONTRACT.replace("NAME", name))
    return path


async def test_each_script_gets_the_stock_inputs_and_its_contracts_reach_the_context(
    anvil: Anvil, project: Project
) -> None:
    custom = "deploy_custom_contracts"
    write_script(
        project, "DeployMyL1Contracts.s.sol", "OnL1", "deploy_avs_l1.taskAVSRegistrar", f"{custom}_l1"
    )
    write_script(project, "DeployMyContracts.s.sol", "Older", "deploy_hourglass_core.taskMailbox", custom)
    write_script(project, "DeployMyL2Contracts.s.sol", "OnL2", "deploy_avs_l2.avsTaskHook", f"{custom}_l2")
    for script in ("deployL1Contracts", "deployL2Contracts"):
        await asyncio.to_thread(project.merge, script)
    assert [entry["name"] for entry in project.context["deployed_l1_contracts"]] == ["OnL1"]
    entries = {entry["name"]: entry for entry in project.context["deployed_l2_contracts"]}
    assert list(entries)[-2:] == ["Older", "OnL2"]
    assert json.loads((project.folder / entries["OnL2"]["abi"]).read_bytes())["abi"]
    older, newer = [
        await asyncio.to_thread(Author(anvil.rpc_url).read, entries[name]["address"], "given()")
        for name in ("Older", "OnL2")
    ]
    assert older == int(entries["taskMailbox"]["address"], 16)
    assert await anvil.request("eth_getCode", f"0x{newer:040x}", "latest") != "0x", "the task hook"


async def test_a_script_that_cannot_run_stops_the_deployment_before_any_transaction(
    anvil: Anvil, project: Project
) -> None:
    (project.folder / "contracts" / "script" / "DeployMyL2Contracts.s.sol").write_text("contract {")
    broken = await asyncio.to_thread(project.with_context, "deployL2Contracts")
    assert (broken.returncode, broken.stdout) == (2, "")
    assert "`forge build contracts/script/DeployMyL2Contracts.s.sol` failed" in broken.stderr
    project.variables["PATH"] = "/usr/bin:/bin"
    assert "install Foundry" in error_message(
        await asyncio.to_thread(project.with_context, "deployL2Contracts")
    )
    assert int(await anvil.request("eth_blockNumber"), 16) == 0


async def test_a_project_from_an_earlier_template_does_not_start_to_run_its_scripts(project: Project) -> None:
    (project.folder / "contracts" / "script" / "DeployMyL1Contracts.s.sol").write_text("contract {")
    project.change(workflow={"foundry_root": None})
    finished = await asyncio.to_thread(project.with_context, "deployL1Contracts")
    assert json.loads(finished.stdout) == {"deployed_l1_contracts": []}
    assert "is not run, because workflow.foundry_root is not set" in finished.stderr


async def test_a_failed_script_prints_no_secret_and_its_retry_deploys_nothing_twice(
    anvil: Anvil, project: Project
) -> None:
    first = await asyncio.to_thread(project.merge, "deployL2Contracts")
    tables = [entry["address"] for entry in first["deployed_l2_contracts"][:2]]
    project.change(workflow={"verifier": "eigenlayer"})
    verifiers = dict(zip(("bn254_certificate_verifier", "ecdsa_certificate_verifier"), tables, strict=True))
    project.context["eigenlayer"] = {"l2": verifiers}
    script = write_script(project, "DeployMyL2Contracts.s.sol", "OnL2", "deploy_avs_l2.avsTaskHook", "unread")
    working = script.read_text()
    script.write_text(
        working.replace("string memory made", 'require(given != address(0), "no hook"); string memory made')
    )
    failed = await asyncio.to_thread(project.with_context, "deployL2Contracts")
    assert (failed.returncode, failed.stdout) == (2, "")
    assert "no hook" in failed.stderr
    secrets = [PASSWORD, anvil.rpc_url, *(key[2:] for key in KEYS), *(str(int(key, 16)) for key in KEYS)]
    assert [secret for secret in secrets if secret in failed.stderr] == []

    script.write_text(working)
    blocks = [int(await anvil.request("eth_blockNumber"), 16)]
    addresses = []
    for _ in range(2):
        output = printed(await asyncio.to_thread(project.with_context, "deployL2Contracts"))
        addresses.append({entry["address"] for entry in output["deployed_l2_contracts"]})
        blocks.append(int(await anvil.request("eth_blockNumber"), 16))
    assert blocks[1] - blocks[0] == 1, "only the script's own contract"
    assert not addresses[0] & addresses[1], (
        "a teammate's equal context must not reconfigure a finished deployment"
    )


async def test_the_registrar_is_an_input_also_without_a_script_for_l1(project: Project) -> None:
    """The older DeployMyContracts.s.sol reads it."""
    await asyncio.to_thread(project.merge, "deployL1Contracts")
    written = project.folder / "contracts/script/devnet/output/deploy_avs_l1_output.json"
    assert json.loads(written.read_bytes())["addresses"].keys() == {"taskAVSRegistrar"}
