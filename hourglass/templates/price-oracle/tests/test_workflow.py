"""Test the workflow on an in-memory network that simulates the operators, the chain and the message bus."""

from decimal import Decimal

import pytest
from hourglass.testing.consumers import DeliveredResult
from hourglass.testing.network import memory_network

import workflow
from workflow import DECIMALS, FEED, LATEST, oracle

PRICE = 5_001


async def fed(monkeypatch: pytest.MonkeyPatch, *sources: int) -> list[int]:
    """Return the prices delivered to the feed. The first operators observe `sources`, and the rest PRICE."""
    answers, given = iter(sources), list[DeliveredResult]()

    async def my_price() -> Decimal:
        return Decimal(next(answers, PRICE))

    def latest() -> tuple[int, ...]:
        assert given, "no price yet"
        return 1, given[-1].value, 0, 0, 1

    monkeypatch.setattr(workflow, "my_price", my_price)
    async with memory_network(
        oracle,
        [1] * 5,
        consumers={FEED: given.append},
        chain={FEED: {LATEST: latest, DECIMALS: 8}},
    ) as network:
        await network.ended(await network.execute())
    return [one.value for one in given]


async def test_the_feed_gets_the_price(monkeypatch: pytest.MonkeyPatch) -> None:
    assert await fed(monkeypatch) == [PRICE * 10**8]


@pytest.mark.parametrize("lie", [0, 1, 10**30])
async def test_an_attacker_with_one_operators_source_moves_nothing(
    monkeypatch: pytest.MonkeyPatch, lie: int
) -> None:
    assert await fed(monkeypatch, lie) == [PRICE * 10**8]


async def test_a_price_of_nothing_never_gets_to_the_feed(monkeypatch: pytest.MonkeyPatch) -> None:
    assert await fed(monkeypatch, 0, 0, 0, 0, 0) == []
