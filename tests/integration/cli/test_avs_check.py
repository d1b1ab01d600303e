"""`hourglass avs check`: each finding appears when the chains have the fault, and only then."""

import asyncio
import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest
from support.chain.real_safe import RealSafe, published
from support.chain.released_schedules import FIRST as FIRST_SCHEDULES
from support.chain.transactions import transact
from support.guides.avs_launch import Launch, join
from support.guides.saved_launches import SavedLaunches
from typer.testing import CliRunner

from hourglass.avs.control import Strength, find_control
from hourglass.avs.deployment import MACHINE, TIMELOCK
from hourglass.certificate.digests import workflow_id
from hourglass.certificate.table_rule import TableFacts
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.tables.operator_sets import operator_set_state, require_table
from hourglass.checks.avs import stake as stake_checks
from hourglass.checks.avs.stake import (
    cheapest_quorum_loss,
    grade_concentration,
    grade_expiry,
    grade_value,
)
from hourglass.cli.app import app
from hourglass.cli.avs.files import load_avs
from hourglass.cli.common.network import load_network
from hourglass.localnet.deployment import SETUP_GAS, DeploymentScript
from hourglass.localnet.rehearsal import Rehearsal
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, ChainId, OperatorSetId
from hourglass.workflow.review.timing_warnings import MIN_CONFIRMATIONS

DAY_S = 86_400
OTHER = Address(b"\x11" * 20)


@pytest.fixture
async def launch(launches: SavedLaunches, tmp_path: Path) -> AsyncIterator[Launch]:
    async with launches.restore(tmp_path) as started:
        yield started


async def check(launch: Launch, *options: str, code: int = 1) -> Any:
    words = ["avs", "check", str(launch.file), *options, "-o", "json"]
    ran = await asyncio.to_thread(CliRunner().invoke, app, words, catch_exceptions=False)
    assert ran.exit_code == code, ran.output
    return json.loads(ran.stdout)


def problems(answer: Any) -> list[str]:
    rows = [row for row in answer["checks"] if row["verdict"] != "passes"]
    return [f"{row['verdict']} {row['check']}: {row['seen']}" for row in rows]


def assert_found(answer: Any, *expected: tuple[str, str]) -> None:
    for start, text in expected:
        assert any(line.startswith(start) and text in line for line in problems(answer)), problems(answer)


def registration(required_stake: int) -> tuple[Any, ...]:
    return "registerWorkflow", "price", [("fetch", 0, 60, [], b"", 1, b"", required_stake, 6_667)], []


