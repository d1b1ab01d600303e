"""The agent reaches a remote performer again after their connection has died without being closed."""

import grpc
import pytest
from grpc_health.v1 import health, health_pb2_grpc
from grpc_health.v1.health_pb2 import HealthCheckRequest, HealthCheckResponse
from support.servers.forgetful_nat import MAX_UNACKNOWLEDGED_S, forgetful_nat
from support.waiting import TIMEOUT_S

from agent.performers.grpc import _open_channel


async def test_only_one_call_fails_on_a_dead_connection(monkeypatch) -> None:
    monkeypatch.setattr("agent.performers.grpc.MAX_UNACKNOWLEDGED_S", MAX_UNACKNOWLEDGED_S)
    performer = grpc.aio.server()
    health_pb2_grpc.add_HealthServicer_to_server(health.aio.HealthServicer(), performer)
    port = performer.add_insecure_port("127.0.0.1:0")
    await performer.start()
    try:
        async with forgetful_nat(port) as nat, _open_channel(f"127.0.0.1:{nat.port}", None) as channel:
            check = health_pb2_grpc.HealthStub(channel).Check
            await check(HealthCheckRequest(), timeout=TIMEOUT_S)
            nat.forget()
            with pytest.raises(grpc.RpcError) as failure:
                await check(HealthCheckRequest(), timeout=TIMEOUT_S)
            assert failure.value.code() is grpc.StatusCode.UNAVAILABLE
            assert (
                await check(HealthCheckRequest(), timeout=TIMEOUT_S)
            ).status == HealthCheckResponse.SERVING
    finally:
        await performer.stop(0)
