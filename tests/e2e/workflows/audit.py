"""A workflow whose handler reads the state that its event's transaction has changed."""

from hourglass import Context, Workflow

audit = Workflow("moved")


@audit.immediate(operator_set=1, threshold="66.67%", timeout=600)
async def held(ctx: Context) -> int:
    """The emitter's balance."""
    return await ctx.chain.balance(ctx.event.emitter)
