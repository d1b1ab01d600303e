"""A Foundry script deploys and registers what the Python package does."""

import json
import re
import shutil
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest
from eth_abi.abi import decode, encode
from support.chain.shared_chain import SharedChain
from support.chain.transactions import transact
from support.projects.devkit_project import KEYS, OPERATORS
from support.projects.script_project import AGGREGATORS, EXAMPLE, ScriptProject, example_context
from support.servers.faulty_endpoint import faulty_endpoint

from agent.performers.reducing import BUILTIN_REDUCERS
from hourglass import Context, Workflow, at_block, at_time, price_above, price_below
from hourglass.avs.direct.anvil_accounts import ANVIL_ACCOUNTS
from hourglass.avs.direct.contracts import deploy_core
from hourglass.avs.networks import EigenLayerAddresses
from hourglass.avs.planning.direct import DirectSetup
from hourglass.certificate.digests import PHASE_DEFINITION_ABI, definition_hash, phase_definition_tuple
from hourglass.chain.calls import RegisterWorkflow
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.builds import identify_deployment
from hourglass.chain.contracts.create2 import compute_create2_address
from hourglass.chain.contracts.roles import role_holders
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.devkit.accounts import open_context_payer
from hourglass.cli.devkit.context import STATE_MACHINE, read_context
from hourglass.cli.devkit.deployment import CONTEXT_ENTRIES, MACHINE
from hourglass.localnet.deployment import Deployment
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.operations.project.solidity import SOURCES, _with_imports, library_files
from hourglass.project.workflow_files import load_workflow
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import Address, ChainId
from hourglass.workflow.release import with_release
from hourglass.workflow.rules import Rules, pin_rules

CHOICES = "script/Choices.s.sol"
IMPLEMENTATION_SLOT = "0x360894a13ba1a3210667c828492db98dca3e2076cc3735a920a3ca505d382bbc"
VIEWS = {
    "state_machine": (
        *("avs", "verifier", "ecdsaVerifier", "aggregators", "maxTableAge", "bn254End", "feeVault", "paused"),
        *("registry", "triggerConditions", "version"),
    ),
    "guard": ("owner", "pendingOwner", "guardian", "stopped"),
    "deliveries": ("machine", "guard"),
    "schedules": ("machine",),
}


@dataclass(frozen=True, slots=True)
class Site:
    """A chain with verifiers and the example's operator sets, and a context that names no state machine."""

    anvil: DevelopmentChain
    local: Deployment
    context: dict[str, Any]

    def chain(self, machine: Address) -> EvmChain:
        return EvmChain(self.anvil.rpc, ChainId(self.anvil.chain_id), machine, load_contract(MACHINE))

    async def describe(self, addresses: dict[str, Address]) -> dict[str, Any]:
        """Return a deployment's builds and configuration, with each of its addresses replaced by its role."""
        chain, roles = self.chain(addresses["state_machine"]), {at: role for role, at in addresses.items()}
        slot = await self.anvil.request(
            "eth_getStorageAt", str(chain.state_machine), IMPLEMENTATION_SLOT, "latest"
        )
        found: dict[str, Any] = {"roles": set(await role_holders(chain))}
        found["proxy of"] = roles[Address(bytes.fromhex(slot[-40:]))]
        for role, (_, contract) in CONTEXT_ENTRIES.items():
            found[role] = await identify_deployment(chain, addresses[role])
            assert found[role].is_current
            for view in VIEWS.get(role, ()):
                (value,) = await chain.view(load_contract(contract), addresses[role], view)
                found[f"{role}.{view}"] = roles.get(value, value) if isinstance(value, Address) else value
        return found


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> ScriptProject:
    created = ScriptProject.create(tmp_path_factory.mktemp("contracts"))
    shutil.copyfile(Path(__file__).parent / "scripts" / "Choices.s.sol", created.root / CHOICES)
    return created


@pytest.fixture
async def site(shared_chain: SharedChain) -> AsyncIterator[Site]:
    async with shared_chain.as_deployed() as (anvil, local):
        yield Site(anvil, local, await example_context(anvil.rpc_url, local, new_sets=(3,)))


