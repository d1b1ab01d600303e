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
    Service,
    rules_2,
    service,
    watch,
)
from unit.extensions.services.test_event_evidence import (
    BASE,
    CALL_ON_BASE,
    REMOTE_DELIVERIES,
    add_destination,
    catch_up,
    outcomes_anew,
    read_anew,
    run,
    set_view,
)

from hourglass.chain.calls import CheckPhaseTimeout
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.executions.dismissals import dismissal_address
from hourglass.cli.workflow.dismiss import describe_dismissal
from hourglass.extensions.schedules.contracts.calls import build_create_for_events_call
from hourglass.extensions.services.health import ServiceState
from hourglass.extensions.services.rules.events import advise_on_loss
from hourglass.operations.services.dismissing import Dismissal
from hourglass.reasons import Reason
from hourglass.records.names import Names
from hourglass.testing.chain_under_test import TIMEOUT_S, build_phase_definition
from hourglass.workflow.conditions.trigger_conditions import ChainEvent
from hourglass.workflow.conditions.trigger_encoding import encode
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.starting_event import AwaitedResult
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
