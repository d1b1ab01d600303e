"""Log, `hourglass health` and `hourglass doctor` agree on each cause that keeps a whole node from its work."""

import asyncio
from types import SimpleNamespace
from typing import Any, cast

import pytest
import samples
import task_samples
from aiohttp import web
from structlog.testing import capture_logs
from web_server import listening

from agent.config import AgentConfig
from agent.refusal_log import RefusalLog
from aggregator.attempt.session import PhaseSession
from aggregator.attempt.timings import StepTimes
from aggregator.session_driver import Driver, Edges
from hourglass.cli.doctor.resources import Keys, NodeResources, OpenedResource
from hourglass.cli.doctor.results import grade
from hourglass.cli.doctor.running_node import running_node_is_ready
from hourglass.errors import HourglassError
from hourglass.monitoring.probe import complaint
from hourglass.monitoring.readiness import Readiness, ReadinessCheck, report
from hourglass.reasons import HOLDS_UP_NODE, Reason

PHASES = 100


@pytest.mark.parametrize("reason", [one for one in Reason if one in HOLDS_UP_NODE])
async def test_health_and_doctor_name_it_and_the_log_warns_a_few_times_for_a_hundred_phases(
    reason: Reason,
) -> None:
    nothing: Any = None
    edges = Edges(nothing, nothing, nothing, samples.BACKEND)
    session = PhaseSession(task_samples.terms(samples.AGGREGATORS[0].address))
    with capture_logs() as logged:
        for _ in range(PHASES):
            Driver(session, edges, StepTimes())._log(None, reason, "")
        RefusalLog().note(reason, "")
    assert {one["log_level"] for one in logged} == {"warning"}
    assert len(logged) < 20

    async def fail() -> None:
        raise HourglassError(reason)

    async def ready(_: web.Request) -> web.Response:
        check = ReadinessCheck("work", fail, Reason.BUSY)
        return web.json_response(report(await Readiness(lambda: None, (check,)).failures()), status=503)

    async def status(_: web.Request) -> web.Response:
        return web.json_response({"agent": str(samples.OPERATORS[0])})

    async with listening(web.get("/status", status), web.get("/readyz", ready)) as url:
        said = await asyncio.to_thread(complaint, url)
        api = {"host": "127.0.0.1", "port": int(url.rpartition(":")[2])}
        settings = AgentConfig.model_construct(api=SimpleNamespace(**api))
        keys = OpenedResource("its keys", Keys(samples.OPERATORS[0]))
        examined = cast(NodeResources, SimpleNamespace(settings=settings, keys=keys))
        (found,) = [one async for one in running_node_is_ready(examined)]
    assert said is not None
    assert reason.advice in said
    assert (found.reason, found.remedy) == (reason, reason.advice)
    assert not grade([found]).is_fit
