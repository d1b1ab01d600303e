"""The Python twin of the workflow that `contracts/script/DeployMyL2Contracts.s.sol` registers.

Both have the same definition hash, so a team can move its handlers between Go and Python without a new version.
"""

from hourglass import Context, Workflow, price_above, stake_weighted_median

oracle = Workflow("price-oracle", threshold=6_667, hosts=["a.prices.example"])


@oracle.continuous(name="Price Monitoring", operator_set=1, timeout=3_600, interval=300, updates=12)
async def monitor(ctx: Context) -> int:
    """Observe the price at each tick."""
    return await price(ctx)


@oracle.coordination(
    name="Deviation Coordination", operator_set=2, timeout=600, after=[monitor], reduce=stake_weighted_median
)
async def agree(ctx: Context) -> int:
    """Observe the price on which the operators then agree."""
    return await price(ctx)


@oracle.conditional(
    name="Price Update Execution", operator_set=3, timeout=300, after=[agree], when=price_above(5_000)
)
async def update(ctx: Context) -> int:
    """Publish the agreed price."""
    return ctx.result(agree)


async def price(ctx: Context) -> int:
    """Fetch the current price, in whole dollars."""
    response = await ctx.http.get("https://a.prices.example/ETH-USD", timeout=5)
    return int(response.raise_for_status().json()["price"])
