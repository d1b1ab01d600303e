"""A real contract is never replaced by a mock, and no contract silently belongs to the CREATE2 proxy."""

import json
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest
from support.chain.real_safe import RealSafe
from support.chain.safe_commands import SafeUser
from support.chain.shared_chain import SharedChain
from support.chain.transactions import transact
from support.guides.saved_launches import SavedLaunches

from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.create2 import FACTORY
from hourglass.chain.local_networks import is_local_network
from hourglass.cli.local.project import LocalProject
from hourglass.client.progress import ClientProgress
from hourglass.errors import ChainError, ConfigError
from hourglass.extensions.delivery.contracts.trust_policy import TrustPolicy
from hourglass.localnet.deployment import Deployment
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.localnet.project.contracts import local_chain_config
from hourglass.localnet.project.fixed_addresses import deploy_at_known_addresses
from hourglass.operations.network_config import network_of
from hourglass.operations.payer import ReportingSender
from hourglass.operations.project.changes import changed_contracts, review_contracts
from hourglass.operations.project.contracts import deploy_contracts
from hourglass.operations.project.creations import create2_salt
from hourglass.operations.project.resolved import ResolvedProject
from hourglass.operations.releases.building import load_workflows
from hourglass.operations.safe.fork import Fork
from hourglass.project.contract_addresses import (
    LOCAL_CHAIN,
    contract_address,
    read_addresses,
    unrecorded_lookups,
    write_addresses,
)
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import ONE_PHASE
from hourglass.workflow.identifiers import Address

REAL, OWNER, TOKEN = (Address(bytes([number]) * 20) for number in (0x7A, 0x7B, 0x7C))
RETURNS_CODE = "60015ff3"
OWNED, PLAIN = "335f55" + RETURNS_CODE, "60075f55" + RETURNS_CODE
OWNED_BY_ORIGIN = "325f55" + RETURNS_CODE
WITHOUT_CODE = "303b156009575f5ffd5b"
"""Reverts if its own address has code, as OpenZeppelin's `initializer` does in a constructor."""
CHILD_WITH_CALLER = "60735f533360601b600152625f550060e81b60155260185f5ff050"
"""Creates a contract that stores this constructor's caller."""
REVERTS = "5f5ffd"
DEPENDENT = {
    "owner": OWNED,
    "role or balance": "335f52600160205f20555f5f52" + RETURNS_CODE,
    "immutable": "3360015260215ff3",
    "hash of the caller": "335f5260205f205f555f5f52" + RETURNS_CODE,
    "salt of a child": "335f5f5ff55f55" + RETURNS_CODE,
    "owner behind an initializer": WITHOUT_CODE + OWNED,
    "tx.origin": OWNED_BY_ORIGIN,
    "tx.origin as an immutable": "3260015260215ff3",
    "owner of a child": CHILD_WITH_CALLER + RETURNS_CODE,
}
INDEPENDENT = {
    "initializer": WITHOUT_CODE + PLAIN,
    "hash of its own address": "305f5260205f205f55" + RETURNS_CODE,
    "event": "335f5fa1" + RETURNS_CODE,
    "transferred ownership": "335f55" + PLAIN,
    "tx.origin in an event": "325f5fa1" + RETURNS_CODE,
}
POLICY = "policies: {Policy: {workflow: w, operator_sets: [1], min_stake: 1 ether, delay: 2d}}\n"


@dataclass
class Project:
    folder: Path
    chain: EvmChain
    deployment: Deployment
    notes: list[str] = field(default_factory=list)

    def write(self, settings: str, **codes: str) -> None:
        (self.folder / "hourglass.yaml").write_text(settings)
        (self.folder / "out").mkdir(exist_ok=True)
        for name, code in codes.items():
            (self.folder / "out" / f"{name}.json").write_text(json.dumps({"abi": [], "bytecode": code}))

    async def deploy(self) -> dict[str, Address]:
        network = network_of(self.chain, self.deployment.deliveries)
        progress = ClientProgress(self.notes.append)
        sender = ReportingSender.for_network(self.chain, network, self.deployment.admin, progress)
        await deploy_contracts(self.folder, self.chain, sender, self.deployment.deliveries)
        return read_addresses(self.folder, LOCAL_CHAIN)

    async def first_slot(self, address: Address) -> int:
        return int(await self.chain.rpc.request("eth_getStorageAt", str(address), "0x0", "latest"), 16)

    async def changed(self) -> set[str]:
        return {
            *changed_contracts(
                self.folder, LOCAL_CHAIN, {}, await ResolvedProject.read(self.folder, self.chain)
            )
        }


