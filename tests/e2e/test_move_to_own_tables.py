"""An AVS that was launched with EigenLayer's tables moves to its own, by the steps of the upgrade guide."""

import asyncio
import json
import shutil
import sqlite3
from contextlib import AsyncExitStack, closing
from pathlib import Path
from typing import Any

import pytest
from e2e.test_tutorial import Terminal
from support.guides.avs_own_tables import editing, move_keys_to_a_signer
from support.waiting import eventually

from hourglass.chain.quorum_limits import DAY_S
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.network import load_network
from hourglass.cli.local.project import LocalProject
from hourglass.cli.local.rehearsal_parties import AUTHOR, Parties
from hourglass.cli.local.rehearsal_run import OWNER, _deploy, _publish
from hourglass.localnet.local_network import NetworkPlan, OperatorPlan, temporary_folder
from hourglass.localnet.node_processes import NodeProcess
from hourglass.localnet.rehearsal import start_rehearsal
from hourglass.operations.project.rehearsed import OWNER_SLOT
from hourglass.project.contract_addresses import read_addresses
from hourglass.testing.story import LocalChain
from hourglass.workflow.identifiers import WORD_BYTES

pytestmark = [pytest.mark.network, pytest.mark.timeout(900)]

OPERATORS = "operator-1", "operator-2"
SETTINGS = dict.fromkeys(OPERATORS, "agent.yaml") | {
    "aggregator-1": "aggregator.yaml",
    AUTHOR: "network.yaml",
}
TIMELOCK_DELAY_S = 30


async def run(parties: Parties, party: str, line: str, project: Path | None = None) -> Any:
    return json.loads((await parties.run(party, f"{line} -o json", project))[0])


async def mark_as_rehearsal(parties: Parties) -> None:
    """Let the state machine's network deploy the project's mocks, and shorten its policy's delay."""
    machine, owner = (
        load_network(parties.network_file).chain.state_machine,
        OWNER.address.rjust(WORD_BYTES, b"\0"),
    )
    await parties.rehearsal.chains[0].request("anvil_setStorageAt", machine, OWNER_SLOT, f"0x{owner.hex()}")


async def await_upkeep(story: LocalChain, project: Path, closed_before: int) -> None:
    target = read_addresses(project, 31_337)["Target"]
    await story.send(target, "open(uint256)", 0, sender=1)
    for skipped_s in (10, 100):  # until the auction has ended, and until a check has reached that block
        await story.rpc.request("evm_increaseTime", skipped_s)
        await story.rpc.request("evm_mine")

    async def has_closed() -> bool:
        return bool(await story.call(target, "closedCount()(uint256)") > closed_before)

    await eventually(has_closed, "the keeper to close the auction", timeout_s=300)


def list_signed_machines(folder: Path) -> set[str]:
    with closing(sqlite3.connect(folder / "state/journal.sqlite")) as journal:
        return {f"0x{row.hex()}" for (row,) in journal.execute("SELECT state_machine FROM attestations")}


async def move_the_owner(parties: Parties) -> Any:
    folder, source = parties.folder, parties.rehearsal.chains[0]
    with editing(folder / "avs.yaml") as avs:
        avs["tables"] = "own"
        del avs["chains"], avs["operator_sets"][0]["max_staleness_s"]
    with editing(folder / "avs.lock") as lock:
        del lock["chains"][source.chain_id]["contracts"]["state_machine"]
    (folder / "network.yaml").rename(folder / "network.old.yaml")
    assert not (await run(parties, "owner", "avs apply --yes --key owner.key"))["complete"]
    await source.increase_time(TIMELOCK_DELAY_S)
    await source.mine()
    return await run(parties, "owner", "avs apply --yes --key owner.key")


