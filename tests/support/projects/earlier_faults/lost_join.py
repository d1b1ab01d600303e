"""Nested branches, whose outer join release 0.9.0 never runs."""

from hourglass import Context, Workflow

flow = Workflow("lost_join", operator_set=1, threshold="66.67%")


@flow.immediate(timeout="5m")
async def value(ctx: Context) -> int:
    return int(ctx.payload)


@flow.when(value > 10)
async def high(ctx: Context) -> int:
    return 1


@flow.otherwise(high)
async def low(ctx: Context) -> int:
    return 1


@flow.when(value > 100, after=[high])
async def huge(ctx: Context) -> int:
    return 1


@flow.otherwise(huge)
async def large(ctx: Context) -> int:
    return 1


@flow.immediate(after=[huge, large], timeout="5m")
async def inner(ctx: Context) -> int:
    return 1


@flow.immediate(after=[inner, low], timeout="5m")
async def join(ctx: Context) -> int:
    return 1


@flow.immediate(after=[join], timeout="5m")
async def report(ctx: Context) -> int:
    return 1
