"""`hourglass avs plan` and `apply` on two chains."""

import asyncio
import sys
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import yaml
from support.chain.cached_reads import cache_reads
from support.chain.real_safe import RealSafe
from support.chain.transactions import transact
from support.guides.avs_launch import Launch, changes, join, waits
from support.guides.saved_launches import SavedLaunches
from support.servers.faulty_endpoint import FaultyEndpoint, faulty_endpoint
from support.waiting import eventually

from hourglass.avs.applying import Applier
from hourglass.avs.deployment import (
    MACHINE,
    MANAGER,
    PERMISSIONS,
    REGISTRAR,
    TABLE_REGISTRY,
    TIMELOCK,
    AvsSite,
)
from hourglass.avs.membership.invitation import Invitation
from hourglass.avs.planning import costs
from hourglass.avs.planning.changes import Change
from hourglass.avs.steps import make_plan
from hourglass.avs.steps.ownership import OWNER_ROLES
from hourglass.certificate.operator_table import OperatorTable
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.roles import ROLES, role_holders
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.tables.operator_sets import operator_set_state
from hourglass.cli.common.network import load_network
from hourglass.errors import ChainError, ConfigError
from hourglass.localnet.deployment import DeploymentScript
from hourglass.localnet.rehearsal import STRATEGY
from hourglass.operations.safe import simulation
from hourglass.settings.loading import load_settings
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, OperatorSetId

pytestmark = pytest.mark.processes


SOURCE, DESTINATION = 31_337, 31_338
DELAY_S = 3_600
OTHER = str(Address(b"\x11" * 20))


@pytest.fixture
async def launch(launches: SavedLaunches, tmp_path: Path) -> AsyncIterator[Launch]:
    async with launches.restore(tmp_path) as started:
        started.edit(timelock_delay_s=DELAY_S)
        yield started


async def assert_only_timelocks_rule(launch: Launch, owner: Address, former: Address) -> None:
    async with launch.open() as found:
        source = found.source
        holders = await role_holders(source.chain.for_state_machine(source.addresses["state_machine"]))
        others = {(role, account) for role, account in holders if account != source.timelock}
        assert others == {(ROLES["workflow-creator"], Address.parse(a)) for a in found.config.creators}
        controller = source.eigenlayer("permission_controller")
        assert list(await source.read(PERMISSIONS, controller, "getAdmins", found.avs)) == [source.timelock]
        for site in found.sites.values():
            assert await site.read("Guard", site.addresses["guard"], "owner") == site.timelock
            assert await site.read(TIMELOCK, site.timelock, "getMinDelay") == DELAY_S
            assert not await site.read(TIMELOCK, site.timelock, "hasRole", ROLES["admin"], owner)
            for role in OWNER_ROLES.values():
                assert await site.read(TIMELOCK, site.timelock, "hasRole", role, owner)
                assert not await site.read(TIMELOCK, site.timelock, "hasRole", role, former)


