"""An operator continues an execution that has acted: it signs the kept results again, and runs only the rest."""

from collections.abc import AsyncIterator
from dataclasses import replace
from itertools import count

import pytest
from support.chain.resumes import (
    AGGREGATOR,
    DESK,
    EXPIRING,
    FORWARDER,
    OWED,
    SELECTOR,
    Office,
    break_off,
    calling,
    claims,
    dismiss,
    following,
    new_workflow,
    open_memory_office,
    predict,
    returning,
    two_steps,
)
from support.chain.retries import CONSUMER, EMITTER, PAYOUT, RAINFALL, UNLISTED

from hourglass import Call, Consumer, Context, Workflow, all_of, at_time, chain_event, delivered, found, not_
from hourglass.certificate.digests import inputs_hash
from hourglass.certificate.phase_certificates import PhaseCertificate
from hourglass.certificate.slots import ObservationSlot
from hourglass.chain.executions.past_consumers import SETUP_S
from hourglass.chain.executions.retries import Repetition, find_repetition
from hourglass.common.keccak import keccak
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import build_phase_definition
from hourglass.workflow.definition import TriggerMode, WorkflowDefinition
from hourglass.workflow.execution.recovery import MAX_AUTOMATIC_RESUMES
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.release import with_release
from hourglass.workflow.rules import Rules
from hourglass.workflow.starting_event import (
    MAX_EVENT_AGE_S,
    MAX_OWED_AGE_S,
    PHASE_COMPLETED_TOPIC,
    StartingEvent,
    encode_event_payload,
)
from messages.types import PhaseRequest

REFUSED = Reason.START_UNAUTHORIZED


@pytest.fixture
async def office() -> AsyncIterator[Office]:
    with following(Rules.CHECKED):
        async with open_memory_office(claims()) as office:
            yield office


# ── What is kept ──


@pytest.mark.parametrize("rules", [Rules.CHECKED, Rules.UNSTATED])
@pytest.mark.parametrize("delivers", [True, False], ids=["delivered", "pending"])
async def test_after_a_fix_only_the_rest_runs_and_the_other_branch_stays_skipped(office, rules, delivers):
    with following(rules):
        failed, event = await break_off(office, claims(), delivers=delivers)
        await office.publish(claims(timeout="2m"))
        results = await office.run(await office.insurer.retry(failed, event))
    assert (results["rain"], results["pay"]) == (RAINFALL, b"")
    assert office.effects == {"pay": 1, "close": 1}


async def test_conditions_and_handlers_get_the_original_calls_after_any_number_of_retries(office):
    flow = new_workflow()

    @flow.immediate(**OWED)
    async def pay(ctx: Context) -> list[Call]:
        return [Call(DESK, SELECTOR + b"pay")]

    @flow.when(found(pay), **OWED)
    async def close(ctx: Context) -> Call:
        return Call(DESK, ctx.result(pay)[0].data + b" closed")

    execution, event = await break_off(office, flow)
    for withheld in (["close"], ["close"], []):
        await office.run(execution := await office.insurer.retry(execution, event), withheld)
    assert office.effects == {"pay": 1, "pay closed": 1}


@pytest.mark.parametrize(
    ("terms", "rain_timeout", "effect"),
    [(OWED, "1m", "pay"), (OWED, "2m", "reject"), (EXPIRING, "1m", "reject")],
    ids=["owed", "owed, but another definition", "expiring"],
)
async def test_a_result_without_an_effect_is_kept_only_by_the_same_definition_that_owes_calls(
    office, terms, rain_timeout, effect
):
    failed, event = await break_off(office, claims(terms), "pay")
    await office.publish(replacement := claims(terms, timeout=rain_timeout))
    await replacement.phases[0].handler(None)  # The flood has passed.
    await office.run(await office.insurer.retry(failed, event))
    assert office.effects == {effect: 1, "close": 1}


async def test_a_retry_that_fails_before_it_has_signed_every_kept_result_loses_none(office):
    flow, numbers = new_workflow(), count(1)
    first = flow.immediate(name="first", timeout="1m")(returning(lambda: next(numbers)))
    second = flow.immediate(name="second", after=[first], timeout="1m")(returning(lambda: next(numbers)))
    flow.immediate(name="close", after=[second], **OWED)(calling("close"))
    failed, event = await break_off(office, flow)
    await office.run(failed := await office.insurer.retry(failed, event), ["second"])
    assert (await office.run(await office.insurer.retry(failed, event)))["second"] == (2).to_bytes(32)


