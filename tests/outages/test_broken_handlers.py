"""A broken handler has a bounded cost, and its event stays given up until the author acts."""

from functools import partial

import pytest
from life.call_events import change_account
from life.launch import DAY, HOUR, MINUTE

from hourglass.workflow.rules import Rules
from outages.actions import reboot_in_turn, reboot_together, retry
from outages.outcomes import ABANDONED, assert_served, describe, is_unhealthy, restart_and_wait
from outages.rig import cover, play
from outages.workflows import Bug, claims, payer, two_steps

MOST_EXECUTIONS = 3
"""The executions that the manual allows an event whose handler fails."""


async def wait_until_abandoned(world):
    assert await world.wait_for(lambda: ABANDONED in world.alerts_since(), DAY), await describe(world)
    assert await is_unhealthy(world)


@pytest.mark.parametrize("rules", [Rules.CHECKED, Rules.UNSTATED], ids=["rules 2", "no rules"])
@pytest.mark.parametrize("workflow", [payer, claims])
def test_an_abandoned_event_stays_so_after_restarts_and_with_new_aggregator_accounts(workflow, rules):
    """The author may have paid by hand, so the corrected data must not lead to a second payment."""
    bug = Bug()

    async def script(world):
        world.service.emit(1)
        await wait_until_abandoned(world)
        started, bug.is_fixed = len(world.executions), True
        await world.sleep(HOUR)
        await reboot_in_turn(world, world.aggregators)
        for number in range(len(world.aggregators)):
            await change_account(world, number)
        await world.sleep(2 * DAY)
        await restart_and_wait(world)
        assert (len(world.executions), world.service.calls) == (started, {})
        assert await is_unhealthy(world)

    play(partial(workflow, bug), script, rules)


@pytest.mark.parametrize("rules", [Rules.CHECKED, Rules.UNSTATED], ids=["rules 2", "no rules"])
def test_an_event_that_a_retry_has_served_is_not_reported_again_after_a_restart(rules):
    bug = Bug(KeyError)

    async def script(world):
        world.service.emit(1)
        await wait_until_abandoned(world)
        bug.is_fixed = True
        retry(world, world.executions[-1])
        await assert_served(world, cover.pay(1))

    play(partial(claims, bug), script, rules)


def test_a_retry_runs_the_rest_of_an_execution_that_has_already_acted():
    bug = Bug()

    async def script(world):
        world.service.emit(1)
        await wait_until_abandoned(world)
        assert world.service.calls == {cover.approve(1).data: 1}
        await world.sleep(3 * DAY)
        bug.is_fixed = True
        await world.author.publish()
        await world.sleep(MINUTE)
        retry(world, world.executions[-1])
        await assert_served(world, cover.approve(1), cover.pay(1))

    play(partial(two_steps, bug), script)


@pytest.mark.parametrize("workflow", [payer, claims, two_steps])
def test_a_handler_that_always_fails_costs_three_executions_at_most(workflow):
    async def script(world):
        account = world.author.account
        world.service.emit(1)
        await wait_until_abandoned(world)
        await world.sleep(HOUR)
        left_wei, raised = world.author.account.balance, bug.raised
        for days in (1, 10):
            await world.sleep(days * DAY)
            await reboot_together(world, world.aggregators)
        assert len(world.executions) <= MOST_EXECUTIONS
        assert (world.author.account.balance, bug.raised) == (left_wei, raised)
        assert await is_unhealthy(world)
        assert max(world.service.calls.values(), default=0) <= 1
        return account.balance - left_wei

    async def measure_success(world):
        before_wei = world.author.account.balance
        world.service.emit(1)
        await world.sleep(HOUR)
        assert world.service.count(cover.pay(1)) == 1
        return before_wei - world.author.account.balance

    bug = Bug(KeyError)
    failure_wei, success_wei = play(partial(workflow, bug), script), play(workflow, measure_success)
    # The timeouts of an execution's attempts may cost as much gas again as its results would have.
    assert failure_wei <= 2 * MOST_EXECUTIONS * success_wei
