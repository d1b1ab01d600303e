"""Operators agree on a price that each fetches for itself, then compute an update to publish.

The source returns JSON such as `{"price": 4998.12}`, and `hourglass dev` mocks it. The handlers use only `ctx.http`,
so they run in the sandbox of a release.
"""

from decimal import Decimal

from hourglass import Context, Workflow, stake_weighted_median

CENTS = 100

oracle = Workflow("price-agreement", hosts=["a.prices.example"])


@oracle.coordination(operator_set=1, threshold="66.67%", timeout=60, reduce=stake_weighted_median)
async def agree(ctx: Context) -> int:
    """Return this operator's observation of the price, in cents."""
    response = await ctx.http.get("https://a.prices.example/ETH-USD", timeout=5)
    return int(response.raise_for_status().json(parse_float=Decimal)["price"] * CENTS)


@oracle.immediate(after=[agree], operator_set=1, threshold="66.67%", timeout=60)
async def update(ctx: Context) -> bytes:
    """Format the agreed price. The result is deterministic, so every operator signs the same bytes."""
    cents = ctx.result(agree)
    return f"{ctx.payload.decode()}={cents // CENTS}.{cents % CENTS:02d}".encode()
