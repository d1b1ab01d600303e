"""An owed call acts once after an outage of any length. Without `rules`, its loss is at least reported."""

from functools import partial
from unittest.mock import patch

import pytest
from life.call_events import changed
from life.launch import BLOCK_S, DAY, HOUR, MINUTE, STALENESS_S
from life.world import LAUNCHED_S

from hourglass import Context
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.consumers import MemoryConsumer
from hourglass.workflow.identifiers import Address
from hourglass.workflow.rules import Rules
from outages.actions import LONG_REBOOT_S, reboot_in_turn, reboot_together, stopped, without_money
from outages.outcomes import assert_served, assert_served_or_reported, is_unhealthy
from outages.rig import COVER, cover, play
from outages.workflows import answered, claims, payer, responder, two_steps

READER = Address(b"\xd7" * 20)
under_both_rules = pytest.mark.parametrize(
    "rules", [Rules.CHECKED, Rules.UNSTATED], ids=["rules 2", "no rules"]
)


async def wait_for_first_result(world):
    assert await world.wait_for(
        lambda: any(phase.completed for each in world.executions for phase in each.phases.values())
    )


async def pass_20_days_with_restarts(world):
    for days in (2, 9, 9):
        await world.sleep(days * DAY)
        await reboot_together(world, world.aggregators)
        assert await is_unhealthy(world)


@under_both_rules
def test_an_event_that_waits_eight_hours_for_a_top_up_is_paid_although_the_aggregators_restart(rules):
    async def script(world):
        async with without_money(world):
            await world.sleep(30)
            world.service.emit(1)
            await world.sleep(8 * HOUR)
            await reboot_in_turn(world, world.aggregators)
            assert await is_unhealthy(world)
        await assert_served(world, cover.pay(1), within_s=10 * MINUTE)

    play(payer, script, rules)


@under_both_rules
def test_an_owed_call_follows_a_delivery_that_is_later_than_its_timeout(rules):
    async def script(world):
        with changed(world.service, is_paused=True):
            world.service.emit(1)
            await world.sleep(12 * MINUTE)
        await assert_served_or_reported(world, rules, cover.approve(1), cover.pay(1))

    play(two_steps, script, rules)


@under_both_rules
def test_a_claim_is_paid_after_the_bus_was_down_for_16_minutes(rules):
    async def script(world):
        with changed(world.hub, up=False):
            world.service.emit(1)
            await world.stay_awake(16 * MINUTE)
        await assert_served(world, cover.pay(1))

    play(claims, script, rules)


@under_both_rules
def test_a_claim_is_paid_after_two_of_five_operators_have_rebooted_during_its_first_phase(rules):
    async def script(world):
        world.service.emit(1)
        await reboot_together(world, world.operators[:2], LONG_REBOOT_S)
        await assert_served_or_reported(world, rules, cover.pay(1))

    play(partial(claims, attempts=3), script, rules, operators=5)


@under_both_rules
def test_an_approval_counts_after_two_of_four_operators_have_rebooted_in_turn_during_the_wait(rules):
    async def script(world):
        world.service.emit(1)
        await world.sleep(5 * MINUTE)
        await reboot_in_turn(world, world.operators[:2], LONG_REBOOT_S)
        await world.sleep(5 * MINUTE)
        world.service.approve(1)
        await assert_served_or_reported(world, rules, cover.pause(), cover.pay(1), within_s=15 * MINUTE)

    play(partial(responder, "1d"), script, rules, operators=4)


@under_both_rules
def test_the_market_is_resumed_after_an_outage_over_the_end_of_the_wait(rules):
    async def script(world):
        world.service.emit(1)
        await world.sleep(59 * MINUTE)
        await reboot_together(world, world.operators, 10 * MINUTE)
        # Without `rules`, a new attempt evaluates the condition again, and so may wait for another hour.
        await assert_served_or_reported(world, rules, cover.pause(), cover.resume(), within_s=80 * MINUTE)

    play(partial(responder, "65m"), script, rules)


