"""Aggregators replace a stream whose table a chain rejects, at the creator's expense and within its bounds."""

import asyncio
import json
import re
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import yaml
from simulation.keeper_network import keeper
from support.chain.consumer_contracts import deploy
from support.chain.transported_tables import GAS, SET_TUPLE, Member, Transported, keys, operator
from support.closed_port import CLOSED_URL
from support.pacing import record_calls, skip_time, until_more
from support.waiting import TIMEOUT_S, eventually
from typer.testing import CliRunner

from aggregator import node as aggregator_node
from aggregator.extensions.registry import aggregator_extensions
from aggregator.extensions.schedules.jobs import renewals as renewal_job
from aggregator.extensions.schedules.jobs.renewal_funds import CoveredStream, RenewalFunds
from aggregator.leader_rotation import LeaderRotation
from aggregator.streams import tables as stream_tables
from hourglass.bls.signatures import default_backend, sign
from hourglass.certificate.certificates import certify
from hourglass.certificate.digests import certificate_digest
from hourglass.certificate.stream_proofs import StreamProof, StreamSource
from hourglass.chain.calls import CallContract, ExecuteWorkflow, RegisterWorkflow
from hourglass.chain.client import EvmChain
from hourglass.chain.config import OtherChainConfig
from hourglass.chain.contracts.builds import Build
from hourglass.chain.contracts.create2 import compute_create2_address, deploy_if_missing
from hourglass.chain.contracts.initiators import EvmInitiators
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.tables.acceptance import TableChecker, TableId
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.app import app
from hourglass.cli.common.sending import TerminalProgress, create_payer
from hourglass.common.keccak import keccak
from hourglass.errors import ConfigError, RefusedError, RevertedError
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote_deliveries
from hourglass.extensions.delivery.contracts.trust_policy import (
    PolicyAccounts,
    PolicyRules,
    policy_creation_code,
)
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.extensions.schedules.contracts.renewals import RenewalAccount, Renewals, open_renewals
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import LOCAL_AVS, DeploymentScript
from hourglass.operations import streaming
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.policies import finding
from hourglass.operations.releases.handover import StreamMover, hand_over_streams
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import build_phase_definition
from hourglass.testing.fakes.bus import MemoryBus, MemoryHub
from hourglass.testing.memory_settings import aggregator_settings
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import Address, ExecutionId, OperatorSetId
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.streams.latest import StreamValue
from hourglass.workflow.streams.series import encode_continuous_metadata

pytestmark = pytest.mark.processes


DESTINATION = 8_453
LATEST = encode_continuous_metadata(1, 0, "stake_weighted_median", keeps_latest=True)
PRICE = build_phase_definition(
    "price", kind=PhaseType.CONTINUOUS, operator_set=1, metadata=LATEST, timeout_s=3_600
)
TICKER = WorkflowDefinition("ticker", (PRICE,))
MIXED = WorkflowDefinition("ticker", (PRICE, build_phase_definition("pay", operator_set=1)))
CREATE = "schedule create ticker --every 7d --overlap start --deposit 5"
ALICE, BOB, STRANGER, AGGREGATORS = 0, 1, 2, (3, 4)


@dataclass
class World:
    """A source chain with two authors, each of whom has registered `ticker`, and a destination chain."""

    source: Transported
    destination: Transported
    home: EvmChain
    far: EvmChain
    network: dict[str, Any]
    renewals: Renewals
    folder: Path

    def account(self, who: int) -> Any:
        return self.source.anvil.accounts[who]

    async def send(self, who: int, call: Any) -> ExecutionId | None:
        """Send a call, and return the execution that it started."""
        receipt = await TransactionSender(self.home, self.account(who)).send(call)
        events = (logged.event for logged in receipt.events)
        return next(
            (event.execution_id for event in events if isinstance(event, WorkflowExecutionStarted)), None
        )

    async def execute(self, who: int, creator: int, payload: bytes) -> ExecutionId:
        workflow = await self.home.latest_workflow(self.account(creator).address, "ticker")
        return await self.send(who, ExecuteWorkflow(workflow.workflow_id, payload))

    async def run(self, who: int, line: str) -> tuple[Any, str]:
        """Return a command's JSON output and its notes."""
        network, key = self.folder / "network.yaml", self.folder / "account.key"
        key.touch(mode=0o600)
        key.write_text(self.account(who).secret.hex())
        network.write_text(yaml.safe_dump(self.network | {"key": {"file": str(key)}}))
        words = *line.split(), "--network", str(network), "-o", "json"
        ran = await asyncio.to_thread(CliRunner().invoke, app, words, catch_exceptions=False)
        # The runner also captures the log lines of aggregators in this process.
        return json.loads(re.sub(r"(?m)^\d{4}-\d\d-\d\d .*$", "", ran.stdout)), " ".join(ran.stderr.split())

    async def renewal_account(self, who: int) -> RenewalAccount:
        return await self.renewals.account_of(self.account(who).address)

    async def transport(self, *chains: Transported) -> int:
        at = max((await self.home.head()).timestamp, (await self.far.head()).timestamp) + 10
        data = load_contract("TransportedTables").encode_call(
            "transport", SET_TUPLE, str(self.source.core), 0
        )
        for chain in chains:
            await chain.anvil.request("evm_setNextBlockTimestamp", at)
            client = self.home if chain is self.source else self.far
            await TransactionSender(client, self.account(ALICE)).send(CallContract(chain.verifier, data))
        return at


