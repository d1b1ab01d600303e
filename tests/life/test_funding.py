"""An author funds one balance and a budget, and the aggregators pay the operators."""

from unittest.mock import patch

import pytest

from aggregator.extensions.fees.payouts import PayoutWork
from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS
from hourglass.extensions.costs.executions import Tariff
from hourglass.extensions.costs.loads import BUSY_GAP_S, Service
from hourglass.operations.review.forecast import forecast
from hourglass.reasons import Reason
from hourglass.testing.fakes.chain.chain import PRIORITY_FEE_WEI
from life import oracle
from life.chain import now
from life.launch import BLOCK_S, DAY, GWEI, HOUR, MINUTE, TERMS, UNTIL_KEEPER, WEEK
from life.test_ordinary_events import alerts_of, count_on_time, demand, run, undone


def test_a_top_up_resumes_a_keeper_with_until_at_once():
    topped_up = []

    async def script(world):
        await demand(world)
        await world.sleep(BLOCK_S)
        world.author.withdraw()
        await world.sleep(5 * MINUTE)
        await demand(world)
        await world.sleep(20 * MINUTE)
        assert oracle.FUNDS_SPENT in world.current
        assert world.service.outstanding
        world.author.top_up()
        topped_up.append(now())

    world = run(UNTIL_KEEPER, script, 35 * MINUTE)
    assert "ScheduleStands balance_spent" in alerts_of(world)
    assert topped_up[0] < world.service.works[-1].done_at < topped_up[0] + world.service.within_s


async def act_a_few_times(world):
    """Earn enough for a weekly payout."""
    for _ in range(16):
        await demand(world)


def test_operators_are_paid_after_a_week_without_sending_a_transaction():
    world = run("fraud-desk", act_a_few_times, WEEK + DAY, operators=2)
    head = world.chain.ledger.latest_block
    paid = {head.state.at_cost.sent[operator.address] for operator in world.operators}
    assert len(paid) == 1, "operators with equal stakes earn the same"
    assert not head.nonces.keys() & {operator.address for operator in world.operators}


@pytest.mark.parametrize("hours", [1, pytest.param(24, marks=[pytest.mark.soak, pytest.mark.timeout(600)])])
def test_a_keeper_with_until_and_work_every_five_minutes_stays_within_the_advised_budget(hours):
    """At 20 gwei, the busy day sets the advice. The short form gets the part of it that its hours may use."""
    base_fee, spent = 20 * GWEI, []

    async def script(world):
        world.chain.ledger.base_fee_wei = base_fee
        service = Service.of(world.service.project.workflow)
        advice = forecast([service], Tariff.at_cost(TERMS), base_fee, PRIORITY_FEE_WEI)
        budget = advice.headroom + (advice.advised_budget - advice.headroom) * hours // 24
        world.author.set_budget(budget, deposit_wei=5 * advice.advised_budget)
        midnight = DAY - world.chain.epoch % DAY
        for time in range(midnight, midnight + hours * HOUR, BUSY_GAP_S):
            await world.until(time)
            await demand(world)
        await world.sleep(BUSY_GAP_S - BLOCK_S)
        spent.append(world.author.account.spent / budget)

    world = run(UNTIL_KEEPER, script, hours * HOUR + 4 * MINUTE, table_age_s=6_000)
    assert count_on_time(world) == hours * HOUR // BUSY_GAP_S
    assert not alerts_of(world)
    assert 0.4 < spent[0] < 1


@pytest.mark.parametrize("hours", [1, pytest.param(24, marks=pytest.mark.soak)])
def test_the_shipped_funding_pays_one_of_two_aggregators_for_an_action_every_five_minutes(hours):
    """The short form starts with the part of the aggregator's half that a day leaves for its hours."""

    async def script(world):
        world.chain.ledger.base_fee_wei = GWEI // 2
        await world.aggregators[0].stop()
        midnight = DAY - world.chain.epoch % DAY
        await world.until(midnight)
        deposit, relayer = world.chain.state.models[GAS_DEPOSITS], world.aggregators[1].address
        spent_wei = deposit.per_day // 2 * (24 - hours) // 24
        world.chain.set_models(
            {GAS_DEPOSITS: deposit.after_paying(relayer, spent_wei, world.chain.epoch + midnight)}
        )
        for time in range(midnight, midnight + hours * HOUR, BUSY_GAP_S):
            await world.until(time)
            await demand(world)

    world = run("keeper", script, hours * HOUR + 4 * MINUTE, table_age_s=6_000)
    assert count_on_time(world) == hours * HOUR // BUSY_GAP_S
    assert alerts_of(world) <= {"NodeDown", "GasDepositLow"}


def test_a_keeper_acts_at_100_gwei_and_shows_a_deposit_that_cannot_pay_before_the_need_arises():
    async def script(world):
        await demand(world)
        await world.sleep(10 * MINUTE)
        assert not alerts_of(world), "a first action must not make the shipped deposit low"
        await world.aggregators[0].stop()
        world.chain.ledger.base_fee_wei = 100 * GWEI
        await demand(world)
        await world.sleep(3 * MINUTE)
        world.aggregators[0].start()
        world.author.set_gas_deposit(10**17)
        world.chain.ledger.base_fee_wei = 300 * GWEI
        await world.sleep(MINUTE)
        assert Reason.FEED_UNPAID in [problem.reason for problem in (await world.status.read()).problems]
        await demand(world)
        await world.sleep(20 * MINUTE)
        world.chain.ledger.base_fee_wei = GWEI

    world = run("keeper", script, 40 * MINUTE)
    assert (count_on_time(world), len(world.service.works), undone(world)) == (2, 3, [])
    assert "FeedUnpaid" in alerts_of(world)


def test_a_life_finds_a_payout_that_no_aggregator_sends():
    with patch.object(PayoutWork, "add_pool"), pytest.raises(AssertionError, match="unpaid: a payout"):
        run("fraud-desk", act_a_few_times, WEEK + 4 * DAY)
