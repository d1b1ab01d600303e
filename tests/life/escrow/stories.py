"""The escrow's life, as its author writes it. A test copies this file to the project's `tests/test_life.py`."""

import asyncio
import os
from dataclasses import dataclass

import httpx
import pytest
from story import ARBITER, BUYERS, FUNDS
from workflow import API, escrow

from hourglass import ContractError, contract
from hourglass.testing.life import Life, live

usd = contract("Usd", abi="function balanceOf(address) view returns (uint256);")
SELLERS = (3, 4)
INVOICED, PROPOSED, DISPUTED, ESCALATED, RULED, CLOSED = range(2, 8)
KEY = "meter-test-key"
SOON = "10m"
LAST_MOMENT = -30  # seconds from a deadline, so that a transaction lands in one of the last two blocks


@dataclass
class Lot:
    id: int
    buyer: int
    seller: int
    ordered: int
    price: int
    produced: int
    noisy: bool
    broken: str = ""  # how the meter's API misbehaves
    kwh: int = 0  # what the seller is to be paid for
    paid: int | None = None  # None while the lot must be open


def lots(life: Life) -> dict[int, Lot]:
    book: dict[int, Lot] = life.memory.setdefault("lots", {})
    return book


def api(life: Life, request: httpx.Request) -> httpx.Response:
    assert (request.url.host, request.headers["X-API-Key"]) == (API, KEY)
    lot = lots(life)[int(request.url.path.rsplit("/", 1)[1])]
    if lot.broken == "error":
        return httpx.Response(503)
    if lot.broken == "pending":
        return httpx.Response(200, json={"status": "pending", "kwh": 0})
    kwh = life.jitter(lot.produced) if lot.noisy else lot.produced
    return httpx.Response(200, json={"status": "final", "kwh": kwh})


# What users do, and what must follow


async def fund(
    life: Life,
    produced: int,
    *,
    ordered: int = 100_000,
    price: int = 62_501,
    grid: int = 1,
    noisy: bool = True,
) -> Lot:
    buyer, seller = life.random.choice(BUYERS), life.random.choice(SELLERS)
    lot = Lot(len(lots(life)) + 1, buyer, seller, ordered, price, produced, noisy)
    lots(life)[lot.id] = lot
    await life.send(escrow.fund(lot.id, life.accounts[seller], grid, ordered, price), sender=buyer)
    return lot


async def invoice(life: Life, *due: Lot) -> None:
    """Send the invoices in one block."""
    await asyncio.gather(*(life.send(escrow.invoice(lot.id), sender=lot.seller) for lot in due))


async def proposed(life: Life, lot: Lot, within: str = SOON) -> None:
    await life.expect(escrow.stateOf(lot.id), lambda state: state >= PROPOSED, within=within)
    lot.kwh = await life.call(escrow.kwhOf(lot.id))
    noise = lot.produced // 1_000 + 1 if lot.noisy else 0
    low, high = (min(lot.produced + each, lot.ordered) for each in (-noise, noise))
    assert low <= lot.kwh <= high, f"{lot} was proposed with a wrong reading"


async def paid(life: Life, lot: Lot, kwh: int, within: str) -> None:
    await life.expect(escrow.isClosed(lot.id), within=within)
    lot.paid = kwh * lot.price
    assert await life.call(escrow.paidOf(lot.id)) == lot.paid, f"{lot} was paid a wrong amount"


async def paid_after_window(life: Life, lot: Lot, within: str = "1h12m") -> None:
    await paid(life, lot, lot.kwh, within)
    assert life.time >= await life.call(escrow.deadlineOf(lot.id)), f"{lot} was paid early"


async def disputed(life: Life, lot: Lot, sender: int) -> None:
    await life.send(escrow.dispute(lot.id), sender=sender)
    await life.expect(escrow.stateOf(lot.id), ESCALATED, within=SOON)


