"""A yield keeper: operators compare the yield of vaults and move a treasury's funds to the best one."""

from hourglass import (
    ChainReadError,
    Consumer,
    Context,
    ContractError,
    Phase,
    Series,
    Workflow,
    all_of,
    contract_address,
    delivered,
    result_at_least,
)

TREASURY = contract_address("Treasury")
VAULTS = {name: contract_address(name) for name in ("Steady", "Bold")}  # same order as in hourglass.yaml
SHARE_PRICE = "convertToAssets(uint256)(uint128)"  # uint128 makes an implausibly large price fail to decode
SHARE = 10**24  # must equal SHARE in Treasury.sol
BETTER_PERCENT = 20  # move only if another vault's yield is higher by more than this percentage
STAY = -1

keeper = Workflow("service-name")


def add_watch_phase(name: str) -> Phase[Series[int]]:
    """Add a phase that samples the share price of the named vault."""

    # Yield accrues slowly, so on a real network sample hourly, with a timeout of several hours.
    # Samples must be at least one block apart. On Ethereum, operators miss those of the first 24 s.
    @keeper.continuous(
        operator_set=1, threshold="66.67%", timeout=90, interval=13, updates=4, name=f"watch {name}"
    )
    async def watch(ctx: Context) -> int:
        try:
            return int(await ctx.chain.call(VAULTS[name], SHARE_PRICE, SHARE))
        except (ContractError, ChainReadError):
            return 0  # mark this vault as failed, so that the workflow continues with the others

    return watch


watches = [add_watch_phase(name) for name in VAULTS]


@keeper.aggregation(after=watches, operator_set=1, threshold="66.67%", timeout=60)
async def evaluate(ctx: Context) -> int:
    """Return the index of the vault to move the funds to, or STAY."""
    samples = [ctx.result(watch).values for watch in watches]
    working = {index: prices for index, prices in enumerate(samples) if prices and all(prices.values())}
    # Compare the same period for all vaults, because an aggregator can make a series miss some ticks.
    shared = [tick for tick in next(iter(working.values()), {}) if all(tick in p for p in working.values())]
    if not shared:
        return STAY
    first, last = shared[0], shared[-1]
    yields = [-SHARE] * len(samples)  # rank a failed vault below all others
    for index, prices in working.items():
        yields[index] = (prices[last] - prices[first]) * SHARE // prices[first]
    best = yields.index(max(yields))
    current = int(await ctx.chain.call(TREASURY, "main()(uint256)"))
    if yields[best] < 0 or yields[best] * 100 <= yields[current] * (100 + BETTER_PERCENT):
        return STAY
    return best


is_better = result_at_least(evaluate, 0)


@keeper.conditional(
    after=[evaluate, *watches],
    when=is_better,
    skip_if_unmet=True,
    operator_set=1,
    threshold="66.67%",
    timeout=60,
    deliver_to=Consumer(TREASURY, gas_limit=3_000_000),  # some vaults use a lot of gas
)
async def move(ctx: Context) -> list[int]:
    """Return the target vault's index and the observed share prices, which the treasury checks before it
    moves."""
    return [ctx.result(evaluate), *(ctx.result(watch).latest or 0 for watch in watches)]


@keeper.conditional(
    after=[evaluate, move],
    when=all_of(is_better, delivered(move)),
    skip_if_unmet=True,
    operator_set=1,
    threshold="66.67%",
    timeout=120,
)
async def verify(ctx: Context) -> int:
    """Return the amount that the treasury moved, from its latest `Moved` event."""
    moves = await ctx.chain.events(TREASURY, "Moved(address indexed,uint256)", within="20m")
    return int(moves[-1].args()[1])


keeper.every("1h")
