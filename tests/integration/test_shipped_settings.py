"""The templates' and the launch guide's settings survive a crash, an ejected quorum and a third party's calls.

The real contracts are deployed from the shipped `hourglass.yaml` files, and with the commands that the pages print. The
tests sign in place of the operators.
"""

import asyncio
import json
import shlex
import sys
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass, field, replace
from importlib import resources
from pathlib import Path
from typing import Any

import pytest
import yaml
from support.chain.backends import MEMBERS, ChainUnderTest, build_submission, open_anvil_chain
from support.chain.shared_chain import SharedChain, evm
from support.chain.transactions import transact
from support.folders import ROOT
from support.guides.pages import blocks
from typer.testing import CliRunner, Result

from hourglass.bls.signatures import default_backend, sign
from hourglass.certificate.certificates import certify
from hourglass.certificate.digests import certificate_digest
from hourglass.certificate.operator_table import OperatorTable
from hourglass.certificate.stream_proofs import StreamProof, StreamSource
from hourglass.chain.calls import CallContract, Receipt
from hourglass.chain.contracts.create2 import compute_create2_address
from hourglass.chain.encoding.codec import Contract, canonical_signature, canonical_type, load_contract
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.tables.operator_sets import operator_set_state
from hourglass.cli.app import app
from hourglass.cli.common.network import load_network
from hourglass.cli.common.sending import open_silent_payer
from hourglass.common.keccak import keccak
from hourglass.errors import RevertedError
from hourglass.extensions.delivery.contracts.execution_numbers import read_execution_count
from hourglass.extensions.delivery.contracts.stream_feed import build_update_call
from hourglass.localnet.deployment import Deployment
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.localnet.project.feeds import register_with_feeds
from hourglass.operations.project.resolved import ResolvedProject
from hourglass.operations.project.settings import load_project
from hourglass.operations.project.templates import ARTIFACTS, templates, write_project
from hourglass.project.contract_addresses import read_addresses
from hourglass.project.workflow_files import load_workflow
from hourglass.testing.chain_under_test import FIRST, MAIN_SET_ID, WEIGHTS
from hourglass.testing.story import calldata
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.encoding import abi
from hourglass.workflow.encoding.calls import Call
from hourglass.workflow.identifiers import Address, Attempt, ChainTime, ExecutionId, PhaseIndex, Round, Tick
from hourglass.workflow.streams.actions import Action, encode_action
from hourglass.workflow.streams.alarms import Found, encode_found
from hourglass.workflow.streams.keyed.tree import KeyedTree
from hourglass.workflow.streams.latest import StreamFormat, StreamValue
from hourglass.workflow.streams.series import alarm_plan_of, sends_calls

pytestmark = pytest.mark.usefixtures("cached_reads")

LAUNCH_GUIDE = "docs/developers/launch.md"
NAME, ETHER, PRICE = "service", 10**18, 5_000
RECOVERY_PERIODS = 8
"""A bound of 10 % per period admits a fall by half after this many periods."""
ACCESS_ERRORS = {
    "AlreadySetUp",
    "NotDeliveries",
    "NotGuardian",
    "NotProposer",
    "NotTheCreator",
    "NotTheOwner",
    "OwnableUnauthorizedAccount",
    "RenewalNotAllowed",
}
UPDATES = {"update", "updatePriceFeeds", "updatePriceFeedsIfNecessary"}
PARSERS = {
    "parsePriceFeedUpdates",
    "parsePriceFeedUpdatesUnique",
    "parsePriceFeedUpdatesWithConfig",
    "parseTwapPriceFeedUpdates",
}
OPEN_FUNCTIONS = {
    # These act only on a quorum's proof.
    "GuardedStreamFeed": UPDATES,
    "KeyedFeed": UPDATES | PARSERS,
    "StreamForwarder": {"update"},
    "PaperMarket": {"trade"},
    # These start only what is due, within the schedule's limits.
    "TimedSchedule": {"start"},
    "EventSchedule": {"start", "restart", "replace"},
    # These change the caller's own deposit, or relay on a sponsor's terms.
    "GasDeposits": {
        "deposit",
        "setTarget",
        "setReserve",
        "setPart",
        "setTerms",
        "setTermsWithAggregators",
        "withdraw",
        "updateFeed",
        "updateFeedFromReserve",
        "deliverReport",
    },
    # These need voting power.
    "GuardedGovernor": {"propose", "vote"},
}
"""The functions that anyone may call. Every other function must revert with one of ACCESS_ERRORS."""


