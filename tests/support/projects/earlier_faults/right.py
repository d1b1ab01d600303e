"""Branches and a join that need no correction."""

from hourglass import Context, Workflow

flow = Workflow("right", operator_set=1, threshold="66.67%")


@flow.immediate(timeout="5m")
async def value(ctx: Context) -> int:
    return int(ctx.payload)


@flow.when(value > 10)
async def high(ctx: Context) -> int:
    return 1


@flow.otherwise(high)
async def low(ctx: Context) -> int:
    return 1


@flow.immediate(after=[high, low], timeout="5m")
async def join(ctx: Context) -> int:
    return 1
