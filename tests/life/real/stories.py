"""The stories that our own lives add. `template` is the module with a template's own stories and contracts."""

import asyncio
from contextlib import contextmanager, suppress

import httpx

from hourglass import contract
from hourglass.common.keccak import keccak
from hourglass.extensions.delivery.contracts.stream_feed import prices_in
from hourglass.testing.life.chain.ledger import USUAL_BASE_FEE_WEI
from hourglass.workflow.handler.chain_reads import ContractError
from hourglass.workflow.schedules.terms import occurrences_per_day
from hourglass.workflow.streams.keyed.keys import parse_chosen_keys
from life import oracle
from life.chain import now
from life.claims import DRY_MM, WET_MM
from life.events import CRASH_FEE_WEI
from life.launch import DAY, GWEI, HOUR, MINUTE
from life.real.faults import get_judge

FEED_ABI = "function stored() view returns (int256, uint256);"
MARKET_FEED_ABI = (
    "function updatePriceFeeds(bytes[]);"
    "function getPriceUnsafe(bytes32) view returns ((int64, uint64, int32, uint256));"
)
COVER_ABI = (
    "function open(); function claims() view returns (uint256); function answers() view returns (uint256);"
    "function paidMm() view returns (uint256);"
)
BURST = 6
MARKETS = ["BTC/USD", "ETH/USD", "SOL/USD"]


async def next_occurrence_has_a_result(life, template):
    """The template has no contract whose view could show a result."""
    world = life._world
    (workflow,) = world.setting.project.workflows.values()
    within_s = round(DAY / sum(map(occurrences_per_day, workflow.schedules))) + 3 * MINUTE
    start = now()

    def has_result():
        executions = world.history.executions.values()
        return any(execution.results for execution in executions if execution.started_at >= start)

    with world.clock.awaiting(lambda: world.obstacles.find_deadline(start, within_s) - 3 * MINUTE):
        while not has_result():
            assert now() < world.obstacles.find_deadline(start, within_s), "no occurrence has had a result"
            await world.clock.wait_for_block()
    get_judge(world).record_wait("a result", start, within_s)


async def six_auctions_end(life, template):
    auctions = template.auctions
    closed = await life.call(auctions.closedCount())
    for _ in range(BURST):
        await life.send(auctions.open(60), sender=1)
    await life.expect(auctions.closedCount(), closed + BURST, within="4m")


async def depeg_follows_false_alarms(life, template):
    life.prices["USDX-USD"] = 1.00
    await asyncio.gather(*(life.send(template.pool.withdraw(5_000), sender=1) for _ in range(BURST)))
    await life.settle()
    await template.depeg(life)


async def withdrawals_go_on_until_the_pause(life, template):
    pool = template.pool
    life.prices["USDX-USD"] = 0.90
    for _ in range(3):
        await life.send(pool.withdraw(250_000), sender=2)
    await life.expect(pool.paused(), within="3m")
    await life.settle()
    await life.send(pool.unpause())


async def thief_hides_among_customers(life, template):
    customers = (template.customer_uses_the_mixer(life) for _ in range(3))
    await asyncio.gather(*customers, template.thief_uses_the_mixer(life))


async def thief_strikes_twice(life, template):
    await template.thief_withdraws(life)
    await life.sleep("10m")
    await template.thief_withdraws(life)


async def pass_a_proposal(life, template, period_s):
    await template.vote_on_minting(life, alice_agrees=True, period_s=period_s)
    life.memory["minted"] = life.memory.get("minted", 0) + template.COINS
    await life.expect(template.protocol.totalSupply(), life.memory["minted"], within=period_s + 5 * MINUTE)


async def vote_lasts_an_hour(life, template):
    """Unlike the template's story, this one allows the next attempt only where `truth.py` knows a cause."""
    await pass_a_proposal(life, template, HOUR)


async def vote_outlasts_an_attempt(life, template):
    await pass_a_proposal(life, template, 30 * HOUR)


# ── Prices ──


def is_near(answer, dollars):
    return abs(answer / 10**8 / dollars - 1) < 0.005


