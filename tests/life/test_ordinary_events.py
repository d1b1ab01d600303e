"""Single ordinary events that have stopped a template, each judged by the oracle of a whole life."""

from dataclasses import replace
from math import inf
from random import Random

import pytest

from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS
from hourglass.chain.transactions.pricing import refunded_tip
from hourglass.extensions.services.health import ServiceState
from hourglass.workflow.authoring.action_streams import RESTART_EVERY
from hourglass.workflow.durations import whole_seconds
from life.author import ACCOUNT
from life.chain import now
from life.events import aggregators_miss_a_refresh, crash, reboot, stake_moves
from life.feed import UPDATE_GAS
from life.launch import DAY, ETHER, GWEI, HOUR, MINUTE, OPERATOR_SET, UNTIL_KEEPER, WEEK
from life.scenarios import codes
from life.world import LAUNCHED_S, run_world


def run(template, script, seconds, lag=0, operators=1, **options):
    """Run `script` once the service works. Return the world, unless the oracle finds a fault.

    Each operator costs CPU time, so only a test about operators has more than one.
    """
    assert operators > 3 or not lag, "only the operators after the third lag"
    worlds = []

    async def after_launch(world):
        worlds.append(world)
        for operator in world.operators[3:]:
            operator.endpoint.lag = lag
        await world.until(LAUNCHED_S)
        await script(world)

    verdict = run_world(template, after_launch, LAUNCHED_S + seconds, operators=operators, **options)
    assert not verdict.faults, "\n".join(verdict.faults)
    return worlds[0]


def count_on_time(world):
    return sum(work.done_at <= work.due_at + world.service.within_s for work in world.service.works)


def undone(world):
    return [work for work in world.service.works if work.done_at == inf]


def alerts_of(world):
    return {firing.text for firing in world.alerts.firings}


async def demand(world):
    world.service.demand(Random(0))


async def reboot_two_operators(world):
    """A quorum is online throughout."""
    for operator in world.operators[:2]:
        await reboot(world, operator, 90)
        await world.sleep(3 * MINUTE)


@pytest.mark.parametrize("template", ["security-monitor", "keeper", UNTIL_KEEPER])
def test_a_watcher_acts_after_two_reboots(template):
    async def script(world):
        await reboot_two_operators(world)
        await demand(world)

    assert count_on_time(run(template, script, HOUR, operators=5)) == 1


@pytest.mark.parametrize("period_s", [HOUR, DAY + HOUR], ids=["same attempt", "next attempt"])
def test_a_passed_proposal_is_executed_after_two_reboots(period_s):
    async def script(world):
        world.service.propose(period_s)
        await world.sleep(2 * MINUTE)
        await reboot_two_operators(world)

    assert count_on_time(run("governance", script, period_s + HOUR, operators=5)) == 1


def test_a_passed_proposal_is_executed_although_two_endpoints_lag():
    async def script(world):
        world.service.propose(96)

    assert count_on_time(run("governance", script, HOUR, lag=2, operators=5)) == 1


@pytest.mark.parametrize("template", ["fraud-desk", "keeper", UNTIL_KEEPER, "security-monitor"])
def test_keeper_acts_although_two_endpoints_lag(template):
    async def script(world):
        await world.sleep(HOUR)
        await demand(world)

    world = run(template, script, HOUR + 10 * MINUTE, lag=2, operators=5)
    assert count_on_time(world) == 1


def test_monitor_detects_a_shortfall_in_every_second_block():
    async def script(world):
        await demand(world)
        world.service.flaps_until = inf

    assert count_on_time(run("security-monitor", script, 2 * MINUTE, lag=1, operators=5)) == 1


def test_an_orphaned_block_does_not_pause_the_vault():
    async def script(world):
        world.service.feign_demand()
        world.chain.orphaned_slots.add(world.chain.next_slot)
        await world.sleep(MINUTE)

    world = run("security-monitor", script, 2 * MINUTE)
    assert len(world.chain.state.executions) == 1
    assert not world.chain.state.processed_results


