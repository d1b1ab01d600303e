"""A yield keeper: operators compare the yield of vaults and move a treasury's funds to the best one."""

from hourglass import Consumer, Context, Workflow, all_of, contract_address, delivered, found

TREASURY = contract_address("Treasury")
CHECKPOINT = "checkpoint()(uint256,uint256[])"  # the time and the share prices of the latest delivery
SHARE_PRICES = "sharePrices()(uint256[])"  # in the order of hourglass.yaml, with 0 for a failed vault
BETTER_PERCENT = 20  # move only if another vault's yield is higher by more than this percentage
# Yields are measured since the checkpoint. A shorter period is too noisy, and a longer one hides a change.
MIN_PERIOD_S, MAX_PERIOD_S = 86_400, 4 * 86_400
SCALE = 10**18

keeper = Workflow("service-name", operator_set=1, threshold="66.67%")


def choose_vault(current: int, before: list[int], after: list[int]) -> int:
    """Return the index of the vault that should hold the funds, given the share prices at two times."""
    yields = [
        (new - old) * SCALE // old if old and new else -SCALE  # rank a failed vault below all others
        for old, new in zip(before, after, strict=True)
    ]
    best = yields.index(max(yields))
    is_better = yields[best] >= 0 and yields[best] * 100 > yields[current] * (100 + BETTER_PERCENT)
    return best if is_better else current


@keeper.continuous(interval="1h", timeout="102h", until=True, tolerance="exact", depth=3)
async def due(ctx: Context) -> bool:
    """Return True if another vault earns more, or if the checkpoint is too old. True ends the stream."""
    time, before = await ctx.chain.call(TREASURY, CHECKPOINT)
    if ctx.chain.time - time < MIN_PERIOD_S:
        return False
    current = await ctx.chain.call(TREASURY, "main()(uint256)")
    target = choose_vault(current, before, await ctx.chain.call(TREASURY, SHARE_PRICES))
    return bool(target != current or ctx.chain.time - time >= MAX_PERIOD_S)


@keeper.conditional(
    when=found(due),
    deliver_to=Consumer(TREASURY, gas_limit=3_000_000),  # some vaults use a lot of gas
)
async def move(ctx: Context) -> list[int]:
    """Return the target vault's index and the share prices, which become the next checkpoint."""
    _, before = await ctx.chain.call(TREASURY, CHECKPOINT)
    prices = await ctx.chain.call(TREASURY, SHARE_PRICES)
    return [choose_vault(await ctx.chain.call(TREASURY, "main()(uint256)"), before, prices), *prices]


@keeper.conditional(after=[move], when=all_of(found(due), delivered(move)), timeout="6h")
async def confirm(ctx: Context) -> bool:
    """End the execution once the treasury has accepted the move.

    While a vault rejects the deposit, this phase delays the next attempt, which would cost gas again.
    """
    return True


keeper.every("1m")  # start the next execution once the previous one has ended