@pytest.mark.processes
async def test_sound_avs_gets_grade_a_until_its_state_degrades(
    launch: Launch, monkeypatch: pytest.MonkeyPatch
) -> None:
    first = await RealSafe.deploy(launch.source)
    safes = {31_337: first, 31_338: await RealSafe.deploy(launch.rehearsal.chains[1], first.owners)}
    safe, chain = str(first.address), launch.settings()["chain"]
    launch.edit(owner=safe, guardian=safe, creators=[safe], timelock_delay_s=DAY_S, chain=chain)
    arbiter, vetoer = [str((await RealSafe.deploy(launch.source)).address) for _ in range(2)]
    launch.edit(
        slashing=launch.settings()["slashing"] | {"arbiter": arbiter, "vetoer": vetoer, "penalty": "100%"}
    )
    assert (await check(launch))["grade"] == "F"
    batches = (await launch.apply())["batches"]
    assert_found(
        await check(launch), ("fails timelock", "without a delay"), ("warns roles", "without a delay")
    )
    for batch in batches:
        await safes[batch["chain"]].execute_file(batch["file"])
    avs = Address.parse((await launch.apply())["avs"])
    assert_found(await check(launch), ("fails tables", "no table"), ("unknown concentration", "no table"))
    assert await launch.rehearsal.transport_tables()
    for number in range(1, 5):
        await join(launch, f"operator-{number}", avs)
    await launch.rehearsal.transport_tables()
    async with launch.open() as found:
        addresses = found.source.addresses
    await first.execute(
        [(addresses["state_machine"], 0, load_contract(MACHINE).encode_call(*registration(1)))]
    )

    answer = await check(launch, "--value-at-risk", "133 ether", "--strict", code=0)
    assert (answer["grade"], problems(answer)) == ("A", [])
    assert "could not be read" not in str(answer)  # The first table is empty, which is no risk.
    with monkeypatch.context() as patched:
        patched.setattr(stake_checks, "read_earlier_tables", AsyncMock(return_value={1: None}))
        answer = await check(launch, "--value-at-risk", "133 ether", "--strict")
    assert_found(answer, ("unknown value at risk", "could not be read"))
    answer = await check(launch, "--strict")
    assert (answer["grade"], [line[:21] for line in problems(answer)]) == ("B", ["unknown value at risk"])
    assert (await check(launch, "--check-timeout", "0", code=0))["grade"] == "C"

    # A consumer has copies of the two files, but not the key that the AVS file names.
    (copies := launch.file.parent / "consumer").mkdir()
    consumer = Launch(launch.rehearsal, copies / "avs.yaml")
    for name in ("avs.yaml", "avs.lock"):
        (copies / name).write_bytes(launch.file.with_name(name).read_bytes())
    consumer.edit(key={"file": str(copies / "missing.key")})
    assert (await check(consumer, "--value-at-risk", "133 ether", "--strict", code=0))["grade"] == "A"

    await first.execute([(addresses["guard"], 0, load_contract("Guard").encode_call("stop"))])
    await launch.source.request("anvil_setBalance", launch.address("aggregator"), "0x0")
    await launch.pass_time(30 * DAY_S)
    await launch.source.mine()
    creation = FIRST_SCHEDULES.contract.encode_creation_code(str(addresses["state_machine"]))
    sent = {"from": launch.address("deployer"), "data": "0x" + creation.hex()}
    receipt = await transact(launch.source.rpc, sent)
    contracts = {"schedules": str(Address.parse(receipt["contractAddress"]))}
    launch.edit(chain=chain | {"contracts": contracts}, pausers=[str(OTHER)])
    assert_found(
        await check(launch, "--value-at-risk", "134 ether"),
        ("fails value at risk", "200 ether of shares are slashable"),
        ("fails deployment", "stopped"),
        ("warns deployment", "grant the pauser role"),
        ("fails funds", "aggregator"),
        ("fails tables", "expired"),
        ("warns contract versions", "starting it early"),
    )


@pytest.mark.processes
async def test_a_careless_avs_gets_a_d(launch: Launch) -> None:
    settings = launch.settings()
    launch.edit(
        open_registration=True,
        slashing=None,
        creators=[launch.address("deployer")],
        guardian=str(OTHER),
        chain=settings["chain"] | {"max_table_age_s": 0, "confirmations": 0},
        operator_sets=[settings["operator_sets"][0] | {"max_staleness_s": 0, "min_stake": "51 ether"}],
    )
    await join(launch, "operator-1", Address.parse((await launch.apply("owner"))["avs"]))
    await launch.rehearsal.transport_tables()
    async with launch.open() as found:
        machine, deliveries = (found.source.addresses[name] for name in ("state_machine", "deliveries"))
    creator = launch.account("deployer")
    await launch.send(creator, MACHINE, machine, *registration(0))
    script = await DeploymentScript.for_account(launch.source, creator)
    feed = script.deploy("PriceFeed", deliveries, creator.address, "price", 2, "ETH / USD")
    workflow = workflow_id(ChainId(31_337), machine, creator.address, "price", 1)
    script.call("Deliveries", deliveries, SETUP_GAS, "setConsumer", workflow, 0, feed, 300_000)
    await script.run()
    for _ in range(6):
        await launch.source.increase_time(30)
    answer = await check(launch)
    assert answer["grade"] == "D"
    assert_found(
        answer,
        ("fails roles", f"proposer {launch.address('owner')} is a single key"),
        ("fails roles", "AVS admin, table owner of set 1, slasher of set 1"),
        ("warns roles", "Holds workflow-creator. It is a single key"),
        ("warns slashing", "can slash all of it, without a veto window"),
        ("unknown value at risk", "The cost is zero because no arbiter"),
        ("warns timelock", "only 30 s"),
        ("fails admission", "Anyone can join"),
        ("warns minimum stake", "required by workflow price."),
        ("fails tables", "chain 31337 never expire"),
        ("warns tables", "chain 31338 never expire for contracts"),
        ("fails tables", "less than `min_stake`"),
        ("fails concentration", "sign any result alone"),
        ("warns confirmations", "no confirmations"),
        ("warns confirmations", "takes 90 s to be mined, but its timeout is 60 s"),
        ("warns consumers", "has no trust policy"),
        ("warns funds", f"guardian {OTHER}"),
    )