def test_an_orphaned_event_freezes_nobody_and_raises_no_alert():
    async def script(world):
        world.service.feign_demand()
        world.chain.orphaned_slots.add(world.chain.next_slot)

    world = run("fraud-desk", script, 2 * HOUR)
    (execution,) = world.chain.state.executions.values()
    assert not execution.open_phases
    assert not alerts_of(world)
    assert world.status.readings[-1][1].state is ServiceState.HEALTHY


@pytest.mark.parametrize("template", ["security-monitor", "keeper"])
def test_a_watcher_follows_a_new_table_once_its_own_has_no_quorum(template):
    async def script(world):
        for operator in world.operators[:2]:
            operator.is_retired = True
            await operator.stop()
        world.publish_table()
        await world.sleep(MINUTE)
        await demand(world)

    (work,) = run(template, script, HOUR, operators=5).service.works
    assert work.done_at < LAUNCHED_S + 10 * MINUTE


@pytest.mark.parametrize("template", ["keeper", UNTIL_KEEPER])
def test_the_keeper_works_through_a_backlog_of_six_batches(template):
    async def script(world):
        for _ in range(6):
            await demand(world)

    works = run(template, script, HOUR).service.works
    assert len(works) == 6
    assert works[-1].done_at - works[0].due_at <= 600


@pytest.mark.parametrize("cause", ["schedule", "release"])
def test_the_keeper_has_no_gap_while_its_execution_is_replaced(cause):
    """The weekly table is a day late at the restart."""
    restart_s = whole_seconds(RESTART_EVERY) if cause == "schedule" else 10 * MINUTE

    async def script(world):
        await world.until(restart_s - 3 * MINUTE)
        for number in range(6):
            await demand(world)
            if (cause, number) == ("release", 1):
                world.spawn(world.author.publish())
            await world.sleep(2 * MINUTE)

    world = run(
        "keeper",
        script,
        restart_s + 6 * MINUTE,
        table_age_s=WEEK + DAY - restart_s if cause == "schedule" else HOUR,
        has_own_tables=cause != "schedule",
    )
    assert [bool(each.open_phases) for each in world.chain.state.executions.values()] == [False, True]
    assert len(world.service.works) == 6
    assert max(work.done_at - work.due_at for work in world.service.works) <= 2 * MINUTE


def test_a_healthy_start_raises_no_alert():
    world = run("security-monitor", lambda world: world.sleep(0), 0)
    assert world.latest_value is not None
    assert not alerts_of(world)


