"""How long a performer's crash delays a task. The gRPC client and its supervisor are real, and the server is a fake."""

import asyncio
import math
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

import grpc
import pytest
from grpc_health.v1.health_pb2 import HealthCheckResponse
from support.waiting import on_virtual_time

from agent.performers.config import PerformerConfig
from agent.performers.grpc import EXECUTE_TASK, HEALTH, GrpcPerformer
from agent.performers.restarts import supervise_performer
from agent.performers.wire.performer_pb2 import StartSyncResponse, TaskResponse
from hourglass import TaskContext, Workflow
from hourglass.chain.tasks.values import TaskStatus
from hourglass.testing import memory_nodes
from hourglass.testing.network import memory_network

START_UP_S, DEADLINE_S = 1, 12


@dataclass
class CrashingServer:
    """A performer process, and the channel to it. It exits during its first task, and reverses later payloads."""

    address: str = "performer:8080"
    launches: int = 0
    listens_from: float = math.inf
    exited: asyncio.Event = field(default_factory=asyncio.Event)

    @asynccontextmanager
    async def launch(self):
        self.launches += 1
        self.listens_from = asyncio.get_running_loop().time() + START_UP_S
        self.exited.clear()
        yield self

    async def wait_for_exit(self):
        await self.exited.wait()
        return "The performer exited."

    def get_state(self, try_to_connect=False):
        listens = not self.exited.is_set() and asyncio.get_running_loop().time() >= self.listens_from
        return grpc.ChannelConnectivity.READY if listens else grpc.ChannelConnectivity.CONNECTING

    def unary_unary(self, method, **_codecs):
        async def call(request, **_options):
            if method == EXECUTE_TASK and self.launches == 1:
                self.exited.set()
            if self.get_state() is not grpc.ChannelConnectivity.READY:
                raise grpc.aio.AioRpcError(
                    grpc.StatusCode.UNAVAILABLE, grpc.aio.Metadata(), grpc.aio.Metadata()
                )
            if method == EXECUTE_TASK:
                return TaskResponse(task_id=request.task_id, result=request.payload[::-1])
            return HealthCheckResponse(status="SERVING") if method == HEALTH else StartSyncResponse()

        return call

    async def close(self):
        pass


@pytest.mark.parametrize("idempotent", [False, True])
@on_virtual_time
async def test_a_task_that_crashes_its_performer_once_completes_within_12_s(idempotent, monkeypatch):
    workflow, server = Workflow("tasks"), CrashingServer()

    @workflow.task
    async def unused(ctx: TaskContext) -> bytes:
        raise AssertionError("Only the performer may answer.")

    config = PerformerConfig(address=server.address, idempotent=idempotent)
    performer = GrpcPerformer(config)
    monkeypatch.setattr(grpc.aio, "insecure_channel", lambda *_, **__: server)
    monkeypatch.setattr(memory_nodes, "DirectPerformer", lambda *_, **__: performer)
    # An in-memory aggregator would retry sooner than one with the default settings.
    monkeypatch.setattr(memory_nodes, "FAST_TIMING_CONFIG", {})
    async with (
        supervise_performer(server.launch, performer, config),
        memory_network(workflow, weights=[100]) as network,
    ):
        done = await network.task_ended(network.create_task(b"abc", sla_s=DEADLINE_S), DEADLINE_S)
    assert (done.status, done.result, server.launches) == (TaskStatus.VERIFIED, b"cba", 2)
