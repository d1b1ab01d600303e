"""Workflows of one short phase."""

import asyncio

from hourglass import Context, Workflow

beat = Workflow("beat")


# The timeout outlasts a bus outage and its backlog on a busy machine. The tests have their own time limits.
@beat.immediate(operator_set=1, threshold="66.67%", timeout=600)
async def pulse(ctx: Context) -> bytes:
    """Sleep for the number of seconds in the payload, and return the payload."""
    await asyncio.sleep(float(ctx.payload or 0))
    return ctx.payload


unanimous = Workflow("unanimous")


@unanimous.immediate(operator_set=1, threshold="100%", timeout=600)
async def echo(ctx: Context) -> bytes:
    """Return the payload. The phase stays open until the slowest operator has signed."""
    return ctx.payload