@dataclass
class Service:
    """A project on a chain with the real contracts."""

    anvil: DevelopmentChain
    deployed: Deployment
    world: ChainUnderTest
    folder: Path
    contracts: dict[Address, str] = field(default_factory=dict)
    """The name of the Solidity contract at each address that the service relies on."""
    named: dict[str, Address] = field(default_factory=dict)

    @property
    def third_party(self) -> Address:
        return self.anvil.accounts[7].address

    async def run(self, line: str) -> Result:
        words = *shlex.split(line, comments=True), "--network", str(self.folder.with_name("network.yaml"))
        ran = await asyncio.to_thread(CliRunner().invoke, app, [*words, "-o", "json"], catch_exceptions=False)
        assert ran.exit_code == 0, ran.output
        return ran

    async def command(self, line: str) -> Any:
        return json.loads((await self.run(line)).stdout)

    async def deploy(self, template: str, file: str = "workflow.py") -> None:
        write_project(self.folder, template)
        await self.command("deploy contracts")
        project, self.named = load_project(self.folder), read_addresses(self.folder, self.anvil.chain_id)
        resolved = await ResolvedProject.read(self.folder, evm(self.world))
        kinds = dict.fromkeys(project.policies, "TrustPolicy") | {
            name: resolved.contract(name, spec)[0] for name, spec in project.contracts.items()
        }
        self.contracts |= {self.named[name]: kind for name, kind in kinds.items()}
        await self.command(f"workflow register {file}")
        if project.feeds:
            async with open_silent_payer(load_network(self.folder.with_name("network.yaml"))) as payer:
                for feed in await register_with_feeds(payer, load_workflow(file), self.folder):
                    self.named[feed.name] = feed.consumer.account
                    self.contracts[feed.consumer.account] = "GuardedStreamFeed"

    async def workflow(self, name: str = NAME) -> RegisteredWorkflow:
        registered = await self.world.chain.latest_workflow(self.world.admin.address, name)
        assert registered is not None
        return registered

    async def table(self) -> OperatorTable:
        table = (await operator_set_state(evm(self.world), MAIN_SET_ID)).table
        assert isinstance(table, OperatorTable)
        return table

    async def send(self, to: Address | None, contract: str, *call: Any) -> None:
        assert to is not None
        await self.world.send(CallContract(to, load_contract(contract).encode_call(*call)))

    async def eject_quorum(self) -> None:
        """Stop the guard, move all stake to the smallest operator, and resume."""
        total = (await self.table()).total_weights[0]
        await self.send(self.deployed.guard, "Guard", "stop")
        await self.world.republish(MAIN_SET_ID, [(total,), *[(0,)] * (len(WEIGHTS) - 1)], 0)
        await self.send(self.deployed.guard, "Guard", "resume")
        await self.world.advance(1)

    async def execute(self) -> ExecutionId:
        return await self.world.execute((await self.workflow()).workflow_id, b"")

    async def deliver(self, execution: ExecutionId, phase: int, value: int, earlier: int = 1) -> None:
        """Certify `earlier` as the result of the phases before `phase`, and then certify and deliver `value`."""
        phases = (await self.workflow()).definition.phases
        for index in map(PhaseIndex, range(phase + 1)):
            result = (value if index == phase else earlier).to_bytes(32, "big")
            if alarm_plan_of(phases[index]):
                result = encode_found(Found(result, ChainTime(1)))
            await self.world.send(await self.world.build_result_submission(execution, index, result))
        number = await read_execution_count(evm(self.world), None)  # the execution is the latest
        await self.send(
            self.deployed.deliveries, "GuardedDeliveries", "deliver", execution, phase, number, result
        )


