"""Streams that would run for an hour, so that a test can cancel them."""

from hourglass import Context, Workflow

paid = Workflow("paid")


@paid.continuous(
    operator_set=1, threshold="66.67%", timeout=3_600, interval=1, keep="latest", sign_definition=True
)
async def price(ctx: Context) -> int:
    return 7


keyed = Workflow("keyed")


@keyed.continuous(operator_set=1, threshold="66.67%", timeout=3_600, interval=1, keep="latest")
async def prices(ctx: Context) -> dict[str, int]:
    return {"ETH/USD": 7, "BTC/USD": 9}
