"""After a false handover, `avs apply`, `avs check` and `guardian resume` leave the forgers no chain."""

import asyncio
import json
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from support.chain.transactions import transact
from support.guides.avs_destination import (
    DELAY_S,
    MEMBERS,
    SECOND_DESTINATION,
    Tables,
    TablesOnThreeChains,
    add_second_destination,
    launch_seeded,
)
from support.guides.avs_launch import Launch, changes, join
from support.guides.avs_own_tables import check_avs
from support.guides.saved_launches import SavedLaunches
from typer.testing import CliRunner

from hourglass.avs.steps import make_plan
from hourglass.avs.steps.own_tables import plan_upkeep
from hourglass.cli.app import app
from hourglass.operations.admin.table_audit import decode_weights
from hourglass.operations.timelocked import send_as_owner
from hourglass.reasons import Reason

pytestmark = pytest.mark.processes

DESTINATION = 31_338
BOTH = DESTINATION, SECOND_DESTINATION


@pytest.fixture
async def tables(launches: SavedLaunches, tmp_path: Path) -> AsyncIterator[Tables]:
    async with launches.restore(tmp_path, launch_seeded, curve="ecdsa") as launch:
        yield Tables(launch, "ecdsa")


async def guardian(launch: Launch, command: str, *chains: int) -> list[str]:
    """Run a command of `hourglass guardian`, and return each chain's state."""
    folder = launch.file.parent
    key = folder / ("guardian.key" if command == "stop" else "owner.key")
    line = ["guardian", command, "--key", str(key), "--network", str(folder / "network.yaml"), "-o", "json"]
    line += [f"--chain={chain}" for chain in chains]
    ran = await asyncio.to_thread(CliRunner().invoke, app, line, catch_exceptions=False)
    return [row["state"] for row in json.loads(ran.stdout)]


async def apply(launch: Launch, *chains: int) -> list[list[str]]:
    """Apply as the owner, and return the verbs of each chain's transactions."""
    sent = (await launch.apply("owner"))["sent"]
    return [[row["change"].split()[0] for row in sent if row["chain"] == chain] for chain in chains]


def unlist(launch: Launch, *names: str) -> None:
    """Remove operators from the AVS file."""
    removed = set(map(launch.address, names))
    launch.edit(operators=[address for address in launch.settings()["operators"] if address not in removed])


async def list_problems(launch: Launch) -> list[tuple[str, str, str]]:
    rows = await check_avs(launch, "handovers")
    reasons = Reason.TABLE_FALSE.code, Reason.TABLE_OVERDUE.code
    return [(row["verdict"], row["reason"], row["about"]) for row in rows if row.get("reason") in reasons]


async def test_a_chain_that_the_forgers_have_spared_is_reset_too_and_stays_stopped_until_then(
    tables: Tables,
) -> None:
    async with add_second_destination(tables) as tables:
        launch = tables.launch
        await tables.forge(MEMBERS[:2])
        await guardian(launch, "stop")
        assert await guardian(launch, "resume", *BOTH) == ["scheduled"] * 2
        await tables.pass_time(DELAY_S)
        assert await guardian(launch, "resume", SECOND_DESTINATION) == ["failed"], "the forgers are members"
        assert await list_problems(launch) == [
            ("fails", Reason.TABLE_FALSE.code, f"operator set 1, chain {chain}") for chain in BOTH
        ]

        await tables.join("operator-4")
        await tables.leave(*MEMBERS[:2])
        unlist(launch, *MEMBERS[:2])
        await apply(launch)
        await tables.pass_time(DELAY_S)
        await apply(launch)
        await tables.finalize()
        table = await tables.latest(0)
        assert await apply(launch, *BOTH) == [["schedule"]] * 2
        await tables.pass_time(DELAY_S)
        assert await apply(launch, *BOTH) == [["execute"]] * 2
        assert [(await tables.latest(chain)).snapshot for chain in (1, 2)] == [table.snapshot] * 2
        assert await guardian(launch, "resume", *BOTH) == ["running"] * 2


async def test_former_members_with_a_quorum_delay_a_resume_until_the_handover(tables: Tables) -> None:
    launch = tables.launch
    await guardian(launch, "stop", DESTINATION)
    await guardian(launch, "resume", DESTINATION)
    await tables.pass_time(DELAY_S)
    await tables.join("operator-4")
    await tables.leave(*MEMBERS[:2])
    table = await tables.refresh(12)
    assert await guardian(launch, "resume", DESTINATION) == ["failed"]
    about = f"operator set 1, chain {DESTINATION}"
    assert await list_problems(launch) == [("warns", Reason.TABLE_OVERDUE.code, about)]
    assert changes(await launch.plan()) == [], "honest leavers get the grace period"
    await tables.hand_over(table.snapshot)
    assert await guardian(launch, "resume", DESTINATION) == ["running"]


