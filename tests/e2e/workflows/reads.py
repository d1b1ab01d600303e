"""Every kind of phase that may read the chain does, about the state machine that runs it."""

from hourglass import Condition, Context, Workflow, at_time, median

STARTED = "WorkflowExecutionStarted(bytes32,bytes32,address,bytes)"
reads = Workflow("reads")


@reads.coordination(operator_set=1, threshold="66.67%", timeout=600, reduce=median)
async def newest(ctx: Context) -> int:
    return ctx.chain.block


async def soon(ctx: Context) -> Condition:
    assert await ctx.chain.call(ctx.payload, "startBlock()(uint256)") < ctx.chain.block
    return at_time(ctx.chain.time + 4)


@reads.conditional(after=[newest], operator_set=1, threshold="66.67%", timeout=600, when=soon)
async def waited(ctx: Context) -> list[int]:
    (started,) = await ctx.chain.events(ctx.payload, STARTED, ctx.execution_id, since=1_000)
    return [ctx.chain.block, ctx.chain.time, await ctx.chain.balance(started.args()[2])]
