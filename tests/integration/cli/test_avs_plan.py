"""`hourglass avs plan` shows what is permanent, and tests what the file names before it is used."""

import asyncio
import json
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from support.chain.transactions import transact
from support.guides.avs_launch import Launch, changes, join
from support.guides.saved_launches import SavedLaunches
from typer.testing import CliRunner

from hourglass.avs.config import NATIVE_ETHER
from hourglass.avs.deployment import MANAGER, TABLE_REGISTRY, TIMELOCK
from hourglass.avs.networks import OBSOLETE_CALCULATORS
from hourglass.avs.planning.changes import AvsStep, Change, Note
from hourglass.avs.planning.discovery import open_deployment
from hourglass.avs.planning.probes import LEAVES, probe_strategy
from hourglass.avs.record import Record
from hourglass.avs.steps import eigenlayer, mistakes
from hourglass.chain.contracts.builds import Build
from hourglass.chain.contracts.create2 import FACTORY, compute_create2_address
from hourglass.chain.encoding.codec import load_contract
from hourglass.cli.app import app
from hourglass.cli.avs.files import load_avs
from hourglass.errors import ChainError, ConfigError
from hourglass.localnet.deployment import DeploymentScript
from hourglass.localnet.rehearsal import Rehearsal
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address

pytestmark = pytest.mark.processes


SOURCE, DESTINATION = 31_337, 31_338
OLD_BN254, OLD_ECDSA = OBSOLETE_CALCULATORS
MOCK, TOKEN = (str(Address(bytes([byte]) * 20)) for byte in (0x11, 0x22))
REVERTS = "0x60006000fd"


def returns(word: str | int, size: int = 32) -> str:
    """Return the code of a contract that answers every call with one word, followed by zeros."""
    number = int(word, 16) if isinstance(word, str) else word
    return f"0x7f{number:064x}60005261{size:04x}6000f3"


@pytest.fixture
async def launch(launches: SavedLaunches, tmp_path: Path) -> AsyncIterator[Launch]:
    async with launches.restore(tmp_path) as started:
        yield started


def edit_set(launch: Launch, **settings: Any) -> None:
    launch.edit(operator_sets=[launch.settings()["operator_sets"][0] | settings])


async def set_code(launch: Launch, address: str, code: str, chain: int = 0) -> None:
    await launch.rehearsal.chains[chain].request("anvil_setCode", address, code)


async def copy_code(launch: Launch, original: str | None, address: str) -> None:
    await set_code(launch, address, await launch.source.request("eth_getCode", original, "latest"))


async def findings(launch: Launch, step: AvsStep) -> list[Change | Note]:
    async with launch.open() as deployment:
        return [finding async for finding in step(deployment)]


async def notes(launch: Launch, step: AvsStep) -> str:
    return "\n".join(
        f"{note.chain_id} {note.text}" for note in await findings(launch, step) if isinstance(note, Note)
    )


async def run(*words: str, typed: str = "") -> Any:
    return await asyncio.to_thread(CliRunner().invoke, app, words, input=typed)


async def table_faults(launch: Launch) -> list[tuple[str, str]]:
    rows = json.loads(
        (await run("avs", "check", str(launch.file), "--check-timeout", "600", "-o", "json")).stdout
    )["checks"]
    return [
        (row["verdict"], row["seen"])
        for row in rows
        if row["check"] == "tables" and "calculator" in row["seen"]
    ]


async def test_units_permanent_choices_and_warnings_are_shown_before_anything_is_sent(launch: Launch) -> None:
    launch.edit(fees={"phase_fee": "0.002 ether", "max_gas_price": "7 gwei"}, timelock_delay_s=999)
    edit_set(launch, min_stake=100)
    launch.file.write_text(
        launch.file.read_text().replace("timelock_delay_s: 999", "timelock_delay_s: 48:00")
    )
    plan = await launch.plan()
    source, destination = (
        {row["setting"]: row["value"] for row in chain["permanent"]} for chain in plan["chains"]
    )
    assert (source["the AVS's address"], source["curve of operator set 1"]) == (plan["avs"], "bn254")
    assert (destination["threshold"], destination["min_stake"]) == (
        "66.67%",
        "0.0000000000000001 ether of shares",
    )
    assert any("0.002 ETH per phase" in change and "7 gwei" in change for change in changes(plan))

    shown = (await run("avs", "apply", str(launch.file), typed="n\n")).stderr
    for text in (
        "threshold: 66.67%",
        "protects nothing",
        "YAML reads 48:00 as 2880",
        "`aggregator_urls` is empty",
    ):
        assert text in shown
    assert await launch.nonces("deployer") == [0, 0]