@pytest.mark.parametrize("timeout_s", [60, 120], ids=["same definition", "after a fix"])
async def test_a_branch_after_a_kept_wait_sees_the_event_that_ended_it_long_ago(office, timeout_s):
    def build(timeout_s: int) -> Workflow:
        flow, approval = new_workflow(), chain_event(EMITTER, "Approved(uint256)")

        @flow.when(approval, **OWED)
        async def pay(ctx: Context) -> Call:
            return Call(DESK, SELECTOR + b"pay %d" % ctx.awaited.args("Approved(uint256)")[0])

        (wait,) = [phase for phase in flow.phases if phase.name == "pay_wait"]
        flow.when(wait, name="thank", **OWED | {"timeout": timeout_s})(calling("thank"))
        flow.otherwise(pay, name="reject", **OWED)(calling("reject"))
        return flow

    async def approve(amount: int) -> None:
        await office.world.log((keccak(b"Approved(uint256)"),), amount.to_bytes(32))

    await office.publish(build(60))
    failed = await office.insurer.start(event := await office.insurer.emit())
    await approve(7)
    await office.run(failed, ["pay"])
    await office.world.advance(20 * MAX_EVENT_AGE_S)
    await office.publish(build(timeout_s))
    retry = await office.insurer.retry(failed, event, AGGREGATOR)
    await approve(8)
    assert "pay_wait" in await office.insurer.kept(retry)
    await office.run(retry)
    assert office.effects == {"pay 7": 1, "thank": 1}


def approval_or_lapse(terms=EXPIRING, window="5m", timeout="1m"):
    flow = new_workflow()
    rain = flow.immediate(name="rain", timeout=timeout)(returning(lambda: 80))
    approval = chain_event(EMITTER, "Approved(uint256)")
    pay = flow.when(approval, name="pay", after=[rain], **terms | {"timeout": window})(calling("pay"))
    flow.otherwise(pay, name="reject", **terms)(calling("reject"))
    return flow


@pytest.mark.parametrize("starter", [None, AGGREGATOR], ids=["owner", "aggregator"])
@pytest.mark.parametrize(
    ("terms", "fix", "kept"),
    [
        (EXPIRING, {}, {"rain", "pay_wait"}),
        (EXPIRING, {"timeout": "2m"}, {"rain", "pay_wait"}),
        (OWED, {"timeout": "2m"}, {"rain", "pay_wait"}),
        (EXPIRING, {"window": "6m"}, set()),
    ],
)
async def test_the_end_of_a_wait_is_kept_unless_a_fix_changes_that_wait(office, terms, fix, kept, starter):
    await office.publish(approval_or_lapse(terms))
    failed = await office.insurer.start(event := await office.insurer.emit())
    await office.world.log((keccak(b"Approved(uint256)"),), bytes(32))
    await office.run(failed, ["pay"])
    await office.publish(approval_or_lapse(terms, **fix))
    assert set(await office.insurer.kept(await office.insurer.retry(failed, event, starter))) == kept


@pytest.mark.parametrize(("fix", "is_obstacle"), [({"timeout": "2m"}, False), ({"window": "6m"}, True)])
async def test_after_a_call_only_the_owner_resumes_with_another_window(office, fix, is_obstacle):
    def build(**fix):
        flow = approval_or_lapse(OWED, **fix)
        flow.immediate(name="freeze", **OWED)(calling("freeze"))
        return flow

    failed, _ = await break_off(office, build(), "pay_wait")
    await office.publish(build(**fix))
    assert (await predict(office, failed) is not None) is is_obstacle


async def test_only_the_owner_makes_an_expiring_call_on_the_end_of_a_wait_that_is_long_past(office):
    await office.publish(approval_or_lapse())
    failed = await office.insurer.start(event := await office.insurer.emit())
    await office.world.log((keccak(b"Approved(uint256)"),), bytes(32))
    await office.run(failed, ["pay"])
    assert await predict(office, failed) is None
    await office.world.advance(3 * 3_600)
    assert "too old" in (await predict(office, failed)).detail
    await office.run(await office.insurer.retry(failed, event))
    assert office.effects == {"pay": 1}