async def test_a_safe_launches_on_two_chains_and_changes_wait_for_the_timelock(launch: Launch) -> None:
    first = await RealSafe.deploy(launch.source)
    safes = {SOURCE: first, DESTINATION: await RealSafe.deploy(launch.rehearsal.chains[1], first.owners)}
    sets = launch.settings()["operator_sets"]
    launch.edit(owner=str(first.address), operator_sets=[*sets, sets[0] | {"id": 2, "curve": "ecdsa"}])

    async def sign_batches(answer: Any) -> None:
        for batch in answer["batches"]:
            await safes[batch["chain"]].execute_file(batch["file"])

    plan = await launch.plan()
    assert await launch.nonces("deployer") == [0, 0]
    assert not launch.file.with_suffix(".lock").exists()
    deployed = await launch.apply()
    planned = {row["change"]: row["gas"] for row in plan["chains"][0]["changes"] if row["by"] == "anyone"}
    assert planned == {row["change"]: row["gas"] for row in deployed["sent"] if row["chain"] == SOURCE}
    assert waits(deployed) == [(SOURCE, "signature"), (DESTINATION, "signature")]
    written = {name: launch.file.with_name(name).read_text() for name in ("invitation.yaml", "network.yaml")}

    await sign_batches(deployed)
    launched = await launch.apply()
    assert (launched["complete"], launched["sent"], launched["batches"]) == (True, [], [])
    assert written == {name: launch.file.with_name(name).read_text() for name in written}, "one run is enough"
    assert [wait["for"] for wait in launched["waiting"]] == ["table"] * 3
    await assert_only_timelocks_rule(launch, first.address, launch.account("deployer").address)

    invitation = load_settings(Path(launched["invitation"]), Invitation)
    assert "http:" not in launch.file.with_name("invitation.yaml").read_text()
    avs = Address.parse(invitation.avs)
    for name in ("operator-1", "operator-2"):
        await join(launch, name, avs)
        await join(launch, name, avs, 2, is_ecdsa=True)
    with pytest.raises(ChainError, match="registerForOperatorSets"):
        await join(launch, "guardian", avs)
    await launch.rehearsal.transport_tables()
    assert (await launch.plan())["waiting"] == []
    network = load_network(Path(launched["network file"]))
    assert network.chains[0].deliveries == invitation.chains[0].contracts.deliveries
    async with EvmChain.connect(network.chain) as chain:
        states = [await operator_set_state(chain, OperatorSetId(avs, number)) for number in (1, 2)]
    assert [state.table and state.table.total_weights for state in states] == [(100 * 10**18,)] * 2
    assert isinstance(states[0].table, OperatorTable)

    launch.edit(guardian=OTHER)
    await sign_batches(await launch.apply())
    held = await launch.apply()
    assert (waits(held), held["batches"]) == ([(SOURCE, "timelock"), (DESTINATION, "timelock")], [])
    assert str(await launch.view("Guard", network.chain.guard, "guardian")) == launch.address("guardian")
    await launch.pass_time(DELAY_S)
    await sign_batches(await launch.apply())
    assert str(await launch.view("Guard", network.chain.guard, "guardian")) == OTHER
    assert str(await launch.view("Guard", network.chains[0].guard, "guardian", chain=1)) == OTHER


async def test_the_owner_is_shown_that_a_batch_may_not_fit_into_a_transaction(
    launch: Launch, monkeypatch: pytest.MonkeyPatch
) -> None:
    launch.edit(owner=str((await RealSafe.deploy(launch.source)).address), chains=[], fees=None)
    monkeypatch.setattr(simulation, "USABLE_GAS_PERCENT", 1)
    deployer = launch.file.with_name("deployer.key")
    shown = await launch.text("avs", "apply", str(launch.file), "-y", f"--key={deployer}")
    assert f"avs.{SOURCE}.safe.json: The batch needs about" in shown


async def test_a_key_that_is_not_the_owners_is_rejected_once_it_has_nothing_to_send(launch: Launch) -> None:
    launch.edit(chains=[], fees=None)
    assert waits(await launch.apply("deployer")) == [(SOURCE, "signature")]
    wrong, owner = launch.address("operator-1"), launch.address("owner")
    with pytest.raises(ConfigError, match=f"--key belongs to {wrong}, but .* from {owner} on chain {SOURCE}"):
        await launch.apply("operator-1")
    without_key = await launch.command("avs", "apply", str(launch.file), "-y")
    assert waits(without_key) == [(SOURCE, "signature")]
    assert (await launch.apply("owner"))["complete"]