@pytest.fixture
async def project(shared_chain: SharedChain, tmp_path: Path) -> AsyncIterator[Project]:
    async with (
        shared_chain.as_deployed() as (anvil, deployment),
        EvmChain.connect(local_chain_config(anvil, deployment)) as chain,
    ):
        await anvil.request("anvil_setCode", str(REAL), "0x00")
        yield Project(tmp_path, chain, deployment)


@pytest.fixture
def rehearsal(project: Project, monkeypatch: pytest.MonkeyPatch) -> Project:
    """A network that has the chain ID 31337, and another AVS than local networks have."""
    monkeypatch.setattr("hourglass.chain.local_networks.LOCAL_AVS", OWNER)
    return project


async def test_a_rehearsal_keeps_the_real_contract_and_the_policys_terms(rehearsal: Project) -> None:
    rehearsal.write(f"{POLICY}stand_ins: {{Target: [Mock]}}\n", Mock=PLAIN)
    stale = {"Policy": TOKEN}  # from `hourglass dev`
    for entries in (stale, stale | {"Target": TOKEN}):
        write_addresses(rehearsal.folder, LOCAL_CHAIN, entries)
        with pytest.raises(ConfigError, match="Target is only deployed on local networks"):
            await rehearsal.deploy()
    write_addresses(rehearsal.folder, LOCAL_CHAIN, stale | {"Target": REAL})
    with pytest.raises(ConfigError, match="need an owner"):
        await rehearsal.deploy()
    rehearsal.write(f"{POLICY}stand_ins: {{Target: [Mock]}}\nowners: {{{LOCAL_CHAIN}: '{OWNER}'}}\n")
    addresses = await rehearsal.deploy()
    state = await TrustPolicy(rehearsal.chain, addresses["Policy"]).state()
    assert (addresses["Target"], state.owner, state.rules.delay_s) == (REAL, OWNER, 2 * 86_400)


async def test_a_rehearsal_rejects_a_placeholder_address(rehearsal: Project) -> None:
    rehearsal.write("{}")
    with unrecorded_lookups():
        eval(
            "lookup('Feed')", {"__file__": str(rehearsal.folder / "workflow.py"), "lookup": contract_address}
        )
        with pytest.raises(ConfigError, match="no address of 'Feed'"):
            await review_contracts(rehearsal.chain, ONE_PHASE, None, None)


async def test_a_local_network_keeps_every_entry_that_the_user_wrote(project: Project) -> None:
    project.write("stand_ins: {Live: [Mock], Absent: [Mock]}\ncontracts: {Own: [Mock]}\n", Mock=PLAIN)
    written = {"Live": REAL, "Absent": OWNER, "Token": TOKEN}
    write_addresses(project.folder, LOCAL_CHAIN, written)
    first = await project.deploy()
    assert first == written | {"Own": first["Own"]}
    assert (await project.first_slot(REAL), await project.first_slot(OWNER)) == (0, 7)
    assert await project.changed() == set()

    project.write("stand_ins: {Live: [Mock], Absent: [Mock]}\n", Mock=OWNED)
    assert await project.changed() == {"Absent"}
    assert await project.deploy() == first
    creator = int.from_bytes(project.deployment.admin.address)
    assert (await project.first_slot(REAL), await project.first_slot(OWNER)) == (0, creator)
    assert await project.changed() == set()


async def test_a_mock_belongs_to_the_creator_and_is_replaced_once_it_changes(project: Project) -> None:
    project.write("stand_ins: {Target: [Mock]}\n", Mock=OWNED)
    first = await project.deploy()
    assert await project.first_slot(first["Target"]) == int.from_bytes(project.deployment.admin.address)
    assert (await project.deploy(), await project.changed(), project.notes) == (first, set(), [])
    project.write("stand_ins: {Target: [Mock]}\n", Mock=PLAIN)
    assert await project.first_slot((await project.deploy())["Target"]) == 7


async def test_a_local_network_flags_exactly_the_contracts_that_depend_on_their_caller(
    project: Project,
) -> None:
    codes = {f"C{number}": code for number, code in enumerate((DEPENDENT | INDEPENDENT).values())}
    project.write(f"contracts: {json.dumps({name: [name] for name in codes})}", **codes)
    addresses = await project.deploy()
    flagged = [note.split()[4] for note in project.notes if "msg.sender" in note]
    assert flagged == list(codes)[: len(DEPENDENT)]
    assert await project.first_slot(addresses["C0"]) == int.from_bytes(FACTORY)


