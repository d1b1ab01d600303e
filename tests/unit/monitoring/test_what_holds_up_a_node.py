"""Log, `hourglass health` and `hourglass doctor` agree on each cause that keeps a whole node from its work."""

import asyncio
from types import SimpleNamespace
from typing import Any, cast

import pytest
from aiohttp import web
from structlog.testing import capture_logs
from support import samples
from support.cases import task_samples
from support.servers.web_server import listening

from agent.config import AgentConfig
from agent.telemetry.refusal_log import RefusalLog
from aggregator.attempt.session import PhaseSession
from aggregator.attempt.timings import StepTimes
from aggregator.session_driver import SessionDependencies, SessionDriver
from hourglass.checks.node.resources import NodeKeys, NodeResources, OpenedResource
from hourglass.checks.node.running_node import check_running_node
from hourglass.checks.results import compute_grade
from hourglass.errors import HourglassError
from hourglass.monitoring.probe import check_node
from hourglass.monitoring.readiness import Readiness, ReadinessCheck, readiness_report
from hourglass.reasons import NODE_BLOCKING_REASONS, Reason

PHASES = 100


@pytest.mark.parametrize("reason", [reason for reason in Reason if reason in NODE_BLOCKING_REASONS])
async def test_health_and_doctor_name_it_and_the_log_warns_a_few_times_for_a_hundred_phases(
    reason: Reason,
) -> None:
    nothing: Any = None
    edges = SessionDependencies(nothing, nothing, nothing, samples.BACKEND)
    session = PhaseSession(task_samples.attempt_context(samples.AGGREGATORS[0].address))
    with capture_logs() as logged:
        for _ in range(PHASES):
            SessionDriver(session, edges, StepTimes())._log_problem(None, reason, "")
        RefusalLog().record(reason, "")
    assert {entry["log_level"] for entry in logged} == {"warning"}
    assert len(logged) < 20

    async def fail() -> None:
        raise HourglassError(reason)

    async def ready(_: web.Request) -> web.Response:
        check = ReadinessCheck("work", fail, Reason.BUSY)
        return web.json_response(
            readiness_report(await Readiness(lambda: None, (check,)).run_checks()), status=503
        )

    async def status(_: web.Request) -> web.Response:
        return web.json_response({"agent": str(samples.OPERATORS[0])})

    async with listening(web.get("/status", status), web.get("/readyz", ready)) as url:
        said = await asyncio.to_thread(check_node, url)
        api = {"host": "127.0.0.1", "port": int(url.rpartition(":")[2])}
        settings = AgentConfig.model_construct(api=SimpleNamespace(**api))
        keys = OpenedResource("its keys", NodeKeys(samples.OPERATORS[0]))
        examined = cast(NodeResources, SimpleNamespace(settings=settings, keys=keys))
        (found,) = [result async for result in check_running_node(examined)]
    assert said is not None
    assert reason.advice in said
    assert (found.reason, found.remedy) == (reason, reason.advice)
    assert not compute_grade([found]).is_ready