async def test_a_minimum_stake_is_judged_by_the_decimals_of_its_token(launch: Launch) -> None:
    assert await notes(launch, mistakes.flag_minimum_stakes) == ""
    await set_code(launch, MOCK, returns(TOKEN))
    await set_code(launch, TOKEN, returns(6))
    edit_set(launch, strategies=[MOCK], min_stake="100 ether")
    assert "will not reach" in await notes(launch, mistakes.flag_minimum_stakes)
    edit_set(launch, min_stake=100 * 10**6)
    assert await notes(launch, mistakes.flag_minimum_stakes) == ""
    edit_set(launch, min_stake=100)
    assert "about 0.0001 tokens" in await notes(launch, mistakes.flag_minimum_stakes)


async def test_only_a_strategy_is_accepted_as_one(launch: Launch) -> None:
    await set_code(launch, MOCK, returns(TOKEN))
    edit_set(launch, strategies=[MOCK, NATIVE_ETHER])
    assert await notes(launch, eigenlayer.create_operator_sets) == ""
    await set_code(launch, TOKEN, REVERTS)
    edit_set(launch, strategies=[MOCK, TOKEN])
    with pytest.raises(ConfigError, match=f"{TOKEN} lacks `underlyingToken`"):
        await launch.plan()

    # Unlike the stand-in, EigenLayer's AllocationManager has no stake in an address without code.
    await set_code(launch, TOKEN, "0x")
    async with launch.open() as deployment:
        await set_code(launch, str(launch.rehearsal.addresses.allocation_manager), REVERTS)
        assert "has no contract" in str(await probe_strategy(deployment.stake, Address.parse(TOKEN)))
        assert await probe_strategy(deployment.stake, Address.parse(NATIVE_ETHER)) is None


async def test_a_contract_that_a_reorg_removes_is_read_as_not_deployed(launch: Launch) -> None:
    await set_code(launch, MOCK, returns(30))
    async with launch.open() as deployment:
        read_delay = partial(deployment.source.read, TIMELOCK, Address.parse(MOCK), "getMinDelay", default=0)
        assert await read_delay() == 30
        await set_code(launch, MOCK, "0x00")
        with pytest.raises(ChainError, match="invalid response"):
            await read_delay()
        await set_code(launch, MOCK, "0x")
        assert await read_delay() == 0


async def test_a_calculator_is_tested_before_it_is_used(launch: Launch) -> None:
    addresses = launch.rehearsal.addresses
    assert await notes(launch, eigenlayer.request_tables) == ""
    edit_set(launch, table_calculator=MOCK)
    await set_code(launch, MOCK, REVERTS)
    assert "lacks `getOperatorSetWeights`" in await notes(launch, eigenlayer.request_tables)
    await copy_code(launch, addresses.cross_chain_registry, MOCK)
    assert "may not salt" in await notes(launch, eigenlayer.request_tables)

    # This calculator is the stand-in's code for every call but `calculateOperatorInfoLeaf`, which `leaves` answers.
    async def route_leaves_to(leaves: str | None) -> None:
        selector = LEAVES.encode_call("calculateOperatorInfoLeaf", ((1, 2), [1]))[:4].hex()
        tables = str(addresses.cross_chain_registry)[2:]
        choose = f"73{tables}5f3560e01c63{selector}1415603a575073{str(leaves)[2:]}5b"
        await set_code(launch, MOCK, f"0x{choose}365f5f375f5f365f845afa3d5f5f3e3d5ff3")

    await route_leaves_to(addresses.bn254_verifier)
    assert await notes(launch, eigenlayer.request_tables) == ""
    await set_code(launch, TOKEN, returns(1))
    await route_leaves_to(TOKEN)
    for settings, message in [
        ({}, "hashes Merkle leaves differently"),
        ({"curve": "ecdsa"}, "is for bn254 keys"),
        ({"curve": "bn254", "table_calculator": OLD_BN254}, "is obsolete"),
    ]:
        edit_set(launch, **settings)
        with pytest.raises(ConfigError, match=message):
            await findings(launch, eigenlayer.request_tables)


