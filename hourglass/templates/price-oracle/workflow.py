"""A price oracle: operators agree on a price from several sources and update an on-chain feed."""

import asyncio
from decimal import Decimal
from statistics import median

from hourglass import (
    Context,
    ContractError,
    Workflow,
    all_of,
    contract_address,
    delivered,
    stake_weighted_median,
)

FEED = contract_address("Feed")  # a Chainlink-compatible price feed
LATEST = "latestRoundData()(uint80,int256,uint256,uint256,uint80)"
DECIMALS = "decimals()(uint8)"  # the number of decimals is set in hourglass.yaml
MOVED_BPS = 50  # deviation threshold: update the feed when the price has moved by 0.5 %
HEARTBEAT_S = 3600  # heartbeat: also update the feed when its price is an hour old
# Replace these hosts, which `hourglass dev` mocks, with independent price APIs.
SOURCES = ["a.prices.example", "b.prices.example", "c.prices.example"]

oracle = Workflow("service-name", hosts=SOURCES)  # handlers can reach no other host


async def fetch_price(ctx: Context, host: str, pair: str) -> Decimal:
    """Fetch the price in dollars from a source that returns JSON such as {"price": 4998.12}."""
    response = await ctx.http.get(f"https://{host}/{pair}", timeout=5)
    price = Decimal(response.raise_for_status().json(parse_float=Decimal)["price"])
    if not price.is_finite() or price <= 0:  # a failing source may return zero
        raise ValueError(f"{host} returned {price}, not a positive price")
    return price


async def my_price(ctx: Context, pair: str = "ETH-USD") -> Decimal:
    """Return the median of the sources' prices. Most sources must respond."""
    requests = (fetch_price(ctx, host, pair) for host in SOURCES)
    results = await asyncio.gather(*requests, return_exceptions=True)
    prices = [result for result in results if isinstance(result, Decimal)]
    if 2 * len(prices) <= len(SOURCES):
        raise ValueError(f"too few sources returned a price: {results}")
    return median(prices)


@oracle.coordination(operator_set=1, threshold="66.67%", timeout=60, reduce=stake_weighted_median)
async def agree(ctx: Context) -> int:
    """Return this operator's price.

    The result is the stake-weighted median, which stays within the range of honest prices as long as less
    than a third of the stake is faulty.
    """
    decimals = await ctx.chain.call(FEED, DECIMALS)
    return int(await my_price(ctx) * 10**decimals)


@oracle.immediate(after=[agree], operator_set=1, threshold="66.67%", timeout=60)
async def is_due(ctx: Context) -> bool:
    """Return True if the price has crossed the deviation threshold or the heartbeat has elapsed."""
    if ctx.result(agree) <= 0:
        return False  # the price is too small for the feed's decimals
    try:
        _, feed_price, _, updated_at, _ = await ctx.chain.call(FEED, LATEST)
    except ContractError:
        return True  # the feed reverts until it has its first price, and while it is halted
    has_moved = abs(ctx.result(agree) - feed_price) * 10_000 >= MOVED_BPS * feed_price
    return bool(has_moved or ctx.chain.time - updated_at >= HEARTBEAT_S)


@oracle.conditional(
    after=[is_due, agree],
    when=is_due,
    skip_if_unmet=True,
    operator_set=1,
    threshold="66.67%",
    timeout=60,
    deliver_to=FEED,
)
async def update(ctx: Context) -> int:
    """Return the agreed price, which is delivered to the feed."""
    return ctx.result(agree)


@oracle.conditional(
    after=[is_due, update],
    when=all_of(is_due, delivered(update)),
    skip_if_unmet=True,
    operator_set=1,
    threshold="66.67%",
    timeout=120,
)
async def validate(ctx: Context) -> bool:
    """Confirm that the feed reports the agreed price after the delivery."""
    try:
        _, answer, *_ = await ctx.chain.call(FEED, LATEST)
    except ContractError:
        return False  # the price was beyond the feed's bounds, and has halted the feed
    return bool(answer == ctx.result(update))


oracle.every("5m")