async def test_a_reset_that_was_scheduled_before_a_forgery_is_cancelled(tables: Tables) -> None:
    launch = tables.launch
    await tables.set_threshold(9_000)
    assert await apply(launch, DESTINATION) == [["schedule"]]
    await tables.set_threshold(6_666)
    await tables.join("operator-4")
    await tables.allocate("operator-4", 10**18)
    for name in MEMBERS:
        await tables.allocate(name, 15 * 10**16)
    await tables.hand_over((await tables.refresh(12)).snapshot)
    await tables.pass_time(12)
    await tables.forge(("operator-4",))
    # The scheduled table does not list the forger, but the published handovers lead from it to the false one.
    await tables.leave("operator-4")
    await tables.pass_time(DELAY_S)
    assert await apply(launch, DESTINATION) == [["cancel"]]


@pytest.mark.parametrize("leaves_first", [False, True])
async def test_ejection_and_reset_take_two_delays(tables: Tables, leaves_first: bool) -> None:
    launch = tables.launch
    source = launch.source.chain_id
    await tables.join("operator-4")
    await tables.allocate("operator-4", 10**18)
    await tables.forge(MEMBERS)
    launch.edit(operators=[launch.address("operator-4")])
    assert (await apply(launch, source))[0].count("schedule") == 4
    await tables.pass_time(DELAY_S)
    if leaves_first:
        await tables.leave(MEMBERS[2])
    (batch,) = (await launch.command("avs", "apply", str(launch.file), "-y"))["batches"]
    calls = json.loads(await asyncio.to_thread(Path(batch["file"]).read_text))["transactions"]
    assert len(calls) == 1 + leaves_first, "the admission ends before any ejection"
    (verbs,) = await apply(launch, source)
    assert (verbs.count("cancel"), verbs.count("execute")) == ((1, 3) if leaves_first else (0, 4))

    await tables.pass_time(12)
    await apply(launch)
    await tables.finalize()
    assert await apply(launch, DESTINATION) == [["schedule"]]
    await tables.pass_time(DELAY_S)
    assert await apply(launch, DESTINATION) == [["execute"]]
    assert (await list_problems(launch), changes(await launch.plan())) == ([], [])


async def test_a_false_table_of_a_set_that_the_file_has_dropped_is_still_reported(tables: Tables) -> None:
    launch = tables.launch
    await tables.forge(MEMBERS[:2])
    await tables.verifier(1).anvil.fund(tables.verifier(1).address, 0)
    settings = launch.settings()
    launch.edit(
        operator_sets=[settings["operator_sets"][0] | {"id": 2}],
        chains=[settings["chains"][0] | {"operator_set": 2}],
    )
    assert await list_problems(launch) == [
        ("fails", Reason.TABLE_FALSE.code, f"operator set 1, chain {DESTINATION}")
    ]
    async with launch.open() as deployment:
        notes = (await make_plan(deployment)).notes
        upkeep = await plan_upkeep(deployment)
    assert any("false table of operator set 1" in note.text for note in notes)
    assert DESTINATION not in [change.chain_id for change in upkeep]


async def test_the_stake_chain_stays_stopped_until_its_table_lacks_the_forgers(tables: Tables) -> None:
    launch = tables.launch
    source = launch.source.chain_id
    await tables.forge(MEMBERS[:2])
    await guardian(launch, "stop")
    assert await guardian(launch, "resume") == ["scheduled"] * 2
    await tables.pass_time(DELAY_S)
    assert await guardian(launch, "resume") == ["failed"] * 2
    await tables.leave(*MEMBERS[:2])
    assert await guardian(launch, "resume", source) == ["failed"]
    await tables.refresh(12)
    assert await guardian(launch, "resume", source) == ["running"]


class OnSecondDestination(TablesOnThreeChains):
    def verifier(self, chain: int):
        return super().verifier(2 if chain == 1 else chain)


@pytest.mark.parametrize("have_left", [False, True])
async def test_a_chain_stays_stopped_while_the_forgers_can_sign_its_reports_but_no_handover(
    tables: Tables, have_left: bool
) -> None:
    async with add_second_destination(tables) as tables:
        launch = tables.launch
        await OnSecondDestination(launch, "ecdsa").forge(MEMBERS)
        await guardian(launch, "stop")
        await guardian(launch, "resume", DESTINATION)
        await tables.join("operator-4")
        await tables.allocate("operator-4", 10**18)
        await tables.hand_over((await tables.refresh(12)).snapshot)
        await tables.pass_time(DELAY_S)
        if have_left:
            await tables.leave(*MEMBERS)
            await tables.refresh(12)
        weights = decode_weights(await tables.latest(1))
        share = weights.weight_of([launch.account(name).address for name in MEMBERS]) / weights.total
        assert 0.51 < share < 0.66
        assert await guardian(launch, "resume", DESTINATION) == ["failed"]


