"""One phase whose handler shows that it has started, and then waits for its operator's gate."""

import asyncio
import os
from pathlib import Path

from hourglass import Context, Workflow

held = Workflow("held")


@held.immediate(operator_set=1, threshold="66.67%", timeout=600)
async def echo(ctx: Context) -> bytes:
    gate = Path(os.environ["GATE"])
    await asyncio.to_thread(gate.with_suffix(".reached").touch)
    while not await asyncio.to_thread(gate.exists):
        await asyncio.sleep(0.05)
    return ctx.payload
