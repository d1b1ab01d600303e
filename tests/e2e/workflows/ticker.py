"""A stream: a price each second."""

import time

from hourglass import Context, Workflow

ticker = Workflow("ticker")


@ticker.continuous(operator_set=1, threshold="66.67%", timeout=600, interval=1, keep="latest")
async def price(ctx: Context) -> int:
    """The time in milliseconds, as a price that never stands still."""
    return int(time.time() * 1_000)
