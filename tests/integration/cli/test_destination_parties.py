"""The commands of the guardian, the arbiter, operators and other parties, with own tables on a destination chain."""

import asyncio
import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from support.chain.real_safe import RealSafe
from support.guides.avs_destination import (
    DELAY_S,
    MEMBERS,
    Tables,
    add_second_destination,
    choose_destination,
)
from support.guides.avs_launch import Launch
from support.guides.avs_operators import make_keystores_cheap, waits
from support.guides.avs_own_tables import check_avs, editing, examine, join_as, read_invitation
from support.guides.saved_launches import SavedLaunches
from typer.testing import CliRunner

from hourglass.avs.deployment import MANAGER
from hourglass.avs.membership.handover_duties import Destinations
from hourglass.certificate.table_rule import Remedy
from hourglass.chain.quorum_limits import OWN_TABLE_LIFETIME_S, REFRESH_INTERVAL_S
from hourglass.chain.tables.acceptance import TableChecker, TableId
from hourglass.checks.handovers import LATE_S
from hourglass.checks.node.tables import check_handovers
from hourglass.checks.results import CheckStatus
from hourglass.cli.app import app
from hourglass.cli.bus.members import read_operators
from hourglass.cli.common.network import load_network
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import ConfigError
from hourglass.localnet.deployment import DeploymentScript
from hourglass.localnet.rehearsal import STRATEGY
from hourglass.reasons import Reason

pytestmark = pytest.mark.processes

DESTINATION = 31_338
ETHER = 10**18
OPERATOR_OPTIONS = "--operator-set", "1", "--allocate", "50%"


async def launch_with_arbiter(launch: Launch) -> None:
    slashing = launch.settings()["slashing"]
    choose_destination(launch)
    launch.edit(slashing=slashing)
    await launch.apply("owner")
    tables = Tables(launch)
    await tables.join(*MEMBERS)
    await tables.refresh(12)
    await launch.apply("owner")
    await tables.pass_time(DELAY_S)
    await launch.apply("owner")


@pytest.fixture
async def tables(
    launches: SavedLaunches, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Tables]:
    make_keystores_cheap(monkeypatch)
    async with launches.restore(tmp_path, launch_with_arbiter) as launch:
        yield Tables(launch)


async def run(launch: Launch, *words: str, key: str | None = None, code: int = 0) -> Any:
    folder = launch.file.parent
    account = ["--key", str(folder / f"{key}.key")] if key else []
    line = [*words, *account, "--network", str(folder / "network.yaml"), "-o", "json"]
    ran = await asyncio.to_thread(CliRunner().invoke, app, line, catch_exceptions=False)
    assert ran.exit_code == code, ran.output
    return json.loads(ran.stdout)


async def list_problems(launch: Launch) -> list[dict[str, Any]]:
    rows = await check_avs(launch, "verifiers", "tables", "handovers")
    return [row for row in rows if row["verdict"] != "passes"]


def destination_option(launch: Launch) -> tuple[str, str]:
    return "--destination-rpc-url", f"{DESTINATION}={launch.rehearsal.chains[1].rpc_url}"


async def test_after_a_false_handover_the_chain_is_stopped_slashed_reset_and_resumed(tables: Tables) -> None:
    launch = tables.launch
    on_chain = "--chain", str(DESTINATION)
    assert await list_problems(launch) == []
    seed = await tables.latest(1)
    await tables.hand_over((seed.timestamp + 1).to_bytes(4) + seed.snapshot[4:], MEMBERS[:2])
    block = str((await tables.latest(1)).block)
    (problem,) = await list_problems(launch)
    assert (problem["verdict"], problem["reason"]) == ("fails", Reason.TABLE_FALSE.code)
    assert f"evidence signers {block} --chain {DESTINATION}" in str(problem)
    assert "`hourglass guardian stop`" in str(problem)

    (row,) = await run(launch, "guardian", "stop", *on_chain, key="guardian")
    assert row["state"] == "stopped"
    (row,) = await run(launch, "guardian", "resume", *on_chain, key="owner")
    assert row["state"] == "scheduled"

    await launch.rehearsal.finalize()
    ruled = await run(launch, "evidence", "signers", block, *on_chain, "--accuse", "-y", key="arbiter")
    assert (ruled["kind"], ruled["matches the stake chain"]) == ("handover", False)
    checked = await run(launch, "evidence", "signers", ruled["transaction"], *on_chain)
    rulings = {row["operator"]: row["ruling"] for row in checked["signers"]}
    assert rulings == {launch.address(name): "pending" for name in MEMBERS[:2]}

    await tables.join("operator-4")
    launch.edit(operators=[launch.address(name) for name in ("operator-3", "operator-4")])
    await launch.apply("owner")
    await tables.pass_time(DELAY_S)
    slashes = await run(launch, "evidence", "slashes", str(tables.key), "--execute", key="deployer")
    assert all(ruled["transaction"] in slash["description"] for slash in slashes["slashes"])
    shares = MANAGER, launch.rehearsal.addresses.delegation_manager, "getOperatorShares"
    stakes = [(await launch.view(*shares, launch.address(name), [STRATEGY]))[0] for name in MEMBERS]
    assert stakes == [75 * ETHER, 75 * ETHER, 100 * ETHER]
    (row,) = await run(launch, "guardian", "resume", *on_chain, key="owner", code=1)
    assert "false table" in row["error"]

    await launch.apply("owner")
    await tables.pass_time(12)
    await launch.apply("owner")
    await launch.rehearsal.finalize()
    await launch.apply("owner")
    await tables.pass_time(DELAY_S)
    await launch.apply("owner")
    assert await list_problems(launch) == []
    (row,) = await run(launch, "guardian", "resume", *on_chain, key="owner")
    assert row["state"] == "running"
    async with launch.open() as deployment:
        (site,) = deployment.destinations
        contracts = site.verifier("bn254"), site.addresses["guard"]
        # Each of these tables precedes the resume. Guarded feeds accept only the reset's, because it is the latest.
        timestamps = seed.timestamp, seed.timestamp + 1, (await tables.latest(1)).timestamp
        accepted = [
            await TableChecker().accepts(site.chain, TableId(tables.key, at), *contracts) for at in timestamps
        ]
    assert accepted == [False, False, True]
    again = await run(launch, "evidence", "signers", block, *on_chain)
    assert [row["ruling"] for row in again["signers"]] == ["executed"] * 2


