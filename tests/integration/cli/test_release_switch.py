"""`release publish`, `rollback` and `withdraw` on a chain without nodes: interruptions, labels and insurance."""

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest
import yaml
from support.chain.fee_vaults import PRICES, open_vault, set_schedule
from support.chain.real_safe import RealSafe
from support.chain.shared_chain import SharedChain
from typer.testing import CliRunner

from hourglass.chain.calls import Call, CallContract, CheckPhaseTimeout, ExecuteWorkflow, Receipt
from hourglass.chain.contracts.call_descriptions import describe_call
from hourglass.chain.encoding.calldata import encode_calldata
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.app import app
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.network import load_network
from hourglass.cli.common.sending import open_silent_payer
from hourglass.cli.release.switch_output import switch_exit_code
from hourglass.client import Client
from hourglass.errors import ChainError, ConfigError, RevertedError
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.delivery.contracts.reports import open_reports
from hourglass.extensions.insurance.contract import SECOND_VERSION, EvmCover
from hourglass.extensions.schedules.contracts.client import EvmSchedules, open_schedules
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.operations.cancelling import cancel
from hourglass.operations.payer import Payer
from hourglass.operations.registration import register
from hourglass.operations.releases.building import load_workflows
from hourglass.operations.releases.handover import StreamMover
from hourglass.operations.releases.publishing import publish_project
from hourglass.operations.releases.rollback import roll_back
from hourglass.operations.releases.switching import Switch, SwitchOptions, switch_to
from hourglass.operations.running_executions import is_running, recent_starts, recent_versions
from hourglass.operations.schedules.account import open_schedule_account
from hourglass.operations.starting import start
from hourglass.testing.fakes.bus import MemoryBus, MemoryHub
from hourglass.workflow.identifiers import Address, ChainId, ExecutionId, PhaseIndex
from hourglass.workflow.release import release_of, with_release
from hourglass.workflow.starting_event import (
    PHASE_COMPLETED_TOPIC,
    StartingEvent,
    UpstreamTrust,
    encode_event_payload,
)

pytestmark = pytest.mark.usefixtures("cached_reads")

SOURCE = """
from hourglass import Consumer, Context, Workflow, price_above

shop, ticker, audit = Workflow("shop"), Workflow("ticker"), Workflow("audit", timeout=600)
TERMS = dict(operator_set=1, threshold="66.67%")
ticker.every("@daily", overlap="start")

@shop.immediate(**TERMS, timeout=60, deliver_to=["{consumer}", Consumer("{consumer}", chain_id=31338)])
async def quote(ctx: Context) -> int:
    return {code}

@shop.conditional(
    **TERMS, timeout=60, when=price_above(0), triggered_by="source", stored="hash", deliver_to="{consumer}"
)
async def settle(ctx: Context) -> bytes:
    return b""

@ticker.continuous(**TERMS, timeout="1h", interval="1s", keep="latest")
async def price(ctx: Context) -> int:
    return {code}

@audit.immediate(**TERMS, timeout=60)
async def check(ctx: Context) -> int:
    return {code}
"""
SOURCE_ACCOUNT = Address(b"\x51" * 20)
FORCED = SwitchOptions(force=True, trigger_sources=(SOURCE_ACCOUNT,))
Command = Callable[[], Awaitable[Switch]]


class Interrupted(BaseException):
    """Stands for Ctrl-C."""


@dataclass
class Author:
    payer: Payer
    folder: Path
    anvil: DevelopmentChain

    def publishing(self, code: int, *workflows: str, deposit: str | None = None) -> Command:
        project, config = self.folder / f"release-{code}", self.payer.network.chain
        project.mkdir()
        (project / "hourglass.yaml").write_text(
            yaml.safe_dump({"workflows": [f"w.py:{name}" for name in workflows]})
        )
        (project / "w.py").write_text(SOURCE.format(code=code, consumer=config.releases))
        # No agent runs, so nothing requests the mirror.
        mirrors = [config.rpc_url.replace("http", "https")]
        return partial(publish_project, self.payer, project, FORCED, mirrors=mirrors, deposit=deposit)

    async def run(self, *command: str, is_refused: bool = False) -> str:
        arguments = [*command, "-n", str(self.folder / "network.yaml")]
        finished = await asyncio.to_thread(CliRunner().invoke, app, arguments)
        text = " ".join(f"{finished.output} {finished.exception or ''}".split())
        assert bool(finished.exit_code) == is_refused, text
        return text

    async def state(self) -> dict[str, Any]:
        """Return everything that a switch sets."""
        chain, config, creator = self.payer.chain, self.payer.network.chain, self.payer.address
        deliveries, reports = await open_deliveries(chain, config), await open_reports(chain, config)
        schedules = await open_schedules(chain, config)
        shop, ticker = [await chain.latest_workflow(creator, name) for name in ("shop", "ticker")]
        assert deliveries is not None
        assert reports is not None
        assert schedules is not None
        assert shop is not None
        assert ticker is not None
        streams = StreamMover(self.payer, ticker)._running_streams()
        return {
            "versions": [(each.version, release_of(each.definition)) for each in (shop, ticker)],
            "consumers": [await deliveries.get_consumer(shop.workflow_id, PhaseIndex(n)) for n in (0, 1)],
            "remote": await reports.get_consumer(shop.workflow_id, PhaseIndex(0), ChainId(31338)),
            "hash only": await chain.hash_only_phases(shop.workflow_id),
            "sources": shop.authorized_triggers,
            "schedules": [
                await deliveries.is_sponsored_starter(creator, each.schedule)
                for each in await schedules.list_timed_overviews()
            ],
            "streams": [(each.starter, each.version.version) async for each in streams],
        }


