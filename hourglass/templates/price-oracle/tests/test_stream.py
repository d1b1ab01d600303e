"""Test the stream on an in-memory network."""

from decimal import Decimal

import pytest
from hourglass.testing.network import memory_network

import stream
from stream import DECIMALS, price, ticker

PRICE = 5_001


@pytest.mark.parametrize("lie", [PRICE, 0, 10**30])
async def test_one_operators_source_moves_no_value(monkeypatch: pytest.MonkeyPatch, lie: int) -> None:
    answers = iter([lie])

    async def my_price() -> Decimal:
        return Decimal(next(answers, PRICE))

    monkeypatch.setattr(stream, "my_price", my_price)
    async with memory_network(ticker, [1] * 5) as network:
        assert await network.streamed(await network.execute(), price) == PRICE * 10**DECIMALS