async def test_apply_after_a_file_edit_changes_only_what_differs(launch: Launch) -> None:
    avs = Address.parse((await launch.apply("owner"))["avs"])
    await join(launch, "operator-1", avs)
    network_file = launch.file.with_name("network.yaml")
    network_file.write_text(network_file.read_text() + "key: {file: mine.key}\n")
    before, addresses = launch.settings(), launch.rehearsal.addresses
    launch.edit(
        owner=launch.address("operator-5"),
        aggregators=[OTHER, *before["aggregators"]],
        operators=[OTHER, *before["operators"][2:]],
        creators=[OTHER],
        metadata_uri="https://example.org/2.json",
        fees=before["fees"]
        | {"phase_fee": "0.02 ether", "stream_fee_per_second": 0, "stream_fee_per_tick": 0},
        operator_sets=[before["operator_sets"][0] | {"strategies": [OTHER], "max_staleness_s": "8d"}],
    )
    deployed = [change.split()[1] for change in changes(await launch.plan()) if change.startswith("deploy")]
    assert deployed == ["slasher", "judge"], "a slasher's strategies are permanent"
    assert (SOURCE, "timelock") in waits(await launch.apply("owner"))
    await launch.pass_time(DELAY_S)
    assert not (await launch.apply("owner"))["complete"], "only the new owner can execute the ejection"
    answer = await launch.apply("operator-5")
    assert answer["complete"]

    await assert_only_timelocks_rule(
        launch, launch.account("operator-5").address, launch.account("owner").address
    )
    contracts = load_settings(Path(answer["invitation"]), Invitation).chain.contracts
    assert [*map(str, await launch.view(MACHINE, contracts.state_machine, "aggregators"))] == [
        OTHER,
        *before["aggregators"],
    ]
    assert (await launch.view("FeeVault", contracts.fee_vault, "schedule"))[3] == 2 * 10**16
    admitted = [
        await launch.view(REGISTRAR, contracts.registrar, "isAdmitted", a)
        for a in [OTHER, *before["operators"]]
    ]
    assert admitted == [True, False, False, True, True, True]
    assert not await launch.view(MANAGER, addresses.allocation_manager, "getMembers", (avs, 1))
    strategies = await launch.view(
        MANAGER, addresses.allocation_manager, "getStrategiesInOperatorSet", (avs, 1)
    )
    assert [*map(str, strategies)] == [OTHER]
    _, staleness_s = await launch.view(
        TABLE_REGISTRY, addresses.cross_chain_registry, "getOperatorSetConfig", (avs, 1)
    )
    assert staleness_s == 8 * 86_400
    assert yaml.safe_load(network_file.read_text())["key"] == {"file": "mine.key"}

    changed = launch.settings()
    for setting, message in [
        ({"operator_sets": [changed["operator_sets"][0] | {"curve": "ecdsa"}]}, "a curve cannot change"),
        (
            {"operator_sets": [changed["operator_sets"][0] | {"max_staleness_s": "6d"}]},
            "only every 604,800 s",
        ),
        ({"chains": [changed["chains"][0] | {"threshold": "51%"}]}, "6667 as its threshold, not 5100"),
        ({"chain": changed["chain"] | {"contracts": {"guard": contracts.releases}}}, "as its guard, not"),
        ({"address": OTHER}, "different addresses"),
    ]:
        launch.edit(**changed | setting)
        with pytest.raises(ConfigError, match=message):
            await launch.plan()


async def test_adopting_a_deployment_removes_every_role_of_its_hot_key(launch: Launch) -> None:
    hot, addresses = launch.account("operator-5"), launch.rehearsal.addresses
    script = await DeploymentScript.for_account(launch.source, hot)
    implementation = script.deploy(
        MACHINE, script.deploy("WorkflowRegistry"), script.deploy("TriggerConditions")
    )
    arguments = hot.address, addresses.bn254_verifier, hot.address, [OTHER]
    machine = script.deploy(
        "ERC1967Proxy", implementation, load_contract(MACHINE).encode_call("initialize", *arguments)
    )
    vault = script.deploy("FeeVault", machine, addresses.key_registrar)
    deliveries = script.deploy("Deliveries", machine)
    registrar = script.deploy(REGISTRAR, addresses.allocation_manager, hot.address)
    await script.run()
    await launch.send(hot, MACHINE, machine, "setFeeVault", vault)
    for call in [
        ("updateAVSMetadataURI", hot.address, "https://example.org/old.json"),
        ("setAVSRegistrar", hot.address, registrar),
        ("createOperatorSets", hot.address, [(1, [STRATEGY], hot.address)]),
    ]:
        await launch.send(hot, MANAGER, addresses.allocation_manager, *call)
    adopted = {"state_machine": str(machine), "deliveries": str(deliveries)}
    fees = launch.settings()["fees"] | {"at_cost": False}
    launch.edit(chain=launch.settings()["chain"] | {"contracts": adopted}, slashing=None, fees=fees)

    deployed = await launch.apply("owner")
    assert [batch["sender"] for batch in deployed["batches"]] == [str(hot.address)]
    assert "has no guard" in deployed["notes"][0]["detail"]
    assert "cannot charge streams" in deployed["notes"][1]["detail"]
    assert len((await launch.apply("operator-5"))["sent"]) == 2
    answer = await launch.apply("owner")

    assert (answer["complete"], answer["avs"]) == (True, str(hot.address))
    await assert_only_timelocks_rule(launch, launch.account("owner").address, hot.address)
    contracts = load_settings(Path(answer["invitation"]), Invitation).chain.contracts
    assert (
        contracts.model_dump().items()
        >= (adopted | {"fee_vault": str(vault), "registrar": str(registrar)}).items()
    )
    await launch.source.request("anvil_mine", 76)
    slasher = await launch.view(MANAGER, addresses.allocation_manager, "getSlasher", (hot.address, 1))
    assert str(slasher) == contracts.timelock
    with pytest.raises(ChainError, match="setOpen"):
        await launch.send(hot, REGISTRAR, registrar, "setOpen", True)