async def test_the_lapse_of_a_wait_for_an_expired_call_is_not_kept_when_the_owner_reruns_that_call(office):
    flow = new_workflow()
    pay = flow.immediate(name="pay", **EXPIRING)(calling("pay"))

    def is_paid_in_time(ctx):
        return all_of(delivered(pay), not_(at_time(ctx.deadline)))

    flow.when(is_paid_in_time, after=[pay], name="close", **OWED)(calling("close"))
    await office.publish(flow)
    ended = await office.insurer.start(event := await office.insurer.emit())
    assert not any((await office.run(ended, delivers=False))["close_wait"])
    await office.run(await office.insurer.retry(ended, event))
    assert office.effects == {"pay": 1, "close": 1}


async def test_a_wait_for_an_expired_call_fails_and_holds_when_the_owner_reruns_that_call(office):
    await office.publish(two_steps(EXPIRING))
    failed = await office.insurer.start(event := await office.insurer.emit())
    assert list(await office.run(failed, delivers=False)) == ["pay"]
    await office.run(await office.insurer.retry(failed, event))
    assert office.effects == {"pay": 1, "close": 1}


async def test_a_speculative_request_gets_the_kept_result_too(office):
    failed, event = await break_off(office, claims())
    retry, chain = await office.insurer.retry(failed, event), office.chain
    submission, view = (
        await office.world.build_result_submission(retry, 0, RAINFALL),
        await office.world.view(retry, 0),
    )
    certified = (PhaseCertificate(0, 0, RAINFALL, submission.certificate.encode()),)
    payload, inputs = (await chain.execution(retry)).payload, ((0, RAINFALL),)
    slot = ObservationSlot(chain.chain_id, chain.state_machine, retry, 1, 1, 0)
    pinned = view.operator_set, view.reference_timestamp, inputs_hash(payload, inputs, None)
    request = PhaseRequest(slot, *pinned, payload, inputs, None, (), AGGREGATOR.address, certified)
    assert (await office.handle(request)).result == b""


async def test_an_operator_signs_no_kept_result_for_a_workflow_that_it_does_not_run(office):
    failed, event = await break_off(office, claims())
    office.workflows.clear()
    assert await office.run(await office.insurer.retry(failed, event)) == {}
    assert office.refusals["rain"] == Reason.UNKNOWN_WORKFLOW.code


@pytest.mark.parametrize(
    ("before", "now"), [("pay", ""), ("", "pay")], ids=["fallback first", "fallback later"]
)
async def test_a_phase_and_its_fallback_act_once_between_them(office, before, now):
    flow = new_workflow()
    pay = flow.immediate(name="pay", on_failure="backup", **OWED)(calling("pay"))
    flow.immediate(name="backup", **OWED)(calling("pay"))
    flow.immediate(name="close", after=[pay], **OWED)(calling("close"))
    failed, event = await break_off(office, flow, before, "close")
    await office.run(retry := await office.insurer.retry(failed, event), [now])
    assert office.effects == {"pay": 1, "close": 1}
    view = await office.chain.execution(retry)
    repeated = [await find_repetition(office.chain, view, index) for index in (1 if now else 0, 2)]
    assert repeated == [Repetition.SAME, None]


def optional_check() -> Workflow:
    """Reject if a check finds fraud. Pay otherwise, even if the check has failed."""
    flow = new_workflow()
    fraud = flow.immediate(name="fraud", timeout="1m", on_failure="continue")(returning(lambda: 1))
    flow.when(fraud > 0, name="reject", **OWED)(calling("reject"))
    flow.when(not_(fraud > 0), run_if_skipped=True, name="pay", **OWED)(calling("pay"))
    flow.immediate(name="close", after=[fraud], **OWED)(calling("close"))
    return flow


async def test_a_phase_that_a_call_was_decided_without_gets_no_result(office):
    failed, event = await break_off(office, optional_check(), "fraud", "close")
    await office.run(await office.insurer.retry(failed, event))
    assert (office.effects, office.refusals["fraud"]) == ({"pay": 1, "close": 1}, Reason.RETRY_REFUSED.code)


