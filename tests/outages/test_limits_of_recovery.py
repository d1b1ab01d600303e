"""Where recovery must go on, and where it must stop."""

from functools import partial

import pytest
from life.call_events import change_account, changed
from life.chain import now
from life.launch import DAY, HOUR, MINUTE

from hourglass import Call, Context, at_time, call_returns_true, not_
from hourglass.chain.calls import CheckPhaseTimeout, ExecuteWorkflow
from hourglass.reasons import Reason
from hourglass.workflow.execution.miss_causes import MissCause
from hourglass.workflow.handler.http import HttpRefusedError
from hourglass.workflow.rules import Rules
from outages.actions import STRANGER, reboot_together, stopped
from outages.outcomes import ABANDONED, describe, is_unhealthy
from outages.rig import FORWARDER, cover, play
from outages.workflows import OWED, Bug, claims, on_opened, two_steps

EXPIRING = {"deliver_to": FORWARDER, "calls_expire": "5m"}


def results(world):
    return [sorted(i for i, p in e.phases.items() if p.completed) for e in world.executions]


async def first_result(world):
    assert await world.wait_for(lambda: any(results(world)))


@pytest.mark.soak
def test_an_owed_call_survives_two_days_of_an_unreachable_api():
    api = {"up": False}

    def check(_id):
        if not api["up"]:
            raise HttpRefusedError(Reason.HTTP_UNREACHABLE, "connection refused")

    async def script(world):
        world.service.emit(1)
        assert not await world.wait_for(lambda: ABANDONED in world.alerts_since(), 2 * DAY)
        api["up"] = True
        await world.wait_for(lambda: world.service.calls, 2 * DAY)
        assert world.service.count(cover.pay(1)) == 1, await describe(world)

    play(partial(claims, check), script)


def test_a_value_that_another_workflow_awaits_is_recovered_or_reported():
    def build():
        flow = on_opened("responder")

        @flow.immediate(timeout="2m", **EXPIRING)
        async def freeze(ctx: Context) -> Call:
            return cover.pause()

        @flow.conditional(when=lambda ctx: at_time(ctx.chain.time + 60), after=[freeze], timeout="5m")
        async def amount(ctx: Context) -> int:  # a payer starts with `payer.after(responder, amount)`
            return 7

        return flow

    async def script(world):
        world.service.emit(1)
        assert await world.wait_for(lambda: world.service.calls)
        await reboot_together(world, world.operators, 10 * MINUTE)
        await world.sleep(3 * HOUR)
        await world.stay_awake(MINUTE)
        assert any(1 in each for each in results(world)) or await is_unhealthy(world), await describe(world)

    play(build, script)


def approval_window():
    flow = on_opened("window")

    @flow.immediate(timeout="2m")
    async def amount(ctx: Context) -> int:
        return 1

    @flow.conditional(when=call_returns_true(cover.isApproved(1)), after=[amount], timeout="10m", **OWED)
    async def pay(ctx: Context) -> Call:
        return cover.pay(1)

    return flow


@pytest.mark.parametrize("stated", [None, MissCause.OUTAGE])
def test_a_stranger_cannot_extend_a_deadline_whatever_becomes_of_the_aggregators_list(stated):
    async def script(world):
        world.service.emit(1)
        await first_result(world)
        execution = world.executions[0]
        deadline = execution.phases[1].started.deadline
        await world.stay_awake(5 * MINUTE)
        world.awake_until = now() + 10 * MINUTE
        await world.wait_for(lambda: world.chain.ledger.head.timestamp >= deadline)
        world.chain.ledger.send(CheckPhaseTimeout(execution.execution_id, 1, cause=stated), STRANGER)
        await world.stay_awake(5 * MINUTE)
        world.service.approve(1)
        await world.sleep(HOUR)
        assert ABANDONED in world.alerts_since()
        if stated:
            await change_account(world, 0)
            world.chain.list_aggregators((*world.chain.state.aggregators, STRANGER.address))
            await reboot_together(world, world.aggregators)
            await world.sleep(HOUR)
        assert world.service.count(cover.pay(1)) == 0, await describe(world)

    play(approval_window, script)


def test_without_rules_a_missed_deadline_skips_a_wait_as_in_0_9_0():
    def build():
        flow = on_opened("window")

        @flow.when(call_returns_true(cover.isApproved(1)), timeout="10m", **OWED)
        async def pay(ctx: Context) -> Call:
            return cover.pay(1)

        return flow

    async def script(world):
        world.service.emit(1)
        await world.stay_awake(8 * MINUTE)
        await reboot_together(world, world.operators, 5 * MINUTE)
        await world.sleep(4 * MINUTE)
        world.service.approve(1)  # eight minutes after the deadline
        await world.sleep(HOUR)
        assert world.service.count(cover.pay(1)) == 0, await describe(world)

    play(build, script, Rules.UNSTATED)


