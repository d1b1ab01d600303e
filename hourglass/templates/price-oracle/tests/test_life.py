"""Stories of the oracle, played on the real contracts while ordinary faults happen."""

from hourglass import contract
from hourglass.testing.life import Life, live

FEED_ABI = "function latestAnswer() view returns (int256);"


async def price_moves(life: Life) -> None:
    feed = contract(life.feeds["Feed"], abi=FEED_ABI)
    dollars = life.prices["ETH-USD"] = life.prices.get("ETH-USD", 5_000) * life.random.choice([0.98, 1.02])
    await life.expect(
        feed.latestAnswer(), lambda answer: abs(answer / 10**8 / dollars - 1) < 0.005, within="2m"
    )


def test_three_days() -> None:
    live([price_moves], days=3)