async def test_an_aggregator_that_withholds_a_kept_result_cannot_make_the_other_branch_act(office):
    failed, event = await break_off(office, optional_check())
    await office.run(failed := await office.insurer.retry(failed, event, AGGREGATOR), ["fraud"])
    assert office.effects == {"reject": 1}
    await office.run(await office.insurer.call("restart", failed, by=AGGREGATOR))
    assert office.effects == {"reject": 1, "close": 1}


async def test_a_completed_execution_is_resumed_for_a_phase_that_it_gave_up_but_only_once(office):
    flow = new_workflow()
    pay = flow.immediate(name="pay", **OWED)(calling("pay"))
    close = flow.immediate(name="close", after=[pay], on_failure="continue", **OWED)(calling("close"))
    flow.immediate(name="audit", after=[close], timeout="1m")(returning(lambda: 1))
    completed, event = await break_off(office, flow)
    await office.run(completed := await office.insurer.retry(completed, event))
    assert office.effects == {"pay": 1, "close": 1}
    assert await office.insurer.verdict(await office.insurer.retry(completed, event), event) is REFUSED


async def test_only_the_first_result_of_a_phase_starts_another_workflow(office):
    failed, event = await break_off(office, claims())
    await office.run(retry := await office.insurer.retry(failed, event))
    view = await office.chain.execution(retry)
    repeated = [await find_repetition(office.chain, view, index) for index in (0, 1, 3)]
    assert repeated == [Repetition.SAME, Repetition.SAME, None]


# ── What is refused ──


def with_a_check_before_paying() -> Workflow:
    flow = new_workflow()
    rain = flow.immediate(name="rain", timeout="1m")(returning(lambda: 80))
    check = flow.immediate(name="check", after=[rain], timeout="1m")(returning(lambda: 0))
    flow.otherwise(flow.when(check > 0, name="pay", **OWED)(calling("pay")), name="reject", **OWED)(
        calling("reject")
    )
    return flow


def with_paying_as_a_fallback() -> Workflow:
    flow = new_workflow()
    rain = flow.immediate(name="rain", timeout="1m")(returning(lambda: 80))
    flow.immediate(name="transfer", after=[rain], on_failure="pay", **OWED)(calling("pay"))
    flow.immediate(name="pay", after=[rain], **OWED)(calling("pay"))
    return flow


@pytest.mark.parametrize(
    "build",
    [
        lambda: claims(names=("rain", "payout")),
        lambda: claims(names=("rainfall", "pay")),
        lambda: claims(limit=90),
        with_a_check_before_paying,
        with_paying_as_a_fallback,
    ],
    ids=["renamed", "ancestor renamed", "now skipped", "new dependency", "now a fallback"],
)
async def test_a_version_that_could_repeat_or_contradict_a_call_is_refused_until_the_owner_restores_it(
    office, build
):
    failed, event = await break_off(office, claims())
    assert await predict(office, failed) is None
    await office.publish(build())
    retry = await office.insurer.retry(failed, event)
    assert await office.run(retry) == {}
    await office.publish(claims())
    assert (await predict(office, failed)).is_final, "the event may have been served by hand meanwhile"
    await office.run(await office.insurer.call("restart", retry))
    assert office.effects == {"pay": 1, "close": 1}


@pytest.mark.parametrize(
    "options",
    [{"kind": PhaseType.CONTINUOUS}, {"kind": PhaseType.CONDITIONAL, "trigger_mode": TriggerMode.SOURCE}],
    ids=["series", "trigger source"],
)
async def test_a_phase_that_operators_cannot_sign_again_is_not_kept(office, options):
    insurer, later = office.insurer, (build_phase_definition("pay", 0), build_phase_definition("close", 1))
    await insurer.register(WorkflowDefinition("cover", (build_phase_definition("rain"), *later)))
    failed = await insurer.fail(await insurer.start(event := await insurer.emit()), RAINFALL, PAYOUT)
    await insurer.register(WorkflowDefinition("cover", (build_phase_definition("rain", **options), *later)))
    assert "ticks or a trigger source" in (await insurer.check(await insurer.retry(failed, event))).detail


