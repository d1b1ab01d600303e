"""A timer's execution has no successor, so its owed calls depend on its attempts."""

from functools import partial

from life.call_events import changed
from life.launch import HOUR, MINUTE

from hourglass import Call, Context, Workflow, delivered
from hourglass.reasons import Reason
from hourglass.workflow.handler.http import HttpRefusedError
from outages.actions import reboot_together
from outages.outcomes import ABANDONED, describe, is_unhealthy
from outages.rig import cover, play
from outages.workflows import OWED, Bug, accept

BOTH = {cover.approve(1).data: 1, cover.pay(1).data: 1}


def payroll(check=accept):
    workflow = Workflow("payroll", operator_set=1, threshold="66.67%")
    workflow.every("30d")

    @workflow.immediate(timeout="2m", **OWED)
    async def approve(ctx: Context) -> Call:
        check(1)
        return cover.approve(1)

    @workflow.when(delivered(approve), timeout="2m", **OWED)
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
