"""Workflows that act on an event, on another workflow's result, and on operators' observations."""

from hourglass import Context, Workflow, stake_weighted_median

moved, prices = Workflow("moved"), Workflow("prices")
oracle, desk, ledger = Workflow("oracle"), Workflow("desk"), Workflow("ledger")
PRICES = {b"ETH/USD": 500_100, b"DOGE/USD": 20, b"BTC/USD": 9_000_000}


@moved.immediate(operator_set=1, threshold="66.67%", timeout=600)
async def amount(ctx: Context) -> int:
    (value,) = ctx.event.args("Moved(uint256)")
    return int(value)


@prices.coordination(operator_set=1, threshold="66.67%", timeout=600, reduce=stake_weighted_median)
async def agree(ctx: Context) -> int:
    return 500_100


@oracle.immediate(operator_set=1, threshold="66.67%", timeout=600)
async def quote(ctx: Context) -> int:
    return PRICES[ctx.payload]


@desk.immediate(operator_set=1, threshold="66.67%", timeout=600)
async def publish(ctx: Context) -> int:
    return ctx.result(quote)


@ledger.immediate(operator_set=1, threshold="66.67%", timeout=600)
async def record(ctx: Context) -> int:
    return ctx.result(publish)


desk.after(oracle, quote)
ledger.after(desk, publish)