@pytest.mark.parametrize("replacement", [None, FORWARDER], ids=["connected", "replaced by a forwarder"])
async def test_calls_for_a_consumer_that_is_no_forwarder_are_not_kept(office, replacement):
    failed, event = await break_off(office, claims(OWED | {"deliver_to": CONSUMER}))
    await office.world.advance(SETUP_S)
    if replacement:
        await office.insurer.set_consumer(1, replacement)
    assert "not a forwarder" in (await predict(office, failed)).detail
    assert await office.insurer.verdict(await office.insurer.retry(failed, event), event) is REFUSED


# ── Deliveries ──


async def test_a_resume_waits_for_a_kept_call_that_a_later_phase_awaits(office):
    failed, event = await break_off(office, two_steps(), delivers=False)
    assert not (await predict(office, failed)).is_final
    retry = await office.insurer.retry(failed, event, AGGREGATOR)
    assert await office.sign(retry, 0) is None
    await office.deliver()
    assert await predict(office, failed) is None
    await office.run(retry, delivers=False)
    await office.deliver()
    assert office.effects == {"pay": 1, "close": 1}


async def test_a_wait_for_another_chain_ends_only_with_the_delivery_of_the_original_calls(office):
    flow, terms = new_workflow(), OWED | {"deliver_to": Consumer(FORWARDER, chain_id=10)}

    @flow.immediate(**terms)
    async def pay(ctx: Context) -> Call:
        return Call(DESK, SELECTOR, chain_id=10)

    flow.when(delivered(pay, 10), name="close", **OWED)(calling("close"))
    failed, event = await break_off(office, flow)
    retry = await office.insurer.retry(failed, event)
    await office.world.send(await office.world.build_result_submission(retry, 0, await office.sign(retry, 0)))
    office.delivered_remotely.add(retry)
    assert await office.sign(retry, 1) is None
    office.delivered_remotely.add(failed)
    assert await office.sign(retry, 1)


async def test_only_the_owner_reruns_a_call_that_has_expired_undelivered(office):
    failed, event = await break_off(office, two_steps(EXPIRING), "close", "close_wait", delivers=False)
    await office.world.advance(301)
    assert (await predict(office, failed)).is_final
    retry = await office.insurer.retry(failed, event, AGGREGATOR)
    assert await office.run(retry) == {}
    await office.run(await office.insurer.call("restart", retry))
    assert office.effects == {"pay": 1, "close": 1}


@pytest.mark.parametrize(
    ("delivers", "after_s", "is_rerun"),
    [(False, 301, True), (False, 200, False), (True, 301, False)],
    ids=["expired", "expires only after the retry's start", "delivered"],
)
async def test_a_completed_execution_is_retried_once_its_call_can_never_act(
    office, delivers, after_s, is_rerun
):
    flow = new_workflow()
    flow.immediate(name="pause", **EXPIRING)(calling("pause"))
    completed, event = await break_off(office, flow, delivers=delivers)
    await office.world.advance(after_s)
    retry = await office.insurer.retry(completed, event)
    await office.world.advance(200)
    assert bool(await office.run(retry)) is is_rerun
    assert office.effects["pause"] == (delivers or is_rerun)


async def test_an_expired_call_that_an_aggregator_has_kept_is_still_rerun_by_the_owner(office):
    flow = new_workflow()
    flow.immediate(name="pause", **EXPIRING)(calling("pause"))
    flow.immediate(name="close", **OWED)(calling("close"))
    failed, event = await break_off(office, flow, delivers=False)
    await office.run(completed := await office.insurer.retry(failed, event, AGGREGATOR))
    assert office.effects == {"close": 1}
    await office.run(await office.insurer.retry(completed, event))
    assert office.effects == {"pause": 1, "close": 1}


# ── Who may resume, and when ──


@pytest.mark.parametrize("obstacle", [None, "stranger", "no rules", "cancelled"])
async def test_a_listed_aggregator_resumes_a_marked_workflow_that_was_not_cancelled(office, obstacle):
    insurer = office.insurer
    with following(Rules.UNSTATED if obstacle == "no rules" else Rules.CHECKED):
        failed, event = await break_off(office, claims())
    if obstacle == "cancelled":
        await insurer.complete(failed := await insurer.retry(failed, event), RAINFALL)
        await insurer.call("cancel", failed)
    assert (await predict(office, failed) is None) is (obstacle in (None, "stranger"))
    retry = await insurer.retry(failed, event, UNLISTED if obstacle == "stranger" else AGGREGATOR)
    assert await insurer.verdict(retry, event) is (obstacle and REFUSED)