@dataclass(frozen=True)
class Feed:
    """One of the shipped feeds."""

    service: Service
    address: Address
    workflow: str

    @property
    def kind(self) -> str:
        return self.service.contracts[self.address]

    async def view(self, *call: Any) -> tuple[Any, ...]:
        return await evm(self.service.world).view(load_contract(self.kind), self.address, *call)

    async def read(self) -> int:
        if self.kind == "KeyedFeed":
            return int((await self.view("getPrice", self._tree(1).keys.ids[0]))[0][0])
        return int((await self.view("latestRoundData"))[1])

    async def update(self, price: int, table: OperatorTable | None = None) -> None:
        """Submit a price that all operators of the table have signed. The default is the latest table."""
        service = self.service
        await service.world.advance(1)
        await service.world.send(build_update_call(self.address, await self.prove(price, table)))

    async def act(self, action: Action, table: OperatorTable | None = None) -> Receipt:
        """Submit a signed action to a forwarder."""
        await self.service.world.advance(1)
        return await self.service.world.send(build_update_call(self.address, await self.prove(action, table)))

    async def prove(self, price: int | Action, table: OperatorTable | None = None) -> StreamProof:
        chain, workflow = self.service.world.chain, await self.service.workflow(self.workflow)
        table, tree = (
            table or await self.service.table(),
            self._tree(price) if self.kind == "KeyedFeed" and isinstance(price, int) else None,
        )
        value, format = (
            (
                encode_action(price) if isinstance(price, Action) else price.to_bytes(32, "big"),
                StreamFormat.WITH_DEFINITION,
            )
            if tree is None
            else (tree.root, StreamFormat.KEYED)
        )
        signed = StreamValue((await chain.head()).timestamp, 1, value, workflow.definition_hash, format)
        proof = StreamProof(1, 1, workflow.creator, Attempt(1), Tick(1), Round(0), signed, b"", tree=tree)
        source = StreamSource(
            chain.chain_id, chain.state_machine, workflow.creator, self.workflow, FIRST, b"", MAIN_SET_ID
        )
        message, backend = proof.message_hash(source), default_backend()
        digest = certificate_digest(table.reference_timestamp, message)
        members = (member for member in MEMBERS[MAIN_SET_ID] if table.index_of(member.operator) is not None)
        signatures = {member.operator: sign(member.key, digest, backend) for member in members}
        proof = replace(proof, certificate=certify(table, message, signatures, backend).encode())
        return proof if tree is None else proof.with_keys(tree.keys.ids)

    @staticmethod
    def _tree(price: int) -> KeyedTree:
        return KeyedTree.from_mapping({"ETH/USD": (price, 0)})


async def upkeep_action(service: Service) -> Action:
    """Return an action for the keeper template, observed at the head block, that closes no auction."""
    head, data = await service.world.chain.head(), abi.encode(["uint256[]"], [[]])
    call = Call(service.named["Target"], calldata("performUpkeep(bytes)", data))
    return Action((call,), service.named["Forwarder"], head.number, head.hash, 500_000)


def without_projects(folders: list[str]) -> list[str]:
    return [folder for folder in folders if not Path(folder, "workflow.py").exists()]


