"""Keepers for contracts in the shapes of Chainlink, Gelato and Morpho, on two chains."""

import asyncio

from hourglass import Call, Consumer, Context, Workflow, contract, contract_address

RELEASE, REMOTE = 1, 31338
wallets = contract("Wallets", abi="abi/Wallets.json")
counter = contract("Counter", abi="abi/Counter.json")
remote_counter = contract("RemoteCounter", abi="abi/Counter.json", chain_id=REMOTE)
lending = contract("Lending", abi="abi/Lending.json")
MARKET = (wallets, counter, contract_address("Orders"), lending, 86 * 10**16)
keeper = Workflow("keeper", operator_set=1, threshold="66.67%", chains=[REMOTE])


@keeper.watch(
    every="5s", depth=1, deliver_to=Consumer(contract_address("WalletForwarder"), gas_limit=3_000_000)
)
async def top_up(ctx: Context) -> Call | None:
    needed, data = await ctx.chain.read(wallets.checkUpkeep(b""))
    return wallets.performUpkeep(data) if needed else None


@keeper.watch(every="5s", depth=1, deliver_to=contract_address("CounterForwarder"))
async def count(ctx: Context) -> Call | None:
    can_execute, payload = await ctx.chain.read(counter.checker(RELEASE))
    return Call(counter, payload) if can_execute else None


@keeper.watch(every="5s", depth=1, deliver_to=contract_address("Liquidator"))
async def liquidate(ctx: Context) -> list[Call]:
    borrowers = [
        event.args().onBehalf for event in await ctx.chain.events(lending, lending.Borrow, since=10_000)
    ]
    healthy = await asyncio.gather(*(ctx.chain.read(lending.isHealthy(MARKET, each)) for each in borrowers))
    unhealthy = [borrower for borrower, is_healthy in zip(borrowers, healthy, strict=True) if not is_healthy]
    return [lending.liquidate(MARKET, borrower, 1, 0, b"") for borrower in unhealthy[:7]]


@keeper.watch(
    every="5s",
    depth=1,
    deliver_to=Consumer(contract_address("RemoteForwarder", chain_id=REMOTE), chain_id=REMOTE),
)
async def count_remotely(ctx: Context) -> Call | None:
    can_execute, payload = await ctx.chain.read(remote_counter.checker(RELEASE))
    return Call(remote_counter, payload) if can_execute else None
