"""Governance: token holders propose and vote, and operators certify the proposals that pass."""

from hourglass import Consumer, Context, Workflow, all_of, at_time, contract_address, delivered

GOVERNOR = contract_address("Governor")
# The arguments are the proposal ID, the end of voting, the snapshot block and the calldata.
PROPOSED = "Proposed(uint256 indexed,uint256,uint256,bytes)"
VOTES = "votes(uint256,bool)(uint256)"  # a proposal's votes in favour (true) or against (false)
PERIOD = "votingPeriodOf(uint256)(uint256)"  # a proposal's voting period, in seconds
QUORUM = 20  # the minimum votes in favour; on a real network, use a substantial share of all votes
MIN_VOTING_PERIOD_S = 4  # the minimum voting period in seconds; on a real network, use a day (86_400)

governance = Workflow("service-name", operator_set=1, threshold="66.67%")


@governance.conditional(
    when=lambda ctx: at_time(ctx.event.args(PROPOSED)[1]),  # each proposal has its own voting period
    look_every="5s",
    timeout="1d",
    attempts=7,  # covers six days of voting; each attempt uses the latest operator table
)
async def vote(ctx: Context) -> int:
    """Return the proposal's ID once its voting period has ended."""
    return int(ctx.event.args(PROPOSED)[0])


# The retries outlast an outage of over an hour. One long attempt would read state that endpoints have pruned.
@governance.immediate(after=[vote], timeout="5m", attempts=16)
async def passed(ctx: Context) -> bool:
    """Return True if the proposal has a majority, a quorum and a long enough voting period."""
    in_favour = await ctx.chain.call(GOVERNOR, VOTES, ctx.result(vote), True)
    against = await ctx.chain.call(GOVERNOR, VOTES, ctx.result(vote), False)
    period = await ctx.chain.call(GOVERNOR, PERIOD, ctx.result(vote))
    return bool(in_favour > against and in_favour >= QUORUM and period >= MIN_VOTING_PERIOD_S)


@governance.conditional(
    after=[passed, vote],
    when=passed,
    skip_if_unmet=True,
    timeout="5m",
    attempts=16,
    deliver_to=Consumer(GOVERNOR, gas_limit=2_000_000),  # must cover the proposal's call
)
async def execute(ctx: Context) -> int:
    """Return the ID of the proposal that the Governor contract should execute."""
    return ctx.result(vote)


@governance.conditional(
    after=[passed, execute],
    when=all_of(passed, delivered(execute)),
    skip_if_unmet=True,
    timeout="2m",
    on_failure="continue",
)
async def check(ctx: Context) -> bool:
    """Confirm that the governor emitted `Executed` for the proposal."""
    return bool(await ctx.chain.events(GOVERNOR, "Executed(uint256)", ctx.result(execute), within="20m"))


governance.on_event(GOVERNOR, PROPOSED)
