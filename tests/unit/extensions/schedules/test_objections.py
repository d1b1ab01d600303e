"""Every way to run an event again meets every objection that concerns it."""

from dataclasses import dataclass, replace
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from support.chain.resumes import (
    AGGREGATOR,
    EXPIRING,
    Office,
    claims,
    dismiss,
    following,
    open_memory_office,
    predict,
)
from support.chain.retries import CONSUMER, LIMITS, RAINFALL, UNLISTED

from hourglass.chain.calls import CallContract, CheckPhaseTimeout, ExecuteWorkflow
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.executions.objections import CHECKS, Objections
from hourglass.chain.executions.resume_plan import Objection
from hourglass.errors import ConfigError
from hourglass.extensions.schedules.contracts.calls import build_create_for_events_call
from hourglass.extensions.schedules.contracts.port import Occurrence, StartRejection
from hourglass.operations.schedules.retrying import judge_retry
from hourglass.workflow.definition import Consumer
from hourglass.workflow.execution.miss_causes import MissCause
from hourglass.workflow.identifiers import ExecutionId
from hourglass.workflow.rules import Rules
from hourglass.workflow.starting_event import (
    MAX_OWED_AGE_S,
    PHASE_COMPLETED_TOPIC,
    AwaitedResult,
    StartingEvent,
    encode_event_payload,
    encode_result_log_data,
)


@dataclass
class Scene:
    office: Office
    event: StartingEvent
    block: int
    failed: ExecutionId | None = None
    has_results: bool = False


async def await_results(office, upstream):
    """Make the insurer use a new schedule that waits for another workflow's `rain`, and return its filter."""
    insurer, me = office.insurer, office.world.admin.address
    awaited = AwaitedResult(upstream, "rain").event(me, office.chain.state_machine)
    known = set(office.chain.ledger.latest_block.state.schedules)
    await office.world.send(
        build_create_for_events_call(insurer.schedules.address, me, "cover", awaited, LIMITS, 10**18)
    )
    (insurer.schedule,) = office.chain.ledger.latest_block.state.schedules.keys() - known
    return awaited


async def trust_partner(office, is_trusted):
    data = load_contract("Deliveries").encode_call("setStarter", str(UNLISTED.address), is_trusted)
    await office.world.send(CallContract(office.insurer.deliveries, data))


async def emit_partners_result(office):
    """Return an upstream result, of an execution that a trusted account has started."""
    world, chain = office.world, office.chain
    weather = await world.register_workflow(replace(claims().compile(), name="weather"))
    awaited = await await_results(office, "weather")
    await trust_partner(office, True)
    (upstream,) = (await world.send(ExecuteWorkflow(weather, b""), UNLISTED)).started_executions
    topics = PHASE_COMPLETED_TOPIC, upstream, bytes(32)
    chain.ledger.emit_log(chain.state_machine, topics, encode_result_log_data(RAINFALL))
    (log,) = chain.ledger.latest_block.logs
    return StartingEvent(log.emitter, log.tx_hash, 0, topics + awaited.topics[len(topics) :], log.data)


# ── The grounds ──


async def dismissal(scene):
    await dismiss(scene.office, scene.event)


async def manual_run(scene):
    insurer = scene.office.insurer
    by_hand = await insurer.world.execute(insurer.version, encode_event_payload(scene.event))
    await insurer.complete(by_hand, RAINFALL)


async def version_without_rules(scene):
    with following(Rules.UNSTATED):
        await scene.office.publish(claims(EXPIRING))


async def consumed_value(scene):
    await scene.office.insurer.set_consumer(0, CONSUMER)


async def remotely_consumed_value(scene):
    consumer = Consumer(CONSUMER, 100_000, chain_id=8_453)
    scene.office.chain.ledger.remote_consumers = {(scene.office.insurer.version, 0, 8_453): consumer}


async def follower(scene):
    world, topics = scene.office.world, (PHASE_COMPLETED_TOPIC, scene.failed, *[bytes(32)] * 4)
    payer = await world.register_workflow(replace(claims().compile(), name="payer"))
    result = StartingEvent(world.chain.state_machine, bytes(32), 0, topics, b"")
    await world.execute(payer, encode_event_payload(result))


async def untrusted_upstream(scene):
    await trust_partner(scene.office, False)


async def old_age(scene):
    await scene.office.world.advance(MAX_OWED_AGE_S)


GROUNDS = {
    "dismissal": dismissal,
    "manual run": manual_run,
    "owner's limits": version_without_rules,
    "source chain": consumed_value,
    "destination chains": remotely_consumed_value,
    "followers": follower,
    "upstream": untrusted_upstream,
    "age": old_age,
}
WITHOUT_RESULTS = {"dismissal", "manual run", "upstream", "age"}
"""The grounds that need no earlier result."""


