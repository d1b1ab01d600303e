"""A series that runs until a stop file appears, and a phase that counts its values."""

import asyncio
from pathlib import Path

from hourglass import Context, EarlyStop, Workflow

STOP_FILE = Path("/var/lib/hourglass/over")
"""The stop file in an operator's container."""

watch = Workflow("watch")


@watch.continuous(operator_set=1, threshold="66.67%", timeout=900, interval=6, updates=120)
async def look(ctx: Context) -> int:
    """Return a value that differs between operators."""
    seen = 100 * ctx.tick + ctx.operator[0] % 10
    if await asyncio.to_thread(STOP_FILE.exists):
        raise EarlyStop(seen)
    return seen


@watch.immediate(after=[look], operator_set=1, threshold="66.67%", timeout=120)
async def tell(ctx: Context) -> int:
    """Return the number of certified ticks."""
    return len(ctx.result(look).values)
