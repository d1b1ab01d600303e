"""Each execution opens an auction on the second chain, which ends at once."""

from hourglass import Call, Consumer, Context, Workflow, contract, contract_address

REMOTE = 31338
auctions = contract("Auctions", abi="function open(uint256 duration)", chain_id=REMOTE)
forwarder = Consumer(contract_address("OpenForwarder", chain_id=REMOTE), chain_id=REMOTE, confirmations=1)
opener = Workflow("opener", operator_set=1, threshold="66.67%", required_stake="100 ether")


@opener.immediate(timeout="5m", deliver_to=forwarder, calls_expire="never")
async def open_auction(ctx: Context) -> Call | None:
    return auctions.open(0)
