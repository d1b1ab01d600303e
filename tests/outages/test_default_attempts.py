"""An outage costs a workflow that owes calls one attempt, where no later execution could make up for more."""

from life.call_events import changed
from life.launch import DAY, HOUR, MINUTE

from hourglass import Call, Context, Workflow, not_
from outages.actions import reboot_together
from outages.outcomes import describe
from outages.rig import cover, play
from outages.workflows import OWED, on_opened


def optional_check():
    workflow = on_opened("optional")

    @workflow.immediate(timeout="2m", on_failure="continue")
    async def fraud(ctx: Context) -> int:
        return 1

    @workflow.when(fraud > 0, **OWED)
    async def reject(ctx: Context) -> Call:
        return cover.reject(1)

    @workflow.when(not_(fraud > 0), run_if_skipped=True, **OWED)
    async def pay(ctx: Context) -> Call:
        return cover.pay(1)

    return workflow


def payroll():
    workflow = Workflow("payroll", operator_set=1, threshold="66.67%")
    workflow.every("1d")

    @workflow.immediate(timeout="5m", **OWED)
    async def pay(ctx: Context) -> Call:
        return cover.pay(1)

    return workflow


def test_an_outage_does_not_give_up_a_check_that_may_fail():
    async def script(world):
        with changed(world.hub, up=False):
            world.service.emit(1)
            await world.stay_awake(6 * MINUTE)
        await world.sleep(HOUR)
        counts = [world.service.count(call) for call in (cover.reject(1), cover.pay(1))]
        assert counts == [1, 0], await describe(world)

    play(optional_check, script)


def test_a_timers_owed_call_survives_a_reboot_of_eight_minutes():
    async def script(world):
        await world.wait_for(lambda: world.service.calls, 2 * DAY)
        started_at = world.executions[-1].phases[0].started.deadline - 5 * MINUTE
        await world.sleep(started_at + DAY - MINUTE - world.chain.ledger.head.timestamp)
        await reboot_together(world, world.operators, 8 * MINUTE)
        await world.sleep(3 * HOUR)
        assert world.service.count(cover.pay(1)) == 2, await describe(world)

    play(payroll, script)
