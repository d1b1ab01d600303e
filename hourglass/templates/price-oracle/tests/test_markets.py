"""Test the keyed stream on an in-memory network."""

import httpx
import pytest
from hourglass.testing.handlers import context_for
from hourglass.testing.network import memory_network

from markets import markets, prices


async def test_a_market_without_sources_does_not_hold_up_the_others() -> None:
    def source(request: httpx.Request) -> httpx.Response:
        return httpx.Response(503 if "SOL" in request.url.path else 200, json={"price": 5})

    async with memory_network(markets, http=source) as network:
        values = await network.streamed(await network.execute(), prices)
    assert {market: prices.to_decimal(value) for market, value in values.items()} == {
        "BTC/USD": 5,
        "ETH/USD": 5,
    }


async def test_the_handler_fails_if_no_market_has_a_price() -> None:
    ctx = context_for(prices, http=lambda _: httpx.Response(404))
    with pytest.raises(ValueError, match="no market has a price"):
        await prices.handler(ctx)
