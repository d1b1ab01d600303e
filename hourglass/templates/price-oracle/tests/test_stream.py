"""Test the stream on an in-memory network."""

from decimal import Decimal

import pytest
from hourglass.testing.network import memory_network

import stream
from stream import DECIMALS, price, ticker

PRICE = 5_001


@pytest.mark.parametrize("bad_price", [PRICE, 0, 10**30])
async def test_one_faulty_source_does_not_move_the_stream(
    monkeypatch: pytest.MonkeyPatch, bad_price: int
) -> None:
    prices = iter([bad_price])

    async def my_price() -> Decimal:
        return Decimal(next(prices, PRICE))

    monkeypatch.setattr(stream, "my_price", my_price)
    async with memory_network(ticker, [1] * 5) as network:
        assert await network.streamed(await network.execute(), price) == PRICE * 10**DECIMALS
