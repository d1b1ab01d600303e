"""Test the workflow on an in-memory network that simulates the operators, the chain and the message bus."""

import httpx
import pytest
from hourglass.testing.handlers import agreed, context_for
from hourglass.testing.mock_http import MockHttp
from hourglass.testing.network import memory_network

from workflow import SOURCES, oracle, price

PRICE = 5_001


def sources(*first: object) -> MockHttp:
    """Mock the price sources. The first sources return these prices, and the rest PRICE."""
    prices = dict(zip(SOURCES, first, strict=False))
    return lambda request: httpx.Response(200, json={"price": prices.get(request.url.host, PRICE)})


@pytest.mark.parametrize("first_price", [PRICE, 0, 1, 10**30, "NaN"])
async def test_one_faulty_source_does_not_move_the_price(first_price: object) -> None:
    async with memory_network(oracle, http=sources(first_price)) as network:
        execution = await network.execute()
        assert price.to_decimal(await network.streamed(execution, price)) == PRICE


def test_one_faulty_operator_does_not_move_the_price() -> None:
    assert agreed(price, [(10**30, 1), (PRICE, 1), (PRICE, 1), (PRICE, 1)]) == PRICE


async def test_no_price_is_observed_if_most_sources_fail() -> None:
    ctx = context_for(price, http=sources(0, 0))
    with pytest.raises(ValueError, match="too few sources"):
        await price.handler(ctx)