async def sleep_until_deadline(life: Life, lot: Lot, offset: int) -> None:
    await life.sleep(max(1, await life.call(escrow.deadlineOf(lot.id)) + offset - life.time))


async def waive(life: Life, lot: Lot) -> None:
    await life.send(escrow.waive(lot.id), sender=lot.buyer)
    await paid(life, lot, lot.ordered, "1m")


# The stories


async def undisputed_lots_in_one_block(life: Life) -> None:
    """A short delivery is paid pro rata, and a surplus is not paid."""
    short = await fund(life, life.random.randint(51_000, 99_000))
    surplus = await fund(life, 120_000)
    await invoice(life, short, surplus)
    for lot in (short, surplus):
        await proposed(life, lot)
    for lot in (short, surplus):
        await paid_after_window(life, lot)


async def beside_half(life: Life) -> None:
    below = await fund(life, 49_999, noisy=False)
    half = await fund(life, 50_000, noisy=False)
    await invoice(life, below, half)
    await proposed(life, half)
    await paid(life, below, 0, SOON)
    await paid_after_window(life, half)


async def equal_defaults_in_one_block(life: Life) -> None:
    dark, dim = await fund(life, 0), await fund(life, 49_800)
    await invoice(life, dark, dim)
    await paid(life, dark, 0, SOON)
    await paid(life, dim, 0, SOON)


async def beside_the_filter(life: Life) -> None:
    """Exactly 500 dollars is served. A millionth less, or another grid, is left to the parties."""
    served = await fund(life, 0, ordered=10_000, price=50_000)
    small = await fund(life, 0, ordered=1, price=499_999_999)
    foreign = await fund(life, 0, grid=2)
    await invoice(life, served, small, foreign)
    await paid(life, served, 0, SOON)
    await life.settle()
    for lot in (small, foreign):
        assert await life.call(escrow.stateOf(lot.id)) == INVOICED, f"{lot} is not the service's"
        await waive(life, lot)


async def arbiter_rules(life: Life) -> None:
    lot = await fund(life, 90_000)
    await invoice(life, lot)
    await proposed(life, lot)
    await disputed(life, lot, lot.buyer)
    ruling = life.random.choice([0, 70_000, 100_000])
    await life.send(escrow.rule(lot.id, ruling), sender=ARBITER)
    await paid(life, lot, ruling, SOON)


async def arbiter_is_silent(life: Life) -> None:
    lot = await fund(life, 80_000)
    await invoice(life, lot)
    await proposed(life, lot)
    await disputed(life, lot, lot.seller)
    await paid_after_window(life, lot, "2h12m")


async def answers_in_the_last_minute(life: Life) -> None:
    lot = await fund(life, 95_000)
    await invoice(life, lot)
    await proposed(life, lot)
    await sleep_until_deadline(life, lot, LAST_MOMENT)
    await disputed(life, lot, lot.buyer)
    await sleep_until_deadline(life, lot, LAST_MOMENT)
    await life.send(escrow.rule(lot.id, 60_000), sender=ARBITER)
    await paid(life, lot, 60_000, SOON)


async def dispute_is_too_late(life: Life) -> None:
    lot = await fund(life, 75_000)
    await invoice(life, lot)
    await proposed(life, lot)
    await sleep_until_deadline(life, lot, 0)
    with pytest.raises(ContractError):
        await life.send(escrow.dispute(lot.id), sender=lot.buyer)
    await paid_after_window(life, lot, SOON)


async def ruling_is_too_late(life: Life) -> None:
    lot = await fund(life, 70_000)
    await invoice(life, lot)
    await proposed(life, lot)
    await disputed(life, lot, lot.buyer)
    await sleep_until_deadline(life, lot, 0)
    with pytest.raises(ContractError):
        await life.send(escrow.rule(lot.id, 10_000), sender=ARBITER)
    await paid_after_window(life, lot, SOON)


