"""A circuit breaker: operators monitor a vault continuously and pause it when funds are missing."""

from hourglass import Context, EarlyStop, Workflow, all_of, contract_address, delivered

VAULT = contract_address("Vault")
GUARD = contract_address("Guard")  # its only permission is to pause the vault
TOLERATED = 10**16  # the shortfall in wei that raises no alarm, to allow for rounding errors

guard = Workflow("service-name")


async def missing(ctx: Context) -> int:
    """Return the vault's shortfall in wei: liabilities minus balance. Return 0 if the vault is paused."""
    if await ctx.chain.call(VAULT, "paused()(bool)"):
        return 0
    owed = int(await ctx.chain.call(VAULT, "owed()(uint256)"))
    return max(0, owed - await ctx.chain.balance(VAULT))


# The 90 s after the last tick let an honest aggregator try twice to close the series.
@guard.continuous(operator_set=1, threshold="66.67%", timeout=390, interval=6, updates=50)
async def watch(ctx: Context) -> int:
    """Check the vault every six seconds, off-chain. A shortfall ends the phase early."""
    shortfall = await missing(ctx)
    if shortfall > TOLERATED:
        raise EarlyStop(shortfall)
    return shortfall


@guard.immediate(after=[watch], operator_set=1, threshold="66.67%", timeout=60)
async def alert(ctx: Context) -> bool:
    """Return True if operators ended `watch` early, or certified a shortfall at any tick.

    The vault is not read again, because a thief could return the funds just for that second check.
    """
    series = ctx.result(watch)
    # Test both: while honest operators disagree, a small stake can tip either the stop or the value.
    return series.stopped or any(shortfall > TOLERATED for _, shortfall in series)


@guard.conditional(
    after=[alert],
    when=alert,
    skip_if_unmet=True,
    operator_set=1,
    threshold="66.67%",
    timeout=60,
    deliver_to=GUARD,
)
async def pause(ctx: Context) -> bool:
    """Return True, which makes the Guard contract pause the vault."""
    return True


@guard.conditional(
    after=[alert, pause],
    when=all_of(alert, delivered(pause)),
    skip_if_unmet=True,
    operator_set=1,
    threshold="66.67%",
    timeout=120,
)
async def check(ctx: Context) -> bool:
    """Confirm that the vault is paused after the delivery."""
    return bool(await ctx.chain.call(VAULT, "paused()(bool)"))


guard.every("1m", overlap="wait")  # start the next execution once the previous one has ended