async def test_non_rehearsal_network_rejects_a_real_contract_before_any_deployment(
    rehearsal: Project,
) -> None:
    owners = f"owners: {{{LOCAL_CHAIN}: '{OWNER}'}}\n"
    rehearsal.write(f"{POLICY}{owners}contracts: {{A: [Plain], B: [Owned]}}", Plain=PLAIN, Owned=OWNED)
    before = await rehearsal.chain.head()
    with pytest.raises(ConfigError, match=r"constructor of B .* msg.sender"):
        await rehearsal.deploy()
    assert (await rehearsal.chain.head(), read_addresses(rehearsal.folder, LOCAL_CHAIN)) == (before, {})


@pytest.mark.parametrize("code", [OWNED, OWNED_BY_ORIGIN, PLAIN])
async def test_a_contract_that_somebody_created_first_is_adopted_only_if_that_makes_no_difference(
    rehearsal: Project, code: str
) -> None:
    rehearsal.write("contracts: {A: [A], B: [Plain]}", A=code, Plain=PLAIN)
    await rehearsal.chain.rpc.request("anvil_impersonateAccount", str(TOKEN))
    await rehearsal.chain.rpc.request("anvil_setBalance", str(TOKEN), hex(10**18))
    creation = {"from": str(TOKEN), "to": str(FACTORY), "data": f"0x{create2_salt('A').hex()}{code}"}
    await transact(rehearsal.chain.rpc, creation)
    if code == PLAIN:
        assert await rehearsal.first_slot((await rehearsal.deploy())["A"]) == 7
        assert not [note for note in rehearsal.notes if note.startswith("!")]
    else:
        with pytest.raises(ConfigError, match=r"constructor of A .* tx.origin"):
            await rehearsal.deploy()


async def test_a_constructor_that_needs_a_funded_sender_is_not_taken_for_safe(rehearsal: Project) -> None:
    needs_ether = "32316008575f5ffd5b"
    rehearsal.write("contracts: {A: [A]}", A=needs_ether + OWNED_BY_ORIGIN)
    with pytest.raises(ConfigError, match=r"constructor of A .* tx.origin"):
        await rehearsal.deploy()


async def test_an_existing_contract_that_cannot_be_checked_is_not_adopted(
    rehearsal: Project, monkeypatch: pytest.MonkeyPatch
) -> None:
    def start(*_: object) -> None:
        raise ChainError(Reason.ENDPOINT_REFUSED, "no state")

    rehearsal.write("contracts: {A: [Plain]}", Plain=PLAIN)
    address = (await rehearsal.deploy())["A"]
    write_addresses(rehearsal.folder, LOCAL_CHAIN, {})
    monkeypatch.setattr(Fork, "start", start)
    with pytest.raises(ConfigError, match=f"A already exists at {address}"):
        await rehearsal.deploy()


async def test_a_rehearsal_rejects_a_placeholder_in_any_workflow_of_a_release(rehearsal: Project) -> None:
    rehearsal.write("workflows: [first.py, second.py]")
    for name, line in (("first", "contract_address('Feed')"), ("second", "")):
        source = f"from hourglass import Workflow, contract_address\nflow = Workflow({name!r})\n{line}\n"
        (rehearsal.folder / f"{name}.py").write_text(source)
    with unrecorded_lookups():
        load_workflows(rehearsal.folder)
        with pytest.raises(ConfigError, match="no address of 'Feed'"):
            await review_contracts(rehearsal.chain, ONE_PHASE, None, None)


async def test_dev_prints_the_warning_about_the_caller(project: Project) -> None:
    project.write("contracts: {Till: [Owned]}", Owned=OWNED)
    anvil = SimpleNamespace(
        rpc_url=project.chain.rpc.url, chain_id=LOCAL_CHAIN, rpc=None, accounts=(), block_s=0
    )
    network = SimpleNamespace(anvil=anvil, deployment=project.deployment, second=None, upstream=None)
    await LocalProject(project.folder, project.notes.append).prepare(cast("Any", network))
    assert ["msg.sender" in note for note in project.notes] == [True, False]


@pytest.mark.processes
async def test_a_launched_rehearsal_has_the_local_chain_id_but_is_no_local_network(
    launches: SavedLaunches, tmp_path: Path
) -> None:
    async with launches.restore(tmp_path) as launch:
        launch.edit(chains=[], fees=None, slashing=None)
        await launch.apply()
        async with launch.open() as deployment:
            source = deployment.source
            chain = EvmChain(
                source.chain.rpc,
                source.chain.chain_id,
                source.addresses["state_machine"],
                source.chain.machine,
            )
            assert (chain.chain_id, await is_local_network(chain)) == (LOCAL_CHAIN, False)


