"""A fraud desk: operators investigate each transfer to a mixer, and a contract freezes suspected thieves."""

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
MIXER = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed"  # the mixer whose deposits are investigated
MIN_AMOUNT = 50  # the minimum transfer and balance; on a real network, use a few thousand dollars' worth
MAX_DELAY_S = 6 * 86_400  # the oldest transfer that can be investigated; operators read up to seven days
LOOK_BACK_S = 3_600  # how much history operators read before the transfer to the mixer
IGNORED_SOURCES = 2  # most people are funded by one or two accounts, so the two largest sources are ignored
MAX_OTHER_PERCENT = 20  # funds from all other sources may be at most this share of the transfer

desk = Workflow("service-name", operator_set=1, threshold="66.67%")


async def locate_event(ctx: Context, sender: str) -> tuple[int, int]:
    """Return the event's block, and its age in seconds, rounded up by at most five minutes.

    An outage can delay an investigation. The search widens until it finds the event, and then bisects.
    """
    block, min_age_s, max_age_s = None, 0, MAX_DELAY_S
    while max_age_s - min_age_s > 300:
        age_s = min(2 * min_age_s + 300, (min_age_s + max_age_s) // 2)
        transfers = await ctx.chain.events(TOKEN, TRANSFER, sender, MIXER, within=age_s)
        if matches := [log for log in transfers if log.transaction_hash == ctx.event.transaction_hash]:
            block = matches[0].block
            max_age_s = age_s
        else:
            min_age_s = age_s
    if block is None:
        raise LookupError(f"the logs of the last {MAX_DELAY_S} s lack the transfer; investigate it by hand")
    return block, max_age_s


# The retries outlast an outage of half an hour.
@desk.coordination(timeout="5m", attempts=8, reduce=stake_weighted_median, tolerance="exact")
async def investigate(ctx: Context) -> int:
    """Return 1 if too much came from accounts other than the sender's largest sources, and otherwise 0.

    Operators may read different blocks. They still agree on this verdict while the amounts keep changing.
    """
    sender, _, amount = ctx.event.args(TRANSFER)
    if amount < MIN_AMOUNT:
        return 0  # anyone can emit a zero-value transfer for any sender
    if await ctx.chain.call(TOKEN, "balanceOf(address)(uint256)", sender) < MIN_AMOUNT:
        return 0  # the balance is too small to justify one of the limited daily freezes
    block, age_s = await locate_event(ctx, sender)
    received_from = Counter[str]()
    for transfer in await ctx.chain.events(TOKEN, TRANSFER, None, sender, within=age_s + LOOK_BACK_S):
        if transfer.block <= block:
            source, _, received = transfer.args()
            received_from[source] += received
    other_percent = sum(sorted(received_from.values())[:-IGNORED_SOURCES]) * 100 // int(amount)
    return 1 if other_percent > MAX_OTHER_PERCENT else 0


is_thief = result_above(investigate, 0)


@desk.conditional(
    after=[investigate],
    when=is_thief,
    skip_if_unmet=True,
    timeout="5m",
    attempts=8,
    deliver_to=FREEZER,
)
async def freeze(ctx: Context) -> bytes:
    """Return the sender's address, which the Freezer contract then freezes."""
    sender, _, _ = ctx.event.args(TRANSFER)
    return bytes.fromhex(sender[2:])


@desk.conditional(
    after=[investigate, freeze],
    when=all_of(is_thief, delivered(freeze)),
    skip_if_unmet=True,
    timeout="2m",
    on_failure="continue",
)
async def check(ctx: Context) -> bool:
    """Confirm that the account is frozen after the delivery."""
    return bool(await ctx.chain.call(TOKEN, "isFrozen(address)(bool)", ctx.result(freeze)))


desk.on_event(TOKEN, TRANSFER, None, MIXER, at_least=MIN_AMOUNT)  # transfers from any sender to the mixer