@asynccontextmanager
async def author_on(fixed_hour_chain: SharedChain, folder: Path) -> AsyncIterator[Author]:
    async with fixed_hour_chain.as_deployed() as (chain, deployed):
        (folder / "owner.key").write_text(deployed.admin.secret.hex())
        (folder / "owner.key").chmod(0o600)
        file, source = folder / "network.yaml", deployed.settings(chain.rpc_url, chain.chain_id)
        settings: dict[str, Any] = {"chain": source, "key": {"file": str(folder / "owner.key")}}
        file.write_text(json.dumps(settings))
        async with open_silent_payer(load_network(file)) as payer:
            code = load_contract("Reports").encode_creation_code(
                str(deployed.state_machine), str(deployed.deliveries)
            )
            source["reports"] = str((await payer.deploy("Reports", code))[0])
        # These commands need the two settings, but connect to neither.
        other = {"rpc_url": chain.rpc_url, "chain_id": 31338, "deliveries": source["deliveries"]}
        settings |= {"chains": [other], "aggregators": [chain.rpc_url]}
        file.write_text(json.dumps(settings))
        async with open_silent_payer(load_network(file)) as payer:
            yield Author(payer, folder, chain)


@pytest.fixture(autouse=True)
def here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    # These tests publish dozens of times, and test_release_build.py covers the trial load.
    monkeypatch.setattr("hourglass.operations.releases.checking.load_bundle", AsyncMock(return_value=None))