def test_a_low_balance_raises_an_alert_until_the_author_tops_it_up():
    async def script(world):
        vault, low = world.chain.state.at_cost, replace(world.author.account, balance=ETHER // 50)
        world.chain.change_state(at_cost=replace(vault, accounts={ACCOUNT.address: low}))
        await world.author.publish()
        await world.sleep(10 * MINUTE)

    world = run("price-oracle", script, 14 * HOUR)
    assert alerts_of(world) == {"ScheduleRunsDry"}
    assert world.author.top_ups == 1
    assert world.alerts.firings[-1].at < LAUNCHED_S + 13.5 * HOUR


def test_a_feed_that_its_deposit_does_not_pay_raises_an_alert_and_resumes():
    async def script(world):
        deposit = world.chain.state.models[GAS_DEPOSITS]
        world.chain.set_models({GAS_DEPOSITS: replace(deposit, max_gas_price=200 * GWEI)})
        world.chain.ledger.base_fee_wei = 300 * GWEI
        await demand(world)
        await world.sleep(20 * MINUTE)
        world.chain.ledger.base_fee_wei = GWEI

    world = run("price-oracle", script, 30 * MINUTE)
    assert alerts_of(world) == {"FeedUnpaid", "ScheduleRunsDry"}
    assert not undone(world)


def test_no_aggregator_sends_an_update_that_its_share_just_fails_to_cover():
    async def script(world):
        world.chain.ledger.base_fee_wei = base_fee = 200 * GWEI
        deposit, time = world.chain.state.models[GAS_DEPOSITS], world.chain.ledger.head.timestamp
        left = UPDATE_GAS * (base_fee + refunded_tip(base_fee)) * 99 // 100
        for relayer in deposit.relayers:
            deposit = deposit.after_paying(relayer, deposit.available(time, relayer) - left, time)
        world.chain.set_models({GAS_DEPOSITS: deposit})
        await demand(world)

    world = run("price-oracle", script, 4 * MINUTE)
    blocks = world.chain.ledger.stored_blocks(0, world.chain.ledger.head.number)
    assert all(receipt.succeeded for block in blocks for receipt in block.receipts)
    assert "FeedUnpaid" in alerts_of(world)


def test_a_crash_halts_the_feed_although_its_stream_had_to_restart_during_the_spike():
    async def script(world):
        await world.until(DAY)
        await crash(world, Random(0), after_s=4 * MINUTE)

    world = run("price-oracle", script, DAY + 3 * MINUTE)
    assert len(world.chain.state.executions) == 2
    assert alerts_of(world) == {"FeedHalted", "ScheduleRunsDry"}


def test_low_funds_for_gas_raise_alerts_while_the_feed_still_works():
    async def script(world):
        deposit = world.chain.state.models[GAS_DEPOSITS]
        world.chain.set_models({GAS_DEPOSITS: replace(deposit, balance=ETHER // 2, reserve=ETHER // 10)})
        world.chain.ledger.balance_wei = ETHER // 10
        await demand(world)

    world = run("price-oracle", script, 15 * MINUTE)
    assert alerts_of(world) == {"GasDepositLow", "FeedReserveLow", "HaltUnaffordable"}
    assert count_on_time(world) == 2


def test_a_vote_whose_operators_have_left_raises_an_alert_and_passes_in_its_next_attempt():
    async def script(world):
        world.service.propose(HOUR)
        await world.sleep(5 * MINUTE)
        for operator in world.operators[:2]:
            operator.is_retired = True
            await operator.stop()
        world.publish_table()

    world = run("governance", script, DAY + HOUR, operators=5)
    assert world.alerts.firings[0].at < HOUR
    assert alerts_of(world) == {"PhaseAtRisk"}
    assert not undone(world)


def test_a_missed_table_delays_a_recent_event_and_an_alert_reports_an_expired_one():
    async def script(world):
        for _ in range(2):
            await world.sleep(2 * DAY)
            await demand(world)
        await world.sleep(HOUR)
        world.publish_table()

    world = run("fraud-desk", script, 5 * DAY, table_age_s=11 * DAY, has_own_tables=False)
    assert undone(world) == world.service.works[:1]
    assert {"TableOverdue", "ScheduleStands table_stale", "EventAbandoned"} <= alerts_of(world)


def test_thefts_that_wait_hours_for_a_table_are_still_found():
    async def script(world):
        await world.sleep(DAY)
        for delay_s in (20 * HOUR, 2 * MINUTE, 3 * HOUR):
            await demand(world)
            await world.sleep(delay_s)
        world.publish_table()

    world = run("fraud-desk", script, 2 * DAY, table_age_s=12 * DAY, has_own_tables=False)
    assert len(world.chain.state.executions) == 3
    assert len(world.service.works) == 2
    assert not undone(world)


def test_work_goes_on_while_aggregators_refresh_for_moved_stake_and_after_missing_a_refresh():
    async def script(world):
        await stake_moves(world, Random(0))
        await aggregators_miss_a_refresh(world, Random(0))
        await world.sleep(10 * MINUTE)
        await demand(world)
        world.end = now() + 10 * MINUTE
        world.wake_at(world.end)

    world = run("fraud-desk", script, 6 * DAY)
    assert len(world.chain.state.tables[OPERATOR_SET]) == 4
    assert not undone(world)
    assert any("table_overdue" in codes(health) for _, health in world.status.readings)
