"""A feed of 100 plus the number of the second chain's closed auctions."""

from decimal import Decimal

from hourglass import Context, Workflow, contract, moved_by

REMOTE = 31338
auctions = contract("Auctions", abi="function closedCount() view returns (uint256)", chain_id=REMOTE)
ticker = Workflow("ticker", operator_set=1, threshold="66.67%", required_stake="100 ether", chains=[REMOTE])
ticker.every("1d", overlap="start")


@ticker.continuous(
    timeout="1d2m",
    interval="3s",
    keep="latest",
    decimals=2,
    tolerance="5%",
    sign_definition=True,
    deliver_when=moved_by("0.5%", or_older_than="1h"),
)
async def closed(ctx: Context) -> Decimal:
    return Decimal(100 + await ctx.chain.read(auctions.closedCount()))
