"""A price oracle: operators agree on a price from several sources and update an on-chain feed."""

import asyncio
from decimal import Decimal
from statistics import median

from hourglass import Context, Workflow, moved_by

# Replace these hosts, which `hourglass dev` mocks, with independent price APIs.
SOURCES = ["a.prices.example", "b.prices.example", "c.prices.example"]

# Handlers can reach no other host. hourglass.yaml declares the stream's Chainlink-compatible feed.
oracle = Workflow("service-name", operator_set=1, threshold="66.67%", hosts=SOURCES)


async def fetch_price(ctx: Context, host: str, pair: str, wait_s: float) -> Decimal:
    """Fetch the price in dollars from a source that returns JSON such as {"price": 4998.12}."""
    response = await ctx.http.get(f"https://{host}/{pair}", timeout=wait_s)
    price = Decimal(response.raise_for_status().json(parse_float=Decimal)["price"])
    if not price.is_finite() or price <= 0:  # a failing source may return zero
        raise ValueError(f"{host} returned {price}, not a positive price")
    return price


async def my_price(ctx: Context, pair: str = "ETH-USD", wait_s: float = 2) -> Decimal:
    """Return the median of the sources' prices. Most sources must respond within `wait_s`."""
    # Each request has its own timeout, well within a tick, so that a slow source loses only its own price.
    requests = (fetch_price(ctx, host, pair, wait_s) for host in SOURCES)
    results = await asyncio.gather(*requests, return_exceptions=True)
    prices = [result for result in results if isinstance(result, Decimal)]
    if 2 * len(prices) <= len(SOURCES):
        raise ValueError(f"too few sources returned a price: {results}")
    return median(prices)


@oracle.continuous(
    decimals=8,  # the feed takes its decimals from here, and rejects values with others
    tolerance="1%",  # an operator signs only a price this near its own
    interval="6s",
    keep="latest",
    stored="hash",  # saves gas: no contract reads the result from the state machine
    timeout="1d2m",  # overlaps with the next daily execution, so that the stream has no gap
    sign_definition=True,  # lets the feed ask its trust policy about each value
    deliver_when=moved_by("0.5%", or_older_than="1h"),  # only these updates cost gas
)
async def price(ctx: Context) -> Decimal:
    """Return this operator's price.

    Each value of the stream is the stake-weighted median, which stays within the range of honest prices as
    long as less than a third of the stake is faulty. Moving it beyond the tolerance takes two thirds.
    """
    return await my_price(ctx)


oracle.every("1d", overlap="start")