async def test_an_adopted_timelock_loses_its_former_role_holders(launch: Launch) -> None:
    owner, proposer, executor = map(launch.address, ("owner", "operator-4", "operator-5"))
    script = await DeploymentScript.for_account(launch.source, launch.account("operator-5"))
    timelock = script.deploy(TIMELOCK, 30, [owner, proposer], [owner, executor], str(ZERO_ADDRESS))
    await script.run()
    await launch.source.request("anvil_mine", 100)
    launch.edit(
        chains=[], fees=None, chain=launch.settings()["chain"] | {"contracts": {"timelock": str(timelock)}}
    )
    await launch.settle()
    for former in (proposer, executor):
        await assert_only_timelocks_rule(launch, Address.parse(owner), Address.parse(former))


async def test_an_adopted_registrar_admits_only_listed_operators(launch: Launch) -> None:
    hot, manager = launch.account("operator-5"), launch.rehearsal.addresses.allocation_manager
    listed, unlisted = launch.address("operator-1"), launch.address("operator-4")
    script = await DeploymentScript.for_account(launch.source, hot)
    registrar = script.deploy(REGISTRAR, manager, hot.address)
    await script.run()
    await launch.send(hot, MANAGER, manager, "setAVSRegistrar", hot.address, registrar)
    await launch.send(hot, REGISTRAR, registrar, "setAdmitted", [unlisted], True)
    await launch.source.request("anvil_mine", 100)
    launch.edit(chains=[], fees=None, address=str(hot.address), operators=[listed])
    await launch.apply("operator-5")
    await launch.settle()
    assert await launch.view(REGISTRAR, registrar, "isAdmitted", listed)
    assert not await launch.view(REGISTRAR, registrar, "isAdmitted", unlisted)


async def test_the_owners_calls_are_verified_and_split(
    launch: Launch, monkeypatch: pytest.MonkeyPatch
) -> None:
    safe = await RealSafe.deploy(launch.source)
    launch.edit(chains=[], fees=None, owner=str(safe.address))
    await launch.source.request("anvil_setCode", str(safe.multi_send), "0x")
    with pytest.raises(ConfigError, match="no MultiSendCallOnly"):
        await launch.apply()
    assert not list(launch.file.parent.glob("*.safe.*"))

    monkeypatch.setattr("hourglass.chain.contracts.safe.MAX_BATCH_GAS", 1)
    batches = (await launch.apply())["batches"]
    assert [Path(batch["file"]).name for batch in batches] == [
        f"avs.{SOURCE}.part{n}.safe.json" for n in (1, 2)
    ]
    for batch in batches:
        await safe.execute_file(batch["file"])
    assert (await launch.apply())["complete"]
    assert not list(launch.file.parent.glob("*.safe.*"))


async def test_front_running_the_deployment_gains_nothing(
    launch: Launch, monkeypatch: pytest.MonkeyPatch
) -> None:
    stranger, send = launch.account("operator-1"), Applier._send

    async def get_there_first(self: Applier, site: AvsSite, change: Change) -> None:
        if change.creates:
            call = {
                "from": str(stranger.address),
                "to": str(change.call.to),
                "data": "0x" + change.call.data.hex(),
            }
            await transact(site.chain.rpc, call | {"gas": hex(10**7)})
        await send(self, site, change)

    monkeypatch.setattr(Applier, "_send", get_there_first)
    answer = await launch.apply("owner")
    assert (answer["complete"], await launch.nonces("owner")) == (True, [2, 2])
    await assert_only_timelocks_rule(launch, launch.account("owner").address, stranger.address)
    machine = load_network(Path(answer["network file"])).chain.state_machine
    with pytest.raises(ChainError, match="initialize"):
        await launch.send(
            stranger, MACHINE, machine, "initialize", *[stranger.address] * 3, [stranger.address]
        )

    launch.file.with_suffix(".lock").unlink()
    assert not any(change.startswith("deploy") for change in changes(await launch.plan()))


async def transactions_of_a_launch(launch: Launch) -> list[int]:
    async with launch.open() as found:
        plan = await make_plan(found)
    return [
        sum(change.sender is None for change in plan.changes_on(chain)) + 2 for chain in (SOURCE, DESTINATION)
    ]