@asynccontextmanager
async def two_chains(folder: Path) -> AsyncIterator[World]:
    async with Anvil.start() as here, Anvil.start(chain_id=DESTINATION) as there:
        admin = here.accounts[ALICE]
        source = await Transported.deploy(here, [here.accounts[who].address for who in AGGREGATORS])
        await source.set_members([Member(operator(number), (10,), key) for number, key in keys(2).items()])
        await source.transport()
        await there.copy_from(here)
        destination = Transported(there, source.core, source.verifier, source.machine)
        async with source.chain() as home, destination.chain() as far:
            deliveries = await deploy(home, admin, "Deliveries", str(source.machine))
            code = load_contract("Schedules").encode_creation_code(str(source.machine))
            await deploy_if_missing(home, TransactionSender(home, admin), code)
            schedules = compute_create2_address(code)
            reports = await deploy(home, admin, "Reports", str(source.machine), str(deliveries))
            terms = here.chain_id, str(reports), str(source.verifier), False, SET_TUPLE, 6_667
            remote = await deploy(far, admin, "RemoteDeliveries", *terms)
            entry = {"chain_id": DESTINATION, "rpc_url": there.rpc_url, "deliveries": str(remote)}
            config = source.settings(
                deliveries=str(deliveries), schedules=str(schedules), reports=str(reports)
            )
            network = {"chain": config.model_dump(mode="json"), "chains": [entry]}
            world = World(source, destination, home, far, network, open_renewals(home, config), folder)
            grant = home.machine.encode_call(
                "authorizeWorkflowCreator", str(here.accounts[BOB].address), True
            )
            await world.send(ALICE, CallContract(source.machine, grant))
            for author in (ALICE, BOB):
                await world.send(author, RegisterWorkflow(TICKER))
            yield world


async def start_aggregator(world: World, who: int, stack: AsyncExitStack) -> aggregator_node.AggregatorNode:
    pace = {"solicit_s": 30, "turn_s": 0.5}
    config = aggregator_settings(world.network["chain"], api={"port": 0}, pace=pace)
    chain = await stack.enter_async_context(EvmChain.connect(config.chain))
    entry = OtherChainConfig(**world.network["chains"][0]).to_chain_config()
    remote = await stack.enter_async_context(open_remote_deliveries(entry))
    renewals, ready = open_renewals(chain, config.chain), asyncio.Future()
    contracts = aggregator_node.Contracts(
        initiators=EvmInitiators(chain, await open_deliveries(chain, config.chain), renewals.schedules),
        table_checks={
            chain.chain_id: partial(TableChecker().read, chain),
            DESTINATION: remote.read_table,
        },
    )
    extensions = aggregator_extensions(schedules=renewals.schedules, renewals=renewals)
    connections = chain, MemoryBus(MemoryHub()), world.account(who)
    task = asyncio.create_task(
        aggregator_node.run(config, *connections, ready.set_result, contracts, extensions=extensions)
    )
    stack.push_async_callback(asyncio.wait, [task])
    stack.callback(task.cancel)
    return await ready


def source_verdict(node: aggregator_node.AggregatorNode, timestamp: int) -> bool | None:
    """Return whether the node has seen the source chain accept a table."""
    table = TableId(OperatorSetId(LOCAL_AVS, 1), timestamp)
    return node.streams.tables.verdict(table, node.source.chain.chain_id)


