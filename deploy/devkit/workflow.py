"""Example AVS: operators agree on a number, then deterministically compute a result from that number."""

import hashlib

from hourglass import Context, TaskContext, Workflow, stake_weighted_median

oracle = Workflow("oracle")


@oracle.coordination(operator_set=1, threshold="66.67%", timeout=60, reduce=stake_weighted_median)
async def agree(ctx: Context) -> int:
    """Return this operator's observation. The example hashes the payload; read your own data source instead."""
    return int.from_bytes(hashlib.sha256(ctx.payload).digest()[:4], "big")


@oracle.immediate(after=[agree], operator_set=1, threshold="66.67%", timeout=60)
async def update(ctx: Context) -> str:
    """Compute a result from the agreed value. Every operator must return the same result."""
    return f"agreed on {ctx.result(agree)}"


@oracle.task
async def answer(ctx: TaskContext) -> bytes:
    """Compute a TaskMailbox task's result from its payload. Every operator must return the same result."""
    return hashlib.sha256(ctx.payload).digest()
