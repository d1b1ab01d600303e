"""The projects of the lives."""

from e2e.lives.world import Project, World

SOON = 2
"""The minutes in which a keeper must serve a need."""
SETTINGS = """
policies:
  Policy: {{delay: 2d}}
contracts:
  Forwarder:
    calls:
      - ${target}.{function}
stand_ins:
  {target}: [targets/{target}.json]
funding: {{deposit: 1 ether, per_day: 2 ether}}
"""
PAYOUTS = """
from hourglass import Call, Context, Workflow, contract, contract_address

claims = contract("Claims", abi="targets/Claims.json")
payouts = Workflow("payouts", operator_set=1, threshold="66.67%")
payouts.on_event(claims, claims.Claimed)


@payouts.immediate(timeout="5m", deliver_to=contract_address("Forwarder"), calls_expire="never")
async def pay(ctx: Context) -> Call:
    (amount,) = ctx.event.args(claims.Claimed)
    return claims.pay(amount)
"""


async def create_keeper(world: World, name: str) -> Project:
    """Create the keeper template, with `Chores` as its target."""
    project = await world.create(name, "keeper")
    project.edit("hourglass.yaml", "[Auctions]", "[targets/Chores.json]")
    return project


async def create_responder(world: World, name: str, code: str, target: str, function: str) -> Project:
    """Create a project whose forwarder may call one function."""
    project = await world.create(name, "blank")
    project.write("workflow.py", code)
    project.write("hourglass.yaml", SETTINGS.format(target=target, function=function))
    return project


async def create_payouts(world: World, code: str = PAYOUTS) -> Project:
    return await create_responder(world, "payouts", code, "Claims", "pay(uint256)")


async def serve_a_need(keeper: Project) -> None:
    """Make a keeper's target due, and require one call."""
    target = keeper.target("Target")
    calls = await target.read("calls") + 1
    await target.send("request()")
    await target.until_calls(calls, SOON)
    await keeper.world.pass_minutes(2)
    assert (await target.read("calls"), await target.read("isDue")) == (calls, False)