async def has_pending(anvil: Anvil) -> bool:
    return int((await anvil.request("txpool_status"))["pending"], 16) > 0


async def receipts_after(world: World, block: int) -> list[dict[str, Any]]:
    return [
        receipt
        for number in range(block + 1, (await world.home.head()).number + 1)
        for receipt in await world.source.anvil.request("eth_getBlockReceipts", hex(number)) or ()
    ]


@pytest.fixture
def scans(monkeypatch: pytest.MonkeyPatch) -> list[Any]:
    """The job and the due renewals of each completed scan."""
    return record_calls(monkeypatch, renewal_job.RenewalWork, "_extend_turns")


def replacements(node: aggregator_node.AggregatorNode, account: RenewalAccount) -> list[Any]:
    return [
        execution
        for execution in node.source.history.executions.values()
        if execution.initiator == account.address
    ]


@pytest.fixture
def fast_checks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stream_tables, "CHECK_INTERVAL_S", 0.3)
    monkeypatch.setattr(renewal_job, "SCAN_INTERVAL_S", 0.1)
    monkeypatch.setattr(renewal_job, "TABLE_POLL_S", 0.2)
    monkeypatch.setattr(renewal_job, "SPONSOR_POLL_S", 0.5)


@pytest.mark.usefixtures("fast_checks")
async def test_aggregators_replace_each_rejected_stream_once(tmp_path: Path, scans: list[Any]) -> None:
    async with two_chains(tmp_path) as world, AsyncExitStack() as stack:
        source, destination = world.source, world.destination
        for _ in range(2):  # The second run adds nothing.
            (row,), _ = await world.run(ALICE, f"{CREATE} --renewal-deposit 1")
        alice = await world.renewal_account(ALICE)
        assert (alice.balance_wei, alice.limits.per_day_wei, alice.obstacle) == (10**18, 10**18, "")
        await world.run(ALICE, f"schedule run-now {row['schedule']}")
        await world.execute(BOB, BOB, b"BTC")
        await world.execute(STRANGER, ALICE, b"unwanted")
        checks, _ = await world.run(BOB, "doctor contracts")
        assert json.dumps(checks).count("no replacement starts") == 1

        async with AsyncExitStack() as first_stack:
            node = await start_aggregator(world, AGGREGATORS[0], first_stack)
            other = await start_aggregator(world, AGGREGATORS[1], stack)

            def payloads_of(account: RenewalAccount) -> list[bytes]:
                return [execution.payload for execution in replacements(other, account)]

            def rejections() -> list[list[int]]:
                return [stream["rejected_on"] for stream in other.report.streams() if stream["rejected_on"]]

            await eventually(lambda: len(node.report.streams()) == len(other.report.streams()) == 2)
            await source.disable(await source.latest_timestamp(world.home))
            await eventually(lambda: rejections() == [[world.home.chain_id]] * 2)
            assert Reason.STREAM_TABLE_REJECTED in {warning.reason for warning in other.report.warnings()}
            assert payloads_of(alice) == [], "no better table exists"

            await world.transport(source)  # The destination chain skips this table.
            await eventually(lambda: payloads_of(alice) == [b""] and len(rejections()) == 1)
            await world.run(BOB, "schedule renewals ticker --deposit 1")
            bob = await world.renewal_account(BOB)
            await eventually(lambda: payloads_of(bob) == [b"BTC"] and not rejections())

        # One aggregator is left. The destination chain loses its only table, and then gets a new one.
        await destination.disable(await destination.latest_timestamp(world.far))
        await eventually(lambda: rejections() == [[DESTINATION]] * 4)
        lacking = await world.transport(source)
        await eventually(lambda: source_verdict(other, lacking))
        await until_more(scans, 5)
        assert len(payloads_of(alice)) == 1, "a table that the destination chain lacks is no better"
        await world.transport(source, destination)
        await eventually(lambda: not rejections())
        needless = await world.transport(source, destination)
        await until_more(scans, 10)
        assert {table.timestamp for _, due in scans for _, table in due}.isdisjoint({lacking, needless})
        assert (payloads_of(alice), payloads_of(bob)) == ([b""] * 2, [b"BTC"] * 2)
        assert 0 < (await world.renewal_account(BOB)).balance_wei < bob.balance_wei


