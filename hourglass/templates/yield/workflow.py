"""A yield keeper: operators watch what vaults earn, and move a treasury's money to the best one."""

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
VAULTS = {name: contract_address(name) for name in ("Steady", "Bold")}  # in the treasury's order
WORTH = "convertToAssets(uint256)(uint128)"  # a larger number is nonsense, and fails
SHARE = 10**24  # as in Treasury
BETTER_PERCENT = 20  # a vault has to earn so much more than the one where the money is
STAY = -1

keeper = Workflow("service-name")


def watched(name: str) -> Phase[Series[int]]:
    """A phase that watches what a share of one vault is worth."""

    # Vaults earn slowly: on a real network look once an hour, with a timeout of some hours. Looks must be a block apart.
    @keeper.continuous(
        operator_set=1, threshold="66.67%", timeout=60, interval=13, updates=2, name=f"watch {name}"
    )
    async def watch(ctx: Context) -> int:
        try:
            return int(await ctx.chain.call(VAULTS[name], WORTH, SHARE))
        except (ContractError, ChainReadError):
            return 0  # the others go on without this vault

    return watch


watches = [watched(name) for name in VAULTS]


@keeper.aggregation(after=watches, operator_set=1, threshold="66.67%", timeout=60)
async def evaluate(ctx: Context) -> int:
    """Which vault should have the money? Its place, or STAY."""
    earned = []
    for watch in watches:
        worth = list(ctx.result(watch).values.values()) or [0]
        # A vault that has failed is worse than any other.
        earned.append((worth[-1] - worth[0]) * SHARE // worth[0] if all(worth) else -SHARE)
    best = earned.index(max(earned))
    now = int(await ctx.chain.call(TREASURY, "main()(uint256)"))
    if earned[best] < 0 or earned[best] * 100 <= earned[now] * (100 + BETTER_PERCENT):
        return STAY
    return best


is_better = result_at_least(evaluate, 0)


@keeper.conditional(
    after=[evaluate, *watches],
    when=is_better,
    skip_if_unmet=True,
    operator_set=1,
    threshold="66.67%",
    timeout=30,
    deliver_to=Consumer(TREASURY, gas_limit=3_000_000),  # some vaults take much gas
)
async def move(ctx: Context) -> list[int]:
    """Where the treasury moves money, within its limits, if shares are still worth what operators have seen."""
    return [ctx.result(evaluate), *(ctx.result(watch).latest or 0 for watch in watches)]


@keeper.conditional(
    after=[evaluate, move],
    when=all_of(is_better, delivered(move)),
    skip_if_unmet=True,
    operator_set=1,
    threshold="66.67%",
    timeout=60,
)
async def verify(ctx: Context) -> int:
    """How much has been moved?"""
    moves = await ctx.chain.events(TREASURY, "Moved(address indexed,uint256)", within="20m")
    return int(moves[-1].args()[1])


keeper.every("1h")
