"""`hourglass avs plan`, `apply`, `check`, `leave` and the nodes' checks, for an AVS that keeps its own tables."""

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
import yaml
from support.chain.real_safe import RealSafe
from support.chain.transactions import transact
from support.guides.avs_launch import Launch, join
from support.guides.avs_operators import allocation, make_keystores_cheap, waits
from support.guides.avs_own_tables import (
    advance,
    check_avs,
    choose_own_tables,
    editing,
    examine,
    join_as,
    latest_table,
    launch_with_own_tables,
    move_keys_to_a_signer,
    read_invitation,
    verifier_of,
)
from support.guides.saved_launches import SavedLaunches

from hourglass.avs import applying
from hourglass.avs.deployment import KEYS, MACHINE, MANAGER, TABLE_REGISTRY
from hourglass.avs.networks import TRANSPORTER_WARNING
from hourglass.avs.planning import set_sizes
from hourglass.chain.contracts.create2 import FACTORY, SALT, compute_create2_address
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.quorum_limits import DAY_S, REFRESH_INTERVAL_S
from hourglass.chain.tables.own import BN254_VERIFIER
from hourglass.chain.tables.refresh_gas import max_members
from hourglass.checks.node.account import check_account_balance
from hourglass.checks.node.chain import check_endpoint_limits, check_state_machine
from hourglass.checks.node.operator_sets import check_operator_sets
from hourglass.checks.node.tables import check_table_supply
from hourglass.errors import ConfigError
from hourglass.localnet.deployment import DeploymentScript
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address

pytestmark = pytest.mark.processes

REFRESH = "refresh the table of operator set 1"
OPERATOR_OPTIONS = "--operator-set", "1", "--allocate", "50%"


@pytest.fixture
async def launch(
    launches: SavedLaunches, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Launch]:
    make_keystores_cheap(monkeypatch)
    async with launches.restore(tmp_path, launch_with_own_tables) as restored:
        yield restored


@pytest.fixture
async def unlaunched(launches: SavedLaunches, tmp_path: Path) -> AsyncIterator[Launch]:
    async with launches.restore(tmp_path) as restored:
        yield restored


def sent(output: Any) -> list[str]:
    return [row["change"] for row in output["sent"]]


def upkeep_waits(output: Any) -> list[str]:
    return [wait["detail"] for wait in output["waiting"] if wait["for"] == "upkeep"]


def verdicts(results: Any) -> list[tuple[str, Reason | None]]:
    return [(result.verdict.value, result.reason) for result in results]


async def register_version(launch: Launch, required_ether: int) -> None:
    machine = read_invitation(launch)["chain"]["contracts"]["state_machine"]
    phase = "fetch", 0, 60, [], b"", 1, b"", required_ether * 10**18, 6_667
    await launch.send(launch.account("owner"), MACHINE, machine, "registerWorkflow", "price", [phase], [])


async def test_a_launch_has_a_table_and_a_funded_verifier_without_a_reservation(launch: Launch) -> None:
    plan, registry = await launch.plan(), launch.rehearsal.addresses.cross_chain_registry
    assert (plan["complete"], plan["upkeep"], "archive" in str(plan["notes"])) == (True, [], False)
    assert not await launch.view(TABLE_REGISTRY, registry, "getActiveGenerationReservations")
    rows = await check_avs(launch)
    graded = {(row["check"], row["about"]): row for row in rows}
    assert graded["verifiers", None]["verdict"] == "passes"
    assert graded["tables", "operator set 1"]["verdict"] == "passes"
    assert graded["funds", f"verifier {verifier_of(launch)}"]["verdict"] == "passes"
    assert "The cost is zero" not in graded["value at risk", "operator set 1"]["seen"]
    for text in ("did not finish", "table owner", "archive", "calculator", "publish", "never expire"):
        assert text not in str(rows)