def optional_check(state):
    flow = on_opened("optional")

    @flow.immediate(timeout="2m", on_failure="continue")
    async def fraud(ctx: Context) -> int:
        if state.get("broken"):
            raise KeyError("x")
        return 1

    @flow.when(fraud > 0, **OWED)
    async def reject(ctx: Context) -> Call:
        return cover.reject(1)

    @flow.when(not_(fraud > 0), run_if_skipped=True, **OWED)
    async def pay(ctx: Context) -> Call:
        return cover.pay(1)

    return flow


def test_an_event_that_has_paid_by_its_authors_failure_policy_is_not_lost():
    async def script(world):
        world.service.emit(1)
        await world.sleep(HOUR)
        assert world.service.count(cover.pay(1)) == 1
        assert ABANDONED not in world.alerts_since(), await describe(world)

    play(partial(optional_check, {"broken": True}), script)


def test_an_event_whose_resume_has_made_every_call_is_not_lost():
    bug = Bug(KeyError)

    def build():
        flow = optional_check({"broken": True})

        @flow.immediate(timeout="4m", **OWED)
        async def record(ctx: Context) -> Call:
            bug(1)
            return cover.approve(1)

        return flow

    async def script(world):
        world.service.emit(1)
        assert await world.wait_for(lambda: any(each.status.name == "FAILED" for each in world.executions))
        bug.is_fixed = True
        await world.sleep(HOUR)
        await world.stay_awake(MINUTE)
        assert world.service.calls == {cover.pay(1).data: 1, cover.approve(1).data: 1}
        assert ABANDONED not in world.alerts_since(), await describe(world)
        assert not await is_unhealthy(world)

    play(build, script)


def test_an_event_that_its_author_has_run_by_hand_is_not_restarted():
    bug = Bug(KeyError)

    def build():
        flow = on_opened("payer")

        @flow.immediate(timeout="1m", attempts=1, **OWED)
        async def pay(ctx: Context) -> Call:
            bug(1)
            return cover.pay(1)

        return flow

    async def script(world):
        world.service.emit(1)
        assert await world.wait_for(lambda: [each.status.name for each in world.executions] == ["FAILED"] * 2)
        bug.is_fixed, failed = True, world.executions[0]
        world.author._send(ExecuteWorkflow(failed.workflow_id, failed.payload))
        await world.stay_awake(15 * MINUTE)
        assert world.service.count(cover.pay(1)) == 1, await describe(world)

    play(build, script)


def test_an_owed_call_that_an_outage_has_left_behind_a_later_call_is_reported():
    bug = Bug(lambda _: HttpRefusedError(Reason.HTTP_UNREACHABLE, "connection refused"))

    def build():
        flow = on_opened("payer")

        @flow.immediate(timeout="1m", on_failure="continue", **OWED)
        async def pay(ctx: Context) -> Call:
            bug(1)
            return cover.pay(1)

        @flow.immediate(timeout="2m", after=[pay], **OWED)
        async def record(ctx: Context) -> Call:
            return cover.approve(1)

        return flow

    async def script(world):
        world.service.emit(1)
        assert await world.wait_for(lambda: ABANDONED in world.alerts_since()), await describe(world)
        assert await is_unhealthy(world)
        assert (len(world.executions), world.service.calls) == (1, {cover.approve(1).data: 1})

    play(build, script)


def test_a_fallback_with_a_lower_threshold_acts_while_its_phase_has_no_quorum():
    def build():
        flow = on_opened("guard")

        @flow.immediate(timeout="2m", threshold="50%", **EXPIRING)
        async def pause_with_half(ctx: Context) -> Call:
            return cover.pause()

        @flow.immediate(timeout="2m", on_failure=pause_with_half, **EXPIRING)
        async def pause(ctx: Context) -> Call:
            return cover.pause()

        return flow

    async def script(world):
        async with stopped(world.operators[:1]):
            world.service.emit(1)
            assert await world.wait_for(lambda: world.service.calls, 10 * MINUTE), await describe(world)

    play(build, script, operators=2)


@pytest.mark.parametrize("is_resumed", [False, True], ids=["paused", "paused and resumed"])
def test_a_wait_for_a_stuck_delivery_is_not_left_to_a_schedule_that_would_not_resume_it(is_resumed):
    async def script(world):
        with changed(world.service, is_paused=True):
            world.service.emit(1)
            await world.sleep(20 * MINUTE)
            for is_paused in (True, False) if is_resumed else (True,):
                world.author.set_paused(is_paused)
                await world.stay_awake(MINUTE)
            await world.sleep(HOUR)
            await world.stay_awake(2 * MINUTE)
            await world.sleep(HOUR)
        await world.wait_for(lambda: world.service.count(cover.pay(1)), 2 * HOUR)
        assert world.service.calls == {cover.approve(1).data: 1, cover.pay(1).data: 1}, await describe(world)

    play(two_steps, script)