# ── The paths. Each returns True if it refuses. ──


async def aggregator(scene):
    insurer = scene.office.insurer
    occurrence = Occurrence(insurer.schedule, scene.block, scene.event)
    prepared = await insurer.schedules.prepare_start(occurrence, AGGREGATOR.address, insurer.accounts)
    return isinstance(prepared, StartRejection)


async def status(scene):
    return await predict(scene.office, scene.failed) is not None


async def command(scene):
    insurer, chain = scene.office.insurer, scene.office.chain
    schedules = SimpleNamespace(
        limits=AsyncMock(return_value=LIMITS), minimum_event_value=insurer.schedules.minimum_event_value
    )
    account = SimpleNamespace(chain=chain, schedules=schedules, address=insurer.world.admin.address)
    failed, latest = await chain.execution(scene.failed), await chain.workflow(insurer.version)
    objections = Objections(chain, insurer.accounts, may_cancel=True)
    try:
        _, verdict = await judge_retry(account, objections, failed, [failed] * scene.has_results, latest)
    except ConfigError:
        return True
    return isinstance(verdict, Objection)


async def operator(scene):
    insurer = scene.office.insurer
    if scene.has_results:
        started = await insurer.retry(scene.failed, scene.event, AGGREGATOR)
    elif scene.failed:
        started = await insurer.call("restart", scene.failed, by=AGGREGATOR)
    else:
        started = await insurer.start(scene.event, AGGREGATOR)
    return await insurer.verdict(started, scene.event) is not None


STEPS = {
    "start": (None, [aggregator, operator]),
    "restart": ("rain", [aggregator, command, operator]),
    "resume": ("pay", [aggregator, status, command, operator]),
}
"""The phase that the event's execution has missed, and the paths. The operator's comes last, because it starts one."""


@pytest.mark.parametrize(
    ("step", "check"),
    [
        pytest.param(step, check, id=f"{step}, {check.name if check else 'no objection'}")
        for step in STEPS
        for check in (None, *CHECKS)
        if check is None or step == "resume" or check.name in WITHOUT_RESULTS
    ],
)
async def test_every_path_meets_every_objection(step, check):
    missed, paths = STEPS[step]
    with following(Rules.CHECKED):
        async with open_memory_office(claims(EXPIRING)) as office:
            is_downstream = check is not None and check.name == "upstream"
            event = await (emit_partners_result(office) if is_downstream else office.insurer.emit())
            scene = Scene(office, event, (await office.chain.head()).number)
            if missed:
                scene.failed = await office.insurer.start(scene.event)
                scene.has_results = bool(await office.run(scene.failed, [missed]))
            await office.world.advance(600)
            if check:
                await GROUNDS[check.name](scene)
            refusing = [path for path in paths if await path(scene)]
    exempt = [
        *([operator] if check and check.searches_logs and not is_downstream else []),
        *([command] if check and check.name == "owner's limits" else []),
    ]
    assert refusing == [path for path in paths if check and path not in exempt]


async def test_a_made_up_result_that_a_third_party_passes_to_a_schedule_blocks_no_retry():
    with following(Rules.CHECKED):
        async with open_memory_office(claims(EXPIRING)) as office:
            insurer = office.insurer
            failed = await insurer.start(await insurer.emit())
            await office.run(failed, ["pay"])
            awaited = await await_results(office, "weather")
            topics = PHASE_COMPLETED_TOPIC, failed, bytes(32), *awaited.topics[3:]
            await insurer.start(StartingEvent(awaited.emitter, b"\x05" * 32, 0, topics, b""), UNLISTED)
            assert await predict(office, failed) is None


async def test_a_third_partys_restart_revives_no_event_that_was_given_up():
    with following(Rules.CHECKED):
        async with open_memory_office(claims(EXPIRING)) as office:
            insurer, event = office.insurer, await office.insurer.emit()
            scene, execution = (
                Scene(office, event, (await office.chain.head()).number),
                await insurer.start(event),
            )
            await office.world.advance(61)
            await office.world.send(CheckPhaseTimeout(execution, 0, cause=MissCause.PERMANENT), AGGREGATOR)
            await insurer.call("restart", execution, by=UNLISTED)
            await office.world.advance(61)
            assert await aggregator(scene)


async def test_a_third_partys_overdue_retry_delays_no_resume():
    with following(Rules.CHECKED):
        async with open_memory_office(claims(EXPIRING)) as office:
            insurer, event = office.insurer, await office.insurer.emit()
            scene, failed = (
                Scene(office, event, (await office.chain.head()).number),
                await insurer.start(event),
            )
            await office.run(failed, ["pay"])
            await insurer.retry(failed, event, UNLISTED)
            await office.world.advance(600)
            assert not await aggregator(scene)