def twin() -> WorkflowDefinition:
    return load_workflow(f"{EXAMPLE}/workflow.py:oracle").compile()


def compile_waits() -> WorkflowDefinition:
    """Return the definition of the script `withWaits`, as Python compiles it under `rules: 2`."""

    async def handler(ctx: Context) -> bytes:
        return b""

    pin_rules(Rules.CHECKED)
    try:
        workflow = Workflow("price-oracle", operator_set=1, threshold=6_667)
        first = workflow.when(at_time(1_900_000_000), name="at time", timeout=600)(handler)
        between = workflow.immediate(name="between", timeout=600, after=[first])(handler)
        workflow.when(at_block(0x10008), name="at block", timeout=600, after=[between])(handler)
        return workflow.compile()
    finally:
        pin_rules(None)


def by_role(addresses: dict[str, Address]) -> dict[str, Address]:
    assert addresses.keys() == {name for name, _ in CONTEXT_ENTRIES.values()}
    return {role: addresses[name] for role, (name, _) in CONTEXT_ENTRIES.items()}


async def succeed(project: ScriptProject, context: dict[str, Any], **choice: str) -> str:
    done = await project.broadcast(context, **choice)
    assert done.returncode == 0, done.stdout
    return done.stdout


@pytest.mark.processes
async def test_a_script_deploys_and_registers_what_python_does(project: ScriptProject, site: Site) -> None:
    deposits = compute_create2_address(load_contract("GasDeposits").encode_creation_code())
    deposits_code = await site.anvil.request("eth_getCode", str(deposits), "latest")
    await site.anvil.request("anvil_setCode", str(deposits), "0x")
    await site.anvil.request("anvil_setNonce", str(deposits), "0x0")
    printed = await succeed(project, site.context)
    assert await site.anvil.request("eth_getCode", str(deposits), "latest") == deposits_code != "0x"

    scripted, app = by_role(project.addresses()), site.anvil.accounts[2].address
    registered = await site.chain(scripted["state_machine"]).latest_workflow(app, "price-oracle")
    assert registered is not None
    assert (registered.definition, registered.definition_hash) == (twin(), definition_hash(twin()))
    assert f"Workflow ID: 0x{registered.workflow_id.hex()}" in printed
    assert f"Definition hash: 0x{registered.definition_hash.hex()}" in printed
    for name, contract in CONTEXT_ENTRIES.values():
        written = json.loads((project.root / "out" / f"{name}.sol" / f"{name}.json").read_text())
        assert (
            written["abi"] == json.loads((SOURCES.parent / f"chain/abi/{contract}.json").read_text())["abi"]
        )

    parsed = read_context(json.dumps({"context": site.context}))
    verifiers = EigenLayerAddresses(
        bn254_verifier=str(site.local.operator_table), ecdsa_verifier=str(site.local.ecdsa_table)
    )
    async with open_context_payer(parsed.chains.l2, parsed.deployer_private_key, "deployer") as payer:
        direct = await deploy_core(
            payer, DirectSetup(payer.address, site.local.avs, verifiers, AGGREGATORS, [app]), bytes(32)
        )
    expected = await site.describe({role: direct.addresses[role] for role in CONTEXT_ENTRIES})
    assert await site.describe(scripted) == expected

    # A later run neither deploys nor registers again, and does not restore settings that the admin may have changed.
    head = await site.anvil.head_number()
    changed = site.context | {"operator_registrations": site.context["operator_registrations"][:1]}
    assert "Unchanged workflow: price-oracle" in await succeed(project, changed)
    assert (by_role(project.addresses()), await site.anvil.head_number()) == (scripted, head)