@pytest.mark.processes
async def test_a_rehearsal_waits_for_blocks_and_confirmations_and_still_transports_tables(
    own_launch: Launch,
) -> None:
    launch = own_launch
    launch.edit(fees=None, slashing=None, chains=[])
    await join(launch, "operator-1", Address.parse((await launch.apply("owner"))["avs"]))
    assert load_avs(launch.file)[0].chain.confirmations == MIN_CONFIRMATIONS
    announced = asyncio.Queue[str]()
    running = asyncio.create_task(launch.rehearsal.keep_running(announced.put_nowait, block_s=1))
    try:
        assert (await announced.get()).startswith("Transported")
    finally:
        running.cancel()
    assert [await chain.request("anvil_getAutomine") for chain in launch.rehearsal.chains] == [False, False]


@pytest.mark.processes
async def test_a_rehearsal_retries_a_table_whose_receipt_is_late(
    own_launch: Launch, monkeypatch: pytest.MonkeyPatch
) -> None:
    launch = own_launch
    launch.edit(fees=None, slashing=None, chains=[])
    await launch.apply("owner")
    announced = asyncio.Queue()
    async with asyncio.TaskGroup() as tasks:
        with monkeypatch.context() as late:
            late.setattr("hourglass.localnet.deployment.RECEIPT_TIMEOUT_S", 0)
            running = tasks.create_task(launch.rehearsal.keep_running(announced.put_nowait, block_s=0))
            assert "was not mined within 0 s" in await announced.get()
        assert (await announced.get()).startswith("Transported")
        running.cancel()


@pytest.mark.processes
async def test_a_rehearsal_transports_the_table_of_its_reference_block_while_an_operator_joins(
    own_launch: Launch, monkeypatch: pytest.MonkeyPatch
) -> None:
    launch = own_launch
    launch.edit(fees=None, slashing=None, chains=[])
    avs = Address.parse((await launch.apply("owner"))["avs"])
    await join(launch, "operator-1", avs)
    read_table = Rehearsal._bn254_table

    async def read_during_a_join(rehearsal, key, block):
        """Mimic anvil, whose call at the head can see the state of a block that is mined at the same time."""
        was_head = int(block, 16) == await launch.source.head_number()
        await join(launch, "operator-2", avs)
        return await read_table(rehearsal, key, "latest" if was_head else block)

    monkeypatch.setattr(Rehearsal, "_bn254_table", read_during_a_join)
    announced = asyncio.Queue()
    async with asyncio.TaskGroup() as tasks:
        running = tasks.create_task(launch.rehearsal.keep_running(announced.put_nowait, block_s=0))
        assert (await announced.get()).startswith("Transported")
        running.cancel()
    async with load_network(launch.file.with_name("network.yaml")).connect() as chain:
        table = await require_table(chain, await operator_set_state(chain, OperatorSetId(avs, 1)))
    assert table.members == {launch.account("operator-1").address}


@pytest.mark.processes
async def test_the_weakest_way_to_act_as_an_account_counts(launch: Launch) -> None:
    safe, lone, extended = [await RealSafe.deploy(launch.source) for _ in range(3)]
    await lone.execute([(lone.address, 0, published("Safe").encode_call("changeThreshold", 1))])
    await extended.execute([(extended.address, 0, published("Safe").encode_call("enableModule", str(OTHER)))])
    delegated = launch.account("guardian").address
    await launch.source.request("anvil_setCode", str(delegated), "0xef0100" + safe.address.hex())
    script = await DeploymentScript.for_account(launch.source, launch.account("deployer"))

    def timelock(delay_s: int, proposers: list[Address], admin: Address = ZERO_ADDRESS) -> Address:
        return script.deploy(TIMELOCK, delay_s, proposers, proposers, admin)

    cases = [
        (OTHER, Strength.ONE_KEY, "a single key"),
        (delegated, Strength.ONE_KEY, "EIP-7702"),
        (lone.address, Strength.ONE_KEY, "1-of-3"),
        (safe.address, Strength.MULTISIG, "2-of-3"),
        (extended.address, Strength.UNKNOWN, "module"),
        (safe.multi_send, Strength.UNKNOWN, "neither"),
        (timelock(60, [safe.address]), Strength.DELAYED_MULTISIG, "60 s"),
        (timelock(0, [safe.address]), Strength.MULTISIG, "without a delay"),
        (timelock(60, [safe.address, lone.address]), Strength.ONE_KEY, f"proposer {lone.address}"),
        (timelock(60, [safe.address], OTHER), Strength.ONE_KEY, f"admin {OTHER}"),
    ]
    await script.run()
    async with launch.open() as found:
        for account, strength, text in cases:
            control = await find_control(found.source, account)
            assert (control.strength, text in control.description) == (strength, True), control