async def test_a_keeper_acts_again_after_its_avs_has_moved_with_the_same_keys_stake_and_bus(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    Terminal(tmp_path).run("hourglass new service --template keeper\n")
    project = LocalProject(tmp_path / "service", print)
    plan = NetworkPlan(tuple(OperatorPlan(name, 1, ()) for name in OPERATORS), operator_sets=(1,), chains=2)
    async with AsyncExitStack() as stack:
        folder = stack.enter_context(temporary_folder())
        rehearsal = await stack.enter_async_context(start_rehearsal())
        parties = Parties(stack, folder, rehearsal, plan, has_own_tables=False)
        await parties.launch(0)
        with editing(folder / "avs.yaml") as avs:
            del avs["tables"]  # as release 0.9.0 wrote the file
        await mark_as_rehearsal(parties)
        story = await _deploy(parties, project)
        signer_file = move_keys_to_a_signer(folder / "operator-2/agent.yaml")
        signer = NodeProcess(
            "signer", ("signer", "serve", "--config", str(signer_file)), folder / "signer.log"
        )
        stack.push_async_callback(signer.stop, at_once=True)
        await signer.start()
        await parties.start_nodes()
        stack.callback(asyncio.create_task(parties.rehearsal.keep_running(print, 0)).cancel)
        await _publish(parties, project)
        await await_upkeep(story, project.folder, 0)
        former, former_contracts = load_network(parties.network_file), read_addresses(project.folder, 31_337)
        keys = {file: file.read_bytes() for name in SETTINGS for file in (folder / name).glob("*.[jn][sk]*")}

        moved = await move_the_owner(parties)
        assert (moved["complete"], [wait["for"] for wait in moved["waiting"]]) == (True, ["slasher"])
        await parties.run("author", "release close --yes", project.folder, [Exit.PENDING])
        for node in parties.nodes:
            await node.stop()
        for name, file in SETTINGS.items():
            settings = folder / name / file
            shutil.copy(settings, settings.with_suffix(".old.yaml"))
            with editing(settings) as values:
                del values["chain"]["state_machine"]
            role = "author" if name == AUTHOR else name.partition("-")[0]
            joined = await run(parties, name, f"avs join invitation.yaml --as {role} --folder {name} --yes")
            assert (joined["ready"], joined["avs"]) == (True, moved["avs"])
            assert len(joined["sent"]) == (role == "operator"), "an operator only commits to the new judge"
        await signer.stop()
        with editing(signer_file) as values:
            values["state_machine"] = load_network(parties.network_file).chain.state_machine
            del values["reports"]
        await signer.start()
        for node in parties.nodes:
            await node.start(folder=folder)

        await mark_as_rehearsal(parties)
        with editing(project.folder / "addresses.json") as addresses:
            del addresses["31337"]["Forwarder"], addresses["31337"]["Policy"]
        await parties.run("author", "deploy contracts", project.folder)
        await _publish(parties, project)
        printed = capsys.readouterr().out
        assert ("Plan for" in printed, "This is a new project" in printed) == (True, False)
        await await_upkeep(story, project.folder, 1)

        network, contracts = load_network(parties.network_file), read_addresses(project.folder, 31_337)
        assert contracts["Target"] == former_contracts["Target"]
        assert contracts["Forwarder"] != former_contracts["Forwarder"]
        assert {file: file.read_bytes() for file in keys} == keys
        machines = {each.chain.state_machine.lower() for each in (former, network)}
        assert len(machines) == 2
        for kind, name in (("agent", "operator-1"), ("aggregator", "aggregator-1")):
            await parties.run(name, f"doctor {kind} --config {name}/{kind}.yaml")
        for node in (*parties.nodes, signer):
            await node.stop()
        assert all(list_signed_machines(folder / name) == machines for name in OPERATORS)

        # The former stream's lock returns, and the new service keeps the gas deposit that both share.
        source = parties.rehearsal.chains[0]
        await source.increase_time(36 * DAY_S)
        await source.mine()
        line = f"release close --yes --network {folder / AUTHOR}/network.old.yaml"
        closed, _ = await parties.run("author", line, project.folder)
        assert ("Returned" in closed, "Pending" in closed, "Stays" in closed) == (True, False, True)
