"""One phase that needs the operators' signed observations."""

from hourglass import Context, Workflow, median

agree = Workflow("agree")


@agree.coordination(operator_set=1, threshold="66.67%", timeout=600, reduce=median)
async def price(ctx: Context) -> int:
    """Return the same price at every operator."""
    return 500_100