async def test_upkeep_waits_for_a_key_and_for_ether_and_blocks_nothing(launch: Launch) -> None:
    await launch.source.request("anvil_setBalance", verifier_of(launch), "0x0")
    await advance(launch, REFRESH_INTERVAL_S)
    refresh, top_up = (await launch.plan())["upkeep"]
    assert (refresh["change"], refresh["wei"], top_up["wei"] > 0) == (REFRESH, 0, True)

    launch.edit(key=None)
    keyless = await launch.command("avs", "apply", str(launch.file))
    assert (keyless["complete"], sent(keyless), len(upkeep_waits(keyless))) == (True, [], 2)
    for balance_wei, expected in ((1, []), (top_up["wei"] // 2, [REFRESH])):
        await launch.source.request("anvil_setBalance", launch.address("deployer"), hex(balance_wei))
        output = await launch.apply()
        assert (output["complete"], sent(output)) == (True, expected)
        assert ["too little ether" in wait for wait in upkeep_waits(output)] == [True] * (2 - len(expected))
    assert sent(await launch.apply("guardian")) == [top_up["change"]]
    assert (await launch.plan())["upkeep"] == []


async def test_apply_sends_no_top_up_that_came_due_after_the_plan(launch: Launch, monkeypatch) -> None:
    run = applying.Applier.run

    async def drain_and_run(*arguments: Any) -> Any:
        await launch.source.request("anvil_setBalance", verifier_of(launch), "0x0")
        return await run(*arguments)

    with monkeypatch.context() as patched:
        patched.setattr(applying.Applier, "run", drain_and_run)
        output = await launch.apply()
    assert (sent(output), "run this command again" in upkeep_waits(output)[0]) == ([], True)
    (top_up,) = sent(await launch.apply())
    assert verifier_of(launch) in top_up


async def test_doctor_warns_if_an_aggregator_could_not_refresh_in_a_gas_spike(launch: Launch) -> None:
    joined = await join_as(launch, "aggregator", key="aggregator-1")
    assert verdicts(await examine(joined, check_account_balance)) == [("passes", None)]
    # This much pays for results, and raises no alert.
    await launch.source.request("anvil_setBalance", joined["account"], hex(5 * 10**16))
    with editing(joined["settings"]) as settings:
        settings["chain"]["budget_ether_per_day"] = 0.05
    assert verdicts(await examine(joined, check_account_balance)) == [
        ("passes", None),
        ("warns", Reason.INSUFFICIENT_FUNDS),
        ("warns", Reason.SPEND_CAPPED),
    ]


async def test_apply_succeeds_if_an_aggregator_refreshes_first(
    launch: Launch, monkeypatch: pytest.MonkeyPatch
) -> None:
    await advance(launch, REFRESH_INTERVAL_S)
    plan_upkeep, key = applying.plan_upkeep, (read_invitation(launch)["avs"], 1)

    async def plan_and_lose(deployment: Any) -> Any:
        monkeypatch.setattr(applying, "plan_upkeep", plan_upkeep)
        changes = await plan_upkeep(deployment)
        assert [change.description for change in changes] == [REFRESH]
        await launch.send(launch.account("aggregator"), BN254_VERIFIER, verifier_of(launch), "refresh", key)
        return changes

    monkeypatch.setattr(applying, "plan_upkeep", plan_and_lose)
    output = await launch.apply()
    assert (sent(output), upkeep_waits(output)) == ([], [])


async def test_a_safes_launch_creates_the_table_by_which_aggregators_find_the_set(
    unlaunched: Launch, monkeypatch: pytest.MonkeyPatch
) -> None:
    make_keystores_cheap(monkeypatch)
    launch, safe = unlaunched, await RealSafe.deploy(unlaunched.source)
    choose_own_tables(launch, owner=str(safe.address), fees=None, slashing=None, bus=None)
    output = await launch.apply()
    assert REFRESH not in sent(output)
    assert verifier_of(launch) in sent(output)[-1], "the deployer funds the verifier"
    assert (await join_as(launch, "payer", key="payer"))["ready"], (
        "a party can join before the owner has signed"
    )
    (batch,) = output["batches"]
    await safe.execute_file(batch["file"])
    assert await launch.view(BN254_VERIFIER, verifier_of(launch), "operatorSetIds") == (1,)
    (empty, *_) = await check_avs(launch, "tables")
    assert empty["verdict"] == "fails"

    joined = await join_as(launch, "operator", *OPERATOR_OPTIONS, key="operator-1")
    assert [wait["for"] for wait in joined["waiting"]] == ["table", "bus credentials"]
    await advance(launch, REFRESH_INTERVAL_S + DAY_S)
    (refresh,) = (await join_as(launch, "payer", key="payer"))["sent"]
    assert refresh.startswith(REFRESH)


async def test_the_move_of_a_set_with_too_many_unlisted_members_is_rejected(
    unlaunched: Launch, monkeypatch
) -> None:
    launch = unlaunched
    launch.edit(fees=None, slashing=None, bus=None, open_registration=True, operators=[])
    avs = Address.parse((await launch.apply("owner"))["avs"])
    for name in ("operator-1", "operator-2"):
        await join(launch, name, avs)
    choose_own_tables(launch, open_registration=False, operators=[launch.address("operator-3")])
    with editing(launch.file.with_suffix(".lock")) as lock:
        del lock["chains"][launch.source.chain_id]["contracts"]["state_machine"]
    monkeypatch.setattr(set_sizes, "max_members", lambda _: 2)
    with pytest.raises(ConfigError, match=r"can have 3 members.*first eject"):
        await launch.plan()


async def test_a_set_gets_no_refresh_until_it_has_shrunk_on_the_chain(launch: Launch, monkeypatch) -> None:
    first, second = launch.settings()["operator_sets"]
    launch.edit(
        operator_sets=[first | {"strategies": [*first["strategies"], launch.address("payer")]}, second]
    )
    await launch.settle()
    await advance(launch, REFRESH_INTERVAL_S)
    monkeypatch.setattr(set_sizes, "max_members", lambda strategies: 5 if strategies == 1 else 1)
    launch.edit(operator_sets=[first, second])
    plan = await launch.plan()
    assert REFRESH not in str(plan["upkeep"])
    assert "has 2 members, but one refresh can hold only 1 with 2 strategies" in str(plan["notes"])


async def test_a_set_that_the_file_drops_stays_funded_while_it_has_stake(launch: Launch) -> None:
    launch.edit(operator_sets=launch.settings()["operator_sets"][1:])
    await launch.source.request("anvil_setBalance", verifier_of(launch), "0x0")
    (top_up,) = (await launch.plan())["upkeep"]
    assert verifier_of(launch) in top_up["change"]


async def test_a_verifier_whose_balance_another_account_can_withdraw_gets_no_ether(
    unlaunched: Launch,
) -> None:
    launch, core = unlaunched, unlaunched.rehearsal.addresses
    choose_own_tables(launch, fees=None, slashing=None, bus=None)
    origin = (await launch.plan())["avs"], launch.address("payer"), launch.source.chain_id
    origin += core.allocation_manager, core.key_registrar, ZERO_ADDRESS
    code = load_contract(BN254_VERIFIER).encode_creation_code(origin)
    deployment = {"from": launch.address("deployer"), "to": str(FACTORY), "data": "0x" + (SALT + code).hex()}
    await transact(launch.source, deployment)
    contracts = {"bn254_verifier": str(compute_create2_address(code))}
    launch.edit(chain=launch.settings()["chain"] | {"contracts": contracts})
    plan = await launch.plan()
    assert (plan["upkeep"], f"{launch.address('payer')} can withdraw" in str(plan["notes"])) == ([], True)


async def test_a_key_that_cannot_send_the_owners_change_pays_no_upkeep(launch: Launch) -> None:
    await launch.source.request("anvil_setBalance", verifier_of(launch), "0x0")
    launch.edit(pausers=[launch.address("payer")])
    before = await launch.nonces("guardian")
    with pytest.raises(ConfigError, match="Nothing was sent"):
        await launch.apply("guardian")
    assert await launch.nonces("guardian") == before


async def test_any_key_restores_an_expired_table_while_a_change_waits_for_the_owner(launch: Launch) -> None:
    await launch.source.request("anvil_setBalance", verifier_of(launch), "0x0")
    launch.edit(pausers=[launch.address("payer")])
    await advance(launch, 11 * DAY_S)
    output = await launch.apply("guardian")
    assert (sent(output), output["complete"], len(upkeep_waits(output))) == ([REFRESH], False, 1)


async def test_check_warns_until_the_last_table_in_which_one_operator_signs_alone_has_expired(
    unlaunched: Launch,
) -> None:
    launch = unlaunched
    choose_own_tables(launch, fees=None, slashing=None, bus=None)
    avs = Address.parse((await launch.apply("owner"))["avs"])

    async def grade_after(seconds, *operators):
        for number in operators:
            await join(launch, f"operator-{number}", avs)
        await advance(launch, seconds)
        await launch.apply()
        (row,) = await check_avs(launch, "concentration")
        return row

    assert (await grade_after(2, 1))["verdict"] == "fails"
    row = await grade_after(2, 2, 3, 4)
    assert (row["verdict"], "more than 50 " in str(row)) == ("warns", True)
    # A deployed feed keeps its own minimum, so a workflow's higher one protects nothing.
    await register_version(launch, required_ether=100)
    assert (await grade_after(2))["verdict"] == "warns"
    assert (await grade_after(10 * DAY_S))["verdict"] == "passes"


@pytest.mark.parametrize(
    ("minimums", "verdict"), [([150], "warns"), ([50, 150], "fails"), ([150, 50], "fails"), ([], "fails")]
)
async def test_an_earlier_table_lowers_the_cost_of_a_false_result_if_any_version_accepts_it(
    launch: Launch, minimums: list[int], verdict: str
) -> None:
    for name in ("operator-1", "operator-4"):
        await join(launch, name, Address.parse(read_invitation(launch)["avs"]))
    await advance(launch, 2)
    await launch.apply()
    for ether in minimums:
        await register_version(launch, ether)
    row, _ = await check_avs(launch, "value at risk", options=("--value-at-risk", "50 ether"))
    assert row["verdict"] == verdict
    assert ("A feed with a lower minimum" in row["seen"]) == (verdict == "warns")
    await advance(launch, 10 * DAY_S)
    await launch.apply()
    row, _ = await check_avs(launch, "value at risk", options=("--value-at-risk", "50 ether"))
    assert row["verdict"] == "passes"


async def test_check_finds_a_table_that_is_older_than_the_state_machine(launch: Launch) -> None:
    for name in ("operator-1", "operator-4"):
        await join(launch, name, Address.parse(read_invitation(launch)["avs"]))
    await advance(launch, 2)
    await launch.apply()
    head = int(await launch.source.request("eth_blockNumber"), 16)
    with patch("hourglass.chain.reading.event_reader.EventReader.start_block", return_value=head):
        row, _ = await check_avs(launch, "value at risk", options=("--value-at-risk", "50 ether"))
    assert row["verdict"] == "fails"


async def test_concentration_is_unknown_while_an_earlier_table_cannot_be_read(launch: Launch) -> None:
    for name in ("operator-1", "operator-4"):
        await join(launch, name, Address.parse(read_invitation(launch)["avs"]))
    await advance(launch, 2)
    await launch.apply()
    readable, _ = await check_avs(launch, "concentration")
    with patch("hourglass.chain.tables.operator_sets._read_earlier_table", return_value=None):
        unreadable, _ = await check_avs(launch, "concentration")
    assert (readable["verdict"], unreadable["verdict"]) == ("passes", "unknown")


async def test_plan_rejects_a_set_that_one_refresh_cannot_hold(unlaunched: Launch) -> None:
    addresses = [str(Address(number.to_bytes(20))) for number in range(2**16, 2**16 + 32)]
    choose_own_tables(unlaunched, fees=None, slashing=None)
    (entry,), limit = unlaunched.settings()["operator_sets"], max_members(len(addresses))
    unlaunched.edit(operator_sets=[entry | {"strategies": addresses}], operators=addresses[: limit + 1])
    for command in (unlaunched.plan, unlaunched.apply):
        with pytest.raises(ConfigError, match=f"can have {limit + 1} members, .* only {limit} with 32"):
            await command()
    assert await unlaunched.nonces("deployer") == [0, 0]
    unlaunched.edit(operators=addresses[:limit])
    assert TRANSPORTER_WARNING not in str((await unlaunched.plan())["notes"])


async def test_only_a_new_launch_with_eigenlayers_tables_is_warned_and_its_files_suit_release_0_9(
    unlaunched: Launch,
) -> None:
    launch = unlaunched
    launch.edit(fees=None, slashing=None)
    stated = await launch.plan()
    assert [TRANSPORTER_WARNING in note["detail"] for note in stated["notes"]].count(True) == 1
    launch.file.write_text(
        yaml.safe_dump({name: v for name, v in launch.settings().items() if name != "tables"})
    )
    unstated = await launch.plan()
    assert [chain["changes"] for chain in unstated["chains"]] == [
        chain["changes"] for chain in stated["chains"]
    ]
    assert "AvsVerifier" not in str(await launch.apply("owner"))
    plan = await launch.plan()
    assert (TRANSPORTER_WARNING in str(plan["notes"]), plan["upkeep"]) == (False, [])

    # Release 0.9.0 rejects a file with a field that it does not know.
    invitation, lock = read_invitation(launch), yaml.safe_load(launch.file.with_suffix(".lock").read_text())
    assert "tables" not in invitation.keys() | lock.keys()
    for chain in (
        invitation["chain"],
        invitation["stake_chain"],
        *invitation["chains"],
        *lock["chains"].values(),
    ):
        assert chain.keys() <= {"chain_id", "contracts", "eigenlayer", "owners", "first_block"}
        assert not [role for role in chain["contracts"] if "verifier" in role]


async def test_check_and_doctor_report_a_low_balance_and_an_expired_table_with_their_remedies(
    launch: Launch,
) -> None:
    aggregator = await join_as(launch, "aggregator", key="aggregator-1")
    assert verdicts(await examine(aggregator, check_table_supply)) == [("passes", None)]
    assert await examine(aggregator, check_operator_sets) == []
    await launch.source.request("anvil_setBalance", verifier_of(launch), hex(10**15))
    await advance(launch, 10 * DAY_S + 1)

    (low,) = await examine(aggregator, check_table_supply)
    assert (low.verdict.value, verifier_of(launch) in low.remedy) == ("warns", True)
    (expired,) = await examine(aggregator, check_operator_sets)
    assert verdicts([expired]) == [("fails", Reason.TABLE_STALE)], "the aggregator must still be started"
    assert "avs join" in expired.remedy
    rows = {(row["check"], row["about"]): row for row in await check_avs(launch, "tables", "funds")}
    assert rows["funds", f"verifier {verifier_of(launch)}"]["verdict"] == "warns"
    assert rows["tables", "operator set 1"]["verdict"] == "fails"
    assert "avs join" in str(rows["tables", "operator set 1"])


async def test_an_operator_joins_and_leaves_without_waiting_for_eigenlayer(launch: Launch) -> None:
    before = await latest_table(launch)
    joined = await join_as(launch, "operator", *OPERATOR_OPTIONS, key="operator-1")
    (wait,) = [wait["detail"] for wait in joined["waiting"] if wait["for"] == "table"]
    assert (await latest_table(launch), "aggregator" in wait, "avs apply" in wait) == (before, True, True)
    (absent,) = await examine(joined, check_operator_sets)
    assert (absent.reason, "avs apply" in absent.remedy) == (Reason.NOT_A_MEMBER, True)

    await advance(launch, 2)
    assert sent(await launch.apply()) == [REFRESH]
    assert verdicts(await examine(joined, check_operator_sets)) == [("passes", None)]
    assert await examine(joined, check_table_supply) == await examine(joined, check_endpoint_limits) == []
    slashes = await launch.text("evidence", "slashes", f"{joined['avs']}/1", "--network", joined["settings"])
    assert "if anyone proves double-signing" in slashes

    left = await launch.command("avs", "leave", joined["settings"], "--yes")
    (wait,) = [wait["detail"] for wait in left["waiting"] if wait["for"] == "table"]
    assert (left["agent needed"], "EigenLayer" in wait) == (True, False)
    await advance(launch, 2)
    assert sent(await launch.apply()) == [REFRESH]
    assert not (await launch.command("avs", "leave", joined["settings"], "--yes"))["agent needed"]


async def test_an_operator_with_a_standalone_signer_allocates_and_refreshes_but_joins_no_set(
    launch: Launch,
) -> None:
    settings = (await join_as(launch, "operator", *OPERATOR_OPTIONS, key="operator-1"))["settings"]
    move_keys_to_a_signer(Path(settings))
    await advance(launch, 11 * DAY_S)
    joined = await join_as(launch, "operator", "--allocate", "60%")
    assert await allocation(launch, joined) == 6 * 10**17
    assert joined["sent"][-1].startswith(REFRESH)

    await launch.command("avs", "leave", settings, "--yes")
    await launch.source.request("anvil_mine", 52)
    before = await launch.nonces("operator-1")
    assert "signing key" in waits(await join_as(launch, "operator", *OPERATOR_OPTIONS))
    with pytest.raises(ConfigError) as raised:
        await join_as(launch, "operator", "--operator-set", "2")
    assert (raised.value.reason, await launch.nonces("operator-1")) == (Reason.KEY_UNUSABLE, before)

    # Other tools can make the operator a member without a key, whose stake would be slashable but never count.
    core = launch.rehearsal.addresses
    account = launch.account("operator-1")
    await launch.send(account, KEYS, core.key_registrar, "deregisterKey", account.address, (joined["avs"], 1))
    registration = account.address, (joined["avs"], [1], b"")
    await launch.send(account, MANAGER, core.allocation_manager, "registerForOperatorSets", *registration)
    keyless = await join_as(launch, "operator", *OPERATOR_OPTIONS)
    assert ("signing key" in waits(keyless), keyless["sent"]) == (True, [])


async def test_a_key_change_ends_with_the_next_refresh(launch: Launch, tmp_path: Path) -> None:
    joined = await join_as(launch, "operator", *OPERATOR_OPTIONS, key="operator-1")
    words = "keys", "change", str(tmp_path / "new.json"), "--operator-set", "1", "--no-password", "--yes"
    words += ("--network", joined["settings"])
    assert (await launch.command(*words))["done"]
    await launch.source.request("anvil_mine", 51)
    assert "Give the node the new key now" in (await launch.command(*words))["next"]
    await advance(launch, 2)
    assert sent(await launch.apply()) == [REFRESH]
    assert "latest operator table contains the new key" in (await launch.command(*words))["next"]


async def test_bus_init_names_the_refresh_that_admits_an_operator(launch: Launch, tmp_path: Path) -> None:
    await join(launch, "operator-1", Address.parse(read_invitation(launch)["avs"]))
    name = f"agent-{launch.account('operator-1').address.hex()}"
    words = "bus", "init", str(tmp_path / "bus"), "--operator-set", "1", "-n", str(tmp_path / "network.yaml")
    key = (await join_as(launch, "aggregator", key="aggregator-1"))["bus public key"]
    with pytest.raises(ConfigError, match="`hourglass avs apply` or a running aggregator"):
        await launch.command(*words, "--public-key", f"{name}={key}")
    await advance(launch, 2)
    await launch.apply()
    await launch.command(*words, "--public-key", f"{name}={key}")


async def test_a_node_rejects_a_mailbox_that_has_eigenlayers_verifiers(launch: Launch) -> None:
    joined, eigenlayer = await join_as(launch, "aggregator", key="aggregator-1"), launch.rehearsal.addresses
    script = await DeploymentScript.for_account(launch.source, launch.account("deployer"))
    stock = script.deploy("TaskMailbox", eigenlayer.bn254_verifier, eigenlayer.ecdsa_verifier)
    own = script.deploy("TaskMailbox", verifier_of(launch), verifier_of(launch, "ecdsa"))
    await script.run()

    async def examine_with(mailbox: Address) -> Any:
        with editing(joined["settings"]) as settings:
            settings["chain"]["task_mailbox"] = str(mailbox)
        return await examine(joined, check_state_machine)

    with pytest.raises(ConfigError, match=r"`chain.task_mailbox`.*keeps its own tables.*Remove the setting"):
        await examine_with(stock)
    assert verdicts(await examine_with(own)) == [("passes", None)]


async def test_the_plan_warns_that_a_dropped_strategy_is_counted_but_not_slashable(launch: Launch) -> None:
    entry, _ = launch.settings()["operator_sets"]
    assert "cannot be slashed" not in str((await launch.plan())["notes"])
    launch.edit(operator_sets=[entry | {"strategies": [launch.address("payer")]}])
    assert f"Stake in {entry['strategies'][0]} cannot be slashed" in str((await launch.plan())["notes"])
