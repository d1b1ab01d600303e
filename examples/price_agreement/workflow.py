"""Operators agree on a price that each reads from its own source, then compute an update to publish.

Each operator sets `PRICE_FEED_URL` to an HTTP endpoint that returns JSON such as `{"price": 4998.12}`.
"""

import asyncio
import json
import os
import urllib.request
from decimal import Decimal

from hourglass import Context, Workflow, stake_weighted_median

CENTS = 100

oracle = Workflow("price-agreement")


@oracle.coordination(operator_set=1, threshold="66.67%", timeout=60, reduce=stake_weighted_median)
async def agree(ctx: Context) -> int:
    """Return this operator's observation of the price, in cents."""
    with await asyncio.to_thread(urllib.request.urlopen, os.environ["PRICE_FEED_URL"], timeout=5) as response:
        quote = json.load(response, parse_float=Decimal, parse_int=Decimal)
    return int(quote["price"] * CENTS)


@oracle.immediate(after=[agree], operator_set=1, threshold="66.67%", timeout=60)
async def update(ctx: Context) -> bytes:
    """Format the agreed price. The result is deterministic, so every operator signs the same bytes."""
    cents = ctx.result(agree)
    return f"{ctx.payload.decode()}={cents // CENTS}.{cents % CENTS:02d}".encode()