@pytest.mark.parametrize("curve", ["ecdsa", "bn254"])
async def test_no_reset_erases_the_forgery_while_its_signers_can_rejoin(
    launches: SavedLaunches, tmp_path: Path, curve: str
) -> None:
    async with launches.restore(tmp_path, launch_seeded, curve=curve) as launch:
        tables = Tables(launch, curve)
        await tables.forge(MEMBERS[:2])
        await tables.join("operator-4")
        await tables.leave(*MEMBERS[:2])
        await tables.refresh(12)
        plan = await launch.plan()
        assert changes(plan) == []
        assert [launch.address(name) in str(plan["waiting"]) for name in MEMBERS] == [True, True, False]
        unlist(launch, *MEMBERS[:2])
        assert await apply(launch, launch.source.chain_id, DESTINATION) == [["schedule"], []]
        await tables.pass_time(DELAY_S)
        await apply(launch)
        await apply(launch)
        assert "because the chain has a false table" in str(changes(await launch.plan()))


async def test_check_asks_for_no_top_up_that_forgers_can_waste(tables: Tables) -> None:
    await tables.forge(MEMBERS)
    await tables.verifier(1).anvil.fund(tables.verifier(1).address, 0)
    assert "Unless a chain has a false table" in str(await check_avs(tables.launch, "handovers"))


async def test_an_ejection_is_cancelled_when_the_operator_is_listed_again(tables: Tables) -> None:
    launch = tables.launch
    source = launch.source.chain_id
    operators = launch.settings()["operators"]
    unlist(launch, MEMBERS[0])
    assert await apply(launch, source) == [["schedule", "schedule"]]
    launch.edit(operators=operators)
    assert await apply(launch, source) == [["cancel"]]


async def test_a_forger_of_one_set_counts_in_every_set_even_a_dropped_one(tables: Tables) -> None:
    launch = tables.launch
    source = launch.source.chain_id
    (first,) = launch.settings()["operator_sets"]
    launch.edit(operator_sets=[first, first | {"id": 2, "curve": "bn254"}])
    await launch.apply("owner")
    await tables.pass_time(DELAY_S)
    await launch.apply("owner")
    for name in MEMBERS[:2]:
        await join(launch, name, tables.key.avs, number=2)
    await tables.pass_time(12)
    await launch.apply("owner")
    await tables.forge(MEMBERS[:2])
    await guardian(launch, "stop")
    assert await guardian(launch, "resume", source) == ["scheduled"]
    await tables.pass_time(DELAY_S)
    await tables.leave(*MEMBERS[:2])
    await tables.refresh(12)
    assert await guardian(launch, "resume", source) == ["failed"]
    launch.edit(operator_sets=[first])
    assert "members of operator set 2 too" in str((await launch.plan())["waiting"])


async def test_a_resume_that_becomes_due_during_the_command_is_audited(
    tables: Tables, monkeypatch: pytest.MonkeyPatch
) -> None:
    launch = tables.launch
    await tables.forge(MEMBERS)
    await guardian(launch, "stop", DESTINATION)
    assert await guardian(launch, "resume", DESTINATION) == ["scheduled"]
    loop = asyncio.get_running_loop()

    async def send_after_the_delay(*arguments):
        await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(tables.pass_time(DELAY_S), loop))
        return await send_as_owner(*arguments)

    monkeypatch.setattr("hourglass.operations.admin.guard.send_as_owner", send_after_the_delay)
    assert await guardian(launch, "resume", DESTINATION) == ["failed"]


async def test_check_warns_of_a_stake_chain_that_resume_would_refuse(tables: Tables) -> None:
    await tables.leave(*MEMBERS[:2])
    about = f"operator set 1, chain {tables.launch.source.chain_id}"
    assert ("warns", Reason.TABLE_OVERDUE.code, about) in await list_problems(tables.launch)


async def test_an_ejection_that_is_ready_waits_for_no_unrelated_change(tables: Tables) -> None:
    launch = tables.launch
    unlist(launch, MEMBERS[0])
    await launch.apply("owner")
    await tables.pass_time(DELAY_S)
    (batch,) = (await launch.command("avs", "apply", str(launch.file), "-y"))["batches"]
    (call,) = json.loads(await asyncio.to_thread(Path(batch["file"]).read_text))["transactions"]
    await launch.source.request("anvil_impersonateAccount", launch.address("owner"))
    await transact(
        launch.source.rpc, {"from": launch.address("owner"), "to": call["to"], "data": call["data"]}
    )
    launch.edit(operators=[*launch.settings()["operators"], "0x" + "12" * 20])
    await launch.apply("owner")
    assert [change.split()[0] for change in changes(await launch.plan())] == ["admit"]