async def test_obsolete_calculators_are_reported_and_replaced(
    launch: Launch, monkeypatch: pytest.MonkeyPatch
) -> None:
    registry, first = launch.rehearsal.addresses.cross_chain_registry, launch.settings()["operator_sets"][0]
    launch.edit(
        chains=[], fees=None, slashing=None, operator_sets=[first, first | {"id": 2, "curve": "ecdsa"}]
    )
    avs = Address.parse((await launch.apply("owner"))["avs"])
    manager = launch.rehearsal.addresses.allocation_manager
    assert await launch.view(MANAGER, manager, "getSlasher", (avs, 1)) == avs
    await launch.source.request("anvil_setBalance", str(avs), hex(10**18))
    await launch.source.request("anvil_impersonateAccount", str(avs))
    for number, old in enumerate((OLD_BN254, OLD_ECDSA), 1):
        await copy_code(launch, registry, old)
        data = load_contract(TABLE_REGISTRY).encode_call("setOperatorTableCalculator", (avs, number), old)
        await transact(launch.source, {"from": str(avs), "to": registry, "data": "0x" + data.hex()})
    await launch.source.mine()
    assert [verdict for verdict, _ in await table_faults(launch)] == ["fails", "warns"]

    await launch.settle()
    for number in (1, 2):
        assert (
            str(await launch.view(TABLE_REGISTRY, registry, "getOperatorTableCalculator", (avs, number)))
            == registry
        )

    async def with_another_root(self: Rehearsal, key: Any, block: str) -> Any:
        return b"\x01" * 32, *(await calculate(self, key, block))[1:]

    calculate = Rehearsal._bn254_table
    monkeypatch.setattr(Rehearsal, "_bn254_table", with_another_root)
    await join(launch, "operator-1", avs)
    await launch.rehearsal.transport_tables()
    ((verdict, seen),) = await table_faults(launch)
    assert (verdict, "cannot rebuild" in seen) == ("fails", True)


async def test_a_safe_that_exists_on_one_chain_is_flagged_and_gets_no_timelock_of_another_owner(
    launch: Launch,
) -> None:
    owner = launch.address("owner")
    await set_code(launch, MOCK, returns(1))
    await set_code(launch, TOKEN, returns(1), chain=1)
    launch.edit(owner=f"eth:{MOCK}", guardian=TOKEN)
    assert [
        line.partition(", but")[0]
        for line in (await notes(launch, mistakes.flag_missing_accounts)).splitlines()
    ] == [
        f"{SOURCE} The guardian {TOKEN} is a contract on chain {DESTINATION}",
        f"{DESTINATION} The owner {MOCK} is a contract on chain {SOURCE}",
    ]

    destination = launch.rehearsal.chains[1]
    script = await DeploymentScript.for_account(destination, destination.accounts[0])
    timelock = script.deploy(TIMELOCK, 30, [owner], [owner], str(ZERO_ADDRESS))
    await script.run()
    launch.edit(chains=[launch.settings()["chains"][0] | {"contracts": {"timelock": str(timelock)}}])
    with pytest.raises(ConfigError, match="would lock the timelock"):
        await launch.plan()


async def test_without_its_lock_an_avs_keeps_the_state_machine_of_0_9_0(launch: Launch) -> None:
    async def find_machine() -> Address:
        async with open_deployment(load_avs(launch.file)[0], Record()) as deployment:
            return Address.parse(str(deployment.source.addresses["state_machine"]))

    async def send(sender: Address, to: Address, data: bytes) -> None:
        await launch.source.fund(sender, 10**18)
        await launch.source.request("anvil_impersonateAccount", str(sender))
        await transact(launch.source.rpc, {"from": str(sender), "to": str(to), "data": "0x" + data.hex()})

    async def create(build: Build, *arguments: Any) -> str:
        code = build.contract.encode_creation_code(*arguments)
        await send(launch.account("owner").address, FACTORY, site.salt + code)
        return str(compute_create2_address(code, site.salt))

    async with launch.open() as deployment:
        site, machine = deployment.source, load_contract("WorkflowStateMachine")
    settings = str(site.timelock), str(site.verifier("bn254")), str(deployment.avs), [str(site.timelock)]
    current = await find_machine()
    registry = await create(Build("WorkflowRegistry", "dbc3f360"))
    conditions = await create(Build("TriggerConditions", "e86bcb3c"))
    implementation = await create(Build("WorkflowStateMachine", "e86bcb3c"), registry, conditions)
    initialize = machine.encode_call("initialize", *settings)
    released = Address.parse(await create(Build("ERC1967Proxy", None), implementation, initialize))
    assert await find_machine() == current != released, "anyone can deploy the earlier build"

    await send(site.timelock, released, machine.encode_call("setAggregators", [launch.address("owner")]))
    assert await find_machine() == released
