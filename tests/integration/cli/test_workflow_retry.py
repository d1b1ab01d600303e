"""`hourglass workflow retry` on the real contracts starts what operators accept, or explains why not."""

import asyncio
import json
from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest
import yaml
from support.chain.backends import open_anvil_chain
from support.chain.real_safe import RealSafe
from support.chain.released_schedules import FIRST, deploy_schedules_build
from support.chain.retries import (
    AUDIT,
    CONSUMER,
    EMITTER,
    LIMITS,
    OPENED,
    PAY,
    PAYOUT,
    RAIN,
    RAINFALL,
    TIMEOUT_S,
    Insurer,
    cover,
)
from support.chain.safe_commands import SafeUser
from support.chain.shared_chain import SharedChain, evm
from typer.testing import CliRunner, Result

from agent.reading.report_reader import ReportReader
from hourglass.certificate.slots import report_slot
from hourglass.chain.calls import CallContract, CheckPhaseTimeout
from hourglass.chain.contracts.create2 import compute_create2_address, deploy_if_missing
from hourglass.chain.contracts.initiators import EvmInitiators
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.transactions.account import Account
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.app import app
from hourglass.extensions.delivery.contracts.client import EvmDeliveries
from hourglass.extensions.schedules.contracts.calls import build_create_call, build_create_for_events_call
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import THIRD_PARTY
from hourglass.workflow.conditions.trigger_conditions import ChainEvent
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, ExecutionId
from hourglass.workflow.release import with_release
from hourglass.workflow.schedules.terms import build_schedule
from hourglass.workflow.starting_event import (
    MAX_EVENT_AGE_S,
    MAX_OWED_AGE_S,
    PHASE_COMPLETED_TOPIC,
    StartingEvent,
    encode_event_payload,
)
from messages.types import ReportRequest


@dataclass
class Author:
    insurer: Insurer
    anvil: DevelopmentChain
    settings: dict[str, Any]
    folder: Path

    async def run(self, *words: str, account: Account | None = None) -> Result:
        network, key = self.folder / "network.yaml", self.folder / "account.key"
        key.touch(mode=0o600)
        key.write_text((account or self.insurer.world.admin).secret.hex())
        network.write_text(yaml.safe_dump({"chain": self.settings, "key": {"file": str(key)}}))
        return await asyncio.to_thread(CliRunner().invoke, app, [*words, "-n", str(network), "-o", "json"])

    async def retry(self, execution: ExecutionId, digits: int | None = None) -> ExecutionId:
        ran = await self.run("workflow", "retry", f"0x{execution.hex()}"[:digits], "--no-wait")
        assert ran.exit_code == 0, ran.output
        return ExecutionId(bytes.fromhex(json.loads(ran.stdout)["execution"][2:]))

    async def refusal(self, execution: ExecutionId, account: Account | None = None) -> str:
        """Return the error of a retry that sends nothing."""
        before = await self.insurer.world.chain.head()
        ran = await self.run("workflow", "retry", f"0x{execution.hex()}", account=account)
        assert (ran.exception.reason, await self.insurer.world.chain.head()) == (Reason.RETRY_REFUSED, before)
        return str(ran.exception)


@pytest.fixture
async def author(shared_chain: SharedChain, tmp_path: Path) -> AsyncIterator[Author]:
    async with shared_chain.as_deployed() as (anvil, deployed), open_anvil_chain(anvil, deployed) as world:
        chain = evm(world)
        schedules = EvmSchedules(chain, deployed.schedules)
        accounts = EvmInitiators(chain, EvmDeliveries(chain, deployed.deliveries), schedules)
        # log1(calldata, OPENED)
        await anvil.request("anvil_setCode", str(EMITTER), f"0x365f5f377f{OPENED.hex()}365fa1")

        async def log(_topics: object, data: bytes) -> Address:
            await world.send(CallContract(EMITTER, data))
            return EMITTER

        insurer = Insurer(replace(world, log=log), schedules, deployed.deliveries, accounts)
        await insurer.register(cover(), PAY)
        await insurer.create_schedule()
        yield Author(insurer, anvil, deployed.settings(anvil.rpc_url, anvil.chain_id), tmp_path)


