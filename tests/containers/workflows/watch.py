"""Watches until it is told to stop, then says what it saw."""

import asyncio
from pathlib import Path

from hourglass import Context, EarlyStop, Workflow

OVER = Path("/var/lib/hourglass/over")
"""In an operator's container."""

watch = Workflow("watch")


@watch.continuous(operator_set=1, threshold="66.67%", timeout=900, interval=6, updates=120)
async def look(ctx: Context) -> int:
    """Each operator sees something else."""
    seen = 100 * ctx.tick + ctx.operator[0] % 10
    if await asyncio.to_thread(OVER.exists):
        raise EarlyStop(seen)
    return seen


@watch.immediate(after=[look], operator_set=1, threshold="66.67%", timeout=120)
async def tell(ctx: Context) -> int:
    """How many ticks a quorum has certified."""
    return len(ctx.result(look).values)
