"""The network's workflow during a vault swap: one phase, which waits until the test lets it end."""

import asyncio
from pathlib import Path

from hourglass import Context, Workflow

keeper = Workflow("keeper")


@keeper.immediate(operator_set=1, threshold="66.67%", timeout=900)
async def act(ctx: Context) -> int:
    """Return once the file that the payload names exists."""
    while not await asyncio.to_thread(Path(ctx.payload.decode()).exists):
        await asyncio.sleep(0.05)  # Real time: the test is another process.
    return 1