async def test_an_old_event_runs_again_with_the_latest_version_until_a_phase_has_acted(
    author: Author,
) -> None:
    insurer = author.insurer
    await insurer.register(with_release(cover(), b"1" * 32), PAY)
    event = await insurer.emit(bytes(9_000))
    first = await insurer.fail(await insurer.start(event))
    await insurer.world.advance(3 * MAX_EVENT_AGE_S)
    assert "without a new release" in await author.refusal(first)
    await insurer.register(with_release(cover(), b"2" * 32), PAY)
    restarted = await author.retry(first)
    assert await insurer.verdict(restarted, event) is None
    await insurer.complete(restarted, RAINFALL)
    assert f"hourglass workflow cancel 0x{restarted.hex()}" in await author.refusal(first)
    cancelled = await author.run("workflow", "cancel", f"0x{restarted.hex()[:8]}")
    assert (cancelled.exit_code, f"0x{restarted.hex()}" in cancelled.stderr) == (0, True)
    why = json.loads((await author.run("why", f"0x{restarted.hex()}")).stdout)
    assert why["retry"] == f"hourglass workflow retry 0x{restarted.hex()}"

    await insurer.register(cover("rainfall", "payout", "audit"), PAY)
    assert str(insurer.world.admin.address) in await author.refusal(first, THIRD_PARTY)
    retried = await author.retry(restarted, digits=10)
    assert (await insurer.world.chain.execution(retried)).workflow_id == insurer.version
    assert await insurer.verdict(retried, event) is None
    why = json.loads((await author.run("why", f"0x{restarted.hex()}")).stdout)
    assert ("retry" in why, retried.hex() in why["advice"]) == (False, True)
    shown = json.loads((await author.run("schedule", "show", str(insurer.schedule))).stdout)
    assert f"retry of 0x{restarted.hex()}: 0x{retried.hex()}" in shown["latest"]
    await insurer.complete(retried, RAINFALL, PAYOUT)
    assert "workflow cancel" not in await author.refusal(first), "a cancel would not help"
    await insurer.world.advance(TIMEOUT_S + 1)
    await insurer.world.send(CheckPhaseTimeout(retried, AUDIT))
    assert f"0x{retried.hex()} of the event has a result of phase 'payout'" in await author.refusal(first)
    why = json.loads((await author.run("why", f"0x{retried.hex()}")).stdout)
    assert "retry" not in why
    assert f"as a retry of execution 0x{restarted.hex()}" in str(why["story"])

    # A third party's executions neither hide the payout, nor earn the advice to execute the event by hand.
    await insurer.call("cancel", squatter := await insurer.retry(retried, event, THIRD_PARTY))
    await insurer.call("cancel", detour := await insurer.retry(first, event, THIRD_PARTY))
    for execution in (first, squatter, detour):
        assert f"0x{retried.hex()} of the event has a result" in await author.refusal(execution)
    direct = await insurer.fail(await insurer.world.execute(insurer.version, encode_event_payload(event)))
    assert "workflow execute" not in await author.refusal(direct)


async def test_a_safe_that_owns_the_schedule_gets_a_batch_that_starts_one_retry(author: Author) -> None:
    insurer, safe = author.insurer, await RealSafe.deploy(author.anvil)
    me, awaited = insurer.world.admin.address, ChainEvent(EMITTER, (OPENED,))
    creation = build_create_for_events_call(insurer.schedules.address, me, "cover", awaited, LIMITS, 10**18)
    await safe.execute([(creation.to, 10**18, creation.data)])
    overviews = await insurer.schedules.list_event_overviews()
    (insurer.schedule,) = [each.schedule for each in overviews if each.owner == safe.address]
    await insurer.world.send(insurer.accounts.deliveries.build_set_starter_call(insurer.schedule))
    event = await insurer.emit()
    failed = await insurer.fail(await insurer.start(event), RAINFALL)
    user = SafeUser(safe, author.folder, {"chain": author.settings})
    output = await user.do("workflow", "retry", f"0x{failed.hex()}")
    assert len(output["batches"]) == 1
    (started,) = await insurer.schedules.latest_runs(insurer.schedule, 1)
    assert started.execution_id != failed
    assert await insurer.verdict(started.execution_id, event) is None


async def test_a_consumer_on_a_destination_chain_rules_out_a_retry(author: Author) -> None:
    insurer, reports = author.insurer, load_contract("Reports")
    chain = evm(insurer.world)
    code = reports.encode_creation_code(str(chain.state_machine), str(insurer.deliveries))
    await deploy_if_missing(chain, TransactionSender(chain, insurer.world.admin), code)
    author.settings["reports"] = str(address := compute_create2_address(code))

    async def set_consumer(phase: int, chain_id: int, consumer: Address) -> None:
        data = reports.encode_call("setConsumer", insurer.version, phase, chain_id, str(consumer), 100_000, 0)
        await insurer.world.send(CallContract(address, data))

    await set_consumer(RAIN, 8_453, CONSUMER)
    event = await insurer.emit()
    failed = await insurer.fail(await insurer.start(event), RAINFALL)
    await set_consumer(RAIN, 8_453, ZERO_ADDRESS)
    assert "phase 'rain'" in await author.refusal(failed)

    # The creator's key bypasses the command and registers no consumer, so operators must refuse the report.
    await insurer.register(cover())
    failed = await insurer.fail(await insurer.start(event := await insurer.emit()), RAINFALL)
    assert "phase 'rain'" in await author.refusal(failed), "an earlier version names the chain"
    await insurer.complete(retry := await insurer.retry(failed, event), RAINFALL, b"paid")
    view = await insurer.world.view(retry, PAY)
    slot = report_slot(chain.chain_id, address, bytes(32), view.reference_timestamp)
    for chain_id, expected in ((8_453, Reason.START_UNAUTHORIZED), (10, None)):
        await set_consumer(PAY, chain_id, CONSUMER)
        request = ReportRequest(slot, view.operator_set, chain_id, retry, PAY, 3, b"paid", (), CONSUMER)
        assert getattr(await ReportReader(chain, 0).read(request), "reason", None) is expected