def test_the_cheapest_quorum_consists_of_those_with_the_least_to_lose() -> None:
    losses = [(30, 15), (0, 99), (70, 0)]
    assert [cheapest_quorum_loss(losses, threshold) for threshold in (6_667, 8_000, 10_000)] == [0, 5, 15]


def test_limits_are_graded_at_their_boundaries() -> None:
    stakes = ([6_667, 3_333], [6_666, 3_334], [3_334, 3_333, 3_333], [3_333, 3_333, 3_333, 1])
    graded = [grade_concentration(weights, [6_667]).verdict.value for weights in stakes]
    assert graded == ["fails", "warns", "warns", "passes"]
    assert [grade_value(200, 50, 5_000, value).verdict.value for value in (49, 50)] == ["passes", "fails"]
    aged = [
        TableFacts(as_of=age_s, timestamp=0, latest=0, total_stake=1, staleness_s=20) for age_s in (7, 10, 11)
    ]
    assert [grade_expiry("", table, 20, 10).verdict.value for table in aged] == ["passes", "warns", "fails"]


async def launch_with_members(launch: Launch, **settings: Any) -> tuple[RealSafe, Address]:
    """Launch on one chain with four operators and a workflow. Return the owner and the state machine."""
    safe = await RealSafe.deploy(launch.source)
    owner, chain = str(safe.address), launch.settings()["chain"]
    launch.edit(owner=owner, guardian=owner, creators=[owner], timelock_delay_s=DAY_S, chain=chain)
    launch.edit(chains=[], fees=None, **settings)
    avs = Address.parse((await launch.settle(safe))["avs"])
    async with launch.open() as found:
        machine = found.source.addresses["state_machine"]
    for number in range(1, 5):
        await join(launch, f"operator-{number}", avs)
    await launch.rehearsal.transport_tables()
    await safe.execute([(machine, 0, load_contract(MACHINE).encode_call(*registration(1)))])
    return safe, machine


@pytest.mark.processes
async def test_grade_is_below_a_while_members_were_never_admitted(launch: Launch) -> None:
    safe, _ = await launch_with_members(launch, open_registration=True, operators=[])
    launch.edit(open_registration=False, operators=[launch.address("operator-1")])
    await launch.settle(safe)
    await launch.rehearsal.transport_tables()
    answer = await check(launch, "--value-at-risk", "1 ether", "--strict")
    assert_found(answer, *(("warns", f"{launch.address(f'operator-{n}')} joined before") for n in (2, 3, 4)))


@pytest.mark.processes
async def test_grade_is_below_a_while_the_guardian_cannot_stop_deliveries(launch: Launch) -> None:
    _, machine = await launch_with_members(launch)
    script = await DeploymentScript.for_account(launch.source, launch.account("deployer"))
    other_guard = script.deploy("Guard", OTHER, OTHER)
    faults = {
        "it has no guard": script.deploy("Deliveries", machine),
        f"has {other_guard} as its guard": script.deploy("GuardedDeliveries", machine, other_guard),
    }
    await script.run()
    for fault, deliveries in faults.items():
        launch.edit(chain=launch.settings()["chain"] | {"contracts": {"deliveries": str(deliveries)}})
        assert_found(
            await check(launch, "--value-at-risk", "1 ether", "--strict"), ("warns deployment", fault)
        )
