"""Ordinary changes and coincidences neither hide a loss nor invent one."""

from dataclasses import replace

import pytest
from support.chain.resumes import AGGREGATOR
from support.chain.retries import EMITTER, LIMITS, PAY, PAYOUT, RAINFALL, UNLISTED, cover
from unit.extensions.services.test_event_account import (
    ACTED,
    DAY,
    IN_PROGRESS,
    LOST,
    NOT_NEEDED,
    Service,
    service,
)
from unit.extensions.services.test_event_evidence import (
    AMOUNT,
    CALL_ON_BASE,
    FORWARDER,
    GUARD,
    LATE,
    POLICY,
    add_destination,
    catch_up,
    outcomes_anew,
    run,
    set_view,
)

from hourglass.chain.calls import CallContract, CheckPhaseTimeout
from hourglass.chain.executions.dismissals import dismissal_address
from hourglass.common.keccak import keccak
from hourglass.extensions.schedules.contracts.calls import build_create_for_events_call, encode_start
from hourglass.extensions.services.reader import ServiceReader
from hourglass.reasons import Reason
from hourglass.records.event_log import REORG_DEPTH
from hourglass.testing.chain_under_test import TIMEOUT_S, build_phase_definition
from hourglass.testing.fakes.chain.consumers import ForwarderTerms, MemoryConsumer
from hourglass.testing.fakes.chain.reports import MemoryReports
from hourglass.workflow.conditions.trigger_conditions import ChainEvent
from hourglass.workflow.conditions.trigger_encoding import encode
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.schedules.terms import ScheduleKind
from hourglass.workflow.starting_event import AwaitedResult, UpstreamTrust, encode_event_payload
from hourglass.workflow.streams.actions import CallTerms, holds_calls

__all__ = ["service"]


async def follow(service: Service, phase, trust=None):
    """Start the workflow `audit`, which has this one phase, after each payout."""
    world = service.insurer.world
    owner, schedules = world.admin.address, service.insurer.schedules
    await world.register_workflow(WorkflowDefinition("audit", (phase,)))
    awaited = AwaitedResult("cover", "pay").event(owner, world.chain.state_machine, trust)
    await world.send(build_create_for_events_call(schedules.address, owner, "audit", awaited, LIMITS, 10**18))


@pytest.mark.parametrize(
    ("starter", "outcome"), [("successor", LOST), ("creator", LOST), ("third party", NOT_NEEDED)]
)
async def test_an_upstream_result_that_the_policy_omits_needs_nothing_only_if_it_is_a_third_partys(
    service, starter, outcome
):
    insurer, world, ledger = service.insurer, service.insurer.world, service.ledger
    await follow(service, build_phase_definition("check"), UpstreamTrust(POLICY, None))
    views = {"guard": str(GUARD), "isTrusted": True, "listsStarters": True, "isStarter": False}
    for view, value in views.items():
        set_view(ledger, POLICY, "TrustPolicy", view, value)
    set_view(ledger, POLICY, "TrustPolicy", "isStarter", True, str(insurer.schedule))
    set_view(ledger, GUARD, "Guard", "requireRunning", 0)
    if starter == "successor":
        await insurer.create_schedule()
        execution = await insurer.start(await insurer.emit())
    else:
        execution = await world.execute(insurer.version, b"", None if starter == "creator" else UNLISTED)
    await insurer.complete(execution, RAINFALL, PAYOUT)
    assert await service.outcomes("audit") == [outcome]


@pytest.mark.parametrize("outcome", [LOST, NOT_NEEDED])
async def test_a_third_partys_start_for_a_rejected_upstream_result_changes_no_outcome(service, outcome):
    insurer, world = service.insurer, service.insurer.world
    condition = encode(ChainEvent(EMITTER, (bytes(31) + b"\x01",)))
    wait = build_phase_definition("wait", kind=PhaseType.CONDITIONAL, condition=condition, skip_if_unmet=True)
    await follow(service, wait)
    await service.call_deliveries("setStarter", UNLISTED.address, outcome is LOST)
    await insurer.complete(await world.execute(insurer.version, b"", UNLISTED), RAINFALL, PAYOUT)
    if outcome is LOST:
        await service.call_deliveries("setStarter", UNLISTED.address, False)
    assert await service.outcomes("audit") == [outcome]

    *_, schedule = await insurer.schedules.list_served_schedules(ScheduleKind.EVENT)
    (occurrence,) = (await insurer.schedules.scan_events((schedule.awaits,), 0)).occurrences
    receipt = await world.send(CallContract(schedule.schedule, encode_start(occurrence)), UNLISTED)
    await world.advance(TIMEOUT_S + 600)
    assert await service.outcomes("audit") == [outcome]
    await world.send(CheckPhaseTimeout(receipt.started_executions[0], 0), UNLISTED)
    assert await service.outcomes("audit") == [outcome]


