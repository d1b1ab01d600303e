"""The life of the keeper template, on real nodes and contracts. Run with -s to see the commands' output."""

from datetime import datetime
from pathlib import Path

import pytest
from e2e.lives.bill import GWEI, Bill
from e2e.lives.services import SOON, create_keeper, serve_a_need
from e2e.lives.world import BASE_FEE_WEI, DAY, MINUTE, Project, open_world
from support.waiting import TIMEOUT_S, eventually

from hourglass.chain.fees.tokens import ETHER
from hourglass.common.keccak import keccak

pytestmark = [pytest.mark.network, pytest.mark.timeout(10 * TIMEOUT_S)]

SPIKE_WEI = 160 * GWEI
"""At this base fee, a few actions use up the template's daily budget."""
FREE_REPETITIONS = 7
"""The number of equal calls that act without a backoff."""
RECOUNTED = "0x" + keccak(b"Recounted(bytes32,uint32,uint32,uint32,int256)").hex()


async def test_a_keeper_acts_once_per_need_reports_the_truth_and_bills_at_cost(tmp_path: Path) -> None:
    async with open_world(tmp_path) as world:
        bill, keeper = await Bill.open(world), await create_keeper(world, "keeper")
        await keeper.launch()
        world.streams = 1
        await serve_a_need(keeper)
        await keeper.expect()
        await pause_the_target_during_a_need(keeper)
        await lose_to_a_rival(keeper)
        await fail_to_clear_a_need(keeper)
        await rotate_the_aggregators_account(keeper)
        await outlive_an_execution(keeper)
        await publish_a_release(keeper)
        # The author has started two executions. Nodes sent a start, a result, a recount and two refunds.
        await bill.check(await read_funds(keeper), most_overhead=5)

        busy = await share_the_account(keeper)
        await world.close(keeper, busy)
        await bill.check(0, most_overhead=5 + 2)


async def pause_the_target_during_a_need(keeper: Project) -> None:
    target = keeper.target("Target")
    calls = await target.read("calls")
    await target.send("setPaused(bool)", True)
    await target.send("request()")
    await keeper.world.pass_minutes(7)
    await keeper.expect("call_fails")
    await target.send("setPaused(bool)", False)
    await target.until_calls(calls + 1, SOON)
    await keeper.world.pass_minutes(3)
    assert await target.read("calls") == calls + 1
    await keeper.expect()


async def lose_to_a_rival(keeper: Project) -> None:
    """The rival acts after the block that the operators read, and before their call."""
    world, target = keeper.world, keeper.target("Target")
    calls, due = await target.read("calls"), max(await world.latest_ticks()) + 2 * MINUTE
    await world.chain.mine_at(due)
    await world.await_ticks(due - 1)
    await target.send("request()")
    await target.send_at(due + MINUTE, "serveAsRival()")
    await keeper.expect("call_fails")
    await world.pass_minutes(5)
    await keeper.expect("call_fails")
    assert await target.read("calls") == calls
    await serve_a_need(keeper)
    await keeper.expect()


async def fail_to_clear_a_need(keeper: Project) -> None:
    world, target = keeper.world, keeper.target("Target")
    calls = await target.read("calls")
    await target.send("setStuck(bool)", True)
    await target.send("request()")

    async def count_calls() -> int:
        return await target.read("calls") - calls

    async def has_repeated() -> bool:
        return await count_calls() > FREE_REPETITIONS

    async def is_cleared() -> bool:
        return not await target.read("isDue")

    await world.pass_until(has_repeated, "the repetitions", minutes=20)
    await world.pass_minutes(6)
    await keeper.expect("call_ineffective")
    # The next waits are 4 and 8 minutes.
    assert await count_calls() <= FREE_REPETITIONS + 2
    await target.send("setStuck(bool)", False)
    await world.pass_until(is_cleared, "the call that clears the need", minutes=10)
    await world.pass_minutes(2)
    await serve_a_need(keeper)
    await keeper.expect()


async def rotate_the_aggregators_account(keeper: Project) -> None:
    # After missed ticks, a recount needs the record that the aggregator kept under its old account.
    await keeper.world.skip(10 * MINUTE)
    await keeper.world.rotate_aggregator()
    await serve_a_need(keeper)
    await keeper.expect()


async def publish_a_release(keeper: Project) -> None:
    keeper.edit("workflow.py", "performUpkeep(data)", 'performUpkeep(data + b"v2")')
    await keeper.do("release publish --yes")
    await serve_a_need(keeper)
    await keeper.expect()
    assert await keeper.target("Target").read("release") == len(b"v2")


async def outlive_an_execution(keeper: Project) -> None:
    """The author must not pay for the ticks of four days without blocks."""
    world = keeper.world
    (execution,) = await keeper.read_json("status --workflow keeper")
    restart = int(datetime.fromisoformat(execution["started"]).timestamp()) + 4 * DAY
    await world.chain.mine_at(restart)
    await world.pass_minutes(2)
    # Ticks end after four minutes of overlap. The result and its recount then have a minute each.
    await world.chain.mine_at(restart + 4 * MINUTE + 1)
    await eventually(
        lambda: world.chain.request("eth_getLogs", {"fromBlock": "0x0", "topics": [RECOUNTED]}),
        "the recount",
        details=world.logs,
    )
    await serve_a_need(keeper)
    await keeper.expect()


async def share_the_account(keeper: Project) -> Project:
    """During a gas spike, a second service has work every minute, until it may spend no more."""
    world = keeper.world
    busy = await create_keeper(world, "busy")
    # A mock's address follows from its name and code.
    busy.edit("hourglass.yaml", "Target", "Work")
    busy.edit("workflow.py", '"Target"', '"Work"')
    busy.edit("workflow.py", 'every="1m"', 'every="1m", max_backoff=0')
    await busy.launch()
    world.streams, world.base_fee_wei, work = 2, SPIKE_WEI, busy.target("Work")
    await work.send("setStuck(bool)", True)
    await work.send("request()")
    await world.pass_minutes(11)

    async def has_stopped() -> bool:
        await world.pass_minutes()
        return (await busy.health())["state"] == "unhealthy"

    await world.pass_until(has_stopped, "the end of the budget", minutes=20)
    # The price rises further, so that no dip of the base fee lets the busy service spend its remainder.
    world.base_fee_wei, spent = SPIKE_WEI * 4 // 3, await work.read("calls")
    await serve_a_need(keeper)
    await world.pass_minutes(4)
    assert await work.read("calls") == spent
    await busy.expect("feed_unpaid", "call_overdue")
    world.base_fee_wei = BASE_FEE_WEI
    return busy


async def read_funds(keeper: Project) -> int:
    """Return the money that `status` reports, once `fees show` and `gas show` agree with it."""

    async def read_while_unchanged():
        """The aggregator can send a refund between two commands."""
        before = (await keeper.expect())["funds"]
        fees = await keeper.read_json("fees show")
        gas = await keeper.read_json("gas show")
        after = (await keeper.expect())["funds"]
        is_unchanged = [row["wei"] for row in before] == [row["wei"] for row in after]
        return (after, fees, gas) if is_unchanged else None

    funds, fees, gas = await eventually(read_while_unchanged, "the funds to stay unchanged")
    shown = {"balance": fees["credit in ether"], "locked": fees["locked"], "gas deposit": gas["balance"]}
    for kind, amount in shown.items():
        assert sum(int(each["wei"]) for each in funds if each["kind"] == kind) == ETHER.parse_amount(
            amount[:-4]
        )
    return sum(int(each["wei"]) for each in funds)