@pytest.mark.processes
@pytest.mark.parametrize(
    "key",
    ["deployed_l2_contracts", "deployed_l1_contracts", "deployed_contracts"],
)
async def test_a_state_machine_in_the_context_is_used_as_it_is(
    key: str, project: ScriptProject, site: Site
) -> None:
    listed = {"guard": site.local.guard, STATE_MACHINE: site.local.state_machine}
    context = site.context | {
        "eigenlayer": {"l1": {}, "l2": {}},
        "operator_registrations": [],
        "app_private_key": KEYS[0],
        key: [{"name": name, "address": str(address), "abi": ""} for name, address in listed.items()],
    }
    head = await site.anvil.head_number()
    assert "Registered workflow: price-oracle" in await succeed(project, context)
    assert (project.addresses(), await site.anvil.head_number()) == (listed, head + 1)


@pytest.mark.processes
@pytest.mark.parametrize("mined", [2, 4, 9, 10])
async def test_a_second_run_finishes_an_interrupted_broadcast(
    mined: int, project: ScriptProject, site: Site
) -> None:
    snapshot = await site.anvil.request("evm_snapshot")
    await succeed(project, site.context)
    addresses = project.addresses()
    finished = await site.describe(by_role(addresses))
    record = project.root / "broadcast/DeployMyL2Contracts.s.sol/31337/run-latest.json"
    sent = [each["transaction"] for each in json.loads(record.read_text())["transactions"]]
    assert await site.anvil.request("evm_revert", snapshot)
    for each in sent[:mined]:
        call = {"from": each["from"], "to": each["to"], "data": each["input"]}
        await transact(site.anvil, call)
    # The context of an earlier devnet lists the same address.
    stale = [{"name": STATE_MACHINE, "address": str(addresses[STATE_MACHINE])}]
    await succeed(project, site.context | {"deployed_l2_contracts": stale})
    assert project.addresses() == addresses
    assert await site.describe(by_role(addresses)) == finished


@pytest.mark.processes
async def test_a_script_refuses_anvils_accounts_where_money_has_worth(
    project: ScriptProject, site: Site
) -> None:
    async with faulty_endpoint(site.anvil.rpc_url) as endpoint:
        endpoint.replacements = {'"anvil/': '"Geth/'}
        registrations = [{"address": OPERATORS[4], "operator_set_id": 0}]
        context = site.context | {
            "chains": {"l2": {"rpc_url": endpoint.url}},
            "operator_registrations": registrations,
        }
        done = await project.broadcast(context)
    assert done.returncode == 1
    assert re.search("publicly known keys: deployer 0xf39F.*creator 0x3C44.*aggregator 0x14dC", done.stdout)
    assert not endpoint.request_counts["eth_sendRawTransaction"]


def test_the_scripts_know_the_same_public_accounts() -> None:
    source = (SOURCES / "scripts/internal/CoreContracts.sol").read_text()
    assert set(map(Address.parse, re.findall(r"^ +(0x\w{40}),?$", source, re.MULTILINE))) == ANVIL_ACCOUNTS


NOWHERE = "0x" + "77" * 20
MISTAKES: dict[str, tuple[str, Callable[[dict[str, Any]], None], str]] = {
    "no BN254 verifier": (
        "run",
        lambda context: context["eigenlayer"]["l2"].update(bn254_certificate_verifier=NOWHERE),
        f"no contract at {NOWHERE}, the BN254 verifier",
    ),
    "no ECDSA verifier": (
        "run",
        lambda context: context["eigenlayer"]["l2"].update(ecdsa_certificate_verifier=NOWHERE),
        f"no contract at {NOWHERE}, the ECDSA verifier",
    ),
    "another chain": (
        "run",
        lambda context: context["chains"]["l2"].update(chain_id=1),
        "The context lacks chain 31337",
    ),
    "no AVS": ("run", lambda context: context.update(avs={}), "The AVS has no address"),
    "before the registrations": (
        "run",
        lambda context: context.update(operator_registrations=[]),
        "There are no aggregators",
    ),
    "one broadcast": ("withOneBroadcast", lambda _: None, "call it between vm.startBroadcast"),
    "percent": ("withPercent", lambda _: None, "write basis points"),
    "nothing to aggregate": ("withoutResults", lambda _: None, "'only' needs another phase's result"),
    "wait for a price": ("withWaitForPrice", lambda _: None, "'only' waits for neither a time nor a block"),
    "no price": ("withoutPrice", lambda _: None, "'only' needs another phase's result"),
}


