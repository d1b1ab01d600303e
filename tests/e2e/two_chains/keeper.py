"""Closes the second chain's auctions that have ended."""

from hourglass import Call, Consumer, Context, Workflow, contract, contract_address

REMOTE = 31338
auctions = contract(
    "Auctions",
    abi="function checkUpkeep(bytes) view returns (bool, bytes); function performUpkeep(bytes);",
    chain_id=REMOTE,
)
forwarder = Consumer(contract_address("CloseForwarder", chain_id=REMOTE), chain_id=REMOTE)
keeper = Workflow("keeper", operator_set=1, threshold="66.67%", required_stake="100 ether", chains=[REMOTE])


@keeper.watch(every="5s", depth=1, deliver_to=forwarder)
async def close(ctx: Context) -> Call | None:
    needed, data = await ctx.chain.read(auctions.checkUpkeep(b""))
    return auctions.performUpkeep(data) if needed else None
