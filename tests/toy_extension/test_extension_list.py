"""An aggregator runs with the toy extension added to its list, and with an empty list."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
from aiohttp import ClientSession
from support.waiting import eventually

from aggregator.extension import ExtensionFactory
from aggregator.extensions.registry import aggregator_extensions
from hourglass import Context, TaskContext, Workflow
from hourglass.testing import memory_nodes
from hourglass.testing.network import MemoryNetwork, memory_network
from hourglass.workflow.execution.state import ExecutionStatus
from toy_extension.extension import PayloadSizes

workflow = Workflow("shout")


@workflow.immediate(operator_set=1, threshold="66.67%", timeout=60)
async def shout(ctx: Context) -> bytes:
    return ctx.payload.upper()


@workflow.task
async def shout_task(ctx: TaskContext) -> bytes:
    return ctx.payload.upper()


@asynccontextmanager
async def network_with(
    extensions: list[ExtensionFactory], monkeypatch: pytest.MonkeyPatch, served: Workflow = workflow
) -> AsyncIterator[tuple[MemoryNetwork, ClientSession]]:
    """Start a network whose aggregator has these extensions, and a client of that aggregator's API."""
    monkeypatch.setattr(memory_nodes, "aggregator_extensions", lambda **_: extensions)
    async with memory_network(served, tasks=served is workflow) as network:
        await eventually(lambda: network.aggregator_nodes)
        async with ClientSession(f"http://127.0.0.1:{network.aggregator_nodes[0].port}") as api:
            yield network, api


async def get(api: ClientSession, path: str) -> str:
    async with api.get(path, raise_for_status=True) as response:
        return await response.text()


async def test_added_extension_runs_its_job_metric_and_route(monkeypatch: pytest.MonkeyPatch) -> None:
    async with network_with([*aggregator_extensions(), PayloadSizes], monkeypatch) as (network, api):
        assert await get(api, "/payloads") == '{"total_bytes": 0}'
        for payload in (b"abc", b"de"):
            await network.ended(await network.execute(payload))
        assert await get(api, "/payloads") == '{"total_bytes": 5}'
        assert "\nhourglass_aggregator_payload_bytes 5.0\n" in await get(api, "/metrics")


async def test_extension_route_has_the_apis_access_control(monkeypatch: pytest.MonkeyPatch) -> None:
    async with network_with([PayloadSizes], monkeypatch) as (_, api):
        for path in ("/status", "/payloads"):
            async with api.get(path, headers={"Host": "website.example"}) as response:
                assert response.status == 403, path


async def test_empty_list_runs_phases_and_tasks_and_serves_the_api(monkeypatch: pytest.MonkeyPatch) -> None:
    async with network_with([], monkeypatch) as (network, api):
        execution = await network.execute(b"phase")
        assert await network.result(execution, shout) == b"PHASE"
        assert (await network.task_ended(network.create_task(b"task"))).result == b"TASK"
        assert "deliveries" not in await get(api, f"/executions/0x{execution.hex()}")
        assert "hourglass_aggregator_schedules_due" not in await get(api, "/metrics")
        assert "open_phases" in await get(api, "/status")
        for page in (
            "",
            "tasks",
            "operators",
            f"executions/0x{execution.hex()}",
            f"workflows/0x{network.workflow_id.hex()}",
        ):
            assert "/console/schedules" not in await get(api, f"/console/{page}")


async def test_empty_list_runs_streams(monkeypatch: pytest.MonkeyPatch) -> None:
    streaming = Workflow("streaming")

    @streaming.continuous(operator_set=1, threshold="66.67%", timeout=400, interval=1, keep="latest")
    async def price(ctx: Context) -> int:
        return 7

    async with network_with([], monkeypatch, streaming) as (network, _):
        assert await network.streamed(await network.execute(), price) == 7


async def test_empty_list_closes_missed_deadlines(monkeypatch: pytest.MonkeyPatch) -> None:
    async with network_with([], monkeypatch) as (network, _):
        for agent in network.agents:
            agent.cancel()
        execution = await network.execute()
        network.ledger.advance(120)
        assert (await network.ended(execution)).status is ExecutionStatus.FAILED
