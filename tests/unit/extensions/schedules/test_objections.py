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
from support.chain.retries import CONSUMER, LIMITS, RAINFALL

from hourglass.chain.executions.objections import CHECKS, Objections
from hourglass.chain.executions.resume_plan import Objection
from hourglass.errors import ConfigError
from hourglass.extensions.schedules.contracts.port import Occurrence, StartRejection
from hourglass.operations.schedules.retrying import judge_retry
from hourglass.workflow.definition import Consumer
from hourglass.workflow.identifiers import ExecutionId
from hourglass.workflow.rules import Rules
from hourglass.workflow.starting_event import (
    MAX_OWED_AGE_S,
    PHASE_COMPLETED_TOPIC,
    StartingEvent,
    encode_event_payload,
)


@dataclass
class Scene:
    office: Office
    event: StartingEvent
    block: int
    failed: ExecutionId | None = None
    has_results: bool = False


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


async def old_age(scene):
    await scene.office.world.advance(MAX_OWED_AGE_S)


GROUNDS = {
    "dismissal": dismissal,
    "manual run": manual_run,
    "owner's limits": version_without_rules,
    "source chain": consumed_value,
    "destination chains": remotely_consumed_value,
    "followers": follower,
    "age": old_age,
}
WITHOUT_RESULTS = {"dismissal", "manual run", "age"}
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
            scene = Scene(office, await office.insurer.emit(), (await office.chain.head()).number)
            if missed:
                scene.failed = await office.insurer.start(scene.event)
                scene.has_results = bool(await office.run(scene.failed, [missed]))
            await office.world.advance(600)
            if check:
                await GROUNDS[check.name](scene)
            refusing = [path for path in paths if await path(scene)]
    exempt = [
        *([operator] if check and check.searches_logs else []),
        *([command] if check and check.name == "owner's limits" else []),
    ]
    assert refusing == [path for path in paths if check and path not in exempt]
