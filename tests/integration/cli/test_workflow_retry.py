"""`hourglass workflow retry` on the real contracts starts what operators accept, or explains why not."""

import asyncio
import json
import re
from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest
import yaml
from support.chain.backends import open_anvil_chain
from support.chain.real_safe import RealSafe
from support.chain.released_schedules import FIRST, deploy_schedules_build
from support.chain.resumes import (
    AGGREGATOR,
    DESK,
    EXPIRING,
    SELECTOR,
    Office,
    break_off,
    claims,
    dismiss,
    following,
    predict,
    two_steps,
)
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

from agent.reading.kept_results import check_destination_policy
from agent.reading.other_chains import OtherChain
from agent.reading.report_reader import ReportReader
from hourglass.certificate.digests import definition_hash, phase_definition_tuple, phase_options_tuple
from hourglass.certificate.slots import report_slot
from hourglass.chain.calls import CallContract, CheckPhaseTimeout
from hourglass.chain.contracts.builds import Build
from hourglass.chain.contracts.create2 import compute_create2_address, deploy_if_missing
from hourglass.chain.contracts.initiators import EvmInitiators
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.executions.authorization import Authorization
from hourglass.chain.executions.past_consumers import SETUP_S
from hourglass.chain.executions.resume_plan import RetryStart, plan_resume
from hourglass.chain.executions.resuming import read_past_execution
from hourglass.chain.transactions.account import Account
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.app import app
from hourglass.extensions.delivery.contracts.client import EvmDeliveries
from hourglass.extensions.delivery.contracts.reports import EvmReports
from hourglass.extensions.schedules.contracts.calls import build_create_call, build_create_for_events_call
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.localnet.deployment import DEPLOY_GAS, DeploymentScript
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import OTHER_SET, THIRD_PARTY
from hourglass.workflow.conditions.trigger_conditions import ChainEvent
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, ExecutionId
from hourglass.workflow.release import with_release
from hourglass.workflow.rules import Rules
from hourglass.workflow.schedules.terms import build_schedule
from hourglass.workflow.starting_event import (
    MAX_EVENT_AGE_S,
    MAX_OWED_AGE_S,
    PHASE_COMPLETED_TOPIC,
    AwaitedResult,
    StartingEvent,
    UpstreamTrust,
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
async def newcomer(shared_chain: SharedChain, tmp_path: Path) -> AsyncIterator[Author]:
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
        await insurer.register(cover())
        await insurer.create_schedule()
        yield Author(insurer, anvil, deployed.settings(anvil.rpc_url, anvil.chain_id), tmp_path)


@pytest.fixture
async def author(newcomer: Author) -> Author:
    """Return an author whose phase `pay` has a consumer that is no forwarder."""
    await newcomer.insurer.set_consumer(PAY, CONSUMER)
    return newcomer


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
    accounts = replace(insurer.accounts, reports=EvmReports(chain, address))
    phases = [(insurer.version, RAIN), (insurer.version, PAY)]
    for _ in range(2):  # The second search continues the first.
        assert await accounts.find_remotely_consumed(phases) == phases[:1]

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


@pytest.mark.parametrize("is_kept", [False, True])
async def test_a_result_that_has_started_another_workflow_rules_out_a_retry_unless_it_is_kept(
    newcomer, is_kept
):
    insurer, definition = newcomer.insurer, cover("rain", "check", "refund", "audit")
    await insurer.register(definition)
    results = [RAINFALL, RAINFALL, PAYOUT] if is_kept else [RAINFALL]
    failed = await insurer.fail(await insurer.start(await insurer.emit()), *results)
    topics = PHASE_COMPLETED_TOPIC, failed, *[bytes(32)] * 4
    result = StartingEvent(evm(insurer.world).state_machine, bytes(32), 0, topics, b"")
    payer = await insurer.world.register_workflow(replace(definition, name="payer"))
    follower = await insurer.world.execute(payer, encode_event_payload(result))
    await insurer.fail(follower)  # it can still be retried
    if is_kept:
        assert await insurer.kept(await newcomer.retry(failed)) == {
            "rain": RAINFALL,
            "check": RAINFALL,
            "refund": b"",
        }
    else:
        assert f"has started execution 0x{follower.hex()}" in await newcomer.refusal(failed)


DELAY_S, OVERLAP_S = 3_600, 60
ALL_PHASES = 2**32 - 1


@dataclass
class Service:
    """An office whose calls go through a real forwarder and policy, to a contract that counts them."""

    author: Author
    office: Office
    policy: Address

    @classmethod
    async def deploy(cls, author: Author, first: WorkflowDefinition, release: str | None = None) -> Service:
        insurer, admin = author.insurer, author.insurer.world.admin
        me, avs = str(admin.address), str(insurer.world.avs)
        await author.anvil.request("anvil_setCode", str(DESK), "0x5f546001015f55")
        script = await DeploymentScript.for_account(author.anvil, admin)
        rules = avs, [(avs, OTHER_SET)], 1, 0, DELAY_S, OVERLAP_S, False
        build = Build("TrustPolicy", release).contract if release else load_contract("TrustPolicy")
        arguments = author.settings["guard"], me, me, rules, [str(insurer.schedule)], as_arguments(first)
        policy = script.create("the policy", build.encode_creation_code(*arguments), DEPLOY_GAS)
        subscription = str(insurer.deliveries), me, "cover", str(policy), ALL_PHASES, bytes(32), 0
        forwarder = script.deploy("ResultForwarder", subscription, [(str(DESK), SELECTOR)])
        await script.run()
        return cls(author, Office(insurer, insurer.accounts.deliveries, forwarder), policy)

    async def call_policy(self, function: str, *arguments: Any) -> None:
        data = load_contract("TrustPolicy").encode_call(function, *arguments)
        await self.office.world.send(CallContract(self.policy, data))

    async def release(self, workflow) -> None:
        """Publish a version, and wait until the policy has retired its predecessor."""
        await self.call_policy("propose", *as_arguments(workflow.compile()))
        await self.office.world.advance(DELAY_S + OVERLAP_S + 1)
        await self.office.publish(workflow)

    async def count_calls(self) -> int:
        return int.from_bytes(await self.office.chain.word_at(DESK, 0, await self.office.chain.head()))


def as_arguments(definition: WorkflowDefinition) -> tuple[object, ...]:
    phases = [phase_definition_tuple(phase) for phase in definition.phases]
    return definition.name, phases, [phase_options_tuple(phase.options) for phase in definition.phases], 0


@pytest.fixture
def rules_2():
    with following(Rules.CHECKED):
        yield


@pytest.mark.parametrize("release", [None, "4362441f", "2766dd98", "dbc3f360"])
async def test_a_fix_runs_the_rest_after_the_policy_has_retired_the_version_that_paid(
    newcomer, rules_2, release
):
    service = await Service.deploy(newcomer, claims().compile(), release)
    failed, _ = await break_off(office := service.office, claims())
    why = json.loads((await newcomer.run("why", f"0x{failed.hex()}")).stdout)
    assert why["retry"] == f"hourglass workflow retry 0x{failed.hex()}"
    await service.release(claims(timeout="2m"))
    ran = await newcomer.run("workflow", "retry", f"0x{failed.hex()}", "--no-wait")
    assert ran.exit_code == 0, ran.output
    shown = dict(line.strip().split(": ", 1) for line in ran.stderr.splitlines() if line.startswith("  "))
    fates = {name: shown[name].split()[0] for name in ("rain", "pay", "reject", "close")}
    assert fates == {"rain": "kept", "pay": "kept", "reject": "skipped,", "close": "runs"}
    await office.run(ExecutionId(bytes.fromhex(json.loads(ran.stdout)["execution"][2:])))
    assert (office.effects, await service.count_calls()) == ({"pay": 1, "close": 1}, 2)
    assert "has completed" in await newcomer.refusal(failed)


@pytest.mark.parametrize("source", ["never proposed", "pending", "retired", "revoked"])
async def test_the_creators_key_cannot_pass_results_of_an_untrusted_definition_to_a_trusted_one(
    newcomer, rules_2, source
):
    own, trusted = claims(timeout="2m"), claims()
    service = await Service.deploy(newcomer, (own if source in ("retired", "revoked") else trusted).compile())
    office, insurer = service.office, newcomer.insurer
    await office.publish(trusted)
    connected = insurer.version
    if source == "retired":
        await service.release(trusted)
    await office.world.advance(SETUP_S + 1)
    # The thief hides the forwarder from operators, and would connect it again after they have signed.
    forwarder, office.forwarder = office.forwarder, ZERO_ADDRESS
    for version in {connected, insurer.version}:
        insurer.version = version
        for phase in (1, 2, 3):
            await insurer.set_consumer(phase, ZERO_ADDRESS)
    failed, event = await break_off(office, own, delivers=False)
    if source == "revoked":
        await service.call_policy("propose", *as_arguments(trusted.compile()))
        await office.world.advance(DELAY_S + 1)
        await service.call_policy("revoke", definition_hash(own.compile()))
    elif source == "pending":
        await service.call_policy("propose", *as_arguments(own.compile()))
    await office.publish(trusted)
    assert f"policy {service.policy} has not trusted" in await newcomer.refusal(failed)
    assert await office.run(await insurer.retry(failed, event)) == {}

    # The same consumer on a destination chain is known only when its report is signed.
    past = await read_past_execution(office.chain, await office.chain.execution(failed))
    plan = plan_resume([past], [RetryStart(0, True)], await office.chain.workflow(insurer.version), set())
    for chains, reason in (
        ({}, Reason.DELIVERIES_UNKNOWN),
        ({10: OtherChain(office.chain)}, Reason.START_UNAUTHORIZED),
    ):
        assert (await check_destination_policy(plan, 10, forwarder, chains)).reason is reason
    assert await check_destination_policy(plan, 10, DESK, {10: OtherChain(office.chain)}) is None


@pytest.mark.parametrize("is_trusted", [True, False])
async def test_an_upstream_policy_judges_the_definition_whose_results_a_retry_keeps(
    newcomer, rules_2, is_trusted
):
    service, insurer = await Service.deploy(newcomer, claims().compile()), newcomer.insurer
    office, chain = service.office, service.office.chain
    office.forwarder = ZERO_ADDRESS  # Only the downstream workflow names the policy.
    failed, event = await break_off(office, claims(timeout="1m" if is_trusted else "2m"))
    await service.release(claims(timeout="3m"))
    retry = await insurer.retry(failed, event)
    assert "close" in await office.run(retry)
    me, trust = insurer.world.admin.address, UpstreamTrust(service.policy, None)
    origin = AwaitedResult("cover", "close").event(me, chain.state_machine, trust).topics[3:]
    result = StartingEvent(
        chain.state_machine, bytes(32), 0, (PHASE_COMPLETED_TOPIC, retry, (3).to_bytes(32), *origin), b""
    )
    objection = await Authorization(chain, insurer.accounts).find_unauthorized_upstream(me, result)
    assert objection is None if is_trusted else "continues an execution" in str(objection)


async def call(office: Office, to: Address, contract: str, function: str, *arguments: Any) -> None:
    await office.world.send(CallContract(to, load_contract(contract).encode_call(function, *arguments)))
    await office.world.advance(2)


@pytest.mark.parametrize("withheld", ["pay", "close"], ids=["nothing has acted", "paid"])
async def test_a_resume_does_not_revive_results_that_a_stop_has_withdrawn(newcomer, rules_2, withheld):
    service = await Service.deploy(newcomer, claims().compile())
    failed, event = await break_off(office := service.office, claims(), withheld)
    guard = Address.parse(newcomer.settings["guard"])
    await call(office, guard, "Guard", "stop")
    assert not (await predict(office, failed)).is_final
    await call(office, guard, "Guard", "resume")
    assert (await predict(office, failed)).is_final
    assert await office.run(await newcomer.insurer.retry(failed, event, AGGREGATOR)) == {}
    if withheld == "close":
        assert "has withdrawn them" in await newcomer.refusal(failed)
    else:
        await office.run(await newcomer.retry(failed))
        assert office.effects == {"reject": 1, "close": 1}, "the owner's retry observes afresh"


async def test_no_chain_acts_on_kept_results_after_ignore_earlier(newcomer, rules_2):
    service = await Service.deploy(newcomer, claims().compile())
    failed, event = await break_off(office := service.office, claims(), "pay")
    retry, chains = await newcomer.insurer.retry(failed, event, AGGREGATOR), {10: OtherChain(office.chain)}
    plan = (await newcomer.insurer.check(retry)).plan
    assert await check_destination_policy(plan, 10, office.forwarder, chains) is None
    await call(office, office.forwarder, "ResultForwarder", "ignoreEarlier")
    assert "withdrawn" in (await check_destination_policy(plan, 10, office.forwarder, chains)).detail
    assert await office.run(retry) == {}
    assert "has withdrawn them" in await newcomer.refusal(failed)
    await service.release(claims(timeout="2m"))
    await office.run(await newcomer.retry(failed))
    assert await service.count_calls() == 2


async def test_a_delayed_execution_leaves_its_owed_calls_to_a_resume_once_its_version_has_retired(
    newcomer, rules_2
):
    day_long = claims(timeout="1d")
    service, insurer = await Service.deploy(newcomer, day_long.compile()), newcomer.insurer
    await (office := service.office).publish(day_long)
    delayed = await insurer.start(event := await insurer.emit())
    await service.release(claims())
    assert list(await office.run(delayed)) == ["rain"]
    assert office.refusals["pay"] == Reason.VERSION_NOT_TRUSTED.code
    assert await predict(office, delayed) is None
    await office.run(await insurer.retry(delayed, event, AGGREGATOR))
    assert (office.effects, await service.count_calls()) == ({"pay": 1, "close": 1}, 2)


async def test_a_resume_stays_valid_after_its_aggregator_has_changed_its_account(newcomer, rules_2):
    service, insurer = await Service.deploy(newcomer, claims().compile()), newcomer.insurer
    (failed, event), (other, later) = [await break_off(service.office, claims()) for _ in range(2)]
    retry = await insurer.retry(failed, event, AGGREGATOR)
    machine = service.office.chain.state_machine
    await call(service.office, machine, "WorkflowStateMachine", "setAggregators", [str(CONSUMER)])
    assert await insurer.verdict(retry, event) is None
    assert (
        await insurer.verdict(await insurer.retry(other, later, AGGREGATOR), later)
        is Reason.START_UNAUTHORIZED
    )


async def test_a_retry_waits_for_a_pending_call_and_makes_it_again_once_it_has_expired(newcomer, rules_2):
    workflow = two_steps(EXPIRING | {"calls_expire": "1h"})
    service = await Service.deploy(newcomer, workflow.compile())
    office, insurer = service.office, service.office.insurer
    await office.publish(workflow)
    await office.world.advance(1)
    # The wait outlasts the call, so only a cancellation ends the execution while the call is pending.
    failed = await insurer.start(await insurer.emit())
    await insurer.complete(failed, calls := await office.sign(failed, 0))
    office.pending.append((failed, 0, calls))
    await insurer.call("cancel", failed)
    assert "not delivered yet" in await newcomer.refusal(failed)
    await office.world.advance(3_660)
    await office.run(await newcomer.retry(failed))
    assert (office.effects, await service.count_calls()) == ({"pay": 1, "close": 1}, 2)


async def test_an_aggregators_resume_does_not_call_the_target_again_for_an_awaited_delivery(
    newcomer, rules_2
):
    service = await Service.deploy(newcomer, two_steps().compile())
    failed, event = await break_off(office := service.office, two_steps())
    await office.run(await newcomer.insurer.retry(failed, event, AGGREGATOR))
    assert (office.effects, await service.count_calls()) == ({"pay": 1, "close": 1}, 2)


async def test_a_dismissed_event_is_retried_only_after_the_command_that_the_refusal_names(newcomer, rules_2):
    service = await Service.deploy(newcomer, claims().compile())
    failed, event = await break_off(office := service.office, claims())
    await dismiss(office, event)
    assert json.loads((await newcomer.run("admin", "starters")).stdout) == []
    (remedy,) = re.findall(r"`hourglass (admin .*?)`", await newcomer.refusal(failed))
    assert (await newcomer.run(*remedy.split())).exit_code == 0
    await office.run(await newcomer.retry(failed))
    assert await service.count_calls() == 2


async def test_an_event_that_has_paid_gets_no_advice_to_execute_it_again(newcomer, rules_2):
    service = await Service.deploy(newcomer, claims().compile())
    failed, _ = await break_off(service.office, claims())
    await newcomer.insurer.call("setLimits", replace(LIMITS, runs=0).as_tuple())
    refusal = await newcomer.refusal(failed)
    assert ("was replaced" in refusal, "workflow execute" in refusal) == (True, False)
