"""What a page view of the console's services can cost the aggregator."""

import asyncio
from typing import Any

import pytest
from support.waiting import on_virtual_time

from aggregator.extensions.services.console_listing import ServiceKey
from aggregator.extensions.services.console_readings import (
    FIRST_VIEW_WAIT_S,
    MAX_AGE_S,
    MIN_REFRESH_S,
    READ_TIMEOUT_S,
    ServiceReadings,
)
from aggregator.extensions.services.console_sources import (
    BURST_REQUESTS,
    REFRESH_S,
    REQUESTS_PER_S,
    BudgetedRpc,
)
from hourglass.chain.endpoints.rpc import isolated
from hourglass.errors import ChainError
from hourglass.extensions.services.health import ServiceHealth, ServiceState
from hourglass.reasons import Reason
from hourglass.runtime.token_bucket import TokenBucket
from hourglass.workflow.identifiers import Address

KEEPER, OTHER = ServiceKey(Address(b"\1" * 20), "keeper"), ServiceKey(Address(b"\2" * 20), "other")


class Reader:
    def __init__(self) -> None:
        self.keys: list[ServiceKey] = []
        self.delays_s: dict[ServiceKey, float] = {}
        self.errors: dict[ServiceKey, Exception] = {}
        self.readings = ServiceReadings(self.read, lambda: None, asyncio.Event())

    async def read(self, key: ServiceKey) -> tuple[ServiceHealth, None]:
        self.keys.append(key)
        await asyncio.sleep(self.delays_s.get(key, 0.1))
        if key in self.errors:
            raise self.errors[key]
        return ServiceHealth(key.name, key.creator, ServiceState.HEALTHY, ()), None

    async def view(self, *keys: ServiceKey, revision: int = 0) -> dict[ServiceKey, ServiceState]:
        found = await self.readings.look_up(dict.fromkeys(keys, revision))
        return {key: reading.health.state for key, reading in found.items()}


@on_virtual_time
async def test_many_views_share_a_reading_and_nothing_is_read_without_a_view() -> None:
    reader = Reader()
    for _ in range(50):
        assert await reader.view(KEEPER) == {KEEPER: ServiceState.HEALTHY}
        await asyncio.sleep(REFRESH_S / 100)
    await asyncio.sleep(86_400)
    assert reader.keys == [KEEPER]


@on_virtual_time
async def test_a_service_that_keeps_changing_is_read_again_at_a_limited_rate() -> None:
    reader = Reader()
    for revision in range(100):
        await reader.view(KEEPER, revision=revision)
        await asyncio.sleep(MIN_REFRESH_S / 10)
    assert 8 <= len(reader.keys) <= 11


@on_virtual_time
async def test_an_old_verdict_is_not_shown_while_the_new_one_is_read() -> None:
    reader = Reader()
    await reader.view(KEEPER)
    await asyncio.sleep(MAX_AGE_S + 1)
    reader.delays_s[KEEPER] = 10
    assert await reader.view(KEEPER) == {}
    await asyncio.sleep(10)
    assert await reader.view(KEEPER) == {KEEPER: ServiceState.HEALTHY}


@on_virtual_time
async def test_a_reading_that_hangs_delays_one_view_and_then_gives_way() -> None:
    reader, clock = Reader(), asyncio.get_running_loop().time
    reader.delays_s[OTHER], began = 86_400, clock()
    for _ in range(10):
        assert await reader.view(OTHER, KEEPER) == {}
    assert clock() - began == pytest.approx(FIRST_VIEW_WAIT_S, abs=0.1)
    await asyncio.sleep(READ_TIMEOUT_S)
    assert await reader.view(OTHER, KEEPER) == {OTHER: ServiceState.UNKNOWN, KEEPER: ServiceState.HEALTHY}


@pytest.mark.parametrize("error", [ChainError(Reason.CHAIN_UNREACHABLE, "down"), IndexError()], ids=repr)
@on_virtual_time
async def test_a_failed_reading_is_unknown_and_spares_the_others(error: Exception) -> None:
    reader = Reader()
    reader.errors[OTHER] = error
    assert await reader.view(OTHER, KEEPER) == {OTHER: ServiceState.UNKNOWN, KEEPER: ServiceState.HEALTHY}


@on_virtual_time
async def test_concurrent_and_isolated_requests_share_one_budget() -> None:
    clock, times = asyncio.get_running_loop().time, list[float]()

    class Endpoint:
        url = ""

        async def request(self, method: str, *parameters: Any) -> None:
            times.append(clock())

    rpc, began = BudgetedRpc(Endpoint(), TokenBucket(REQUESTS_PER_S, BURST_REQUESTS, clock)), clock()
    await asyncio.gather(*(each.request("eth_call") for each in (rpc, isolated(rpc)) * BURST_REQUESTS))
    for elapsed_s in (1, 100):
        sent = sum(time - began <= elapsed_s for time in times)
        assert sent == pytest.approx(BURST_REQUESTS + elapsed_s * REQUESTS_PER_S, abs=1)