@pytest.mark.processes
@pytest.mark.parametrize("mistake", MISTAKES)
async def test_a_script_with_a_mistake_sends_nothing(
    mistake: str, project: ScriptProject, site: Site
) -> None:
    function, spoil, expected = MISTAKES[mistake]
    spoil(site.context)
    head, choice = await site.anvil.head_number(), {} if function == "run" else {"script": CHOICES}
    done = await project.broadcast(site.context, function=function, **choice)
    assert done.returncode == 1
    assert expected in done.stdout.rpartition("Error: ")[2]
    assert await site.anvil.head_number() == head


@pytest.mark.processes
async def test_settings_supply_what_an_early_context_lacks(
    project: ScriptProject, site: Site, tmp_path: Path
) -> None:
    project = ScriptProject(shutil.copytree(project.root, tmp_path / "without permissions"))
    (project.root / "foundry.toml").write_text("")
    del site.context["eigenlayer"]["l2"]["ecdsa_certificate_verifier"], site.context["operator_registrations"]
    printed = await succeed(project, site.context, script=CHOICES, function="withOwnAggregator")
    chain = site.chain(Address.parse(re.findall(r"workflowStateMachine: (\w+)", printed)[0]))
    (aggregators,) = await chain.view(chain.machine, chain.state_machine, "aggregators")
    assert list(aggregators) == [Address(b"\xa9".rjust(20, b"\0"))]


@pytest.mark.processes
@pytest.mark.parametrize("first", [0, 1, 2], ids=["continuous", "coordination", "wait"])
@pytest.mark.parametrize("is_release", [False, True])
async def test_a_script_replaces_another_version_unless_it_is_a_release(
    first: int, is_release: bool, project: ScriptProject, site: Site
) -> None:
    chain, admin = site.chain(site.local.state_machine), site.local.admin
    phase = (*twin().phases[:2], compile_waits().phases[0])[first]
    earlier = replace(twin(), phases=(replace(phase, dependencies=()),))
    await TransactionSender(chain, admin).send(
        RegisterWorkflow(with_release(earlier, b"\x07" * 32 if is_release else None))
    )
    listed = [{"name": STATE_MACHINE, "address": str(chain.state_machine)}]
    done = await project.broadcast(
        site.context | {"app_private_key": KEYS[0], "deployed_l2_contracts": listed}
    )
    latest = await chain.latest_workflow(admin.address, "price-oracle")
    assert latest is not None
    assert ("is a release" in done.stdout, latest.version) == ((True, 1) if is_release else (False, 2))


@pytest.mark.processes
async def test_a_script_registers_waits_as_python_does_and_only_once(
    project: ScriptProject, site: Site
) -> None:
    chain = site.chain(site.local.state_machine)
    listed = [{"name": STATE_MACHINE, "address": str(chain.state_machine)}]
    context = site.context | {"deployed_l2_contracts": listed}
    await succeed(project, context, script=CHOICES, function="withWaits")
    printed = await succeed(project, context, script=CHOICES, function="withWaits")
    latest = await chain.latest_workflow(site.local.admin.address, "price-oracle")
    assert latest is not None
    assert (latest.version, latest.definition) == (1, compile_waits())
    assert f"Definition hash: 0x{latest.definition_hash.hex()}" in printed