async def test_an_event_that_was_run_by_hand_before_its_start_asks_for_its_dismissal(service):
    insurer = service.insurer
    event = await insurer.emit()
    await insurer.world.advance(3_600)
    manual = await insurer.world.execute(insurer.version, encode_event_payload(event))
    await insurer.complete(manual, RAINFALL, PAYOUT, b"")
    await service.deliver(manual)
    (problem,) = (
        each for each in (await service.health()).problems if each.reason is Reason.SCHEDULE_UNSERVED
    )
    assert f"hourglass workflow cancel --dismiss 0x{manual.hex()}" in problem.detail
    await service.call_deliveries("setStarter", dismissal_address("cover", event.transaction_hash, 0), True)
    assert await service.outcomes() == [ACTED]


@pytest.mark.parametrize(("phase", "outcome"), [("pay", LOST), ("refund", ACTED)])
@pytest.mark.parametrize("delay_s", [60, DAY])
async def test_a_publication_that_is_finished_late_leaves_its_consumer_the_results_in_between(
    service, phase, outcome, delay_s
):
    insurer = service.insurer
    await insurer.register(cover("rain", phase))
    await insurer.complete(await insurer.start(await insurer.emit()), RAINFALL, AMOUNT)
    for _ in range(REORG_DEPTH + 2):
        service.ledger.mine()
    assert await service.outcomes() == [ACTED]
    await insurer.world.advance(delay_s)
    service.ledger.code[LATE] = MemoryConsumer(is_receiver=True)
    await insurer.set_consumer(PAY, LATE)
    # Only the phase `pay` has had a consumer in the version before.
    assert await outcomes_anew(service) == await service.outcomes() == [outcome if delay_s == DAY else LOST]


async def test_a_value_with_the_layout_of_a_call_is_meant_for_no_unknown_chain(service):
    sources, insurer = service.reader.sources, service.insurer
    service.reader = ServiceReader(replace(sources, reports=MemoryReports(sources.chain)))
    identifier = keccak(b"claim")[:28] + (34).to_bytes(2) + b"\x07\x07"
    claim = identifier + AMOUNT
    assert holds_calls(claim)
    await insurer.complete(execution := await insurer.start(await insurer.emit()), claim, PAYOUT, b"")
    await service.deliver(execution)
    assert await service.outcomes() == [ACTED]


async def test_a_call_for_a_destination_chain_has_not_acted_because_its_consumer_is_unknown(service):
    await service.insurer.register(cover("rain", "pay"))
    remote = add_destination(service)
    service.reader = ServiceReader(replace(service.reader.sources, reports=None))
    await service.insurer.complete(
        await service.insurer.start(await service.insurer.emit()), RAINFALL, CALL_ON_BASE
    )
    await service.insurer.world.advance(3_600)
    catch_up(remote, service)
    assert await outcomes_anew(service) in ([LOST], [IN_PROGRESS])


@pytest.mark.parametrize(("paid_in", "outcome"), [("the resume", LOST), ("the retry", ACTED)])
async def test_a_retry_decides_an_expired_call_again_only_if_no_earlier_call_has_followed_it(
    service, paid_in, outcome
):
    insurer, owed = service.insurer, CallTerms(0).encode() + PAYOUT
    service.ledger.code[FORWARDER] = MemoryConsumer(forwarder=ForwarderTerms())
    await insurer.register(cover("freeze", "pay", "report"))
    for phase in (0, PAY):
        await insurer.set_consumer(phase, FORWARDER)
    event = await insurer.emit()
    first = await insurer.fail(await insurer.start(event), CallTerms(60).encode() + PAYOUT)
    await insurer.world.advance(600)
    resume = await insurer.retry(first, event, AGGREGATOR)
    if paid_in == "the resume":
        await service.deliver(await insurer.fail(resume, b"", owed), owed)
        await insurer.complete(await insurer.retry(resume, event), b"", b"", b"")
    else:
        await insurer.fail(resume, b"")
        await insurer.complete(retry := await insurer.retry(resume, event), b"", owed, b"")
        await service.deliver(retry, owed)
    assert [(each.outcome, each.retry_command) for each in await service.events()] == [(outcome, "")]


async def test_an_overdue_result_that_nothing_rejects_has_the_command_that_delivers_it(service):
    execution = await run(service, AMOUNT)
    await service.insurer.world.advance(2 * DAY)
    (event,) = await service.events()
    assert f"hourglass workflow deliver 0x{execution.hex()} pay" in event.detail
