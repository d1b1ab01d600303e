"""The life of two services that events start, on one account. Run with -s to see the commands' output."""

from dataclasses import dataclass
from pathlib import Path

import pytest
from aiohttp import web
from e2e.lives.bill import Bill
from e2e.lives.services import create_payouts, create_responder
from e2e.lives.world import DAY, HOUR, Project, open_world
from support.guides.pages import blocks
from support.servers.web_server import listening
from support.waiting import TIMEOUT_S, eventually

pytestmark = [pytest.mark.network, pytest.mark.timeout(10 * TIMEOUT_S)]

CONFIRM = 2
"""The index of the guard's last phase."""


@dataclass
class Market:
    cents: int = 100

    async def respond(self, _: web.Request) -> web.Response:
        return web.json_response({"price": self.cents / 100})


async def test_a_pause_acts_once_per_depeg_and_every_payout_waits_for_its_target(tmp_path: Path) -> None:
    market = Market()
    async with (
        listening(web.get("/USDX-USD", market.respond)) as url,
        open_world(tmp_path, {"a.prices.example": url}) as world,
    ):
        bill = await Bill.open(world)
        code, *_ = blocks("docs/developers/depeg-guard.md", "python")
        guard = await create_responder(world, "my-guard", code, "Pool", "pause()")
        payouts = await create_payouts(world)
        await guard.launch()
        await payouts.launch()
        await pause_once_per_depeg(guard, market)
        await pay_after_a_long_pause(payouts)
        await guard.expect()
        await pause_after_payouts_have_spent_the_budget(guard, payouts)
        await world.close(guard, payouts)
        # Each of the guard's 5 executions has a start and 3 phases, and each of the 12 payouts a start and one.
        await bill.check(0, most_overhead=5 * 4 + 12 * 2)


async def await_executions(project: Project, count: int, or_at_phase: int | None = None) -> None:
    """Wait until exactly this many executions have started, and all have completed, but for one at this phase."""
    rows: list[dict[str, str]] = []

    async def are_done() -> bool:
        rows[:] = await project.read_json(f"status --workflow {project.folder.name}")
        waiting = [row["at phase"] for row in rows if row["status"] != "COMPLETED"]
        return len(rows) >= count and waiting in ([], [str(or_at_phase)])

    await eventually(are_done, f"{count} executions", details=lambda: f"{rows}\n{project.world.logs()}")
    assert len(rows) == count


async def pause_once_per_depeg(guard: Project, market: Market) -> None:
    world, pool = guard.world, guard.target("Pool")
    market.cents = 90
    await pool.send("withdraw(uint256)", 2)
    await pool.until_calls(1)
    # A void call is never delivered, so operators certify that the time of its `confirm` has passed.
    await await_executions(guard, 2, or_at_phase=CONFIRM)
    await world.pass_minutes(6)
    await await_executions(guard, 2)
    await guard.expect()

    await world.skip(6 * HOUR)
    market.cents = 100
    await pool.send("unpause()")
    # A new process tries every pending delivery at once, and so before the next execution ends.
    await world.restart_aggregator()
    await pool.send("withdraw(uint256)", 1)
    await await_executions(guard, 3)
    assert (await pool.read("paused"), await pool.read("calls")) == (False, 1)
    await guard.expect()

    await world.skip(DAY)
    market.cents = 80
    await pool.send("withdraw(uint256)", 1)
    await pool.until_calls(2)
    await await_executions(guard, 4)
    await guard.expect()


async def pay_after_a_long_pause(payouts: Project) -> None:
    world, claims = payouts.world, payouts.target("Claims")
    await claims.send("claim(uint256)", 1)
    await claims.until_calls(1)
    await claims.send("setPaused(bool)", True)
    for amount in (1, 10, 10):
        await claims.send("claim(uint256)", amount)
    await await_executions(payouts, 4)
    await payouts.expect("consumer_failed")
    await world.skip(DAY + 6 * HOUR)
    await world.restart_aggregator()
    await payouts.expect("consumer_failed")

    await claims.send("setPaused(bool)", False)
    await claims.until_calls(4)
    await claims.send("claim(uint256)", 100)
    await claims.until_calls(5)
    assert await claims.read("paid") == 122
    await payouts.expect()


async def pause_after_payouts_have_spent_the_budget(guard: Project, payouts: Project) -> None:
    world, pool, claims = guard.world, guard.target("Pool"), payouts.target("Claims")
    # Together these cost well over one of the guard's executions, which must fit into a day's budget.
    for _ in range(7):
        await claims.send("claim(uint256)", 1)
    await claims.until_calls(12)
    # A quick run of blocks lowers the base fee that the payouts pay, so the guard's must be lower too.
    world.base_fee_wei //= 2
    spent = (await guard.read_json("fees show"))["spent today"].removesuffix(" ETH")
    await world.do(f"fees deposit 0 --per-day {spent}")
    await pool.send("unpause()")
    await payouts.expect("balance_spent")
    await guard.expect()
    await pool.send("withdraw(uint256)", 1)
    await pool.until_calls(3)
    await await_executions(guard, 5)