async def test_avs_check_warns_of_a_late_handover_and_fails_for_an_expired_table(tables: Tables) -> None:
    launch = tables.launch
    assert any("timelock" in row["seen"] for row in await check_avs(launch, "handovers"))
    stops_at = (await tables.latest(1)).timestamp + OWN_TABLE_LIFETIME_S
    await tables.refresh(REFRESH_INTERVAL_S)
    await tables.pass_time(LATE_S + 1)
    problems = await list_problems(launch)
    assert {row["verdict"] for row in problems} == {"warns"}
    assert any(format_timestamp(stops_at) in row["seen"] for row in problems)
    await tables.refresh(2 * REFRESH_INTERVAL_S)
    (problem,) = await list_problems(launch)
    assert problem["verdict"] == "fails"
    assert Remedy.RESET.value in problem.values()


async def test_a_leaver_keeps_its_agent_and_its_bus_access_until_the_handover(tables: Tables) -> None:
    launch = tables.launch
    leaver = launch.account("operator-4").address
    settings = (await join_as(launch, "operator", *OPERATOR_OPTIONS, key="operator-4"))["settings"]
    with_leaver = await tables.refresh(12)
    await launch.command("avs", "leave", settings, "--yes")
    without = await tables.refresh(12)
    network = load_network(launch.file.with_name("network.yaml"))

    async def is_admitted() -> bool:
        async with network.connect() as chain:
            return leaver in await read_operators(chain, (tables.key,), (), False, network)

    with editing(settings) as agent:
        agent["chains"] = [{"chain_id": DESTINATION, "rpc_url": launch.rehearsal.chains[1].rpc_url}]
    left = await launch.command("avs", "leave", settings, "--yes")
    assert (left["agent needed"], "handover" in waits(left), await is_admitted()) == (True, True, True)
    assert left["handover needed until"] == format_timestamp(with_leaver.timestamp + OWN_TABLE_LIFETIME_S)
    assert left["handover expected by"] < left["handover needed until"]
    await tables.hand_over(without.snapshot)
    left = await launch.command("avs", "leave", settings, "--yes")
    assert (left["agent needed"], await is_admitted()) == (True, False), (
        "the agent's settings may lack a chain"
    )
    assert left["handover needed until"] == format_timestamp(with_leaver.timestamp + OWN_TABLE_LIFETIME_S)
    assert f"were checked: {DESTINATION}." in str(left["waiting"])
    with editing(settings) as agent:
        del agent["chains"]
    assert (await launch.command("avs", "leave", settings, "--yes"))["agent needed"]
    await tables.pass_time(OWN_TABLE_LIFETIME_S)
    left = await launch.command("avs", "leave", settings, "--yes")
    assert (left["agent needed"], left["handover needed until"]) == (False, None)


async def test_a_leaver_that_lists_one_of_two_chains_is_still_needed(tables: Tables) -> None:
    async with add_second_destination(tables) as tables:
        await tables.leave(MEMBERS[0])
        await tables.hand_over((await tables.refresh(12)).snapshot)
        leaver = tables.launch.account(MEMBERS[0]).address
        network = load_network(tables.launch.file.with_name("network.yaml"))
        async with network.connect() as chain:
            for listed in (network.chains, network.chains[:1]):
                duties = await Destinations(chain, network.chain, listed).find_duties([tables.key])
                assert any(leaver in duty.table.members for duty in duties)


