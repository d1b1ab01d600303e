"""The agent tells a dead connection to a remote performer from a performer that is busy."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

import grpc
import pytest
from grpc_health.v1 import health, health_pb2_grpc
from grpc_health.v1.health_pb2 import HealthCheckRequest, HealthCheckResponse
from support.servers.forgetful_nat import MAX_UNACKNOWLEDGED_S, ForgetfulNat, forgetful_nat
from support.waiting import TIMEOUT_S

from agent.performers.grpc import _open_channel

GRPC_PING_TIMEOUT_S = 60


@pytest.fixture(autouse=True)
def short_limit(monkeypatch) -> None:
    monkeypatch.setattr("agent.performers.grpc.MAX_UNACKNOWLEDGED_S", MAX_UNACKNOWLEDGED_S)


@asynccontextmanager
async def connected() -> AsyncIterator[tuple[ForgetfulNat, Callable[[], Awaitable[bool]]]]:
    """A NAT between the agent's channel and a performer, and a function that asks whether the performer is serving."""
    performer = grpc.aio.server()
    health_pb2_grpc.add_HealthServicer_to_server(health.aio.HealthServicer(), performer)
    port = performer.add_insecure_port("127.0.0.1:0")
    await performer.start()
    try:
        async with forgetful_nat(port) as nat, _open_channel(f"127.0.0.1:{nat.port}", None) as channel:

            async def is_serving() -> bool:
                check = health_pb2_grpc.HealthStub(channel).Check
                response = await check(HealthCheckRequest(), timeout=TIMEOUT_S + GRPC_PING_TIMEOUT_S)
                return response.status == HealthCheckResponse.SERVING

            assert await is_serving()
            yield nat, is_serving
    finally:
        await performer.stop(0)


async def test_only_one_call_fails_on_a_dead_connection() -> None:
    async with connected() as (nat, is_serving):
        nat.forget()
        with pytest.raises(grpc.RpcError) as failure:
            await is_serving()
        assert failure.value.code() is grpc.StatusCode.UNAVAILABLE
        assert await is_serving()


@pytest.mark.parametrize(
    "busy_s", [3 * MAX_UNACKNOWLEDGED_S, pytest.param(GRPC_PING_TIMEOUT_S + 5, marks=pytest.mark.soak)]
)
async def test_a_performer_that_answers_no_ping_keeps_its_call(busy_s: float) -> None:
    async with connected() as (nat, is_serving):
        # Real time: the busy performer is the injected fault, and gRPC's timers do not run on virtual time.
        nat.stall(busy_s)
        assert await is_serving()
        assert len(nat.clients) == 1