async def test_consumers_of_many_versions_are_read_in_batches_and_again_after_a_change(
    author: Author, monkeypatch: pytest.MonkeyPatch
) -> None:
    insurer, chain = author.insurer, author.insurer.accounts.chain
    phases = [*((number.to_bytes(32), RAIN) for number in range(600)), (insurer.version, RAIN)]
    with monkeypatch.context() as patch:
        patch.setattr(chain, "call_at_block", None)
        assert await insurer.accounts.read_named_consumers(phases) == {}
        await insurer.set_consumer(RAIN, CONSUMER)
        assert [*await insurer.accounts.read_named_consumers(phases)] == phases[-1:]

    async def refuse_batch(*_: object) -> list[None]:
        return [None]

    monkeypatch.setattr(chain, "call_batch", refuse_batch)
    assert (await insurer.accounts.read_named_consumers(phases[-3:]))[phases[-1]].account == CONSUMER


async def test_an_execution_that_no_schedule_can_repeat_gets_another_remedy(author: Author) -> None:
    insurer, world = author.insurer, author.insurer.world
    event = await insurer.emit()
    by_hand = f"hourglass workflow execute cover --input 0x{encode_event_payload(event).hex()}"
    fabricated = await insurer.fail(await insurer.start(replace(event, data=b"false")))
    assert "not on the chain" in await author.refusal(fabricated)
    manual = await insurer.fail(await world.execute(insurer.version, b"\x07"), RAINFALL)
    assert "hourglass workflow execute cover --input 0x07" in await author.refusal(manual)

    failed = await insurer.fail(await insurer.start(event), RAINFALL)
    await insurer.call("setLimits", replace(LIMITS, runs=0).as_tuple())
    assert f"was replaced. → To start an unrelated execution, run `{by_hand}`" in await author.refusal(failed)
    await world.advance(MAX_OWED_AGE_S)
    assert f"the limit is {MAX_OWED_AGE_S} s" in await author.refusal(failed)

    me, now = world.admin.address, (await world.chain.head()).timestamp
    await world.send(
        build_create_call(insurer.schedules.address, me, "cover", build_schedule("1h"), LIMITS, now, 0)
    )
    insurer.schedule = (await insurer.schedules.list_timed_overviews())[-1].schedule
    receipt = await world.send(EvmSchedules.build_owner_call(insurer.schedule, "startNow"))
    timed = await insurer.fail(receipt.events[0].event.execution_id, RAINFALL)
    assert f"hourglass schedule run-now {insurer.schedule}" in await author.refusal(timed)

    address = await deploy_schedules_build(author.anvil, world.chain.state_machine, FIRST)
    insurer.schedules, author.settings["schedules"] = EvmSchedules(evm(world), address), str(address)
    await insurer.create_schedule()
    assert "first release" in await author.refusal(
        await insurer.fail(await insurer.start(await insurer.emit()))
    )


@pytest.mark.parametrize("has_result", [True, False])
async def test_an_event_that_was_executed_by_hand_is_not_retried_unless_that_was_in_vain(author, has_result):
    insurer = author.insurer
    event = await insurer.emit()
    by_hand = await insurer.world.execute(insurer.version, encode_event_payload(event))
    await (insurer.complete(by_hand, RAINFALL, PAYOUT, b"") if has_result else insurer.fail(by_hand))
    await insurer.world.advance(600)
    failed = await insurer.fail(await insurer.start(event), RAINFALL)
    if has_result:
        assert f"by hand, as execution 0x{by_hand.hex()}" in await author.refusal(failed)
    else:
        assert await insurer.verdict(await author.retry(failed), event) is None


async def test_a_running_execution_gets_no_advice_to_execute_by_hand(author):
    insurer = author.insurer
    running = await insurer.start(await insurer.emit())
    await insurer.call("setLimits", replace(LIMITS, runs=0).as_tuple())
    refusal = await author.refusal(running)
    assert ("workflow execute" in refusal, "still running" in refusal) == (False, True)


async def test_an_event_is_not_retried_once_a_result_has_started_another_workflow(author):
    insurer, definition = author.insurer, cover()
    failed = await insurer.fail(await insurer.start(await insurer.emit()), RAINFALL)
    topics = PHASE_COMPLETED_TOPIC, failed, *[bytes(32)] * 4
    result = StartingEvent(evm(insurer.world).state_machine, bytes(32), 0, topics, b"")
    payer = await insurer.world.register_workflow(replace(definition, name="payer"))
    follower = await insurer.world.execute(payer, encode_event_payload(result))
    await insurer.fail(follower)  # it can still be retried
    assert f"has started execution 0x{follower.hex()}" in await author.refusal(failed)
