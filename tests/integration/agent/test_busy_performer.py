"""A performer that computes without reading its connection keeps its call."""

import grpc
import pytest
from grpc_health.v1 import health, health_pb2_grpc
from grpc_health.v1.health_pb2 import HealthCheckRequest, HealthCheckResponse
from support.servers.forgetful_nat import forgetful_nat
from support.waiting import TIMEOUT_S

from agent.performers.grpc import _open_channel

BUSY_S = 65
"""Longer than the 60 s that gRPC allows for a ping once keepalive is enabled."""


@pytest.mark.soak
async def test_a_performer_that_answers_no_ping_keeps_its_call() -> None:
    performer = grpc.aio.server()
    health_pb2_grpc.add_HealthServicer_to_server(health.aio.HealthServicer(), performer)
    port = performer.add_insecure_port("127.0.0.1:0")
    await performer.start()
    try:
        async with forgetful_nat(port) as nat, _open_channel(f"127.0.0.1:{nat.port}", None) as channel:
            check = health_pb2_grpc.HealthStub(channel).Check
            await check(HealthCheckRequest(), timeout=TIMEOUT_S)
            # Real time: the busy performer is the injected fault, and gRPC's timers do not run on virtual time.
            nat.stall(BUSY_S)
            response = await check(HealthCheckRequest(), timeout=BUSY_S + TIMEOUT_S)
            assert response.status == HealthCheckResponse.SERVING
            assert len(nat.clients) == 1
    finally:
        await performer.stop(0)
