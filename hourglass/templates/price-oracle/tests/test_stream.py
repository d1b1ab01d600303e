"""Test the stream on an in-memory network."""

import httpx
import pytest
from hourglass.testing.network import memory_network

from stream import DECIMALS, price, ticker
from workflow import SOURCES

PRICE = 5_001


@pytest.mark.parametrize("bad_price", [PRICE, 0, 10**30])
async def test_one_faulty_source_does_not_move_the_stream(bad_price: int) -> None:
    def source(request: httpx.Request) -> httpx.Response:
        return httpx.Response(200, json={"price": bad_price if request.url.host == SOURCES[0] else PRICE})

    async with memory_network(ticker, [1] * 5, http=source) as network:
        assert await network.streamed(await network.execute(), price) == PRICE * 10**DECIMALS