@pytest.fixture
async def service(
    fixed_hour_chain: SharedChain, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Service]:
    (folder := tmp_path / NAME).mkdir()
    monkeypatch.chdir(folder)
    # Keep one project's `workflow` module from being imported by another project.
    monkeypatch.setattr(sys, "path", without_projects(sys.path))
    monkeypatch.delitem(sys.modules, "workflow", raising=False)
    async with (
        fixed_hour_chain.as_deployed() as (anvil, deployed),
        open_anvil_chain(anvil, deployed) as world,
    ):
        (key := tmp_path / "key").touch(0o600)
        key.write_text(world.admin.secret.hex())
        chain = deployed.settings(anvil.rpc_url, anvil.chain_id) | {"poll_interval_s": 0.05}
        (tmp_path / "network.yaml").write_text(yaml.safe_dump({"chain": chain, "key": {"file": str(key)}}))
        assert deployed.guard is not None
        yield Service(anvil, deployed, world, folder, {deployed.guard: "Guard"})
    sys.modules.pop("workflow", None)


async def template_feed(service: Service) -> Feed:
    await service.deploy("price-oracle")
    return Feed(service, service.named["Feed"], NAME)


async def template_keyed_feed(service: Service) -> Feed:
    await service.deploy("price-oracle", "markets.py")
    return Feed(service, service.named["MarketFeed"], f"{NAME}-markets")


async def launch_guide_feed(service: Service) -> Feed:
    await service.world.republish(MAIN_SET_ID, [(weight * ETHER,) for weight in WEIGHTS], 0)
    write_project(service.folder, "blank")
    (service.folder / "workflow.py").write_text(blocks(LAUNCH_GUIDE, "python")[0], "utf-8")
    file, guide = service.folder / "hourglass.yaml", (ROOT / LAUNCH_GUIDE).read_text("utf-8")
    declared = guide.partition('title="Part of hourglass.yaml"\n')[2].partition("```")[0]
    file.write_text(file.read_text("utf-8").replace(NAME, "ticker") + declared, "utf-8")
    # No agent runs, so nothing requests the mirror.
    mirror = service.anvil.rpc_url.replace("http", "https")
    (published,) = (await service.command(f"release publish --yes --force --mirror {mirror}"))["feeds"]
    feed, policy = (Address.parse(published[name]) for name in ("feed", "policy"))
    deposits = compute_create2_address(load_contract("GasDeposits").bytecode)
    service.contracts |= {feed: "GuardedStreamFeed", policy: "TrustPolicy", deposits: "GasDeposits"}
    return Feed(service, feed, "ticker")


def sample(parameter: dict[str, Any], account: Address) -> Any:
    """Return a well-formed value for an ABI parameter."""
    kind = parameter["type"]
    if kind.endswith("[]"):
        return []
    if kind == "tuple":
        return tuple(sample(component, account) for component in parameter["components"])
    return {"address": str(account), "bool": True, "bytes": b"", "bytes32": keccak(b""), "string": NAME}.get(
        kind, 1
    )


def public_calls(name: str, account: Address) -> Iterator[tuple[str, bytes]]:
    """Yield the name and calldata of each function in a contract's ABI that can change state."""
    for entry in json.loads(artifact(name))["abi"]:
        if entry["type"] == "function" and entry["stateMutability"] not in ("view", "pure"):
            kinds, arguments = (
                list(map(canonical_type, entry["inputs"])),
                [sample(parameter, account) for parameter in entry["inputs"]],
            )
            yield (
                entry["name"],
                keccak(canonical_signature(entry).encode())[:4] + abi.encode(kinds, arguments),
            )


def artifact(name: str) -> str:
    bundled = resources.files("hourglass.chain").joinpath("abi", f"{name}.json")
    return next(ARTIFACTS.rglob(f"{name}.json"), bundled).read_text("utf-8")


async def call_everything(service: Service) -> None:
    """Call each function of the service's contracts as a third party, and check that only the open ones let it in."""
    account, unprotected = service.third_party, []
    for address, name in service.contracts.items():
        errors = Contract(json.loads(artifact(name))["abi"], b"")
        for function, data in public_calls(name, account):
            outcome = await try_call(service, address, data, errors)
            if outcome not in ACCESS_ERRORS and function not in OPEN_FUNCTIONS.get(name, ()):
                unprotected.append(f"{name}.{function}: {outcome}")
    assert not unprotected, "\n".join(unprotected)


