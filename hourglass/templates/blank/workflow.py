"""A minimal workflow with one phase."""

from hourglass import Context, Workflow, stake_weighted_median

service = Workflow("service-name")


@service.coordination(operator_set=1, threshold="66.67%", timeout=60, reduce=stake_weighted_median)
async def agree(ctx: Context) -> int:
    """Return this operator's observation. Read your data source here; the result is the stake-weighted
    median."""
    return 42


service.every("5m")
