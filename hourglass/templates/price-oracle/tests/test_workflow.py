"""Test the workflow on an in-memory network that simulates the operators, the chain and the message bus."""

from decimal import Decimal

import pytest
from hourglass.testing.consumers import DeliveredResult
from hourglass.testing.network import memory_network

import workflow
from workflow import DECIMALS, FEED, LATEST, oracle

PRICE = 5_001


async def delivered_prices(monkeypatch: pytest.MonkeyPatch, *sources: int) -> list[int]:
    """Return the prices delivered to the feed. The first operators observe `sources`, and the rest PRICE."""
    prices, calls = iter(sources), list[DeliveredResult]()

    async def my_price() -> Decimal:
        return Decimal(next(prices, PRICE))

    def latest() -> tuple[int, ...]:
        assert calls, "no price yet"
        return 1, calls[-1].value, 0, 0, 1

    monkeypatch.setattr(workflow, "my_price", my_price)
    async with memory_network(
        oracle,
        [1] * 5,
        consumers={FEED: calls.append},
        chain={FEED: {LATEST: latest, DECIMALS: 8}},
    ) as network:
        await network.ended(await network.execute())
    return [call.value for call in calls]


async def test_the_feed_gets_the_price(monkeypatch: pytest.MonkeyPatch) -> None:
    assert await delivered_prices(monkeypatch) == [PRICE * 10**8]


@pytest.mark.parametrize("bad_price", [0, 1, 10**30])
async def test_one_faulty_source_does_not_move_the_price(
    monkeypatch: pytest.MonkeyPatch, bad_price: int
) -> None:
    assert await delivered_prices(monkeypatch, bad_price) == [PRICE * 10**8]


async def test_zero_price_is_not_delivered(monkeypatch: pytest.MonkeyPatch) -> None:
    assert await delivered_prices(monkeypatch, 0, 0, 0, 0, 0) == []