async def test_only_the_owner_resumes_with_a_version_whose_new_phase_could_pay_again(office):
    def version(*paying: str) -> Workflow:
        flow = new_workflow()
        phases = [flow.immediate(name=name, **OWED)(calling(name)) for name in paying]
        flow.immediate(name="close", after=phases, **OWED)(calling("close"))
        return flow

    failed, event = await break_off(office, version("pay"))
    await office.insurer.register(with_release(version("pay").compile(), bytes(32)))
    assert await predict(office, failed) is None, "new code alone changes no phase"
    await office.publish(version("pay", "pay_vip"))
    assert (await predict(office, failed)).is_final
    retry = await office.insurer.retry(failed, event, AGGREGATOR)
    assert await office.run(retry) == {}
    await office.run(await office.insurer.call("restart", retry))
    assert office.effects == {"pay": 1, "pay_vip": 1, "close": 1}


@pytest.mark.parametrize(
    ("terms", "wait", "outage_s", "is_resumed"),
    [
        (EXPIRING, "5m", 600, True),
        (EXPIRING, "5m", 20 * MAX_EVENT_AGE_S, False),
        (EXPIRING, "1d", MAX_EVENT_AGE_S, True),
        (OWED, "5m", 20 * MAX_EVENT_AGE_S, True),
    ],
    ids=["short outage", "long outage", "as long as a phase between may take", "owed"],
)
async def test_an_aggregator_decides_no_expiring_call_on_an_outdated_value(
    office, terms, wait, outage_s, is_resumed
):
    flow = new_workflow()
    price = flow.immediate(name="price", timeout="1m")(returning(lambda: 100))
    approve = flow.immediate(name="approve", after=[price], **terms | {"timeout": wait})(calling("approve"))
    flow.immediate(name="close", after=[approve], **terms)(calling("close"))
    failed, event = await break_off(office, flow)
    await office.world.advance(outage_s)
    assert (await predict(office, failed) is None) is is_resumed
    retry = await office.insurer.retry(failed, event, AGGREGATOR)
    assert bool(await office.run(retry)) is is_resumed
    if not is_resumed:
        await office.run(await office.insurer.call("restart", retry))
    assert office.effects == {"approve": 1, "close": 1}


@pytest.mark.parametrize(
    ("terms", "starter", "is_resumed"),
    [(EXPIRING, None, False), (EXPIRING, UNLISTED, True), (OWED, None, True)],
    ids=["observed afresh", "started by a third party", "kept"],
)
async def test_an_aggregator_does_not_contradict_a_result_that_has_started_another_workflow(
    office, terms, starter, is_resumed
):
    failed, _ = await break_off(office, claims(terms), "pay")
    topics = PHASE_COMPLETED_TOPIC, failed, *[bytes(32)] * 4
    result = StartingEvent(office.chain.state_machine, bytes(32), 0, topics, b"")
    payer = await office.world.register_workflow(replace(claims().compile(), name="payer"))
    await office.world.execute(payer, encode_event_payload(result), starter)
    assert (await predict(office, failed) is None) is is_resumed


@pytest.mark.parametrize("has_result", [True, False])
async def test_an_aggregator_does_not_resume_an_event_that_was_executed_by_hand(office, has_result):
    failed, event = await break_off(office, claims(), "pay")
    by_hand = await office.world.execute(office.insurer.version, encode_event_payload(event))
    assert not (await predict(office, failed)).is_final
    await office.run(by_hand, [] if has_result else ["rain"])
    objection = await predict(office, failed)
    assert objection.is_final if has_result else objection is None


async def test_aggregators_leave_retries_to_the_owner(office):
    execution, event = await break_off(office, claims())
    for _ in range(MAX_AUTOMATIC_RESUMES):
        execution = await office.insurer.retry(execution, event, AGGREGATOR)
        assert await office.run(execution, ["pay"])
    execution = await office.insurer.retry(execution, event, AGGREGATOR)
    assert await office.run(execution) == {}
    await office.run(await office.insurer.call("restart", execution))
    assert office.effects == {"pay": 1, "close": 1}