async def kill_apply(launch: Launch, times: int, endpoints: list[FaultyEndpoint]) -> int:
    """Kill `apply` as soon as it has sent a transaction, then finish. Every second run starts while that is pending."""
    chains = launch.rehearsal.chains
    for chain in chains:
        await chain.set_automine(False)

    async def pending() -> set[str]:
        pools = [(await chain.request("txpool_content"))["pending"] for chain in chains]
        return {tx["hash"] for pool in pools for by_nonce in pool.values() for tx in by_nonce.values()}

    def has_polled_nonces() -> bool:
        """Return True after three polls, each of which reads the mined nonce and the pending nonce."""
        return any(endpoint.request_counts["eth_getTransactionCount"] >= 6 for endpoint in endpoints)

    async def has_sent_or_ended(process: asyncio.subprocess.Process) -> bool:
        return process.returncode is not None or bool(await pending())

    async def mine() -> None:
        await asyncio.gather(*(chain.mine() for chain in chains))

    words = "avs", "apply", str(launch.file), "-y", "--key", str(launch.file.with_name("owner.key"))
    for killed in range(times):
        earlier = await pending()
        process = await asyncio.create_subprocess_exec(sys.executable, "-m", "hourglass.cli", *words)
        try:
            if earlier:
                for endpoint in endpoints:
                    endpoint.request_counts.clear()
                await eventually(has_polled_nonces)
                assert await pending() == earlier
                await mine()
            await eventually(partial(has_sent_or_ended, process))
            if process.returncode is not None:
                assert process.returncode == 0
                return killed
        finally:
            if process.returncode is None:
                process.kill()
            await process.wait()
        if killed % 2:
            await mine()
    for chain in chains:
        await chain.set_automine(True)
    await mine()
    return times


@pytest.mark.parametrize("times", [2, pytest.param(100, marks=[pytest.mark.soak, pytest.mark.timeout(900)])])
async def test_apply_resumes_after_being_killed_without_a_duplicate_or_a_gap(
    own_launch: Launch, times: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    launch = own_launch
    launch.edit(timelock_delay_s=DELAY_S)
    expected = await transactions_of_a_launch(launch)
    settings, (source, destination) = launch.settings(), launch.rehearsal.chains
    async with faulty_endpoint(source.rpc_url) as first, faulty_endpoint(destination.rpc_url) as second:
        launch.edit(
            chain=settings["chain"] | {"rpc_url": first.url},
            chains=[settings["chains"][0] | {"rpc_url": second.url}],
        )
        assert await kill_apply(launch, times, [first, second]) == min(times, sum(expected))
    launch.edit(**settings)
    cache_reads(monkeypatch)
    assert (await launch.apply("owner"))["complete"]
    assert await launch.nonces("owner") == expected
    await assert_only_timelocks_rule(
        launch, launch.account("owner").address, launch.account("deployer").address
    )


async def test_mistakes_are_rejected_before_anything_is_sent(
    launch: Launch, monkeypatch: pytest.MonkeyPatch
) -> None:
    good = launch.settings()
    source, certificate = good["chain"], launch.file.with_name("ca.pem")
    certificate.write_text("-----BEGIN CERTIFICATE-----\n-----BEGIN PRIVATE KEY-----\n")
    for setting, message in [
        ({"chain": source | {"contracts": {"state_machine": OTHER}}}, "no contract at the state_machine"),
        (
            {"chain": source | {"eigenlayer": source["eigenlayer"] | {"key_registrar": OTHER}}},
            "key_registrar",
        ),
        (
            {"chain": source | {"contracts": {"timelock": source["eigenlayer"]["key_registrar"]}}},
            "not a Timelock",
        ),
        ({"fees": {"token": OTHER}}, "set the fee schedule.* would revert with NotAContract"),
        ({"bus": good["bus"] | {"ca_file": str(certificate)}}, "no private key"),
    ]:
        launch.edit(**good | setting)
        with pytest.raises(ConfigError, match=message):
            await launch.apply()
    launch.edit(**good)
    launch.file.with_name("network.yaml").write_text(f"chain: {{state_machine: '{OTHER}'}}")
    with pytest.raises(ConfigError, match="belongs to another network"):
        await launch.apply()
    assert await launch.nonces("deployer") == [0, 0]

    async def unsupported(*_: object) -> None:
        return None

    exact = (await launch.plan())["chains"][0]
    monkeypatch.setattr(costs, "_simulate", unsupported)
    rough = (await launch.plan())["chains"][0]
    assert (exact["simulated"], rough["simulated"]) == (True, False)
    assert rough["gas"] == pytest.approx(exact["gas"], rel=0.15)
