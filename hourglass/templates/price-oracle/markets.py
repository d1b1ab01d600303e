"""Several markets' prices under one certificate per second. The page in web/ shows them and trades on them."""

import asyncio
from decimal import Decimal

from hourglass import Context, Workflow

from workflow import SOURCES, my_price

MARKETS = ["BTC/USD", "ETH/USD", "SOL/USD"]  # also listed in web/config.ts

markets = Workflow("service-name-markets", operator_set=1, threshold="66.67%", hosts=SOURCES)


@markets.continuous(
    decimals=8,
    tolerance="1%",  # a tick has only the prices that two thirds of the stake observed this closely
    interval="1s",
    keep="latest",
    stored="hash",
    timeout="1d2m",  # overlaps with the next daily execution, so that the stream has no gap
    max_keys=100,
)
async def prices(ctx: Context) -> dict[str, Decimal]:
    """Return this operator's prices. A market whose sources fail is left out, and holds up no other."""
    requests = (my_price(ctx, market.replace("/", "-"), wait_s=0.6) for market in MARKETS)
    results = await asyncio.gather(*requests, return_exceptions=True)
    if not any(isinstance(price, Decimal) for price in results):
        raise ValueError(f"no market has a price: {results}")  # an empty dict means that markets are closed
    return {
        market: price for market, price in zip(MARKETS, results, strict=True) if isinstance(price, Decimal)
    }


markets.every("@daily", overlap="start")
