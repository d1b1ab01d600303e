"""Short lives on the real contracts, with the checks and faults that `python -m life` adds to `live`."""

from types import SimpleNamespace

import pytest

from hourglass.reasons import Reason
from hourglass.testing.life.faults import UPGRADE, switched_off
from life.call_events import changed
from life.launch import CLAIMS, HOUR, MINUTE
from life.real.faults import MISSED_REFRESH, MISSED_TABLE, UNFINISHED_UPGRADE
from life.real.old_faults import OLD_FAULTS
from life.real.running import run_life

pytestmark = [pytest.mark.processes, pytest.mark.timeout(1_800)]

SPIKE = "gas costs 100 gwei", 0, 20 * MINUTE
REBOOTS = "two operators reboot in turn"


async def theft_follows_reboots(life, template):
    await life.sleep("10m")
    await template.thief_withdraws(life)


def case(label, name, *episodes, is_in_ci=True, **options):
    return pytest.param(name, episodes, options, id=label, marks=() if is_in_ci else pytest.mark.soak)


@pytest.mark.parametrize(
    ("name", "episodes", "options"),
    [
        case(
            "blank with lagging endpoints",
            "blank",
            ("next_occurrence_has_a_result", ("endpoints lag", 0, HOUR)),
        ),
        case(
            "keeper with a missed refresh and an unfinished upgrade",
            "keeper",
            ("six_auctions_end", (MISSED_REFRESH, 0, 4 * HOUR)),
            ("six_auctions_end", (UNFINISHED_UPGRADE, 0, HOUR)),
        ),
        case(
            "monitor with reboots and new accounts",
            "security-monitor",
            (theft_follows_reboots, (REBOOTS,), ("aggregators change their accounts",)),
        ),
        case(
            "monitor that misses ticks and ends without an alarm",
            "security-monitor",
            ("thief_withdraws", ("half of the operators are down", 126, 6 * HOUR)),
            is_in_ci=False,
            days=4.5,
            operators=2,
        ),
        case(
            "fraud desk with a missed table",
            "fraud-desk",
            ("thief_uses_the_mixer", (MISSED_TABLE, 0, HOUR)),
            tables="eigenlayer",
        ),
        case(
            "markets with a slow source",
            "markets",
            ("trader_brings_new_prices", ("a source is slow", 0, 2 * MINUTE)),
        ),
        case(
            "markets with a release that only a pulled feed's policy must admit",
            "markets",
            ("trader_brings_new_prices", (UPGRADE,)),
            operators=1,
        ),
        case(
            "governance at 100 gwei, and without a quorum on the same day",
            "governance",
            ("vote_lasts_an_hour", SPIKE),
            ("proposal_passes", ("half of the operators are down", 50 * MINUTE, 20 * MINUTE)),
            operators=1,
        ),
        case("fraud desk at 100 gwei", "fraud-desk", ("thief_hides_among_customers", SPIKE), operators=1),
        case(
            "oracle in a crash", "price-oracle", ("market_slides_and_crashes",), is_in_ci=False, operators=2
        ),
        case(
            "claims with leaving operators and no money",
            CLAIMS,
            ("three_claims_come_in_one_block", ("two operators leave", 70, HOUR)),
            ("claim_is_opened", ("the author runs out of money", 0, HOUR)),
        ),
    ],
)
def test_a_short_life_has_no_fault(name, episodes, options):
    verdict = run_life(name, episodes=episodes, **options)
    assert not verdict.faults, "\n".join(verdict.faults)
    assert verdict.counts["stories"] == len(episodes) <= verdict.counts["due"]


def plant(fault, finding, name, *episodes, is_in_ci=False, **options):
    marks = () if is_in_ci else pytest.mark.soak
    return pytest.param(fault, finding, name, episodes, options, id=fault, marks=marks)


@pytest.mark.parametrize(
    ("fault", "finding", "name", "episodes", "options"),
    [
        plant(
            "reboots", "Vault.paused() was not True", "security-monitor", (theft_follows_reboots, (REBOOTS,))
        ),
        plant(
            "daily-limit",
            "Pool.paused() was not True",
            "depeg-guard",
            ("depeg", SPIKE),
            operators=1,
        ),
        plant(
            "feed-limits",
            "false alerts",
            "price-oracle",
            ("price_moves", (MISSED_TABLE, 0, HOUR)),
            tables="eigenlayer",
            operators=1,
        ),
        plant(
            "no-reserve",
            "Feed.stored() was not",
            "price-oracle",
            ("market_slides_and_crashes",),
            is_in_ci=True,
            operators=1,
        ),
        plant(
            "no-payout",
            "unpaid: a payout",
            "fraud-desk",
            ("thief_uses_the_mixer", SPIKE),
            days=11,
            operators=1,
        ),
        plant(
            "no-refresh", "late: a refresh", "depeg-guard", ("depeg", ("stake moves", 0, HOUR)), operators=1
        ),
        plant(
            "no-alert",
            "unannounced: the bus is down",
            "depeg-guard",
            ("depeg", ("the bus is down", 0, HOUR)),
            operators=1,
        ),
        plant("double-fee", "wrong bill: an execution paid", "depeg-guard", ("depeg",), days=1, operators=1),
    ],
)
def test_a_life_finds_a_planted_fault(fault, finding, name, episodes, options):
    with OLD_FAULTS[fault]():
        verdict = run_life(name, episodes=episodes, **options)
    assert any(finding in text for text in verdict.faults), "\n".join(verdict.faults)


def test_a_restarted_aggregator_does_not_hide_a_missed_hourly_tick():
    problems = []

    async def handler_fails_for_an_hour(life, template):
        world = life._world
        treasury = str(world.contracts["Treasury"]).lower()

        def answer_without_the_treasury(method, parameters, head):
            is_lost = method == "eth_call" and parameters[0]["to"].lower() == treasury
            return "0x" if is_lost else world.reads.answer(method, parameters, head)

        await life.sleep("3m")
        (execution,) = world.history.running
        reads = SimpleNamespace(ledger=world.reads.ledger, answer=answer_without_the_treasury)
        with changed(world.operators[0].site.endpoint, reads=reads):
            await world.clock.until(execution.started_at + HOUR + 6 * MINUTE)
            async with switched_off(world.aggregators[1:]):
                await life.sleep(20)
            await life.sleep(90)
            (health,) = await world.status.read()
        problems.extend(health.problems)

    run_life("yield", episodes=[(handler_fails_for_an_hour,)], operators=1)
    assert problems[0].reason is Reason.STREAM_STALLED, problems