async def test_a_renewal_account_pays_once_for_each_stream_and_table(tmp_path: Path) -> None:
    async with two_chains(tmp_path) as world:
        source, hostile = world.source, AGGREGATORS[0]
        before = await world.home.balance(world.account(ALICE).address)
        _, notes = await world.run(ALICE, CREATE)
        paid = before - await world.home.balance(world.account(ALICE).address)
        assert (round(paid / 10**18, 1), await world.renewal_account(ALICE)) == (5, None)
        assert "`hourglass schedule renewals ticker --deposit ETHER`" in notes
        shown, _ = await world.run(ALICE, "schedule renewals --deposit 1")
        assert shown["state"] == "is active", "programs compare this released value"
        account = await world.renewal_account(ALICE)
        workflow = await world.home.latest_workflow(world.account(ALICE).address, "ticker")
        funds = RenewalFunds(world.renewals, world.home, [CoveredStream(bytes(32), workflow, b"")])
        await funds.refresh(0)
        assert not funds.low_accounts()
        await world.send(
            ALICE, world.renewals.schedules.build_owner_call(account.address, "withdraw", 10**18)
        )
        await funds.refresh(3_600)
        assert [low.address for low in funds.low_accounts()] == [account.address]
        await world.send(ALICE, CallContract(account.address, b"", 10**18))

        async def renew(execution: ExecutionId, who: int = hostile) -> ExecutionId:
            data = load_contract("RenewalAccount").encode_call("renew", execution)
            return await world.send(who, CallContract(account.address, data))

        async def refusal(execution: ExecutionId, who: int = hostile) -> str:
            with pytest.raises(RevertedError) as caught:
                await renew(execution, who)
            return caught.value.error_name

        async def as_owner(function: str, *arguments: Any) -> None:
            await world.send(ALICE, EvmSchedules.build_owner_call(account.address, function, *arguments))

        original, twin = [await world.execute(ALICE, ALICE, b"ETH") for _ in range(2)]
        others = [
            await world.execute(STRANGER, ALICE, b"ETH"),
            await world.execute(ALICE, BOB, b"ETH"),
            await world.execute(ALICE, ALICE, keccak(b"Hourglass event")),
        ]
        assert await refusal(original) == "NoNewerTable"
        await world.transport(source)
        assert await refusal(original, STRANGER) == "RenewalNotAllowed"
        assert [await refusal(other) for other in others] == ["NotRenewable"] * 3

        caller = world.account(hostile).address
        await source.anvil.request("anvil_setNextBlockBaseFeePerGas", hex(5 * 10**9))
        await source.anvil.mine()
        before = await world.home.balance(caller)
        replacement = await renew(original)
        spent = account.balance_wei - (await world.renewal_account(ALICE)).balance_wei
        assert abs(await world.home.balance(caller) - before) < spent / 20, "the gas is reimbursed"
        assert [await refusal(execution, AGGREGATORS[1]) for execution in (original, twin)] == [
            "NoNewerTable"
        ] * 2

        await world.transport(source)
        assert await refusal(replacement) == "NotRenewable"
        await as_owner("setPaused", True)
        assert await refusal(original) == "Paused"
        await as_owner("setPaused", False)
        await as_owner("setLimits", replace(account.limits, per_day_wei=spent + 1).as_tuple())
        assert "DailyLimitReached" in (await world.renewals.prepare_renewal(account, original, caller)).detail
        await as_owner("setLimits", account.limits.as_tuple())
        await world.send(ALICE, RegisterWorkflow(MIXED))
        assert await refusal(original) == "NotRenewable"
        await world.send(ALICE, RegisterWorkflow(TICKER))
        upgraded = await world.home.execution(await renew(original))
        assert ((await world.home.workflow(upgraded.workflow_id)).version, upgraded.payload) == (3, b"ETH")

        await world.run(ALICE, f"workflow cancel 0x{replacement.hex()}")
        assert (await world.home.execution(replacement)).status is ExecutionStatus.CANCELLED
        await world.run(ALICE, f"workflow cancel 0x{original.hex()}")
        await world.transport(source)
        assert await refusal(original) == "NotRenewable"


