"""Two workflows: each price of the one has the other executed."""

from hourglass import Context, Workflow

oracle, desk = Workflow("oracle"), Workflow("desk")


@oracle.immediate(operator_set=1, threshold="66.67%", timeout=600)
async def update(ctx: Context) -> int:
    """The payload's length."""
    return len(ctx.payload)


@desk.immediate(operator_set=1, threshold="66.67%", timeout=600)
async def double(ctx: Context) -> int:
    """Of what the other one has come to."""
    return 2 * ctx.result(update)


desk.after(oracle, update)
