"""A branch that release 0.9.0 skips for every value."""

from hourglass import Context, Workflow

flow = Workflow("bool_function", operator_set=1, threshold="66.67%")


@flow.immediate(timeout="5m")
async def value(ctx: Context) -> int:
    return int(ctx.payload)


@flow.when(lambda ctx: ctx.result(value) >= 80, after=[value], timeout="5m")
async def act(ctx: Context) -> int:
    return 1