async def test_an_upgrade_ends_a_replacement(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def all_are_live(_: StreamMover, payloads: set[bytes], timeout_s: float) -> set[bytes]:
        return payloads  # No operators run here.

    monkeypatch.setattr(StreamMover, "live_payloads", all_are_live)
    async with two_chains(tmp_path) as world:
        (row,), _ = await world.run(ALICE, f"{CREATE} --renewal-deposit 1")
        started, _ = await world.run(ALICE, f"schedule run-now {row['schedule']}")
        original, account = bytes.fromhex(started["execution"][2:]), await world.renewal_account(ALICE)

        async def renew(execution: ExecutionId) -> ExecutionId:
            await world.transport(world.source)
            caller = world.account(AGGREGATORS[0]).address
            return await world.send(
                AGGREGATORS[0], await world.renewals.prepare_renewal(account, execution, caller)
            )

        replacement = await renew(original)
        await world.send(ALICE, RegisterWorkflow(TICKER))
        network = NetworkConfig.model_validate(world.network | {"aggregators": [CLOSED_URL]})
        payer = create_payer(world.account(ALICE), world.home, network, TerminalProgress())
        moved = await hand_over_streams(
            payer, [await world.home.latest_workflow(payer.address, "ticker")], None, 1
        )
        assert {move.old: move.state for move in moved} == {original: "replaced", replacement: "replaced"}
        assert (await world.home.execution(replacement)).status is ExecutionStatus.CANCELLED
        (new,) = {move.new for move in moved}
        assert str((await world.home.execution(new)).initiator) == row["schedule"]
        assert await renew(new), "the account also covers the new version"


@pytest.mark.usefixtures("fast_checks")
async def test_both_operator_sets_of_a_workflow_are_replaced(tmp_path: Path) -> None:
    async with two_chains(tmp_path) as world, AsyncExitStack() as stack:
        source, sets = world.source, [(str(LOCAL_AVS), number) for number in (1, 2)]
        members = [Member(operator(number), (10,), key) for number, key in keys(2).items()]
        script = await DeploymentScript.for_account(source.anvil, world.account(ALICE))
        script.call("LocalCore", source.core, GAS, "setMembers", sets[1], [str(m.operator) for m in members])
        for member in members:
            script.call("LocalCore", source.core, GAS, "setMember", sets[1], *member.as_call())
        await script.run()
        (info,) = await world.home.view(
            load_contract("LocalCore"), source.core, "calculateOperatorTable", OperatorSetId(LOCAL_AVS, 2)
        )

        def plain(value: Any) -> Any:
            if isinstance(value, list):
                return list(map(plain, value))
            return tuple(map(plain, value)) if isinstance(value, tuple) else value

        async def store(which: Any, at: int, block: int) -> None:
            # As on EigenLayer: one root, and one transaction for each set.
            data = load_contract("TransportedTables").encode_call("store", which, plain(info), at, block, 0)
            await world.send(ALICE, CallContract(source.verifier, data))

        async def new_root() -> tuple[int, int]:
            await source.anvil.increase_time(10)
            await source.anvil.mine()
            head = await world.home.head()
            return head.timestamp, head.number

        first = await new_root()
        for which in sets:
            await store(which, *first)
        rate = build_phase_definition(
            "rate", kind=PhaseType.CONTINUOUS, operator_set=2, metadata=LATEST, timeout_s=3_600
        )
        await world.send(ALICE, RegisterWorkflow(WorkflowDefinition("ticker", (PRICE, rate))))
        await world.run(ALICE, "schedule renewals --deposit 1")
        account, original = await world.renewal_account(ALICE), await world.execute(ALICE, ALICE, b"")
        node = await start_aggregator(world, AGGREGATORS[0], stack)
        await eventually(lambda: len(node.report.streams()) == 2)
        await source.disable(first[0])
        second = await new_root()
        await store(sets[0], *second)
        await eventually(lambda: replacements(node, account))
        await store(sets[1], *second)

        await eventually(lambda: len(node.report.streams()) == 6)
        await eventually(
            lambda: all(world.home.chain_id not in stream["rejected_on"] for stream in node.report.streams())
        )
        assert len(replacements(node, account)) == 2
        answer = await world.renewals.prepare_renewal(account, original, world.account(3).address)
        assert "NoNewerTable" in answer.detail


@pytest.mark.usefixtures("fast_checks")
async def test_an_old_version_does_not_hide_the_rejection_of_the_latest(tmp_path: Path) -> None:
    async with two_chains(tmp_path) as world, AsyncExitStack() as stack:
        await world.run(ALICE, "schedule renewals --deposit 1")
        account = await world.renewal_account(ALICE)
        await world.execute(ALICE, ALICE, b"")
        await world.send(ALICE, RegisterWorkflow(TICKER))
        bad = await world.transport(world.source, world.destination)
        await world.execute(ALICE, ALICE, b"")
        node = await start_aggregator(world, AGGREGATORS[0], stack)
        await eventually(lambda: len(node.report.streams()) == 2)
        await world.source.disable(bad)
        await world.transport(world.source, world.destination)
        await eventually(lambda: replacements(node, account))
        (replacement,) = replacements(node, account)
        assert (await world.home.workflow(replacement.workflow_id)).version == 2
        assert await node.streams.is_renewal_account(world.account(ALICE).address, replacement.initiator)
        assert not await node.streams.is_renewal_account(world.account(BOB).address, replacement.initiator)


@pytest.mark.usefixtures("fast_checks")
async def test_an_old_version_under_the_latest_table_does_not_block_the_replacement(tmp_path: Path) -> None:
    async with two_chains(tmp_path) as world, AsyncExitStack() as stack:
        await world.run(ALICE, "schedule renewals --deposit 1")
        account = await world.renewal_account(ALICE)
        old = await world.home.latest_workflow(world.account(ALICE).address, "ticker")
        await world.send(ALICE, RegisterWorkflow(TICKER))
        bad = await world.transport(world.source, world.destination)
        await world.execute(ALICE, ALICE, b"")
        await world.transport(world.source, world.destination)
        await world.send(ALICE, ExecuteWorkflow(old.workflow_id, b""))
        node = await start_aggregator(world, AGGREGATORS[0], stack)
        await eventually(lambda: len(node.report.streams()) == 2)
        await world.source.disable(bad)
        await eventually(lambda: replacements(node, account))
        (replacement,) = replacements(node, account)
        assert (await world.home.workflow(replacement.workflow_id)).version == 2


@pytest.mark.usefixtures("fast_checks")
async def test_a_revoked_starters_execution_hides_no_rejection(tmp_path: Path, scans: list[Any]) -> None:
    async with two_chains(tmp_path) as world, AsyncExitStack() as stack:

        async def trust(is_trusted: bool) -> None:
            starter = str(world.account(STRANGER).address)
            data = load_contract("Deliveries").encode_call("setStarter", starter, is_trusted)
            await world.send(ALICE, CallContract(world.renewals.deliveries, data))

        def warns() -> bool:
            return Reason.STREAM_TABLE_REJECTED in {warning.reason for warning in node.report.warnings()}

        await trust(True)
        bad = await world.transport(world.source, world.destination)
        await world.execute(ALICE, ALICE, b"")
        await world.transport(world.source, world.destination)
        await world.execute(STRANGER, ALICE, b"")
        node = await start_aggregator(world, AGGREGATORS[0], stack)
        await eventually(lambda: len(node.report.streams()) == 2)
        await world.source.disable(bad)
        await eventually(lambda: source_verdict(node, bad) is False)
        await until_more(scans, 2)
        assert not warns(), "a trusted starter's execution is a substitute"
        await trust(False)
        await eventually(warns)
        await world.run(ALICE, "schedule renewals --deposit 1")
        account = await world.renewal_account(ALICE)
        await eventually(lambda: len(replacements(node, account)) == 1 and not warns())


@pytest.mark.usefixtures("fast_checks")
async def test_a_small_daily_limit_causes_no_batch_of_reverts(tmp_path: Path, scans: list[Any]) -> None:
    async with two_chains(tmp_path) as world, AsyncExitStack() as stack:
        await world.run(ALICE, "schedule renewals --deposit 1")
        account, anvil = await world.renewal_account(ALICE), world.source.anvil
        bad = await world.transport(world.source, world.destination)
        for number in range(8):
            await world.execute(ALICE, ALICE, bytes([number]))
        await world.transport(world.source, world.destination)
        limits = replace(account.limits, per_day_wei=700_000 * 6 * 10**9)
        await world.send(
            ALICE, EvmSchedules.build_owner_call(account.address, "setLimits", limits.as_tuple())
        )
        node = await start_aggregator(world, AGGREGATORS[0], stack)
        await eventually(lambda: len(node.report.streams()) == 8)
        await anvil.request("anvil_setNextBlockBaseFeePerGas", hex(6 * 10**9))
        before = (await world.home.head()).number
        await world.source.disable(bad)
        await anvil.request("evm_setAutomine", False)
        await eventually(lambda: any(due for _, due in scans))

        async def has_sent_or_given_up() -> bool:
            job, due = scans[-1]
            is_rejected = all(renewal.progress.error for renewal in due.values())
            return is_rejected or bool(job._paused_until) or await has_pending(anvil)

        for _ in range(3):
            await eventually(has_sent_or_given_up)
            await until_more(scans, 5)
            await anvil.mine()
        await anvil.request("evm_setAutomine", True)
        statuses = [
            int(receipt["status"], 16)
            for receipt in await receipts_after(world, before)
            if receipt["to"].lower() == str(account.address).lower()
        ]
        assert 1 in statuses
        assert statuses.count(0) <= 1


@pytest.mark.usefixtures("fast_checks")
async def test_a_backup_does_not_race_a_leader_that_renews_one_stream_after_another(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, scans: list[Any]
) -> None:
    # A turn lasts four blocks on the job's clock, and the eight renewals take one block each.
    block_s, skipped_s, clock = TIMEOUT_S, 0.0, asyncio.get_running_loop().time
    monkeypatch.setattr(LeaderRotation, "leader_turn_s", 4 * block_s)
    monkeypatch.setattr(renewal_job.RenewalWork, "now", property(lambda _: clock() + skipped_s))
    async with two_chains(tmp_path) as world, AsyncExitStack() as stack:
        await world.run(ALICE, "schedule renewals --deposit 1")
        account, anvil = await world.renewal_account(ALICE), world.source.anvil
        bad = await world.transport(world.source, world.destination)
        for number in range(8):
            await world.execute(ALICE, ALICE, bytes([number]))
        await world.transport(world.source, world.destination)
        nodes = [await start_aggregator(world, who, stack) for who in AGGREGATORS]
        await eventually(lambda: all(len(node.report.streams()) == 8 for node in nodes))
        before = (await world.home.head()).number
        await world.source.disable(bad)
        await anvil.request("evm_setAutomine", False)

        async def renewal_senders() -> list[str]:
            _disabling, *receipts = await receipts_after(world, before)
            return [receipt["from"] for receipt in receipts]

        while len(senders := await renewal_senders()) < 8:
            await eventually(lambda: all(len(node.report.streams()) == 8 + len(senders) for node in nodes))
            await eventually(lambda: has_pending(anvil))
            skipped_s += block_s
            await until_more(scans, 3 * len(nodes))
            await anvil.mine()
        await eventually(lambda: len(replacements(nodes[0], account)) == 8)
        await anvil.request("evm_setAutomine", True)
        assert (len(senders), len(set(senders))) == (8, 1)


PROJECT = """
from hourglass import Context, Workflow

first, second = Workflow("first"), Workflow("second")
for workflow in (first, second):
    workflow.every("@daily", overlap="start")

    @workflow.continuous(operator_set=1, threshold="66.67%", timeout="1d2m", interval="1s", keep="latest")
    async def price(ctx: Context) -> int:
        return 1
"""


async def test_a_release_pays_the_renewal_deposit_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (project := tmp_path / "project").mkdir()
    (project / "w.py").write_text(PROJECT)
    (project / "hourglass.yaml").write_text("workflows: [w.py:first, w.py:second]")
    monkeypatch.chdir(project)
    async with two_chains(tmp_path) as world:
        world.network["chain"]["releases"] = str(await deploy(world.home, world.account(ALICE), "Releases"))
        # No agent runs, so nothing requests the mirror.
        mirror = world.source.anvil.rpc_url.replace("http", "https")
        publish = f"release publish --force --mirror {mirror} --renewal-deposit 1"
        with pytest.raises(ConfigError, match="needs --deposit"):
            await world.run(ALICE, publish)
        before = await world.home.balance(world.account(ALICE).address)
        for _ in range(2):
            _, notes = await world.run(ALICE, f"{publish} --deposit 5")
            assert "no replacement starts" not in notes
        assert round((before - await world.home.balance(world.account(ALICE).address)) / 10**18, 1) == 11
        assert (await world.renewal_account(ALICE)).balance_wei == 10**18


async def test_a_policy_that_does_not_list_the_account_is_reported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with two_chains(tmp_path) as world:
        alice, bob = world.account(ALICE), world.account(BOB).address
        guard = await deploy(world.home, alice, "Guard", str(bob), str(alice.address))
        ticker = await world.home.latest_workflow(alice.address, "ticker")
        rules = PolicyRules(
            ticker.avs, (ticker.operator_set(0),), PRICE.consensus_threshold, 0, 3_600, 86_400, False
        )
        code = policy_creation_code(PolicyAccounts(guard, bob, alice.address, [alice.address]), rules, TICKER)
        await deploy_if_missing(world.home, TransactionSender(world.home, alice), code)
        policies = {world.home.chain_id: {"Policy": (policy := compute_create2_address(code))}}
        monkeypatch.setattr(finding, "project_policies", lambda chain_id, _: policies.get(chain_id, {}))
        _, notes = await world.run(ALICE, "schedule renewals ticker --deposit 1")
        remedy = f"policy allow-starter {policy} {(await world.renewal_account(ALICE)).address}"
        assert remedy in notes
        assert remedy in json.dumps((await world.run(ALICE, "doctor contracts"))[0])
        await world.run(BOB, remedy)
        assert "allow-starter" not in json.dumps((await world.run(ALICE, "doctor contracts"))[0])


async def test_python_reader_rejects_a_disabled_table(tmp_path: Path) -> None:
    async with two_chains(tmp_path) as world:
        chain, creator, backend = world.home, world.account(ALICE).address, default_backend()
        view = await chain.phase(await world.execute(ALICE, ALICE, b""), 0)
        table = await chain.operator_table(view.operator_set, view.reference_timestamp)
        source = StreamSource(
            chain.chain_id, chain.state_machine, creator, "ticker", 0, b"", view.operator_set
        )
        value = StreamValue((await chain.head()).timestamp, 1, bytes(32))
        proof = StreamProof(1, 1, creator, view.attempt, 1, 0, value, b"")
        about = proof.message_hash(source)
        digest = certificate_digest(view.reference_timestamp, about)
        by = {operator(number): sign(key, digest, backend) for number, key in keys(2).items()}
        proof = replace(proof, certificate=certify(table, about, by, backend).encode())
        reader = streaming.StreamVerifier(chain, await chain.latest_workflow(creator, "ticker"), 0, b"")
        await reader.check(proof)
        await world.source.disable(view.reference_timestamp)
        skip_time(streaming.TABLE_RECHECK_S)
        with pytest.raises(RefusedError, match="is disabled"):
            await reader.check(proof)


@pytest.mark.usefixtures("fast_checks")
async def test_a_watchers_schedule_restarts_it_once_after_its_table_is_disabled(tmp_path: Path) -> None:
    async with two_chains(tmp_path) as world, AsyncExitStack() as stack:
        await world.send(ALICE, RegisterWorkflow(keeper(timeout="1h").compile()))
        (row,), notes = await world.run(ALICE, "schedule create keeper --every 7d --deposit 1")
        assert "no replacement starts" not in notes
        await world.run(ALICE, f"schedule run-now {row['schedule']}")
        node, _ = [await start_aggregator(world, who, stack) for who in AGGREGATORS]
        await eventually(node.report.streams)
        await world.source.disable(await world.source.latest_timestamp(world.home))
        table = await world.transport(world.source, world.destination)
        await eventually(lambda: len(node.source.history.executions) == 2)
        old, new = node.source.history.executions.values()
        assert (old.status.name, new.initiator) == ("CANCELLED", old.initiator)
        assert (await world.home.phase(new.execution_id, 0)).reference_timestamp == table
        again = await world.renewals.prepare_restart(
            new.initiator, new.execution_id, world.account(ALICE).address
        )
        assert again.detail == "NoNewerTable()"
        _, notes = await world.run(ALICE, "schedule create keeper --every 7d --overlap start --deposit 1")
        assert 'has overlap="start"' in notes


async def test_an_earlier_schedule_cannot_restart_a_watcher_and_the_remedy_is_named(tmp_path: Path) -> None:
    async with two_chains(tmp_path) as world:
        code = Build("Schedules", "2766dd98").contract.encode_creation_code(str(world.source.machine))
        await deploy_if_missing(world.home, TransactionSender(world.home, world.account(ALICE)), code)
        world.network["chain"]["schedules"] = str(compute_create2_address(code))
        (row,), _ = await world.run(ALICE, "schedule create ticker --every 7d --deposit 1")
        started, _ = await world.run(ALICE, f"schedule run-now {row['schedule']}")
        rejection = await world.renewals.prepare_restart(
            Address.parse(row["schedule"]),
            bytes.fromhex(started["execution"][2:]),
            world.account(ALICE).address,
        )
        assert f"hourglass workflow cancel {started['execution']}" in rejection.detail
        await world.send(ALICE, RegisterWorkflow(keeper(timeout="1h").compile()))
        _, notes = await world.run(ALICE, "schedule create keeper --every 7d --deposit 1")
        assert "`Schedules` is from an earlier release" in notes
