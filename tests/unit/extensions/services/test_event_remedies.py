"""A lost event stays visible whatever a third party starts, and has a remedy that repeats no work."""

from dataclasses import replace

import pytest
from support.chain import resumes
from support.chain.retries import EMITTER, LIMITS, PAY, PAYOUT, RAINFALL, UNLISTED, cover
from unit.extensions.services.test_event_account import (
    ACTED,
    CONSUMER,
    DAY,
    IN_PROGRESS,
    LOST,
    NOT_NEEDED,
    Service,
    rules_2,
    service,
    watch,
)
from unit.extensions.services.test_event_evidence import (
    AMOUNT,
    BASE,
    CALL_ON_BASE,
    REMOTE_DELIVERIES,
    add_destination,
    catch_up,
    make_fixed_call,
    outcomes_anew,
    read_anew,
    rejecting,
    run,
    set_view,
)

from hourglass.chain.calls import CheckPhaseTimeout
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.executions.dismissals import dismissal_address
from hourglass.chain.executions.retries import as_retry_of
from hourglass.cli.workflow.dismiss import describe_dismissal
from hourglass.extensions.schedules.contracts.calls import build_create_for_events_call
from hourglass.extensions.services.health import ServiceState
from hourglass.extensions.services.rules.events import advise_on_loss
from hourglass.extensions.services.text import describe_service
from hourglass.operations.services import dismissing
from hourglass.operations.services.dismissing import Dismissal, EventName
from hourglass.reasons import Reason
from hourglass.records.names import Names
from hourglass.testing.chain_under_test import TIMEOUT_S, build_phase_definition
from hourglass.testing.fakes.chain.consumers import MemoryConsumer
from hourglass.workflow.conditions.trigger_conditions import ChainEvent
from hourglass.workflow.conditions.trigger_encoding import encode
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.starting_event import AwaitedResult, encode_event_payload
from hourglass.workflow.streams.actions import CallTerms
from hourglass.workflow.streams.series import encode_continuous_metadata

__all__ = ["rules_2", "service"]


async def add_follower(service: Service, phase: str, owner=None):
    """Start the workflow `payout` after each result of a phase."""
    world = service.insurer.world
    await world.register_workflow(WorkflowDefinition("payout", (build_phase_definition("pay"),)))
    awaited = AwaitedResult("cover", phase).event(world.admin.address, world.chain.state_machine)
    address, creator = service.insurer.schedules.address, world.admin.address
    await world.send(build_create_for_events_call(address, creator, "payout", awaited, LIMITS, 10**18), owner)


async def read_dismissal(service: Service) -> Dismissal:
    reading = await read_anew(service)
    return Dismissal(*reading.account.entries, *reading.histories.values())


async def pause_and_resume(service: Service):
    await service.insurer.call("setPaused", True)
    await service.insurer.call("setPaused", False)


async def end_schedule(service: Service):
    await service.insurer.call("setLimits", replace(LIMITS, runs=0).as_tuple())


@pytest.mark.parametrize(
    ("phase", "owner", "is_named", "has_effect"),
    [("rain", None, True, True), ("pay", None, False, False), ("rain", UNLISTED, True, False)],
    ids=["has a result", "has no result", "another account's"],
)
async def test_a_result_that_another_workflow_awaits_is_not_offered_for_repetition(
    service, phase, owner, is_named, has_effect
):
    await add_follower(service, phase, owner)
    await service.lose()
    await end_schedule(service)
    dismissal = await read_dismissal(service)
    assert (dismissal.event.outcome, dismissal.has_no_effect) == (LOST, not has_effect)
    assert bool(dismissal.event.retry_command) is not has_effect
    assert any("'rain'" in line for line in describe_dismissal(dismissal, Names())) is is_named


async def test_a_result_for_another_workflow_that_comes_during_a_dismissal_is_a_change(service):
    await add_follower(service, "rain")
    execution = await service.insurer.start(await service.insurer.emit())
    planned = await read_dismissal(service)
    await service.insurer.complete(execution, RAINFALL)
    assert (await read_dismissal(service)).has_changed_since(planned)