async def test_publish_and_rollback_resume_after_every_transaction(
    fixed_hour_chain: SharedChain, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each command is stopped after each transaction, and must send and set what an uninterrupted one does."""
    send, sent, is_interrupting = TransactionSender.send, list[str](), False

    async def send_and_stop(sender: Any, call: Call, *arguments: Any) -> Receipt:
        receipt = await send(sender, call, *arguments)
        sent.append(describe_call(call, sender.chain)[0])
        if is_interrupting:
            raise Interrupted
        return receipt

    async def all_are_live(_: StreamMover, payloads: set[bytes], timeout_s: float) -> set[bytes]:
        return payloads

    monkeypatch.setattr(TransactionSender, "send", send_and_stop)
    monkeypatch.setattr(StreamMover, "live_payloads", all_are_live)

    async def finish(command: Command, interrupt: bool) -> Switch:
        nonlocal is_interrupting
        is_interrupting = interrupt
        for _ in range(20):
            with suppress(Interrupted):
                switch, is_interrupting = await command(), False
                return switch
        raise AssertionError(f"The command makes no progress: {sent}")

    outcomes = []
    for interrupt in (False, True):
        (folder := tmp_path / str(interrupt)).mkdir()
        async with author_on(fixed_hour_chain, folder) as author:
            payer = author.payer
            sent.clear()
            first = await finish(author.publishing(1, "shop", "ticker", deposit="1"), interrupt)
            states = [await author.state()]
            ticker = await payer.chain.latest_workflow(payer.address, "ticker")
            assert ticker is not None
            await start(payer.chain, payer.sender, ticker, b"own")
            await payer.send(EvmSchedules.build_owner_call(first.schedules[0].address, "startNow"))
            rollback = partial(roll_back, payer, None, None, SwitchOptions(force=True))
            for command in (author.publishing(2, "shop", "ticker", deposit="1"), rollback):
                await finish(command, interrupt)
                states.append(await author.state())
            outcomes.append((states, sent.copy()))
    assert outcomes[1] == outcomes[0]
    published, _, restored = states
    assert all([*published["consumers"], published["remote"]])
    assert published["hash only"] == {0, 1}
    assert (published["sources"], published["schedules"]) == ((SOURCE_ACCOUNT,), [True])
    assert restored == published | {
        "versions": [(3, first.digest)] * 2,
        "streams": [("creator", 3), ("timed schedule", 3)],
    }


async def test_a_new_first_workflow_keeps_the_project_label(
    fixed_hour_chain: SharedChain, tmp_path: Path
) -> None:
    async with author_on(fixed_hour_chain, tmp_path) as author:
        first = await author.publishing(1, "shop")()
        assert (await author.publishing(2, "audit", "shop")()).project == "shop"
        assert (await roll_back(author.payer, None, None, FORCED)).digest == first.digest


async def test_commands_keep_insurance_away_from_a_withdrawn_release(
    fixed_hour_chain: SharedChain, tmp_path: Path
) -> None:
    async with author_on(fixed_hour_chain, tmp_path) as author:
        first = await author.publishing(1, "audit")()
        offer = "cover", "offer", f"0x{first.registrations['audit'].workflow_id.hex()}", "5", "--premium", "2"
        await author.run("deploy", "execution-cover")
        await author.run(*offer)
        await author.publishing(2, "audit")()
        withdraw = "release", "withdraw", first.digest.hex(), "--yes"
        assert "insures a version of this release" in await author.run(*withdraw, is_refused=True)
        assert "withdrawn" not in await author.run("cover", "list")
        await author.run(*withdraw, "--force")
        assert "Offer 0 insures a withdrawn release" in await author.run("cover", "list")
        for command in (offer, ("cover", "renew", "0")):
            assert "is withdrawn" in await author.run(*command, is_refused=True)


@pytest.fixture
def live_streams(monkeypatch: pytest.MonkeyPatch) -> None:
    async def all_are_live(_: StreamMover, payloads: set[bytes], timeout_s: float) -> set[bytes]:
        return payloads

    monkeypatch.setattr(StreamMover, "live_payloads", all_are_live)


async def test_rollback_names_the_release_that_a_republished_source_replaced(
    fixed_hour_chain: SharedChain, tmp_path: Path
) -> None:
    async with author_on(fixed_hour_chain, tmp_path) as author:
        one, two = author.publishing(1, "audit"), author.publishing(2, "audit")
        await one()
        second = await two()
        await one()
        prefix = f"0x{second.digest.hex()[:12]}"
        assert f"hourglass release rollback {prefix}" in await author.run("release", "rollback", "--force")
        assert (await roll_back(author.payer, prefix, None, FORCED)).registrations["audit"].version == 4


@pytest.mark.usefixtures("live_streams")
async def test_an_empty_schedule_does_not_block_the_handover_of_other_streams(
    fixed_hour_chain: SharedChain, tmp_path: Path
) -> None:
    async with author_on(fixed_hour_chain, tmp_path) as author:
        payer = author.payer
        await open_vault(payer.chain, payer.sender.account)
        first = await author.publishing(1, "ticker", deposit="1")()
        await author.publishing(2, "ticker")()
        schedule = first.schedules[0].address
        faulty = await payer.chain.latest_workflow(payer.address, "ticker")
        assert faulty is not None
        await payer.send(EvmSchedules.build_owner_call(schedule, "startNow"))
        own = await start(payer.chain, payer.sender, faulty, b"own")
        await payer.send(EvmSchedules.build_owner_call(schedule, "withdraw", 2**256 - 1))
        switch = await roll_back(payer, None, None, FORCED)
        assert [step.state for step in switch.handovers] == ["failed", "replaced"]
        assert "DepositTooSmall" in switch.handovers[0].detail
        assert switch_exit_code(switch, FORCED) is Exit.FAILED
        assert not await is_running(payer.chain, own)


@pytest.mark.usefixtures("live_streams")
@pytest.mark.parametrize("overlap", ["skip", "wait"])
async def test_a_handover_does_not_make_a_schedule_skip_its_next_occurrence(
    fixed_hour_chain: SharedChain, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, overlap: str
) -> None:
    hourly = SOURCE.replace('"@daily", overlap="start"', f'"1h", overlap="{overlap}"').replace(
        'timeout="1h"', 'timeout="59m"'
    )
    monkeypatch.setitem(globals(), "SOURCE", hourly)
    async with author_on(fixed_hour_chain, tmp_path) as author:
        payer, chain, timed = author.payer, author.payer.chain, load_contract("TimedSchedule")
        schedule = (await author.publishing(1, "ticker", deposit="1")()).schedules[0].address

        async def move_to(timestamp: int) -> None:
            await chain.rpc.request("evm_setNextBlockTimestamp", hex(timestamp))
            await chain.rpc.request("evm_mine")

        ((first,),) = await chain.view(timed, schedule, "upcoming", 1)
        await move_to(first)
        await payer.send(CallContract(schedule, timed.encode_call("start")))
        await move_to(first + 300)
        assert [step.state for step in (await author.publishing(2, "ticker")()).handovers] == ["replaced"]
        await move_to(first + 3_600)
        assert (await payer.send(CallContract(schedule, timed.encode_call("start")))).events, (
            "no execution started"
        )


@pytest.mark.usefixtures("live_streams")
async def test_a_switch_that_opens_a_gap_is_rejected_before_anything_is_sent(
    fixed_hour_chain: SharedChain,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    long, short = (SOURCE.replace('"1h"', f'"{hours}h2m"').replace("@daily", f"{hours}h") for hours in (6, 1))
    async with author_on(fixed_hour_chain, tmp_path) as author:
        payer = author.payer
        monkeypatch.setitem(globals(), "SOURCE", long)
        await author.publishing(1, "ticker")()
        # A schedule that was made by hand is not replaced.
        create = "schedule", "create", "ticker", "--every", "6h", "--overlap", "start", "--deposit", "1"
        await author.run(*create)
        (schedule,) = await (await open_schedule_account(payer)).schedules.list_timed_overviews()
        await author.run("schedule", "run-now", str(schedule.schedule))
        monkeypatch.setitem(globals(), "SOURCE", short)
        forced, nonce = author.publishing(2, "ticker"), await payer.chain.next_nonce(payer.address)
        unforced = partial(publish_project, payer, tmp_path / "release-2", SwitchOptions())
        with pytest.raises(ConfigError, match="will have gaps"):
            await unforced()
        # With the new schedule, the command passes the check and stops only because this network has no bus.
        with pytest.raises(ConfigError, match="no `bus` setting"):
            await unforced(deposit="1")
        assert await payer.chain.next_nonce(payer.address) == nonce
        capsys.readouterr()
        second = await forced()
        assert "will have gaps" in " ".join(capsys.readouterr().err.split())
        await roll_back(payer, None, None, FORCED)
        with pytest.raises(ConfigError, match="will have gaps"):
            await roll_back(payer, second.digest.hex(), None, SwitchOptions())


async def test_publish_ends_an_edited_schedule_and_rollback_names_those_that_may_not_match(
    fixed_hour_chain: SharedChain,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    async with author_on(fixed_hour_chain, tmp_path) as author:
        source = SOURCE + 'audit.every("2h")\n'
        monkeypatch.setitem(globals(), "SOURCE", source + 'audit.every("1h")')
        kept, dropped = (await author.publishing(1, "audit", deposit="1")()).schedules
        monkeypatch.setitem(globals(), "SOURCE", source + 'audit.every("10m", payload=b"v2")')
        capsys.readouterr()
        _, added = (await author.publishing(2, "audit", deposit="1")()).schedules
        said = " ".join(capsys.readouterr().err.split())
        assert f"End the schedule {dropped.address}" in said
        assert f"End the schedule {kept.address}" not in said
        assert f"pause {added.address}" in await author.run("release", "rollback", "--force")


@pytest.mark.usefixtures("live_streams")
async def test_max_fee_limits_a_stream_that_its_schedule_restarts(
    fixed_hour_chain: SharedChain, tmp_path: Path
) -> None:
    async with author_on(fixed_hour_chain, tmp_path) as author:
        payer = author.payer
        await open_vault(payer.chain, payer.sender.account)  # 0.003 ether to register, 0.01 to execute
        schedule = (await author.publishing(1, "ticker", deposit="1")()).schedules[0].address
        await author.publishing(2, "ticker")()
        await payer.send(EvmSchedules.build_owner_call(schedule, "startNow"))
        before = await payer.chain.balance(schedule)
        (step,) = (await roll_back(payer, None, None, replace(FORCED, max_fee="0.005"))).handovers
        assert (step.state, await payer.chain.balance(schedule)) == ("failed", before)
        assert "exceeds the limit" in step.detail


async def test_withdraw_sees_offers_in_an_earlier_insurance_contract(
    fixed_hour_chain: SharedChain, tmp_path: Path
) -> None:
    async with author_on(fixed_hour_chain, tmp_path) as author:
        payer, abi = author.payer, SECOND_VERSION.contract
        first = await author.publishing(1, "audit")()
        address, *_ = await payer.deploy(
            "ExecutionCover", abi.encode_creation_code(str(payer.chain.state_machine))
        )
        offer = abi.encode_call("offer", first.registrations["audit"].workflow_id, 10**18, 200)
        await payer.send(CallContract(address, offer, value_wei=10**18))
        await author.publishing(2, "audit")()
        said = await author.run("release", "withdraw", first.digest.hex(), "--yes", is_refused=True)
        assert "insures a version of this release" in said


async def test_rollback_names_the_trigger_sources_that_it_does_not_restore(
    fixed_hour_chain: SharedChain, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with author_on(fixed_hour_chain, tmp_path) as author:
        await author.publishing(1, "shop")()
        monkeypatch.setitem(globals(), "FORCED", replace(FORCED, trigger_sources=()))
        await author.publishing(2, "shop")()
        assert f"does not restore: {SOURCE_ACCOUNT}" in await author.run("release", "rollback", "--force")


async def test_commands_keep_insurance_away_from_streams_and_events(
    fixed_hour_chain: SharedChain, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(globals(), "SOURCE", SOURCE.replace('("ticker")', '("ticker", timeout=4000)'))
    async with author_on(fixed_hour_chain, tmp_path) as author:
        workflow_id = (await author.publishing(1, "ticker")()).registrations["ticker"].workflow_id
        await author.run("deploy", "execution-cover")
        # Only earlier versions of the contract accept such an offer.
        code = SECOND_VERSION.contract.encode_creation_code(author.payer.chain.state_machine)
        address, _ = await author.payer.deploy("ExecutionCover", code)
        cover, earlier = await EvmCover.find(author.payer.chain, address), ("--contract", str(address))
        await author.payer.send(cover.build_call("offerFor", workflow_id, bytes(32), 1, 200, value_wei=10))
        for command in (("offer", f"0x{workflow_id.hex()}", "5", "--premium", "2"), ("renew", "0", *earlier)):
            assert "has a stream" in await author.run("cover", *command, is_refused=True)
        event = encode_event_payload(StartingEvent(SOURCE_ACCOUNT, bytes(32), 0, (), b""))
        offer = "cover", "offer", "audit", "5", "--premium", "2", "--input", f"0x{event.hex()}"
        assert "refers to an event" in await author.run(*offer, is_refused=True)
        assert "Offer 0 insures a stream" in await author.run("cover", "list", *earlier)
        await author.run("cover", "withdraw")
        assert "insures a stream" not in await author.run("cover", "list", *earlier)


async def test_rollback_from_local_files_returns_to_the_last_release(
    fixed_hour_chain: SharedChain, tmp_path: Path
) -> None:
    async with author_on(fixed_hour_chain, tmp_path) as author:
        payer = author.payer
        await author.publishing(1, "audit")()
        last = await author.publishing(2, "audit")()
        (local,) = load_workflows(tmp_path / "release-2")
        await register(payer, local.compile(), drop_release=True)
        for _ in range(2):
            assert (await roll_back(payer, None, None, FORCED)).digest == last.digest


# ── Waiting executions ────────────────────────────────────────────────────────────────────────────────────

WATCHING = """
from hourglass import Context, Workflow, price_above

guard = Workflow("guard")
TERMS = dict(operator_set=1, threshold="66.67%")
guard.every("1m", overlap="wait")

async def missing(ctx: Context) -> int:
    return {code}

@guard.conditional(**TERMS, timeout="1h", watch=missing, when=price_above(9), skip_if_unmet=True)
async def alarm(ctx: Context) -> bool:
    return True

@guard.immediate(**TERMS, timeout="1d", after=[alarm])
async def act(ctx: Context) -> bool:
    return True
"""
UNTIL = """
from hourglass import Context, Workflow, found

guard = Workflow("guard")
TERMS = dict(operator_set=1, threshold="66.67%")
guard.every("1m", overlap="wait")

@guard.continuous(**TERMS, timeout="1h", interval="12s", keep="latest", until=True)
async def alarm(ctx: Context) -> bool:
    return {code} > 9

@guard.conditional(**TERMS, timeout="1d", after=[alarm], when=found(alarm))
async def act(ctx: Context) -> bool:
    return True
"""


@pytest.fixture
def watching(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(globals(), "SOURCE", WATCHING)


async def running_guards(payer: Payer, creator: Address | None = None) -> list[tuple[Address, bytes, int]]:
    """Return the initiator, payload and version of each running execution, oldest first."""
    latest = await payer.chain.latest_workflow(creator or payer.address, "guard")
    assert latest is not None
    versions = await recent_versions(payer.chain, latest)
    numbers = {version.workflow_id: version.version for version in versions}
    return [
        (started.initiator, started.payload, numbers[started.workflow_id])
        async for _, started in recent_starts(payer.chain, versions, payer.progress)
        if await is_running(payer.chain, started.execution_id)
    ]


async def start_guard(payer: Payer, payload: bytes, creator: Address | None = None) -> ExecutionId:
    latest = await payer.chain.latest_workflow(creator or payer.address, "guard")
    assert latest is not None
    return await start(payer.chain, payer.sender, latest, payload)


async def run_now(payer: Payer, schedule: Address) -> ExecutionId:
    receipt = await payer.send(EvmSchedules.build_owner_call(schedule, "startNow"))
    return ExecutionId(receipt.events[0].event.execution_id)  # type: ignore[union-attr]


async def advance(payer: Payer, seconds: int) -> None:
    await payer.chain.rpc.request("evm_increaseTime", seconds)
    await payer.chain.rpc.request("evm_mine")


async def end_the_wait(payer: Payer, execution: ExecutionId) -> None:
    """Move an execution on to its acting phase. No operator runs, so a timeout stands for the alarm."""
    await advance(payer, 3_601)
    await payer.send(CheckPhaseTimeout(execution, PhaseIndex(0)))
    assert await is_running(payer.chain, execution)


@pytest.mark.usefixtures("watching")
async def test_waiting_executions_restart_once_however_often_the_switch_is_interrupted(
    fixed_hour_chain: SharedChain, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    send = TransactionSender.send
    async with author_on(fixed_hour_chain, tmp_path) as author:
        payer = author.payer
        await open_vault(payer.chain, payer.sender.account)
        schedule = (await author.publishing(1, "guard", deposit="1")()).schedules[0].address
        await author.publishing(2, "guard")()
        await run_now(payer, schedule)
        for payload in (b"twice", b"twice"):
            await start_guard(payer, payload)
        # The creator ended this execution before the switch, so it must stay cancelled.
        await author.run("workflow", "cancel", f"0x{(await start_guard(payer, b'ended')).hex()}")

        async def send_and_stop(sender: Any, call: Call, *arguments: Any) -> Receipt:
            await send(sender, call, *arguments)
            assert len(await running_guards(payer)) <= 3, "an execution overlaps with its replacement"
            raise Interrupted

        await advance(payer, 120)  # An occurrence is due, and waits for the running execution.
        monkeypatch.setattr(TransactionSender, "send", send_and_stop)
        for _ in range(12):
            with suppress(Interrupted):
                assert not (await roll_back(payer, None, None, FORCED)).restarts
                break
        expected = [(schedule, b"", 3), *[(payer.address, b"twice", 3)] * 2]
        assert await running_guards(payer) == expected


@pytest.mark.usefixtures("watching")
async def test_a_switch_announces_its_restarts_and_keeps_acting_executions_and_third_parties(
    fixed_hour_chain: SharedChain, tmp_path: Path
) -> None:
    async with author_on(fixed_hour_chain, tmp_path) as author:
        payer = author.payer
        await author.publishing(1, "guard")()
        await author.publishing(2, "guard")()
        acting = await start_guard(payer, b"acting")
        await end_the_wait(payer, acting)
        waiting, other = await start_guard(payer, b"waiting"), author.anvil.accounts[3]
        sender = payer.sender.for_network(payer.chain, payer.network, other, payer.progress)
        theirs = await start_guard(replace(payer, sender=sender), b"theirs", payer.address)
        said = await author.run("release", "rollback", "--force")
        assert said.index(f"Cancel and restart 0x{waiting.hex()}") < said.index("register the workflow")
        for kept in (acting, theirs):
            assert f"0x{kept.hex()} continues on its own version" in said
        assert await running_guards(payer) == [
            (payer.address, b"acting", 2),
            (other.address, b"theirs", 2),
            (payer.address, b"waiting", 3),
        ]


@pytest.mark.parametrize(("interval", "state", "running"), [("1m", "cancelled", 0), ("1d", "restarted", 1)])
async def test_a_restart_does_not_race_an_imminent_occurrence(
    fixed_hour_chain: SharedChain,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    interval: str,
    state: str,
    running: int,
) -> None:
    monkeypatch.setitem(globals(), "SOURCE", WATCHING.replace('"1m"', f'"{interval}"'))
    async with author_on(fixed_hour_chain, tmp_path) as author:
        payer, timed = author.payer, load_contract("TimedSchedule")
        schedule = (await author.publishing(1, "guard", deposit="1")()).schedules[0].address
        ((first,),) = await payer.chain.view(timed, schedule, "upcoming", 1)
        await payer.chain.rpc.request("evm_setNextBlockTimestamp", hex(first))
        await payer.chain.rpc.request("evm_mine")
        await payer.send(CallContract(schedule, timed.encode_call("start")))
        # The chain's clock stands still, so that the next occurrence does not fall due on a slow machine.
        await payer.chain.rpc.request("anvil_setBlockTimestampInterval", 1)
        try:
            (step,) = (await author.publishing(2, "guard")()).restarts
        finally:
            await payer.chain.rpc.request("anvil_removeBlockTimestampInterval")
        assert (step.state, await running_guards(payer)) == (state, [(schedule, b"", 2)] * running)


@pytest.mark.parametrize("source", [WATCHING, UNTIL], ids=["watch", "until"])
async def test_a_waiting_execution_restarts_unless_its_replacement_cannot_start(
    fixed_hour_chain: SharedChain, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, source: str
) -> None:
    monkeypatch.setitem(globals(), "SOURCE", source)
    async with author_on(fixed_hour_chain, tmp_path) as author:
        payer = author.payer
        await open_vault(payer.chain, payer.sender.account)
        schedule = (await author.publishing(1, "guard", deposit="1")()).schedules[0].address
        await run_now(payer, schedule)
        await start_guard(payer, b"own")
        await payer.send(EvmSchedules.build_owner_call(schedule, "withdraw", 2**256 - 1))
        switch = await author.publishing(2, "guard")()
        assert [step.state for step in switch.restarts] == ["failed", "restarted"]
        assert not switch.handovers
        assert switch_exit_code(switch, FORCED) is Exit.FAILED
        assert await running_guards(payer) == [(schedule, b"", 1), (payer.address, b"own", 2)]


@pytest.mark.usefixtures("watching")
async def test_an_execution_keeps_watching_if_its_creator_lacks_the_tokens_for_a_replacement(
    fixed_hour_chain: SharedChain, tmp_path: Path
) -> None:
    async with author_on(fixed_hour_chain, tmp_path) as author:
        payer, token = author.payer, Address(b"\x70" * 20)
        vault = await open_vault(payer.chain, payer.sender.account)
        await author.publishing(1, "guard")()
        await author.publishing(2, "guard")()
        await start_guard(payer, b"own")
        await author.anvil.request("anvil_setCode", str(token), "0x60206000f3")  # Every call returns zero.
        await set_schedule(vault, payer.sender.account, replace(PRICES, token=token, workflow_fee=0))
        assert [step.state for step in (await roll_back(payer, None, None, FORCED)).restarts] == ["failed"]
        assert await running_guards(payer) == [(payer.address, b"own", 2)]


@pytest.mark.usefixtures("watching")
async def test_an_execution_for_a_guarded_result_is_kept_because_operators_would_reject_a_late_start(
    fixed_hour_chain: SharedChain, tmp_path: Path
) -> None:
    async with author_on(fixed_hour_chain, tmp_path) as author:
        payer = author.payer
        topics = PHASE_COMPLETED_TOPIC, *[bytes(32)] * 5, *UpstreamTrust(SOURCE_ACCOUNT, None).topics
        payload = encode_event_payload(StartingEvent(payer.chain.state_machine, bytes(32), 0, topics, b""))
        await author.publishing(1, "guard")()
        await start_guard(payer, payload)
        assert [step.state for step in (await author.publishing(2, "guard")()).restarts] == ["kept"]
        assert await running_guards(payer) == [(payer.address, payload, 1)]


@pytest.mark.usefixtures("watching")
async def test_an_execution_that_ends_by_itself_does_not_stop_the_cancellation_of_the_others(
    fixed_hour_chain: SharedChain, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with author_on(fixed_hour_chain, tmp_path) as author:
        payer = author.payer
        schedule = (await author.publishing(1, "guard", deposit="1")()).schedules[0].address
        first, second = await run_now(payer, schedule), await run_now(payer, schedule)

        async def end_after_the_read(chain: Any, execution: ExecutionId) -> bool:
            was_running = await is_running(chain, execution)
            if was_running and execution == first:
                await cancel(chain, payer.sender, first)
            return was_running

        monkeypatch.setattr("hourglass.operations.cancelling.is_running", end_after_the_read)
        assert await (await open_schedule_account(payer)).cancel_executions(schedule) == [second]


@pytest.mark.usefixtures("watching")
async def test_execution_that_advances_just_before_its_cancellation_is_not_restarted(
    fixed_hour_chain: SharedChain, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with author_on(fixed_hour_chain, tmp_path) as author:
        payer = author.payer
        await author.publishing(1, "guard")()
        execution = await start_guard(payer, b"")

        async def cancel_late(*arguments: Any) -> Receipt:
            await end_the_wait(payer, execution)
            return await cancel(*arguments)

        monkeypatch.setattr("hourglass.operations.releases.restarts.cancel", cancel_late)
        assert [step.state for step in (await author.publishing(2, "guard")()).restarts] == ["failed"]
        assert not (await roll_back(payer, None, None, FORCED)).restarts
        assert await running_guards(payer) == []


@pytest.mark.usefixtures("live_streams")
@pytest.mark.parametrize("parts", [2, 1], ids=["both parts executed", "last part rejected"])
async def test_one_signing_round_replaces_and_cancels_the_old_streams_of_all_workflows(
    fixed_hour_chain: SharedChain, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, parts: int
) -> None:
    second_stream = """
index = Workflow("index")

@index.continuous(**TERMS, timeout="1h", interval="1s", keep="latest")
async def level(ctx: Context) -> int:
    return {code}
"""
    monkeypatch.setitem(globals(), "SOURCE", SOURCE.replace("ticker.every", "# ") + second_stream)
    async with author_on(fixed_hour_chain, tmp_path) as author:
        payer, safe = author.payer, await RealSafe.deploy(author.anvil)
        machine, names = payer.chain.machine, ("ticker", "index")
        allow = machine.encode_call("authorizeWorkflowCreator", str(safe.address), True)
        await payer.send(CallContract(payer.chain.state_machine, allow))
        mirrors = [payer.network.chain.rpc_url.replace("http", "https")]
        async with Client.from_network(tmp_path / "network.yaml") as client:

            async def publish(code: int) -> list[list[str]]:
                async with client.as_safe(safe.address, tmp_path) as batches:
                    await client.publish(tmp_path / f"release-{code}", force=True, mirrors=mirrors)
                for batch in batches[:parts]:
                    await safe.execute_file(batch.file)
                return [[call.function for call in batch.calls] for batch in batches]

            for code in (1, 2):
                author.publishing(code, *names)
            await publish(1)
            for name in names:
                latest = await payer.chain.latest_workflow(safe.address, name)
                assert latest is not None
                data = encode_calldata(machine, ExecuteWorkflow(latest.workflow_id, b""))
                await safe.execute([(payer.chain.state_machine, 0, data)])
            switch, cancellations = await publish(2)
            assert switch[-2:] == ["executeWorkflow"] * 2
            assert cancellations == ["cancelExecution"] * 2
            assert await publish(2) == ([] if parts == 2 else [cancellations])


@pytest.mark.usefixtures("watching")
async def test_a_safes_batch_restarts_an_execution_only_while_it_still_waits(
    fixed_hour_chain: SharedChain, tmp_path: Path
) -> None:
    async with author_on(fixed_hour_chain, tmp_path) as author:
        payer, safe = author.payer, await RealSafe.deploy(author.anvil)
        allow = payer.chain.machine.encode_call("authorizeWorkflowCreator", str(safe.address), True)
        await payer.send(CallContract(payer.chain.state_machine, allow))
        mirrors = [payer.network.chain.rpc_url.replace("http", "https")]
        async with Client.from_network(tmp_path / "network.yaml") as client:

            async def propose(code: int) -> Any:
                async with client.as_safe(safe.address, tmp_path) as batches:
                    rollout = await client.publish(
                        tmp_path / f"release-{code}", force=True, mirrors=mirrors, deposit="1"
                    )
                return batches[0], rollout

            for code in (1, 2):
                author.publishing(code, "guard")
            batch, rollout = await propose(1)
            await safe.execute_file(batch.file)
            schedule = Address.parse(rollout.schedules[0])
            await safe.execute([(schedule, 0, EvmSchedules.build_owner_call(schedule, "startNow").data)])
            (old,) = await payer.chain.view(load_contract("TimedSchedule"), schedule, "lastExecution")
            batch, rollout = await propose(2)
            assert "cancel" not in [call.function for call in batch.calls]
            assert rollout.remaining
            await safe.execute_file(batch.file)
            batch, _ = await propose(2)
            assert [call.function for call in batch.calls] == ["requireActivePhase", "cancel", "startNow"]

            planned = await payer.chain.rpc.request("evm_snapshot")
            await end_the_wait(payer, ExecutionId(old))
            with pytest.raises(ChainError):
                await safe.execute_file(batch.file)
            assert await running_guards(payer, safe.address) == [(schedule, b"", 1)]

            await author.anvil.request("evm_revert", planned)
            # A third party runs the guard first, which must not block the batch.
            async with open_silent_payer(payer.network) as after_revert:
                await after_revert.send(CallContract(batch.calls[0].to, batch.calls[0].data))
                await safe.execute_file(batch.file)
                assert await running_guards(after_revert, safe.address) == [(schedule, b"", 2)]


@pytest.mark.usefixtures("watching")
async def test_only_its_owner_cancels_what_a_schedule_started(
    fixed_hour_chain: SharedChain, tmp_path: Path
) -> None:
    async with author_on(fixed_hour_chain, tmp_path) as author:
        payer, config = author.payer, author.payer.network.chain
        schedule = (await author.publishing(1, "guard", deposit="1")()).schedules[0].address
        (workflow,) = load_workflows(tmp_path / "release-1")
        first, second = await run_now(payer, schedule), await run_now(payer, schedule)
        async with Client(config.rpc_url, str(payer.chain.state_machine), author.anvil.accounts[3]) as other:
            with pytest.raises(RevertedError, match="NotTheOwner"):
                await other.execution(workflow, first).cancel()
        async with Client.from_network(tmp_path / "network.yaml") as client:
            await client.execution(workflow, first).cancel()
        await author.run("workflow", "cancel", f"0x{second.hex()}")
        assert await running_guards(payer) == []
        await start_guard(payer, b"own")
        for command in ("pause", "delete"):
            await run_now(payer, schedule)
            await run_now(payer, schedule)
            await author.run("schedule", command, str(schedule), "--cancel")
            assert await running_guards(payer) == [(payer.address, b"own", 1)]


@pytest.mark.usefixtures("watching")
async def test_a_forced_switch_without_a_ready_quorum_leaves_the_old_version_watching(
    fixed_hour_chain: SharedChain, tmp_path: Path
) -> None:
    async with author_on(fixed_hour_chain, tmp_path) as author:
        payer = author.payer
        await author.publishing(1, "guard")()
        await start_guard(payer, b"")
        author.publishing(2, "guard")
        definitions = [
            with_release(each.compile(), bytes(32)) for each in load_workflows(tmp_path / "release-2")
        ]
        switch = Switch("guard", bytes(32))
        await switch_to(payer, MemoryBus(MemoryHub()), switch, definitions, FORCED)
        assert [step.state for step in switch.restarts] == ["kept"]
        assert await running_guards(payer) == [(payer.address, b"", 1)]
