"""`hourglass avs plan` and `apply` deploy, seed and reset the verifiers of a destination chain."""

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from support.chain.transactions import transact
from support.guides.avs_destination import (
    DELAY_S,
    MEMBERS,
    Tables,
    choose_destination,
    describe_destination,
    launch_seeded,
    launch_unseeded,
)
from support.guides.avs_launch import Launch, changes
from support.guides.avs_operators import make_keystores_cheap
from support.guides.avs_own_tables import (
    choose_own_tables,
    editing,
    join_as,
    launch_with_own_tables,
    read_invitation,
    verifier_of,
)
from support.guides.saved_launches import SavedLaunches

from hourglass.avs.planning.resets import GRACE_S
from hourglass.avs.steps import make_plan, mistakes
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.quorum_limits import DAY_S, REFRESH_INTERVAL_S
from hourglass.chain.tables.handing_over import estimate_handover_wei
from hourglass.errors import ConfigError

pytestmark = pytest.mark.processes

DESTINATION = 31_338


@pytest.fixture
async def unlaunched(launches: SavedLaunches, tmp_path: Path) -> AsyncIterator[Launch]:
    async with launches.restore(tmp_path) as launch:
        yield launch


@pytest.fixture
async def unseeded(launches: SavedLaunches, tmp_path: Path) -> AsyncIterator[Tables]:
    async with launches.restore(tmp_path, launch_unseeded) as launch:
        yield Tables(launch)


@pytest.fixture
async def tables(
    launches: SavedLaunches, tmp_path: Path, request: pytest.FixtureRequest
) -> AsyncIterator[Tables]:
    curve = getattr(request, "param", "bn254")
    async with launches.restore(tmp_path, launch_seeded, curve=curve) as launch:
        yield Tables(launch, curve)


def read(file: str) -> Any:
    return yaml.safe_load(Path(file).read_text())


def waits(output: Any) -> list[str]:
    return [wait["for"] for wait in output["waiting"] if wait["chain"] == DESTINATION]


async def apply(tables: Tables) -> list[str]:
    """Apply as the owner, and return the verb of each transaction on the destination chain."""
    output = await tables.launch.apply("owner")
    return [row["change"].split()[0] for row in output["sent"] if row["chain"] == DESTINATION]


async def assert_waits_without_changes(tables: Tables, *subjects: str) -> Any:
    plan = await tables.launch.plan()
    assert (changes(plan), waits(plan)) == ([], list(subjects))
    return plan


async def test_a_launch_deploys_and_funds_the_verifiers_at_the_stake_chains_addresses(
    unlaunched: Launch, monkeypatch: pytest.MonkeyPatch
) -> None:
    launch = unlaunched
    make_keystores_cheap(monkeypatch)
    choose_destination(launch)
    output = await launch.apply("owner")
    assert (output["complete"], waits(output)) == (True, ["table"])

    invitation = read_invitation(launch)
    source, destination = invitation["chain"]["contracts"], invitation["chains"][0]["contracts"]
    for role, contract in (("bn254_verifier", "Bn254AvsVerifier"), ("ecdsa_verifier", "EcdsaAvsVerifier")):
        assert destination[role] == source[role]
        assert str(await launch.view(contract, source[role], "owner", chain=1)) == destination["timelock"]
    trusted = await launch.view("RemoteDeliveries", destination["deliveries"], "verifier", chain=1)
    assert str(trusted) == verifier_of(launch)
    balance = int(await launch.rehearsal.chains[1].request("eth_getBalance", str(trusted), "latest"), 16)
    assert 0 <= balance - 30 * estimate_handover_wei(5, DESTINATION) < 10**16
    assert (await assert_waits_without_changes(Tables(launch), "table"))["upkeep"] == []

    joined = await join_as(launch, "operator", "--allocate", "50%", key="operator-1")
    assert read(joined["settings"])["chain"]["reports"] == source["reports"]


async def test_another_owner_on_a_destination_chain_is_refused(unlaunched: Launch) -> None:
    choose_destination(unlaunched)
    unlaunched.edit(chains=[describe_destination(unlaunched, owner=unlaunched.address("payer"))])
    with pytest.raises(ConfigError, match="all chains need one owner"):
        await unlaunched.plan()


