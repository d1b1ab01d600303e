"""The responder's life, as its author writes it. A test copies this file to the project's `tests/test_life.py`."""

import asyncio
import os

from story import COUNCIL, ETHER, USDC
from workflow import market

from hourglass.testing.life import Life, live

BORROWER = 2


async def borrow_too_much(life: Life, usdc: int = 300_000, times: int = 1) -> None:
    life.prices["ETH-USD"] = 2_000
    await asyncio.gather(*(life.send(market.borrow(0, usdc * USDC), sender=BORROWER) for _ in range(times)))
    await life.expect(market.frozen(), within="10m")


async def approve(life: Life) -> int:
    """Approve the borrower's payout, and return its amount."""
    debt = await life.call(market.debt(life.accounts[BORROWER]))
    life.memory["owed"] = life.memory.get("owed", 0) + debt
    await life.send(market.approve(life.accounts[BORROWER]), sender=COUNCIL)
    return debt


async def reopen_after_the_payout(life: Life) -> None:
    await life.expect(market.totalPaid(), life.memory["owed"], within="10m")
    await life.settle()
    if await life.call(market.frozen()):
        await life.send(market.unfreeze())


async def two_bad_loans_in_one_block(life: Life) -> None:
    await borrow_too_much(life, times=2)
    await life.sleep("5m")
    await approve(life)
    await reopen_after_the_payout(life)


async def council_is_silent(life: Life) -> None:
    await borrow_too_much(life)
    await life.expect(market.frozen(), False, within="75m")


async def reserve_is_refilled_late(life: Life) -> None:
    await borrow_too_much(life, usdc=await life.call(market.reserve()) // USDC + 1_000_000)
    debt = await approve(life)
    await life.sleep("2h")
    await life.send(market.fundReserve(debt + 10_000_000 * USDC))
    await reopen_after_the_payout(life)


async def healthy_loan(life: Life) -> None:
    life.prices["ETH-USD"] = 2_000
    await life.send(market.borrow(100 * ETHER, 150_000 * USDC), sender=1)


async def books_are_right(life: Life) -> None:
    assert await life.call(market.totalPaid()) == life.memory.get("owed", 0), (
        "the reserve paid what was not owed"
    )
    assert not await life.call(market.frozen()), "the market is frozen without a reason"


def test_life() -> None:
    stories = [two_bad_loans_in_one_block, council_is_silent, reserve_is_refilled_late, healthy_loan]
    days, seed = int(os.environ["DAYS"]), int(os.environ["SEED"])
    live(stories, invariant=books_are_right, days=days, seed=seed)