async def test_an_aggregator_cannot_make_a_branch_act_against_one_that_may_have_started_a_workflow(office):
    flow, rainfall = new_workflow(), iter([80, 10])
    rain = flow.immediate(name="rain", timeout="1m")(returning(lambda: next(rainfall)))
    approve = flow.when(rain > 50, name="approve")(returning(lambda: 1))
    reject = flow.otherwise(approve, name="reject", **EXPIRING)(calling("reject"))
    flow.immediate(name="close", after=[approve, reject], **EXPIRING)(calling("close"))
    failed, event = await break_off(office, flow)
    await office.run(await office.insurer.retry(failed, event, AGGREGATOR))
    assert office.effects == {"close": 1}


@pytest.mark.parametrize(
    ("terms", "result", "age_s", "expected"),
    [
        (OWED, b"", 29 * MAX_EVENT_AGE_S, None),
        (EXPIRING, PAYOUT, 29 * MAX_EVENT_AGE_S, None),
        (EXPIRING, b"", MAX_EVENT_AGE_S // 2, None),
        (EXPIRING, b"", MAX_EVENT_AGE_S, Reason.EVENT_TOO_OLD),
        (OWED, PAYOUT, MAX_OWED_AGE_S, Reason.EVENT_TOO_OLD),
    ],
    ids=["owed", "half done", "same day", "next day", "after 30 days"],
)
@pytest.mark.parametrize("starter", [AGGREGATOR, None], ids=["aggregator", "owner"])
async def test_work_that_is_owed_or_half_done_is_resumed_for_30_days_with_the_same_release(
    office, terms, result, age_s, expected, starter
):
    insurer = office.insurer
    flow = new_workflow()
    first = flow.immediate(name="first", **terms)(calling("first"))
    flow.immediate(name="second", after=[first], **terms)(calling("second"))
    await insurer.register(with_release(flow.compile(), bytes(32)))
    await office.world.advance(1)
    failed = await insurer.start(event := await insurer.emit())
    await insurer.complete(failed, result)
    await office.run(failed, ["second"])
    await office.world.advance(age_s)
    assert await insurer.verdict(await insurer.retry(failed, event, starter), event) is expected


@pytest.mark.parametrize(
    ("at_event", "age_s", "expected"),
    [
        (OWED, 29 * MAX_EVENT_AGE_S, None),
        (OWED, MAX_OWED_AGE_S + 1, Reason.EVENT_TOO_OLD),
        (EXPIRING, MAX_EVENT_AGE_S + 1, Reason.EVENT_TOO_OLD),
    ],
    ids=["owed", "after 30 days", "owed only since the event"],
)
async def test_an_aggregator_starts_and_restarts_an_event_throughout_its_life(
    office, at_event, age_s, expected
):
    insurer = office.insurer
    await office.publish(claims(at_event))
    unstarted, event = await insurer.emit(), await insurer.emit()
    await office.run(failed := await insurer.start(event, AGGREGATOR), ["rain"])
    await office.world.advance(age_s)
    await office.publish(claims(timeout="2m"))
    assert await insurer.verdict(await insurer.start(unstarted, AGGREGATOR), unstarted) is expected
    assert await insurer.verdict(await insurer.call("restart", failed, by=AGGREGATOR), event) is expected


async def test_nothing_more_is_signed_for_a_dismissed_event_unless_the_creator_executes_it(office):
    insurer = office.insurer
    failed, event = await break_off(office, claims())
    retry, other = await insurer.retry(failed, event), await insurer.emit()
    assert await insurer.verdict(retry, event) is None
    await dismiss(office, event)
    assert (await office.sign(retry, 0), office.refusals["rain"]) == (None, Reason.EVENT_DISMISSED.code)
    by_hand = await office.world.execute(insurer.version, encode_event_payload(event))
    assert await insurer.verdict(by_hand, event) is None
    running = await insurer.start(other)
    assert await insurer.verdict(running, other) is None
    await dismiss(office, other)
    assert await insurer.verdict(running, other) is Reason.EVENT_DISMISSED
    await dismiss(office, event, is_dismissed=False)
    assert await office.sign(retry, 0) == RAINFALL