@pytest.mark.parametrize("has_result", [False, True], ids=["before the start", "after a result"])
def test_a_claim_is_paid_after_the_bus_was_down_for_20_days(has_result):
    async def script(world):
        world.service.emit(1)
        if has_result:
            assert await world.wait_for(lambda: world.service.calls)
        with changed(world.hub, up=False):
            await pass_20_days_with_restarts(world)
        await assert_served(world, cover.approve(1), cover.pay(1))

    play(two_steps, script)


@under_both_rules
def test_a_claim_is_paid_after_20_days_without_money(rules):
    async def script(world):
        async with without_money(world):
            await world.sleep(30)
            world.service.emit(1)
            await pass_20_days_with_restarts(world)
        await assert_served_or_reported(world, rules, cover.pay(1))

    play(claims, script, rules)


@under_both_rules
def test_an_owed_delivery_waits_20_days_for_its_target_across_restarts(rules):
    async def script(world):
        with changed(world.service, is_paused=True):
            world.service.emit(1)
            await pass_20_days_with_restarts(world)
        await assert_served_or_reported(world, rules, cover.pay(1), within_s=HOUR + 10 * MINUTE)

    play(payer, script, rules)


@pytest.mark.parametrize("is_resumable", [True, False])
def test_a_wait_for_a_stuck_delivery_locks_no_budget_unless_its_event_cannot_be_resumed(is_resumable):
    def build():
        workflow = two_steps()

        @workflow.immediate(timeout="5m", deliver_to=None if is_resumable else READER)
        async def amount(ctx: Context) -> int:
            return 1

        return workflow

    async def script(world):
        world.chain.ledger.code[READER] = MemoryConsumer()
        with changed(world.service, is_paused=True):
            world.service.emit(1)
            await world.sleep(HOUR)
            await world.stay_awake(2 * MINUTE)
            await world.sleep(HOUR)
            assert (world.author.account.running == 0) is is_resumable
            assert await is_unhealthy(world)
        await assert_served(world, cover.approve(1), cover.pay(1), within_s=2 * HOUR)

    play(build, script)


def test_a_wait_sees_its_answer_although_the_execution_starts_20_days_later():
    async def script(world):
        async with without_money(world):
            await world.sleep(30)
            world.service.emit(1)
            await world.sleep(2 * MINUTE)
            world.chain.emit(COVER, "Answered(uint256)", 1)
            await world.sleep(20 * DAY)
        await assert_served(world, cover.pay(1))

    play(answered, script)


def test_an_execution_continues_after_a_missed_table():
    """The table becomes too old during the wait, and the next one comes four days later."""

    async def script(world):
        world.service.emit(1)
        await wait_for_first_result(world)
        async with stopped(world.operators):
            await world.sleep(2 * HOUR)
        world.service.approve(1)
        await world.sleep(4 * DAY)
        assert await is_unhealthy(world)
        assert world.service.count(cover.pay(1)) == 0
        world.publish_table()
        await assert_served(world, cover.pause(), cover.pay(1))

    table_age_s = (STALENESS_S - LAUNCHED_S - 100 * MINUTE) // BLOCK_S * BLOCK_S
    play(partial(responder, "65m"), script, has_own_tables=False, table_age_s=table_age_s)


@pytest.mark.parametrize("aggregators_restart", [pytest.param(False, marks=pytest.mark.soak), True])
def test_a_hold_ends_although_restarted_nodes_can_no_longer_read_its_table(aggregators_restart):
    """An endpoint needs only 14 days of the state from which EigenLayer's tables are built."""
    read_table = MemoryChain.operator_table

    async def script(world):
        async def read_unless_pruned(chain, operator_set, timestamp):
            if timestamp == pinned:
                raise ChainError(Reason.TABLE_UNAVAILABLE)
            return await read_table(chain, operator_set, timestamp)

        async with stopped(world.operators):
            world.service.emit(1)
            await world.sleep(HOUR)
            pinned = world.executions[0].phase(0).started.reference_timestamp
            world.publish_table()
            await world.sleep(HOUR)
        with patch.object(MemoryChain, "operator_table", read_unless_pruned):
            await reboot_together(world, world.aggregators if aggregators_restart else [])
            assert await world.wait_for(lambda: world.service.calls)

    play(payer, script, has_own_tables=False)