def build_in_both_languages() -> tuple[list[str], WorkflowDefinition]:
    """Return a Solidity expression for every builder, reducer and condition, and what Python compiles for them."""
    workflow, expressions = Workflow("all"), []

    def add(
        builder: str,
        more: str = "",
        returns: type = int,
        after: tuple[int, ...] = (),
        threshold: int = 6_667,
        **options: Any,
    ) -> None:
        async def handler(ctx: Context) -> Any: ...

        handler.__annotations__["return"], number = returns, len(expressions)
        dependencies = [workflow.phases[index] for index in after]
        getattr(workflow, builder)(
            name=f"é{number}",
            operator_set=number,
            threshold=threshold,
            timeout=600 + number,
            after=dependencies,
            **options,
        )(handler)
        call = f'Phases.{builder}(unicode"é{number}", {number}, {threshold}, {600 + number}{more})'
        expressions.append(call + "".join(f".dependsOn({index})" for index in after))

    add("immediate")
    add("immediate", after=(0,), threshold=101)
    add("aggregation", after=(1, 0), threshold=10_000)
    add("continuous", ", 60, 0", interval=60, threshold=0)
    for name, (reducer, value_type) in BUILTIN_REDUCERS.items():
        member, returns = f"Reducer.{name.replace('sum', 'total').upper()}", value_type.python_type
        add("coordination", f", {member}", returns, reduce=reducer)
        add("continuous", f", 7, 3, {member}", returns, interval=7, updates=3, reduce=reducer)
    add("conditional", ", Conditions.priceAbove(5)", after=(0,), when=price_above(5))
    add("conditional", ", Conditions.priceBelow(6)", after=(0,), when=price_below(6))
    add("conditional", ", Conditions.atTime(1900000000)", when=at_time(1_900_000_000))
    add("conditional", ", Conditions.atBlock(8)", when=at_block(8))
    return expressions, workflow.compile()


@pytest.mark.processes
async def test_every_builder_gives_what_python_compiles(project: ScriptProject) -> None:
    expressions, definition = build_in_both_languages()
    assignments = "".join(f"phases[{index}] = {each};\n" for index, each in enumerate(expressions))
    (project.root / "script/All.s.sol").write_text(
        f"""import {{Conditions, Phases, Reducer, Types}} from "hourglass/scripts/Phases.sol";
        contract All {{
            using Phases for Types.PhaseDefinition;
            function run() public pure returns (bytes memory) {{
                Types.PhaseDefinition[] memory phases = new Types.PhaseDefinition[]({len(expressions)});
                {assignments}
                return abi.encode(phases);
            }}
        }}""",
        "utf-8",
    )
    done = await project.forge("script", "script/All.s.sol")
    assert done.returncode == 0, done.stdout
    (encoded,) = re.findall(r"0: bytes 0x(\w+)", done.stdout)
    (phases,) = decode([f"{PHASE_DEFINITION_ABI}[]"], bytes.fromhex(encoded))
    expected = encode([f"{PHASE_DEFINITION_ABI}[]"], [list(map(phase_definition_tuple, definition.phases))])
    assert phases == decode([f"{PHASE_DEFINITION_ABI}[]"], expected)[0]
    assert definition.has_default_options


def test_the_library_admits_the_stock_compiler_wherever_it_can() -> None:
    """The stock template pins solc 0.8.27, which has no transient state variables and no constant error selectors."""
    texts = {name: (SOURCES / name).read_text("utf-8") for name in library_files()}
    newer = {
        name for name, text in texts.items() if re.search(r" transient \w+;| constant .*\.selector;", text)
    }
    older = {name for name, text in texts.items() if "pragma solidity ^0.8.27;" in text}
    assert older == {name for name in texts if not newer & _with_imports(name, set())}
    assert older > {path.relative_to(SOURCES).as_posix() for path in SOURCES.glob("scripts/**/*.sol")}


@pytest.mark.processes
async def test_a_script_warns_where_python_does_that_any_stake_decides(
    project: ScriptProject, site: Site
) -> None:
    printed = await succeed(project, site.context, script=CHOICES, function="withEveryReducer")
    weak = {name for name, (reducer, _) in BUILTIN_REDUCERS.items() if not reducer.tolerance.share}
    assert set(re.findall(r"decide '\d': its reducer is (\w+)", printed)) == weak
    assert re.findall(r"decide 'ticks': its (\w+) is (\w+)", printed) == [
        ("threshold", "0"),
        ("reducer", "mean"),
    ]
