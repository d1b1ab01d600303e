"""A CONTINUOUS phase that goes on until a file says that it may end."""

import asyncio
import os
from pathlib import Path

from hourglass import Context, EarlyStop, Workflow, median

INTERVAL_S = 60

steady = Workflow("steady")


@steady.continuous(
    interval=INTERVAL_S, updates=60, reduce=median, operator_set=1, threshold="66.67%", timeout=4_000
)
async def watch(ctx: Context) -> int:
    """The tick's own number."""
    if await asyncio.to_thread(Path(os.environ["GATE"]).exists):
        raise EarlyStop(int(ctx.tick))
    return int(ctx.tick)
