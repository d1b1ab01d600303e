"""Governance: token holders propose and vote, and operators have what passed executed."""

from hourglass import Consumer, Context, Workflow, all_of, at_time, contract_address, delivered

GOVERNOR = contract_address("Governor")
PROPOSED = (
    "Proposed(uint256 indexed,uint256,uint256,bytes)"  # number, end of the voting period, snapshot, call
)
VOTES = "votes(uint256,bool)(uint256)"  # of a proposal, in favour or against
PERIOD = "votingPeriodOf(uint256)(uint256)"  # of a proposal, in seconds
QUORUM = 20  # votes in favour, at least: on a real network a good part of all
LEAST_PERIOD = 4  # seconds that a vote takes, at least: on a real network a day (86_400)

governance = Workflow("service-name")


@governance.conditional(
    when=lambda ctx: at_time(ctx.event.args(PROPOSED)[1]),  # each proposal has its own voting period
    look_every="5s",
    operator_set=1,
    threshold="66.67%",
    timeout=24 * 3_600,
    attempts=7,  # a voting period of up to six days; each attempt counts stake by the newest table
)
async def vote(ctx: Context) -> int:
    """The number of the proposal, once its voting period is over."""
    return int(ctx.event.args(PROPOSED)[0])


@governance.immediate(after=[vote], operator_set=1, threshold="66.67%", timeout=60)
async def passed(ctx: Context) -> bool:
    """The rule. The governor has added up the votes of both sides."""
    in_favour = await ctx.chain.call(GOVERNOR, VOTES, ctx.result(vote), True)
    against = await ctx.chain.call(GOVERNOR, VOTES, ctx.result(vote), False)
    period = await ctx.chain.call(GOVERNOR, PERIOD, ctx.result(vote))
    return bool(in_favour > against and in_favour >= QUORUM and period >= LEAST_PERIOD)


@governance.conditional(
    after=[passed, vote],
    when=passed,
    skip_if_unmet=True,
    operator_set=1,
    threshold="66.67%",
    timeout=30,
    deliver_to=Consumer(GOVERNOR, gas_limit=2_000_000),  # what a proposal's call may use
)
async def execute(ctx: Context) -> int:
    """The governor makes the call of the proposal with this number."""
    return ctx.result(vote)


@governance.conditional(
    after=[passed, execute],
    when=all_of(passed, delivered(execute)),
    skip_if_unmet=True,
    operator_set=1,
    threshold="66.67%",
    timeout=60,
)
async def check(ctx: Context) -> bool:
    """Has the governor really executed it?"""
    return bool(await ctx.chain.events(GOVERNOR, "Executed(uint256)", ctx.result(execute), within="20m"))


governance.on_event(GOVERNOR, PROPOSED)
