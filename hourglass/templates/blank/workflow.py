"""A minimal workflow with one phase."""

from hourglass import Context, Workflow, stake_weighted_median

# List the hosts that handlers reach through ctx.http.
service = Workflow("service-name", operator_set=1, threshold="66.67%", hosts=[])


@service.coordination(timeout="2m", reduce=stake_weighted_median, tolerance="1%")
async def agree(ctx: Context) -> int:
    """Return this operator's observation. The result is the stake-weighted median.

    Read your data source here, for example with `await ctx.http.get("https://api.example.com/price")`.
    """
    return 42


service.every("1h")
