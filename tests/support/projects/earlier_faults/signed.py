"""A Uint256 that release 0.9.0 compares as signed."""

from hourglass import Context, Uint256, Workflow, result_below

flow = Workflow("signed", operator_set=1, threshold="66.67%")


@flow.immediate(timeout="5m")
async def value(ctx: Context) -> Uint256:
    return int(ctx.payload)


@flow.when(result_below(value, 10**18))
async def act(ctx: Context) -> int:
    return 1