async def meter_is_late(life: Life) -> None:
    """The reading comes after 3h55m. Until then, neither an error nor a pending zero may refund the buyer."""
    lot = await fund(life, 88_000)
    lot.broken, then = life.random.sample(["error", "pending"], 2)
    await invoice(life, lot)
    await life.sleep("2h")
    lot.broken = then
    await life.sleep("1h55m")
    assert await life.call(escrow.stateOf(lot.id)) == INVOICED, f"{lot} was decided without a reading"
    lot.broken = ""
    await proposed(life, lot)
    await disputed(life, lot, lot.seller)
    await life.send(escrow.rule(lot.id, 88_000), sender=ARBITER)
    await paid(life, lot, 88_000, SOON)


async def escrow_is_paused(life: Life) -> None:
    """The parties get their whole window although the proposal is late."""
    lot = await fund(life, 97_000)
    await life.send(escrow.setPaused(True))
    await invoice(life, lot)
    await life.sleep("90m")
    await life.send(escrow.setPaused(False))
    await proposed(life, lot)
    await sleep_until_deadline(life, lot, -300)
    await disputed(life, lot, lot.buyer)
    await life.send(escrow.rule(lot.id, 96_000), sender=ARBITER)
    await paid(life, lot, 96_000, SOON)


async def buyer_waives_during_the_work(life: Life) -> None:
    lot = await fund(life, 85_000)
    await invoice(life, lot)
    await life.sleep(life.random.choice([12, 72, 600]))
    await waive(life, lot)


async def buyer_reclaims_after_45_days(life: Life) -> None:
    """The days count from the invoice. The lot is on another grid, so it stays open without a reading."""
    lot = await fund(life, 90_000, grid=2)
    await life.sleep("1h")
    await invoice(life, lot)
    await life.sleep(45 * 24 * 3600 - 60)
    with pytest.raises(ContractError):
        await life.send(escrow.reclaim(lot.id), sender=lot.buyer)
    await life.sleep(60)
    await life.send(escrow.reclaim(lot.id), sender=lot.buyer)
    await paid(life, lot, 0, "1m")


async def books_balance(life: Life) -> None:
    """Every lot is closed, each party holds exactly what the stories have noted, and the escrow is empty."""
    expected = dict.fromkeys(BUYERS, FUNDS) | dict.fromkeys(SELLERS, 0)
    for lot in lots(life).values():
        assert lot.paid is not None, f"{lot} is still open"
        expected[lot.buyer] -= lot.paid
        expected[lot.seller] += lot.paid
    held = {party: await life.call(usd.balanceOf(life.accounts[party])) for party in expected}
    assert held == expected
    assert await life.call(usd.balanceOf(escrow)) == 0, "money is left in the escrow"


STORIES = [
    undisputed_lots_in_one_block,
    beside_half,
    equal_defaults_in_one_block,
    beside_the_filter,
    arbiter_rules,
    arbiter_is_silent,
    answers_in_the_last_minute,
    dispute_is_too_late,
    ruling_is_too_late,
    meter_is_late,
    escrow_is_paused,
    buyer_waives_during_the_work,
]


def test_life() -> None:
    plays = len(STORIES) + 17  # enough to try every fault
    days = float(os.environ.get("LIFE_DAYS", plays))
    seed = int(os.environ.get("LIFE_SEED", "0"))
    secrets = {"METER_KEY": KEY}
    report = live(
        STORIES,
        days=days,
        every="7d" if days >= 7 * plays else "1d",  # weekly only if that still tries every fault
        seed=seed,
        invariant=books_balance,
        api=api,
        secrets=secrets,
    )
    # SPEC.md allows for a person only after four hours without a reading, and no story goes that far.
    assert report.retried_events == 0, "an event needed `hourglass workflow retry`"

    # Played once in a life of its own, because it is longer than the whole default life.
    live([buyer_reclaims_after_45_days], days=1, seed=seed, invariant=books_balance, api=api, secrets=secrets)