async def try_call(service: Service, to: Address, data: bytes, errors: Contract) -> str:
    """Send the third party's call and return "succeeded", or return the name of its error."""
    call = {"from": str(service.third_party), "to": str(to), "data": "0x" + data.hex()}
    try:
        await service.anvil.rpc.request("eth_call", call, "latest")
    except RpcRefusedError as error:
        return errors.error_name(error.data[:4])
    # anvil estimates at a gas price of zero, which omits the cost of reimbursing the caller.
    await transact(service.anvil.rpc, call | {"gas": hex(10**7)})
    return "succeeded"


@pytest.mark.parametrize("template", templates())
async def test_a_template_survives_a_third_party_and_an_ejected_quorum(
    service: Service, template: str
) -> None:
    await service.deploy(template)
    created = await service.command("schedule create workflow.py --deposit 0.5")
    (schedule,) = created if isinstance(created, list) else [created]
    address = Address.parse(schedule["schedule"])
    service.contracts[address] = "EventSchedule" if schedule["every"].startswith("event") else "TimedSchedule"
    await service.world.advance(3_600)  # a timed start is due
    await call_everything(service)
    assert await evm(service.world).balance(address) > 0.499 * ETHER

    world, ejected, running = service.world, await service.table(), await service.execute()
    await service.eject_quorum()
    # `blank` has no consumer, and the next test covers feeds.
    for phase in (definition := load_workflow("workflow.py").compile()).consumers:
        if sends_calls(definition.phases[phase]):
            forwarder = Feed(service, service.named["Forwarder"], NAME)
            await world.advance(1)
            with pytest.raises(RevertedError, match="TableBeforeResume"):
                await forwarder.act(await upkeep_action(service), ejected)
            continue
        # The operators can still certify the execution that uses their table. These results meet its conditions.
        with pytest.raises(RevertedError, match="StartedBeforeResume"):
            await service.deliver(running, phase, 1, earlier=100 if template == "fraud-desk" else 1)
    later = await service.execute()
    stale = replace(await world.view(later, FIRST), reference_timestamp=ejected.reference_timestamp)
    with pytest.raises(RevertedError, match="ReferenceTimestamp"):
        await world.send(build_submission(world.chain, later, FIRST, bytes(32), stale, ejected))


@pytest.mark.parametrize("deploy", [template_feed, template_keyed_feed, launch_guide_feed])
async def test_a_feed_survives_a_third_party_a_crash_and_an_ejected_quorum(
    service: Service, deploy: Any
) -> None:
    feed = await deploy(service)
    await feed.update(PRICE)
    await call_everything(service)
    if deploy is launch_guide_feed:
        await service.world.advance(120)
        proof, deposits = (await feed.prove(PRICE + 1)).encode(), load_contract("GasDeposits")
        relay = deposits.encode_call("updateFeed", service.world.admin.address, feed.address, proof)
        assert "Relayer" in await try_call(
            service, compute_create2_address(deposits.bytecode), relay, deposits
        )
    assert await feed.read() == PRICE

    await feed.update(PRICE // 2)
    with pytest.raises(RevertedError, match="FeedHalted"):
        await feed.read()
    await service.world.advance(RECOVERY_PERIODS * (await feed.view("changePeriod"))[0])
    await feed.update(PRICE // 2)
    assert await feed.read() == PRICE // 2

    ejected = await service.table()
    await service.eject_quorum()
    with pytest.raises(RevertedError, match="TableBeforeResume"):
        await feed.update(PRICE * 1_000, ejected)
    await feed.update(PRICE)
    assert await feed.read() == PRICE
