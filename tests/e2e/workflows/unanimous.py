"""One IMMEDIATE phase that needs every operator."""

from hourglass import Context, Workflow

unanimous = Workflow("unanimous")


@unanimous.immediate(operator_set=1, threshold="100%", timeout=1_200)
async def echo(ctx: Context) -> bytes:
    """Return the payload."""
    return ctx.payload
