"""A phase of each type, in three operator sets that overlap, and plain tasks beside them."""

import asyncio
import os
from pathlib import Path

from hourglass import Context, TaskContext, Workflow, price_above, stake_weighted_median

TWO_THIRDS = "66.67%"
five = Workflow("five-types")


@five.continuous(operator_set=1, threshold=TWO_THIRDS, timeout=60, interval=1, updates=2)
async def watch(ctx: Context) -> int:
    """What this operator observes."""
    return int(os.environ["OBSERVES"])


@five.coordination(
    after=[watch], operator_set=2, threshold=TWO_THIRDS, timeout=60, reduce=stake_weighted_median
)
async def agree(ctx: Context) -> int:
    """The same once more, to agree on it."""
    return int(os.environ["OBSERVES"])


@five.conditional(after=[agree], operator_set=3, threshold=TWO_THIRDS, timeout=60, when=price_above(100))
async def act(ctx: Context) -> str:
    """What was agreed on."""
    return f"{ctx.payload.decode()}={ctx.result(agree)}"


@five.aggregation(after=[watch, agree], operator_set=2, threshold=TWO_THIRDS, timeout=60)
async def summary(ctx: Context) -> str:
    """How many ticks were certified."""
    return f"{len(ctx.result(watch).values)} ticks"


@five.immediate(after=[act, summary], operator_set=1, threshold=TWO_THIRDS, timeout=60)
async def announce(ctx: Context) -> str:
    """Both together; a broken operator says something else. Each operator answers when its gate is open."""
    gate = os.environ.get("GATE")
    while gate and not await asyncio.to_thread(Path(gate).exists):
        await asyncio.sleep(0.05)
    return f"{ctx.result(act)} after {ctx.result(summary)}{os.environ.get('BROKEN', '')}"


@five.task
async def answer(task: TaskContext) -> bytes:
    """The payload, louder."""
    return task.payload.upper()