@contextmanager
def base_fee(life, wei):
    ledger = life._world.reads.ledger
    ledger.set_base_fee(wei)
    yield
    ledger.set_base_fee(USUAL_BASE_FEE_WEI)


async def price_keeps_moving(life, template):
    """A single move is served within a block, before most faults have begun."""
    for pause in ("24s", "10m", "0s"):
        await template.price_moves(life)
        await life.sleep(pause)


async def price_stays_for_an_hour(life, template):
    await template.price_moves(life)
    stored = contract(life.feeds["Feed"], abi=FEED_ABI).stored()
    _, updated_at = await life.call(stored)
    await life.expect(stored, lambda value: value[1] > updated_at, within="62m")


async def market_slides_and_crashes(life, template):
    """A slide uses up the gas deposit's daily limit. That and a gas spike excuse no late halt or recovery."""
    stored = contract(life.feeds["Feed"], abi=FEED_ABI).stored()
    truth = get_judge(life._world).truth
    await template.price_moves(life)
    with base_fee(life, 200 * GWEI):
        while oracle.GAS_UNPAID not in truth.current and not life._world.obstacles.is_blocked:
            life.prices["ETH-USD"] *= 0.99
            await life.sleep("45s")
    with base_fee(life, CRASH_FEE_WEI):
        dollars = life.prices["ETH-USD"] = life.prices["ETH-USD"] / 2
        # After a long outage, the bounds admit the new price without a halt.
        await life.expect(stored, lambda value: not value[0] or is_near(value[0], dollars), within="1m")
        await life.expect(stored, lambda value: is_near(value[0], dollars), within="45m")
    await life.sleep("1d")


async def trader_brings_new_prices(life, template):
    """A trader submits only a proof that has the new price of every market."""
    feed = contract(life._world.contracts["MarketFeed"], abi=MARKET_FEED_ABI)
    wanted = {}
    for market in MARKETS:
        pair = market.replace("/", "-")
        life.prices[pair] = life.prices.get(pair, 5_000) * life.random.choice([0.98, 1.02])
        wanted[bytes(keccak(market.encode()))] = life.prices[pair]

    async def submit_proofs():
        while True:
            await life._world.clock.wait_for_block()
            nodes = [machine.node for machine in life._world.aggregators if machine.node is not None]
            values = [node.streams.latest[stream] for node in nodes for stream in list(node.streams.latest)]
            if values and (latest := max(values, key=lambda value: value.time)).time > life.time - 30:
                proof = latest.proof.with_keys(parse_chosen_keys(MARKETS))
                if sum(is_near(timed.price, wanted[key]) for key, timed in prices_in(proof).items()) == len(
                    MARKETS
                ):
                    with suppress(ContractError):
                        await life.send(feed.updatePriceFeeds([proof.encode()]), sender=1)

    async with asyncio.TaskGroup() as group:
        trader = group.create_task(submit_proofs())
        key, dollars = life.random.choice(list(wanted.items()))
        await life.expect(feed.getPriceUnsafe(key), lambda price: is_near(price[0], dollars), within="2m")
        trader.cancel()


# ── Claims ──


def find_rain_mm(claim):
    """Two of three claims are for a wet day."""
    return WET_MM if claim % 3 else DRY_MM


def answer_weather(life, request):
    return httpx.Response(200, json={"mm": find_rain_mm(int(request.url.params["claim"]))})


def open_cover(life):
    return contract(life._world.contracts["Cover"], abi=COVER_ABI)


async def open_claims(life, count):
    cover = open_cover(life)
    await asyncio.gather(*(life.send(cover.open(), sender=1) for _ in range(count)))
    await life.expect(cover.answers(), await life.call(cover.claims()), within="3m")


async def claim_is_opened(life, template):
    await open_claims(life, 1)


async def three_claims_come_in_one_block(life, template):
    await open_claims(life, 3)


async def each_claim_is_answered_once(life):
    cover = open_cover(life)
    claims = await life.call(cover.claims())
    wet = sum(find_rain_mm(claim) == WET_MM for claim in range(1, claims + 1))
    assert await life.call(cover.answers()) == claims
    assert await life.call(cover.paidMm()) == wet * WET_MM
