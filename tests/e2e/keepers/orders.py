"""A log-triggered upkeep. The first order's handler is slow, so its result arrives last."""

import asyncio

from hourglass import Call, Context, Workflow, contract, contract_address

target = contract("Orders", abi="abi/Orders.json")
orders = Workflow("orders", operator_set=1, threshold="66.67%")
orders.on_event(target, target.Placed)


@orders.immediate(timeout="5m", deliver_to=contract_address("OrderForwarder"), calls_expire="never")
async def fill(ctx: Context) -> Call | None:
    await asyncio.sleep(8 if ctx.event.args(target.Placed)[0] == 0 else 0)  # Real time: a slow handler.
    needed, data = await ctx.chain.read(target.checkLog(ctx.event.log, b""))
    return target.performUpkeep(data) if needed else None
