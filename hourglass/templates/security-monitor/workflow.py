"""A circuit breaker: operators monitor a vault continuously and pause it when funds are missing."""

from hourglass import Call, Context, Workflow, contract, contract_address, found

VAULT = contract_address("Vault")
GUARD = contract_address("Guard")  # its only permission is to pause the vault
TOLERATED = 10**16  # the shortfall in wei that raises no alarm, to allow for rounding errors

vault = contract(VAULT, abi="function pause();")
guard = Workflow("service-name", operator_set=1, threshold="66.67%")


# Operators check each Ethereum block twice, once it is three blocks deep. Each execution costs gas, so it
# runs for three settlement periods, the most that a late operator table allows: see README.md.
@guard.continuous(interval="6s", timeout="102h", until=True, tolerance="exact", depth=3)
async def is_short(ctx: Context) -> bool:
    """Return True if the vault is running and holds less than it owes. True ends the stream."""
    if await ctx.chain.call(VAULT, "paused()(bool)"):
        return False
    owed = int(await ctx.chain.call(VAULT, "owed()(uint256)"))
    return owed - await ctx.chain.balance(VAULT) > TOLERATED


# An operator that has just restarted may sign only the next attempt, so attempts are short and many.
@guard.conditional(when=found(is_short), deliver_to=GUARD, timeout="3m", attempts=16, calls_expire="10m")
async def pause(ctx: Context) -> Call:
    """Return the call that pauses the vault. It expires ten minutes after the alarm.

    The vault is not read again, because a thief could return the funds just for that second check.
    """
    call: Call = vault.pause()
    return call


guard.every("1m")  # start the next execution once the previous one has ended
