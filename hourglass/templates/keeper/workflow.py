"""A keeper: operators call a contract's `checkUpkeep` off-chain, and have `performUpkeep` called when due."""

from hourglass import Call, Context, Workflow, contract, contract_address

target = contract("Target", abi="abi/Target.json")
keeper = Workflow("service-name", operator_set=1, threshold="66.67%")


@keeper.watch(every="1m", deliver_to=contract_address("Forwarder"))
async def upkeep(ctx: Context) -> Call | None:
    needed, data = await ctx.chain.read(target.checkUpkeep(b""))
    return target.performUpkeep(data) if needed else None
