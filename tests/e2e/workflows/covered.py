"""Its executions have a deadline, so that they can be covered, and fail if they are told to."""

from hourglass import Context, Workflow

covered = Workflow("covered", timeout=600)


@covered.immediate(operator_set=1, threshold="66.67%", timeout=300)
async def work(ctx: Context) -> int:
    """Nothing but the end that the payload asks for."""
    if ctx.payload == b"fail":
        raise RuntimeError("as it was told to")
    return len(ctx.payload)