async def test_a_safe_gets_no_batch_for_a_contract_that_would_belong_to_the_proxy(
    rehearsal: Project, monkeypatch: pytest.MonkeyPatch
) -> None:
    rpc, deployment = rehearsal.chain.rpc, rehearsal.deployment
    safe = await RealSafe.deploy(DevelopmentChain(rpc.url, LOCAL_CHAIN, (deployment.admin,), rpc))
    user = SafeUser(safe, rehearsal.folder, {"chain": deployment.settings(rpc.url, LOCAL_CHAIN)})
    monkeypatch.chdir(rehearsal.folder)
    rehearsal.write("contracts: {A: [Plain], B: [Owned]}", Plain=PLAIN, Owned=OWNED)
    with pytest.raises(ConfigError, match=r"constructor of B .* msg.sender"):
        await user.propose("deploy", "contracts")
    assert not (rehearsal.folder / ".hourglass").exists()


async def test_a_constructor_that_cannot_be_simulated_does_not_hide_a_later_owner(rehearsal: Project) -> None:
    rehearsal.write("contracts: {A: [A], B: [Owned]}", A=WITHOUT_CODE + RETURNS_CODE, Owned=OWNED)
    with pytest.raises(ConfigError, match=r"constructor of B .* msg.sender"):
        await rehearsal.deploy()
    assert rehearsal.notes == []
    # The real chain cannot confirm the revert of a constructor that refers to a new contract.
    rehearsal.write("contracts: {P: [Plain], A: [A, $P], B: [Owned]}", Plain=PLAIN)
    abi = [{"type": "constructor", "inputs": [{"name": "other", "type": "address"}]}]
    (rehearsal.folder / "out" / "A.json").write_text(json.dumps({"abi": abi, "bytecode": REVERTS}))
    with pytest.raises(ConfigError, match=r"constructor of B .* msg.sender"):
        await rehearsal.deploy()


@pytest.mark.parametrize(
    "code",
    [REVERTS, "620110005ff3", "303b6008575f5ffd5b" + PLAIN],
    ids=["reverts", "too large", "calls itself"],
)
async def test_a_constructor_that_reverts_is_rejected_before_the_first_transaction(
    rehearsal: Project, code: str
) -> None:
    rehearsal.write("contracts: {A: [Plain], B: [Reverts]}", Plain=PLAIN, Reverts=code)
    before = await rehearsal.chain.head()
    with pytest.raises(ConfigError, match="constructor of B fails"):
        await rehearsal.deploy()
    assert await rehearsal.chain.head() == before


async def test_without_a_simulation_each_contract_is_flagged_before_the_first_transaction(
    rehearsal: Project, monkeypatch: pytest.MonkeyPatch
) -> None:
    def start(*_: object) -> None:
        raise ChainError(Reason.ENDPOINT_REFUSED, "no state")

    monkeypatch.setattr(Fork, "start", start)
    rehearsal.write("contracts: {A: [Plain], B: [Plain]}", Plain=PLAIN)
    assert set(await rehearsal.deploy()) == {"A", "B"}
    assert [note.partition(",")[0] for note in rehearsal.notes[:2]] == [
        "! A is NOT CHECKED",
        "! B is NOT CHECKED",
    ]


async def test_a_changed_mock_at_a_listed_address_starts_with_empty_storage(project: Project) -> None:
    write_addresses(project.folder, LOCAL_CHAIN, {"Target": TOKEN})
    creates_child = "5f5f5ff0600957fefe5b"
    for code, stored in ((PLAIN, 7), (RETURNS_CODE, 0), (PLAIN, 7)):
        project.write("stand_ins: {Target: [Mock]}", Mock=creates_child + code)
        assert (await project.deploy(), await project.first_slot(TOKEN)) == ({"Target": TOKEN}, stored)
    head = await project.chain.head()
    assert (await project.deploy(), await project.chain.head()) == ({"Target": TOKEN}, head)


async def test_the_local_networks_own_contract_is_neither_taken_for_the_real_one_nor_overwritten(
    project: Project,
) -> None:
    deployment, rpc = project.deployment, project.chain.rpc
    anvil = cast("Any", DevelopmentChain(rpc.url, LOCAL_CHAIN, (deployment.admin,), rpc))
    project.write("stand_ins: {Target: [Mock]}", Mock=PLAIN)
    for own in (deployment.operator_table, deployment.judge, deployment.state_machine, deployment.deliveries):
        code = await rpc.request("eth_getCode", str(own), "latest")
        write_addresses(project.folder, LOCAL_CHAIN, {"Target": own})
        with pytest.raises(ConfigError, match="local network's own contracts"):
            await deploy_at_known_addresses(project.folder, anvil, deployment)
        target = (await project.deploy())["Target"]
        assert (target == own, await project.first_slot(target)) == (False, 7)
        assert str(own) in project.notes[-1]
        assert await rpc.request("eth_getCode", str(own), "latest") == code