async def test_an_event_whose_stream_has_started_is_not_offered_for_repetition(service):
    insurer = service.insurer
    plan = encode_continuous_metadata(TIMEOUT_S // 2, 0, "median", keeps_latest=True)
    stream = build_phase_definition("price", kind=PhaseType.CONTINUOUS, metadata=plan)
    await insurer.register(WorkflowDefinition("cover", (stream,)))
    await insurer.fail(await insurer.start(await insurer.emit()))
    await end_schedule(service)
    assert [(each.outcome, each.retry_command) for each in await service.events()] == [(LOST, "")]


@pytest.mark.parametrize("withheld", ["pay", "close"])
async def test_an_event_that_a_pause_has_lost_is_served_by_the_retry_that_status_offers(rules_2, withheld):
    async with resumes.open_memory_office(workflow := resumes.two_steps()) as office:
        service = await watch(office.insurer)
        failed, event = await resumes.break_off(office, workflow, withheld)
        await pause_and_resume(service)
        (entry,) = await service.events()
        assert (entry.outcome, entry.retry_command) == (LOST, f"hourglass workflow retry 0x{failed.hex()}")
        insurer = office.insurer
        await office.run(
            await (insurer.call("restart", failed) if withheld == "pay" else insurer.retry(failed, event))
        )
        assert (office.effects, await service.outcomes()) == ({"pay": 1, "close": 1}, [ACTED])


async def test_no_retry_is_offered_through_a_schedule_that_has_been_replaced(service):
    insurer, old = service.insurer, service.insurer.schedule
    new = await insurer.create_schedule()
    insurer.schedule = old
    await service.lose()
    await end_schedule(service)
    (entry,) = await service.events()
    assert new != old
    assert entry.retry_command.startswith("hourglass workflow execute")


async def test_the_advice_puts_a_dismissal_before_an_execution_by_hand(service):
    await service.insurer.emit()
    await service.insurer.world.advance(DAY + 60)
    advice = advise_on_loss(*await service.events())
    assert advice.index("cancel --dismiss") < advice.index("workflow execute")


async def test_a_third_partys_overdue_execution_delays_its_event_until_that_is_dismissed(service):
    insurer = service.insurer
    await insurer.start(event := await insurer.emit(), UNLISTED)
    assert [(each.outcome, each.reason) for each in await service.events()] == [(IN_PROGRESS, None)]
    await insurer.world.advance(10 * DAY)
    health = await service.health()
    assert ([each.reason for each in health.events.entries], health.state) == (
        [Reason.QUORUM_NOT_REACHED],
        ServiceState.UNHEALTHY,
    )
    await service.call_deliveries("setStarter", dismissal_address("cover", event.transaction_hash, 0), True)
    assert [each.reason for each in await service.events()] == [None]


@pytest.mark.parametrize("loss", ["too old", "paused", "replaced"])
async def test_a_third_partys_execution_that_operators_refuse_hides_no_loss(service, loss):
    insurer, condition = service.insurer, encode(ChainEvent(EMITTER, (bytes(31) + b"\x01",)))
    wait = build_phase_definition("wait", kind=PhaseType.CONDITIONAL, condition=condition, skip_if_unmet=True)
    await insurer.register(WorkflowDefinition("cover", (wait,)))
    event = await insurer.emit()
    if loss == "too old":
        await insurer.world.advance(DAY + 60)
    elif loss == "paused":
        await pause_and_resume(service)
    else:
        await end_schedule(service)
        await insurer.create_schedule()
    execution = await insurer.start(event, UNLISTED)
    assert await insurer.verdict(execution, event) is not None
    assert await service.outcomes() == [LOST]
    await insurer.world.advance(TIMEOUT_S + 1)
    await insurer.world.send(CheckPhaseTimeout(execution, 0), UNLISTED)
    assert await service.outcomes() == [LOST]


async def test_calls_for_one_of_two_chains_need_no_delivery_on_the_other(service):
    remote = add_destination(service)
    execution = await run(service, CALL_ON_BASE)
    catch_up(remote, service)
    fields = {"executionId": execution, "phaseIndex": PAY, "consumer": CONSUMER}
    remote.emit_log(REMOTE_DELIVERIES, *load_contract("Deliveries").encode_log("Delivered", fields))
    (history,) = (await read_anew(service)).histories.values()
    assert [each.chain_id for each in history.deliveries] == [BASE]


async def test_a_delivery_through_a_destinations_earlier_contract_still_counts(service):
    await service.insurer.set_consumer(PAY, ZERO_ADDRESS)
    remote, earlier = add_destination(service), Address(b"\xd0" * 20)
    set_view(remote, CONSUMER, "ResultForwarder", "deliveries", str(earlier))
    execution = await run(service, CALL_ON_BASE)
    catch_up(remote, service)
    fields = {"executionId": execution, "phaseIndex": PAY, "consumer": CONSUMER}
    remote.emit_log(earlier, *load_contract("Deliveries").encode_log("Delivered", fields))
    assert await outcomes_anew(service) == [ACTED]


async def test_a_call_that_has_never_had_a_consumer_can_be_dismissed_once_its_version_is_replaced(service):
    await service.insurer.register(cover("rain", "pay", "report"))
    await run(service, CallTerms(0).encode() + PAYOUT)
    assert [(each.outcome, each.dismiss_command) for each in await service.events()] == [(LOST, "")]
    await service.insurer.register(cover())
    assert [(each.outcome, bool(each.dismiss_command)) for each in await service.events()] == [(LOST, True)]


@pytest.mark.parametrize("start", ["retry", "too old", "paused", "dismissed"])
async def test_a_third_partys_execution_that_operators_refuse_is_no_problem_of_the_service(service, start):
    insurer = service.insurer
    await insurer.register(WorkflowDefinition("cover", (build_phase_definition("rain", max_attempts=3),)))
    if start == "paused":
        await insurer.call("setPaused", True)
    event = await insurer.emit()
    if start == "retry":
        await insurer.complete(served := await insurer.start(event), RAINFALL)
        event = as_retry_of(served, event)
    elif start == "paused":
        await insurer.call("setPaused", False)
    else:
        await insurer.world.advance(DAY + 60 if start == "too old" else 1)
        await service.call_deliveries(
            "setStarter", dismissal_address("cover", event.transaction_hash, 0), True
        )
    execution = await insurer.start(event, UNLISTED)
    await insurer.world.advance(TIMEOUT_S + 1)
    await insurer.world.send(CheckPhaseTimeout(execution, 0))
    assert [each for each in (await service.health()).problems if each.state is ServiceState.UNHEALTHY] == []


async def test_an_event_whose_third_partys_execution_was_skipped_by_an_outage_is_delayed(rules_2):
    flow = resumes.new_workflow()
    flow.immediate(name="pay", on_failure="continue", attempts=1, **resumes.OWED)(resumes.calling("pay"))
    async with resumes.open_memory_office(flow) as office:
        service = await watch(insurer := office.insurer)
        await office.run(await insurer.start(await insurer.emit(), UNLISTED), ("pay",))
        await insurer.world.advance(DAY)
        health = await service.health()
        assert [each.outcome for each in health.events.entries] == [IN_PROGRESS]
        assert Reason.SCHEDULE_UNSERVED in [each.reason for each in health.problems]


@pytest.mark.parametrize(
    ("result", "outcome"), [(bytes(32), NOT_NEEDED), (AMOUNT, LOST)], ids=["no alarm", "alarm"]
)
async def test_a_fixed_call_needs_no_expired_result_without_an_alarm(service, result, outcome):
    make_fixed_call(service.ledger, CONSUMER)
    service.ledger.code[CONSUMER] = MemoryConsumer(judge=rejecting("GuardedFixedCall", "ResultExpired", 1, 1))
    await run(service, result)
    assert await outcomes_anew(service) == [outcome]


async def test_an_event_that_was_served_by_hand_can_be_dismissed_because_anyone_can_restart_it(service):
    insurer = service.insurer
    failed = await insurer.fail(await insurer.start(event := await insurer.emit()))
    manual = await insurer.world.execute(insurer.version, encode_event_payload(event))
    await insurer.complete(manual, RAINFALL, PAYOUT, b"")
    await service.deliver(manual)
    reading = await read_anew(service)
    assert await insurer.verdict(await insurer.call("restart", failed, by=UNLISTED), event) is None
    chosen = dismissing._find(
        dismissing._list_dismissals(reading), EventName(event.transaction_hash), reading
    )
    assert (chosen.event.outcome, chosen.has_no_effect) == (ACTED, False)


async def test_the_hint_for_all_lost_events_does_not_count_one_whose_call_can_still_act(service):
    insurer = service.insurer
    for results in ((RAINFALL,), (RAINFALL,), (RAINFALL, PAYOUT)):
        await insurer.fail(await insurer.start(await insurer.emit()), *results)
    assert any("dismisses 2 of the 3" in line for _, line in describe_service(await service.health()))


@pytest.mark.parametrize("starts_workflow", [True, False])
async def test_an_empty_result_must_reach_a_consumer_that_starts_a_workflow(service, starts_workflow):
    if starts_workflow:
        set_view(service.ledger, CONSUMER, "WorkflowStarter", "nextWorkflow", b"\x01" * 32)
    execution = await run(service, b"")
    assert await outcomes_anew(service) == [IN_PROGRESS if starts_workflow else NOT_NEEDED]
    await service.deliver(execution, b"")
    assert await outcomes_anew(service) == [ACTED if starts_workflow else NOT_NEEDED]
