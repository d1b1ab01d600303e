"""A responder on real nodes, half of whose stake reboots while it waits. Run with -s to see the commands' output."""

from pathlib import Path

import pytest
from e2e.lives.world import HOUR, MINUTE, World, open_world
from support.waiting import TIMEOUT_S, eventually

from hourglass.localnet.local_network import LocalNode
from hourglass.reasons import Reason

pytestmark = [pytest.mark.network, pytest.mark.timeout(10 * TIMEOUT_S)]

LOAN = 300_000
SETTINGS = """
rules: 2
policies:
  Policy: {delay: 2d}
contracts:
  Forwarder:
    calls:
      - $Market.freeze()
      - $Market.unfreeze()
      - $Market.pay(uint256)
stand_ins:
  Market: [targets/Market.json]
funding: {deposit: 1 ether, per_day: 2 ether}
"""
RESPONDER = """
from hourglass import Call, Context, Workflow, any_of, at_time, call_returns_true, contract, contract_address

market = contract("Market", abi="targets/Market.json")
responder = Workflow("responder", operator_set=1, threshold="66.67%")
responder.on_event(market, market.Borrowed)


@responder.immediate(timeout="2m", deliver_to=contract_address("Forwarder"), calls_expire="5m")
async def freeze(ctx: Context) -> Call:
    return market.freeze()


@responder.when(
    lambda ctx: any_of(call_returns_true(market.approved()), at_time(ctx.chain.time + 3_600)),
    after=[freeze],
    timeout="1d",
)
async def verdict(ctx: Context) -> bool:
    return bool(await ctx.chain.read(market.approved()))


@responder.when(verdict, calls_expire="never")
async def pay(ctx: Context) -> Call:
    return market.pay(ctx.event.args(market.Borrowed).amount)


@responder.otherwise(pay, calls_expire="1h")
async def unfreeze(ctx: Context) -> Call:
    return market.unfreeze()
"""


async def test_a_responder_pays_once_after_half_of_the_stake_has_rebooted_during_its_wait(
    tmp_path: Path,
) -> None:
    async with open_world(tmp_path, operators=2) as world:
        responder = await world.create("responder", "blank")
        responder.write("workflow.py", RESPONDER)
        responder.write("hourglass.yaml", SETTINGS)
        await responder.launch()
        market = responder.target("Market")
        await market.send("borrow(uint256)", LOAN)
        await market.until_calls(1)
        await world.pass_minutes(5)

        await reboot_with_a_gap(world, world.network.agents[0])
        await world.pass_minutes(2)
        await market.send("approve()")
        await market.until_calls(2)
        await responder.expect()

        # A new aggregator searches the past for work, and by then the wait's hour has passed too.
        await world.skip(2 * HOUR)
        await world.restart_aggregator()
        await market.send("borrow(uint256)", 1)
        await market.until_calls(4)
        assert (await market.read("paid"), await market.read("frozen")) == (LOAN + 1, True)
        events = (await responder.expect())["events"]
        assert (events["acted"], events["lost"], events["in_progress"]) == (2, 0, 0)


async def reboot_with_a_gap(world: World, agent: LocalNode) -> None:
    """Stop an agent for so long that it no longer trusts its journal."""
    await agent.process.stop()
    logged = len(world.network.logs()[agent.name])
    await world.mine_after(3 * MINUTE)
    await agent.process.start()
    await eventually(
        lambda: Reason.BELOW_WATERMARK.code in world.network.logs()[agent.name][logged:],
        "the warning about the journal's gap",
        details=world.logs,
    )
