"""A keeper: operators call a contract's `checkUpkeep` off-chain, and have `performUpkeep` called when due."""

from hourglass import Context, Workflow, contract_address, found

TARGET, FORWARDER = contract_address("Target"), contract_address("Forwarder")
keeper = Workflow("service-name", operator_set=1, threshold="66.67%")


@keeper.continuous(interval="1m", timeout="2d", until=True, tolerance="exact", depth=3)
async def due(ctx: Context) -> bool:
    """Check every minute, without gas. True ends the stream."""
    is_needed, _ = await ctx.chain.call(TARGET, "checkUpkeep(bytes)(bool,bytes)", b"")
    return bool(is_needed)


@keeper.conditional(when=found(due), deliver_to=FORWARDER)
async def perform(ctx: Context) -> bytes:
    """Check again at a block that all operators share. The forwarder decodes `performData` from the result."""
    return bytes(await ctx.chain.call(TARGET, "checkUpkeep(bytes)", b""))


keeper.every("1m")  # start the next execution once the previous one has ended
