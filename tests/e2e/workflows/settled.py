"""A phase that waits until a price has arrived on the second chain."""

from hourglass import Consumer, Context, Workflow, delivered, median

settled = Workflow("settled")

SECOND_CHAIN = 31_338
FEED = Consumer("0x000000000000000000000000000000000000dEaD", chain_id=SECOND_CHAIN)
"""Tests name their own before they register the workflow."""


@settled.coordination(operator_set=1, threshold="66.67%", timeout=600, reduce=median, deliver_to=FEED)
async def price(ctx: Context) -> int:
    return int(ctx.payload)


@settled.conditional(
    after=[price],
    when=delivered(price, chain=SECOND_CHAIN),
    operator_set=1,
    threshold="66.67%",
    timeout=600,
)
async def settle(ctx: Context) -> int:
    return ctx.result(price)