async def test_a_public_avs_is_warned_of_a_chain_without_the_op_stacks_predeploys(
    unlaunched: Launch, monkeypatch: pytest.MonkeyPatch
) -> None:
    choose_destination(unlaunched)
    monkeypatch.setattr(mistakes, "STAKE_CHAIN_OF", {unlaunched.source.chain_id})
    for code, is_flagged in (("0x", True), ("0x00", False)):
        await unlaunched.rehearsal.chains[1].request("anvil_setCode", str(mistakes.GAS_PRICE_ORACLE), code)
        assert ("not an OP Stack chain" in str((await unlaunched.plan())["notes"])) == is_flagged


async def test_a_chain_that_is_added_later_is_seeded_by_its_first_operation(
    launches: SavedLaunches, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    make_keystores_cheap(monkeypatch)
    async with launches.restore(tmp_path, launch_with_own_tables) as launch:
        joined = await join_as(
            launch, "operator", "--operator-set", "1", "--allocate", "50%", key="operator-1"
        )
        tables = Tables(launch)
        table = await tables.refresh(12)
        launch.edit(chains=[describe_destination(launch)])
        output = await launch.apply("owner")
        assert (output["complete"], await tables.destination_has(table)) == (True, True)
        assert waits(output) == ["table"], "the second set is empty"
        reports = read_invitation(launch)["chain"]["contracts"]["reports"]
        terms = await tables.verifier(1).call(
            tables.verifier(1).contract.encode_call("handoverTerms", tables.key.key)
        )
        assert int.from_bytes(terms[32:64]) == 6_667, "the chain's threshold is above two thirds"

        await join_as(launch, "operator")
        assert read(joined["settings"])["chain"]["reports"] == reports


async def test_an_avs_that_moves_to_its_own_tables_keeps_its_destination_chain(unlaunched: Launch) -> None:
    launch = unlaunched
    launch.edit(bus=None, fees=None, slashing=None, timelock_delay_s=DELAY_S)
    await launch.apply("owner")
    former = read_invitation(launch)["chains"][0]["contracts"]
    tables = Tables(launch)
    await tables.join(*MEMBERS)
    choose_own_tables(launch, chains=launch.settings()["chains"])
    with editing(launch.file.with_suffix(".lock")) as lock:
        del lock["chains"][launch.source.chain_id]["contracts"]["state_machine"]
    launch.file.with_name("network.yaml").unlink()
    await launch.apply("owner")
    await launch.rehearsal.finalize()
    assert await apply(tables) == ["schedule"]
    await tables.pass_time(DELAY_S)
    assert (await launch.apply("owner"))["complete"]

    assert await tables.destination_has(await tables.latest(0))
    current = read_invitation(launch)["chains"][0]["contracts"]
    assert (current["guard"], current["deliveries"] == former["deliveries"]) == (former["guard"], False)
    assert str(
        await launch.view("RemoteDeliveries", current["deliveries"], "verifier", chain=1)
    ) == verifier_of(launch)


async def test_a_seed_waits_for_a_finalized_table_with_the_minimum_stake(unlaunched: Launch) -> None:
    choose_destination(unlaunched)
    await unlaunched.apply("owner")
    tables = Tables(unlaunched)
    await tables.join(MEMBERS[0])
    await tables.refresh(12)
    await assert_waits_without_changes(tables, "table")
    await tables.join(MEMBERS[1])
    await tables.refresh(12, is_final=False)
    await assert_waits_without_changes(tables, "table")
    await unlaunched.rehearsal.finalize()
    assert await apply(tables) == ["schedule"]


async def test_a_scheduled_seed_outlasts_a_later_table_and_another_change(unseeded: Tables) -> None:
    tables = unseeded
    seed = await tables.latest(0)
    assert await apply(tables) == ["schedule"]
    await tables.join("operator-4")
    successor = await tables.refresh(DAY_S)
    output = await tables.launch.apply("owner")
    assert (output["sent"], output["complete"], waits(output)) == ([], False, ["timelock"])
    tables.launch.edit(guardian=tables.launch.address("payer"))
    assert await apply(tables) == ["schedule"]

    await tables.pass_time(DAY_S)
    assert (await apply(tables), await tables.destination_has(seed)) == (["execute"], True)
    await tables.pass_time(DAY_S)
    assert await apply(tables) == ["execute"]
    await tables.hand_over(successor.snapshot, MEMBERS[:2])
    await assert_waits_without_changes(tables)


async def test_a_scheduled_table_that_has_expired_is_replaced_in_one_batch(unseeded: Tables) -> None:
    tables = unseeded
    await apply(tables)
    table = await tables.refresh(10 * DAY_S)
    (batch,) = (await tables.launch.command("avs", "apply", str(tables.launch.file), "-y"))["batches"]
    assert len(read(batch["file"])["transactions"]) == 2
    assert await apply(tables) == ["cancel", "schedule"]
    await tables.pass_time(DELAY_S)
    assert (await apply(tables), await tables.destination_has(table)) == (["execute"], True)


async def test_a_ready_reset_whose_signers_have_left_is_cancelled(unseeded: Tables) -> None:
    tables = unseeded
    await apply(tables)
    await tables.join("operator-4")
    await tables.leave(*MEMBERS[:2])
    await tables.pass_time(DELAY_S)
    assert await apply(tables) == ["cancel"]
    await tables.launch.rehearsal.finalize()
    assert await apply(tables) == ["schedule"]


async def test_a_late_handover_causes_a_reset_only_a_day_before_it_would_be_too_late(tables: Tables) -> None:
    table = await tables.refresh(REFRESH_INTERVAL_S - DELAY_S)
    await assert_waits_without_changes(tables)
    await tables.pass_time(7 * DAY_S - REFRESH_INTERVAL_S - 600)
    await assert_waits_without_changes(tables, "handover")
    await tables.pass_time(600)
    assert await apply(tables) == ["schedule"]

    await tables.pass_time(DELAY_S)
    await tables.hand_over(table.snapshot)
    assert await apply(tables) == ["cancel"], "the chain has recovered"
    await assert_waits_without_changes(tables)


async def test_a_ready_reset_is_held_back_while_the_chain_catches_up(tables: Tables) -> None:
    first = await tables.refresh(REFRESH_INTERVAL_S)
    second = await tables.refresh(REFRESH_INTERVAL_S)
    assert await apply(tables) == ["schedule"]
    await tables.pass_time(DAY_S)
    await tables.hand_over(first.snapshot)
    await tables.pass_time(DAY_S)
    assert await apply(tables) == []
    await tables.hand_over(second.snapshot)
    assert await apply(tables) == ["cancel"]


async def test_a_reset_that_another_tool_has_scheduled_is_only_flagged(tables: Tables) -> None:
    verifier = tables.verifier(1)
    contracts = read_invitation(tables.launch)["chain"]["contracts"]
    terms = contracts["reports"], 9_000, 1
    reset = verifier.contract.encode_call("reset", tables.key, (await tables.latest(1)).snapshot, terms)
    arguments = verifier.address, 0, reset, bytes(32), b"\7" * 32, DELAY_S
    data = load_contract("TimelockController").encode_call("schedule", *arguments)
    call = {"from": tables.launch.address("owner"), "to": contracts["timelock"], "data": "0x" + data.hex()}
    await transact(verifier.anvil.rpc, call)
    assert "does not manage" in str((await assert_waits_without_changes(tables))["notes"])


async def test_a_handover_whose_signers_have_left_causes_a_reset_before_the_outage(tables: Tables) -> None:
    await tables.join("operator-4")
    await tables.leave(*MEMBERS[:2])
    table = await tables.refresh(12)
    await assert_waits_without_changes(tables, "handover")
    await tables.pass_time(GRACE_S)
    assert await apply(tables) == ["schedule"]
    await tables.pass_time(DELAY_S)
    assert (await apply(tables), await tables.destination_has(table)) == (["execute"], True)


async def test_an_expired_chain_is_reset_to_a_table_that_outlasts_the_delay(tables: Tables) -> None:
    await tables.refresh(REFRESH_INTERVAL_S - DELAY_S)
    await tables.pass_time(8 * DAY_S)
    await assert_waits_without_changes(tables, "table")
    table = await tables.refresh(12)
    assert await apply(tables) == ["schedule"]
    await tables.pass_time(DELAY_S)
    assert (await apply(tables), await tables.destination_has(table)) == (["execute"], True)


async def test_other_terms_cause_a_reset_even_if_the_same_one_was_executed_before(tables: Tables) -> None:
    await tables.set_threshold(9_000)
    assert await apply(tables) == ["schedule"]
    await tables.pass_time(DELAY_S)
    assert await apply(tables) == ["execute"]
    await assert_waits_without_changes(tables)


@pytest.mark.parametrize("tables", ["bn254", "ecdsa"], indirect=True)
async def test_a_false_table_is_reset_only_once_its_signers_are_ejected(tables: Tables) -> None:
    launch = tables.launch
    seed = await tables.latest(1)
    await tables.hand_over((seed.timestamp + 1).to_bytes(4) + seed.snapshot[4:], MEMBERS[:2])
    await tables.join("operator-4")
    await tables.refresh(12)
    await tables.verifier(1).anvil.fund(tables.verifier(1).address, 0)
    plan = await assert_waits_without_changes(tables, "table")
    assert plan["upkeep"] == [], "the forgers could waste a top-up"
    assert [launch.address(name) in str(plan["waiting"]) for name in MEMBERS] == [True, True, False]
    assert "guardian stop" in str(plan["notes"])

    launch.edit(operators=[launch.address(name) for name in ("operator-3", "operator-4")])
    await launch.apply("owner")
    await tables.pass_time(DELAY_S)
    await launch.apply("owner")
    await assert_waits_without_changes(tables, "table")
    await tables.pass_time(12)
    await launch.apply("owner")
    await tables.finalize()
    table = await tables.latest(0)
    assert await apply(tables) == ["schedule"]
    await tables.pass_time(DELAY_S)
    assert (await apply(tables), await tables.destination_has(table)) == (["execute"], True)
    assert await apply(tables) == ["send"]
    assert "guardian stop" not in str((await assert_waits_without_changes(tables))["notes"])


async def test_a_late_handover_is_reset_before_the_chains_own_limit_stops_work(tables: Tables) -> None:
    launch = tables.launch
    (chain,) = launch.settings()["chains"]
    launch.edit(chains=[chain | {"max_table_age_s": 5 * DAY_S}])
    with editing(launch.file.with_suffix(".lock")) as lock:
        del lock["chains"][chain["chain_id"]]["contracts"]["deliveries"]
    await launch.apply("owner")
    await tables.refresh(REFRESH_INTERVAL_S - DELAY_S)
    await tables.pass_time(3 * 3_600)
    assert "its table expires soon" in str(changes(await launch.plan()))


async def test_a_chain_that_is_left_out_for_one_run_keeps_its_contracts(tables: Tables) -> None:
    launch = tables.launch
    before = read_invitation(launch)["chains"][0]["contracts"]
    launch.edit(guardian=launch.address("payer"))
    await launch.settle()
    chains = launch.settings()["chains"]
    launch.edit(chains=[])
    assert "No command audits or stops" in str((await launch.apply("owner"))["notes"])
    launch.edit(chains=chains)
    await launch.apply("owner")
    assert read_invitation(launch)["chains"][0]["contracts"] == before


async def test_the_scheduled_reset_of_a_set_that_the_file_has_dropped_is_named(tables: Tables) -> None:
    launch = tables.launch
    await tables.set_threshold(9_000)
    await launch.apply("owner")
    settings = launch.settings()
    launch.edit(
        operator_sets=[settings["operator_sets"][0] | {"id": 2}],
        chains=[settings["chains"][0] | {"operator_set": 2}],
    )
    async with launch.open() as deployment:
        notes = (await make_plan(deployment)).notes
    assert any("would discard the tables of operator set 1" in note.text for note in notes)
