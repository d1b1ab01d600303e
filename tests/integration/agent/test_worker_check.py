"""The agent's check that workers can start, with real worker processes."""

import asyncio
import sys
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import aclosing, asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import AsyncMock

import pytest
from support.pacing import record_calls, until_more
from support.waiting import eventually

from agent.config import AgentConfig
from agent.host.client import Host
from agent.host.messages import HostSettings
from agent.host.supervisor import HOST_STARTS
from agent.performers.probe import probe_sandbox
from agent.self_check import workers
from agent.self_check.workers import WorkerCheck
from hourglass.checks.node import sandbox
from hourglass.errors import ConfigError, RefusedError
from hourglass.reasons import Reason

pytestmark = pytest.mark.processes


ONLY_RELEASES = cast("AgentConfig", SimpleNamespace(workflows=(), releases=object(), sandbox=None))
ONLY_WORKFLOWS = cast("AgentConfig", SimpleNamespace(workflows=("workflow.py",), releases=None, sandbox=None))


@asynccontextmanager
async def watching(check: WorkerCheck) -> AsyncIterator[Counter[Reason]]:
    """Run the check's loop at a fast pace, and yield the refusal counts that the loop reads."""
    refusals: Counter[Reason] = Counter()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(workers, "POLL_INTERVAL_S", 0.01)
        async with asyncio.TaskGroup() as tasks:
            task = tasks.create_task(check.watch(refusals))
            yield refusals
            task.cancel()


@pytest.mark.parametrize(
    ("python", "reason"),
    [("/nonexistent", Reason.WORKER_CANNOT_START), ("/bin/false", Reason.SANDBOX_UNAVAILABLE)],
)
async def test_agent_without_a_release_is_not_ready_until_workers_can_start(
    monkeypatch: pytest.MonkeyPatch, python: str, reason: Reason
) -> None:
    with monkeypatch.context() as broken:
        broken.setattr(sys, "executable", python)
        check = await WorkerCheck.start(ONLY_RELEASES)
    with pytest.raises(ConfigError) as caught:
        await check.check_ready()
    assert caught.value.reason is reason
    async with watching(check):
        await eventually(lambda: check.failure is None)
    await check.check_ready()


@pytest.mark.parametrize("config", [ONLY_RELEASES, ONLY_WORKFLOWS], ids=["releases", "workflows"])
async def test_fault_that_begins_later_is_found(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, config: AgentConfig
) -> None:
    check = await WorkerCheck.start(config)
    await check.check_ready()
    monkeypatch.setattr(sys, "executable", str(tmp_path / "removed"))
    async with watching(check) as refusals:
        # Local workers keep running, so only a failed request gives a reason to probe.
        refusals[Reason.PERFORMER_CRASHED] += len(config.workflows)
        await eventually(lambda: check.failure)
    assert check.failure is not None
    assert check.failure.reason is Reason.WORKER_CANNOT_START


@pytest.mark.parametrize("python", ["/nonexistent", "/bin/false"])
async def test_agent_is_not_ready_while_hosts_cannot_start(
    monkeypatch: pytest.MonkeyPatch, python: str
) -> None:
    monkeypatch.setattr(HOST_STARTS, "failure", None)
    monkeypatch.setattr(workers, "probe_worker", AsyncMock())
    monkeypatch.setattr(sys, "executable", python)
    async with watching(check := WorkerCheck(has_workflows=True)), aclosing(Host(HostSettings())) as host:
        with pytest.raises(RefusedError) as refused:
            await host.download_from_mirror("no URL", 1)
        await eventually(lambda: check.failure)
        with pytest.raises(ConfigError) as unready:
            await check.check_ready()
        assert refused.value.reason is unready.value.reason is Reason.WORKER_CANNOT_START
        monkeypatch.setattr(workers, "probe_host", AsyncMock())
        await eventually(lambda: check.failure is None)
    assert HOST_STARTS.failure is None


async def test_doctor_reports_a_host_that_cannot_start(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sandbox, "probe_sandbox", AsyncMock())
    monkeypatch.setattr(sandbox, "protected_paths", lambda _: ())
    monkeypatch.setattr(sys, "executable", "/bin/false")
    settings = AgentConfig.model_construct(releases=cast("Any", object()), chain=cast("Any", None))
    with pytest.raises(ConfigError) as caught:
        await anext(sandbox.check_sandbox(cast("Any", SimpleNamespace(settings=settings))))
    assert caught.value.reason is Reason.WORKER_CANNOT_START


async def test_crashes_of_a_release_cost_one_probe_and_leave_the_agent_ready(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    probes: list[int] = []

    async def record_probe() -> None:
        probes.append(await probe_sandbox())

    monkeypatch.setattr(workers, "probe_sandbox", record_probe)
    monkeypatch.setattr(workers, "POLLS_PER_PROBE", sys.maxsize)
    check = WorkerCheck(has_releases=True, needs_sandbox=True)
    async with watching(check) as refusals:
        refusals[Reason.PERFORMER_CRASHED] += 1_000
        await eventually(lambda: probes)
        await until_more(record_calls(monkeypatch, refusals, "get"), 10 * len(workers.HINTS))  # ten polls
    assert len(probes) == 1
    await check.check_ready()