@pytest.mark.parametrize(("threshold", "is_blocked"), [(6_666, False), (6_667, True)])
async def test_the_bus_warns_if_a_revocation_blocks_the_chains_own_threshold(
    tables: Tables, capsys: pytest.CaptureFixture[str], threshold: int, is_blocked: bool
) -> None:
    await tables.set_threshold(threshold)
    network = load_network(tables.launch.file.with_name("network.yaml"))
    async with network.connect() as chain:
        await read_operators(
            chain, (tables.key,), [tables.launch.account(MEMBERS[0]).address], False, network
        )
    assert ("cannot sign a handover" in " ".join(capsys.readouterr().err.split())) == is_blocked


async def test_doctor_and_join_report_what_keeps_a_node_from_handovers(tables: Tables) -> None:
    launch = tables.launch

    async def list_findings(joined: Any) -> list[tuple[CheckStatus, Reason | None]]:
        results = await examine(joined, check_handovers)
        assert results
        return [
            (result.verdict, result.reason) for result in results if result.verdict is not CheckStatus.PASSES
        ]

    aggregator = await join_as(launch, "aggregator", *destination_option(launch), key="aggregator-1")
    assert await list_findings(aggregator) == []
    await launch.rehearsal.chains[1].fund(launch.account("aggregator").address, 1)
    assert await list_findings(aggregator) == [(CheckStatus.WARNS, Reason.INSUFFICIENT_FUNDS)]

    operator = await join_as(launch, "operator", *OPERATOR_OPTIONS, key="operator-4")
    assert (await list_findings(operator), "settings" in waits(operator)) == ([], False)
    with editing(operator["settings"]) as agent:
        del agent["chain"]["reports"]
    assert await list_findings(operator) == [(CheckStatus.WARNS, None)]
    with editing(operator["settings"]) as agent:
        agent["chain"]["reports"] = launch.address("owner")
        agent["chains"] = [{"chain_id": DESTINATION, "rpc_url": launch.rehearsal.chains[1].rpc_url}]
    assert (CheckStatus.FAILS, Reason.WRONG_CONTRACT) in await list_findings(operator)
    assert "settings" in waits(await join_as(launch, "operator"))


async def test_no_role_joins_with_a_false_verifier_or_deliveries_contract_on_a_destination(
    tables: Tables,
) -> None:
    launch = tables.launch
    file = launch.file.with_name("invitation.yaml")
    destination = launch.rehearsal.chains[1]
    genuine = read_invitation(launch)["chains"][0]["contracts"]
    settings = (await join_as(launch, "operator", *OPERATOR_OPTIONS, key="operator-4"))["settings"]
    with editing(settings) as agent:
        agent["chains"] = [{"chain_id": DESTINATION, "rpc_url": destination.rpc_url}]

    async def assert_rejected(text: str, **contracts: str) -> None:
        with editing(file) as invitation:
            invitation["chains"][0]["contracts"] = genuine | contracts
        for role in ("operator", "aggregator", "author", "guardian", "payer"):
            options = () if role == "operator" else destination_option(launch)
            with pytest.raises(ConfigError, match=text):
                await join_as(launch, role, *options, key="operator-4")

    await assert_rejected("same address on every chain", bn254_verifier=genuine["guard"])
    reports = read_invitation(launch)["chain"]["contracts"]["reports"]
    script = await DeploymentScript.for_account(destination, destination.accounts[0])
    terms = False, tables.key, 6_667, (1, OWN_TABLE_LIFETIME_S), genuine["guard"]
    other_verifier, other_reports = (
        script.deploy("GuardedRemoteDeliveries", launch.source.chain_id, *trusted, *terms)
        for trusted in ((reports, genuine["ecdsa_verifier"]), (genuine["guard"], genuine["bn254_verifier"]))
    )
    await script.run()
    await assert_rejected("as its verifier", deliveries=str(other_verifier))
    await assert_rejected("accepts reports of", deliveries=str(other_reports))
    code = await destination.request("eth_getCode", genuine["deliveries"], "latest")
    await destination.request("anvil_setCode", genuine["deliveries"], code + "00")
    await assert_rejected("not a known build")


async def test_an_arbiters_safe_rules_on_a_handover(launches: SavedLaunches, tmp_path: Path) -> None:
    async with launches.restore(tmp_path) as launch:
        arbiter = await RealSafe.deploy(launch.source)
        launch.edit(slashing=launch.settings()["slashing"] | {"arbiter": str(arbiter.address)})
        await launch_with_arbiter(launch)
        tables = Tables(launch)
        seed = await tables.latest(1)
        await tables.hand_over((seed.timestamp + 1).to_bytes(4) + seed.snapshot[4:], MEMBERS[:2])
        await launch.rehearsal.finalize()
        words = "evidence", "signers", str((await tables.latest(1)).block), "--chain", str(DESTINATION)
        as_safe = "--safe", str(arbiter.address), "--safe-dir", str(tmp_path)
        (batch,) = (await run(launch, *words, "--accuse", "-y", *as_safe))["batches"]
        await arbiter.execute_file(batch["file"])
        assert [row["ruling"] for row in (await run(launch, *words))["signers"]] == ["pending"] * 2
