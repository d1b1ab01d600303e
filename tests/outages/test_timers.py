"""A timer's execution has no successor, so its owed calls depend on its attempts."""

from functools import partial

import pytest
from life.call_events import changed
from life.launch import BLOCK_S, HOUR, MINUTE, STALENESS_S
from life.world import LAUNCHED_S

from hourglass import Call, Context, Workflow, delivered
from hourglass.reasons import Reason
from hourglass.workflow.handler.http import HttpRefusedError
from outages.actions import reboot_together, stopped
from outages.outcomes import ABANDONED, describe, is_unhealthy
from outages.rig import cover, play
from outages.workflows import OWED, Bug, accept

BOTH = {cover.approve(1).data: 1, cover.pay(1).data: 1}


def payroll(check=accept, every="30d", attempts=3, **timer):
    workflow = Workflow("payroll", operator_set=1, threshold="66.67%")
    workflow.every(every, **timer)

    @workflow.immediate(timeout="2m", **OWED)
    async def approve(ctx: Context) -> Call:
        check(1)
        return cover.approve(1)

    @workflow.when(delivered(approve), timeout="2m", attempts=attempts, **OWED)
    async def pay(ctx: Context) -> Call:
        return cover.pay(1)

    return workflow


def start_now(world):
    assert not world.executions
    world.author._call("TimedSchedule", world.author.schedule, "startNow")


def test_an_owed_call_survives_restarts_of_one_aggregator_while_the_target_is_paused():
    async def script(world):
        with changed(world.service, is_paused=True):
            start_now(world)
            await world.sleep(5 * MINUTE)
            for _ in range(3):
                await reboot_together(world, world.aggregators[:1])
                await world.sleep(30 * MINUTE)
            assert world.executions[0].phase(1).started.attempt == 1
        await world.wait_for(lambda: len(world.service.calls) > 1, 3 * HOUR)
        assert world.service.calls == BOTH, await describe(world)

    play(payroll, script)


def test_an_owed_call_survives_an_hour_of_an_unreachable_api():
    bug = Bug(lambda _: HttpRefusedError(Reason.HTTP_UNREACHABLE, "connection refused"))

    async def script(world):
        start_now(world)
        await world.stay_awake(6 * MINUTE)
        await reboot_together(world, world.aggregators[:1])
        await world.sleep(50 * MINUTE)
        bug.is_fixed = True
        await world.wait_for(lambda: len(world.service.calls) > 1)
        assert world.service.calls == BOTH, await describe(world)
        assert ABANDONED not in world.alerts_since()

    play(partial(payroll, bug), script)


def test_a_lost_owed_call_is_reported_and_raises_an_alert():
    async def script(world):
        start_now(world)
        assert await world.wait_for(lambda: ABANDONED in world.alerts_since()), await describe(world)
        assert await is_unhealthy(world)

    play(partial(payroll, Bug(KeyError)), script)


async def pass_occurrences(world):
    for _ in range(5):
        await world.sleep(9 * MINUTE)
        await world.stay_awake(MINUTE)


async def assert_first_execution_completes(world):
    await world.wait_for(lambda: world.executions[0].status.name != "RUNNING")
    assert world.executions[0].status.name == "COMPLETED", await describe(world)


@pytest.mark.parametrize(
    "timer",
    [
        pytest.param({}, id="skip"),
        pytest.param({"catch_up": "1h"}, id="catch up", marks=pytest.mark.soak),
        pytest.param({"overlap": "wait", "attempts": 1}, id="wait", marks=pytest.mark.soak),
    ],
)
def test_later_occurrences_do_not_end_the_wait_for_a_stuck_delivery(timer):
    async def script(world):
        with changed(world.service, is_paused=True):
            assert await world.wait_for(lambda: world.executions)
            await pass_occurrences(world)
            assert [each.status.name for each in world.executions] == ["RUNNING"]
            assert await is_unhealthy(world)
        if timer.get("attempts") != 1:
            await assert_first_execution_completes(world)

    play(partial(payroll, every="10m", **timer), script)


def test_later_occurrences_spend_no_attempts_while_the_operators_are_down():
    async def script(world):
        async with stopped(world.operators):
            assert await world.wait_for(lambda: world.executions)
            await pass_occurrences(world)
            assert world.executions[0].phase(0).started.attempt == 1, await describe(world)
        await assert_first_execution_completes(world)

    play(partial(payroll, every="10m"), script)


def test_an_owed_call_survives_an_outage_in_which_the_table_has_become_too_old():
    async def script(world):
        async with stopped(world.operators):
            start_now(world)
            await world.sleep(2 * HOUR)
        await world.stay_awake(2 * MINUTE)
        await world.sleep(HOUR)
        assert await is_unhealthy(world)
        world.publish_table()
        await assert_first_execution_completes(world)

    table_age_s = (STALENESS_S - LAUNCHED_S - HOUR) // BLOCK_S * BLOCK_S
    play(payroll, script, has_own_tables=False, table_age_s=table_age_s)
