"""A workflow with one phase, to begin with."""

from hourglass import Context, Workflow, stake_weighted_median

service = Workflow("service-name")


@service.coordination(operator_set=1, threshold="66.67%", timeout=60, reduce=stake_weighted_median)
async def agree(ctx: Context) -> int:
    """Each operator looks for itself: read your source here. The stake-weighted median counts."""
    return 42


service.every("5m")
