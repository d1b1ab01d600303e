"""A fraud desk: operators look into each transfer to a mixer, and have thieves' accounts frozen."""

from collections import Counter

from hourglass import (
    Context,
    Workflow,
    all_of,
    contract_address,
    delivered,
    result_above,
    stake_weighted_median,
)

TOKEN, FREEZER = contract_address("Token"), contract_address("Freezer")
TRANSFER = "Transfer(address,address,uint256)"
MIXER = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed"  # where stolen money goes
LEAST = 50  # coins that are worth an investigation, and a freeze: on a real network some thousand dollars
LOOK_BACK = "1h"  # how far operators look back
SOURCES = 2  # most people get their money from one or two accounts,
MOST_PERCENT = 20  # and at most a fifth of what they pass on from others

desk = Workflow("service-name")


@desk.coordination(operator_set=1, threshold="66.67%", timeout=60, reduce=stake_weighted_median)
async def investigate(ctx: Context) -> int:
    """How much of this money comes from others than the sender's largest sources, in percent?"""
    sender, _, amount = ctx.event.args(TRANSFER)
    if amount < LEAST:
        return 0  # anybody can have a transfer of nothing logged in another's name
    if await ctx.chain.call(TOKEN, "balanceOf(address)(uint256)", sender) < LEAST:
        return 0  # too little is left to use up one of the day's freezes
    given = Counter[str]()
    for one in await ctx.chain.events(TOKEN, TRANSFER, None, sender, within=LOOK_BACK):
        giver, _, received = one.args()
        given[giver] += received
    return sum(sorted(given.values())[:-SOURCES]) * 100 // int(amount)


is_thief = result_above(investigate, MOST_PERCENT)


@desk.conditional(
    after=[investigate],
    when=is_thief,
    skip_if_unmet=True,
    operator_set=1,
    threshold="66.67%",
    timeout=30,
    deliver_to=FREEZER,
)
async def freeze(ctx: Context) -> bytes:
    """The account that the freezer is to freeze."""
    sender, _, _ = ctx.event.args(TRANSFER)
    return bytes.fromhex(sender[2:])


@desk.conditional(
    after=[investigate, freeze],
    when=all_of(is_thief, delivered(freeze)),
    skip_if_unmet=True,
    operator_set=1,
    threshold="66.67%",
    timeout=60,
)
async def check(ctx: Context) -> bool:
    """Is the account really frozen?"""
    return bool(await ctx.chain.call(TOKEN, "isFrozen(address)(bool)", ctx.result(freeze)))


desk.on_event(TOKEN, TRANSFER, None, MIXER, at_least=LEAST)  # from anybody, to the mixer
