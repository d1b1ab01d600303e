"""A wait's outcome, and what its branch sees, do not depend on an outage."""

import asyncio

import pytest
from life.call_events import changed
from life.chain import now
from life.launch import HOUR, MINUTE

from hourglass import (
    Call,
    Context,
    PermanentError,
    all_of,
    any_of,
    at_time,
    call_returns_true,
    chain_event,
    delivered,
    not_,
)
from hourglass.reasons import Reason
from hourglass.workflow.execution.state import ExecutionStatus
from outages.actions import reboot_together, retry, stopped
from outages.outcomes import ABANDONED, assert_served, describe, is_unhealthy, read_status
from outages.rig import COVER, FORWARDER, cover, play
from outages.workflows import OWED, on_opened

ANSWER = "Answered(uint256)"
APPROVED = call_returns_true(cover.isApproved(1))


def paid_and_rejected(world):
    return world.service.count(cover.pay(1)), world.service.count(cover.reject(1))


def review(condition, timeout="20m", terms=OWED, needs_event=False):
    """Return a builder of a workflow that pays if the condition holds, and otherwise rejects."""

    def build():
        flow = on_opened("review")

        @flow.when(condition, timeout=timeout, **terms)
        async def pay(ctx: Context) -> Call:
            return cover.reject(1) if needs_event and ctx.awaited_event is None else cover.pay(1)

        @flow.otherwise(pay, **terms)
        async def reject(ctx: Context) -> Call:
            return cover.reject(1)

        return flow

    return build


async def answer_within_an_hour(ctx: Context):
    await ctx.chain.read(cover.isOpen())
    return all_of(chain_event(COVER, ANSWER), not_(at_time(ctx.chain.time + HOUR)))


@pytest.mark.soak
def test_an_approval_after_its_time_limit_pays_nothing():
    async def script(world):
        world.service.emit(1)
        await world.stay_awake(10 * MINUTE)
        world.service.approve(1)
        await world.stay_awake(16 * MINUTE)
        assert paid_and_rejected(world) == (0, 1), await describe(world)

    play(review(lambda ctx: all_of(APPROVED, not_(at_time(ctx.chain.time + 300)))), script)


@pytest.mark.soak
def test_the_handler_gets_the_event_that_ended_the_wait_during_an_outage():
    async def script(world):
        world.service.emit(1)
        await world.stay_awake(2 * MINUTE)
        async with stopped(world.operators):
            world.chain.emit(COVER, ANSWER, 1)
            await world.stay_awake(2 * MINUTE)
            world.service.approve(1)
            await world.sleep(15 * MINUTE)
        await world.stay_awake(10 * MINUTE)
        assert paid_and_rejected(world) == (1, 0), await describe(world)

    play(review(any_of(chain_event(COVER, ANSWER), APPROVED), "1h", needs_event=True), script)


@pytest.mark.soak
def test_a_late_approval_does_not_count_after_a_reboot_early_in_the_window():
    async def script(world):
        world.service.emit(1)
        await world.stay_awake(3 * MINUTE)
        await reboot_together(world, world.operators, 3 * MINUTE)
        end = world.executions[0].phase(0).started.deadline - 300
        await world.stay_awake(end + 3 * MINUTE - world.chain.ledger.head.timestamp)
        world.service.approve(1)
        await world.stay_awake(8 * MINUTE)
        assert paid_and_rejected(world) == (0, 1), await describe(world)

    play(review(APPROVED), script)


def test_a_wait_whose_function_reads_state_ends_in_the_attempt_after_a_restart():
    async def script(world):
        world.service.emit(1)
        await world.stay_awake(2 * MINUTE)
        await world.sleep(40 * MINUTE)
        await reboot_together(world, world.operators)
        world.chain.emit(COVER, ANSWER, 1)
        await world.stay_awake(3 * MINUTE)
        assert paid_and_rejected(world) == (0, 0), "the restart has not emptied the caches"
        await world.wait_for(lambda: world.service.calls, HOUR)
        assert paid_and_rejected(world) == (1, 0), await describe(world)

    play(review(answer_within_an_hour, "1h", needs_event=True), script)


def test_a_certified_wait_is_paid_after_an_outage_although_its_function_reads_state():
    async def script(world):
        world.service.emit(1)
        await world.stay_awake(2 * MINUTE)
        world.chain.emit(COVER, ANSWER, 1)
        await world.stay_awake(1)
        assert await world.wait_for(lambda: world.executions[0].phase(0).completed, 5 * MINUTE)
        await reboot_together(world, world.operators, 40 * MINUTE)
        await world.wait_for(lambda: world.service.calls, HOUR)
        assert paid_and_rejected(world) == (1, 0), await describe(world)

    play(review(answer_within_an_hour, "2h", needs_event=True), script)


LATE_SPELLINGS = {
    "function": lambda approve: lambda ctx: delivered(approve),
    "with an event": lambda approve: all_of(delivered(approve), chain_event(COVER, ANSWER)),
}


@pytest.mark.parametrize(
    ("spelling", "on_failure"),
    [pytest.param("function", "continue", marks=pytest.mark.soak), ("with an event", "continue")],
)
def test_an_owed_call_follows_a_delivery_that_is_later_than_all_attempts_of_its_wait(spelling, on_failure):
    def build():
        flow = on_opened("two-steps")

        @flow.immediate(timeout="5m", **OWED)
        async def approve(ctx: Context) -> Call:
            return cover.approve(1)

        @flow.when(LATE_SPELLINGS[spelling](approve), timeout="2m", on_failure=on_failure, **OWED)
        async def pay(ctx: Context) -> Call:
            return cover.pay(1)

        return flow

    async def script(world):
        with changed(world.service, is_paused=True):
            world.service.emit(1)
            await world.stay_awake(MINUTE)
            world.chain.emit(COVER, ANSWER, 1)
            await world.stay_awake(25 * MINUTE)
        await assert_served(world, cover.approve(1), cover.pay(1), within_s=2 * HOUR)

    play(build, script)


def test_a_certified_lapse_stands_in_a_resumed_execution():
    async def script(world):
        world.service.emit(1)
        await world.stay_awake(3 * MINUTE)
        await world.sleep(15 * MINUTE)
        world.awake_until = now() + 10 * MINUTE
        assert await world.wait_for(lambda: world.executions[0].phase(0).completed, 10 * MINUTE)
        async with stopped(world.operators):
            await world.stay_awake(18 * MINUTE)
            world.service.approve(1)
            await world.sleep(10 * MINUTE)
        await world.stay_awake(20 * MINUTE)
        assert len(world.executions) == 2
        assert paid_and_rejected(world) == (0, 1), await describe(world)

    play(review(APPROVED, terms={"deliver_to": FORWARDER, "calls_expire": "1h"}), script)


def test_a_new_release_runs_the_branch_after_a_wait_that_ended_under_the_old_one():
    broken = {"pay"}

    def build():
        flow = on_opened("review")

        @flow.when(lambda ctx: chain_event(COVER, ANSWER), timeout="20m", **OWED)
        async def pay(ctx: Context) -> Call:
            if broken or ctx.awaited_event is None:
                raise PermanentError("a bug")
            return cover.pay(1)

        return flow

    async def script(world):
        world.service.emit(1)
        await world.stay_awake(2 * MINUTE)
        world.chain.emit(COVER, ANSWER, 1)
        await world.stay_awake(2 * MINUTE)
        assert await world.wait_for(lambda: ABANDONED in world.alerts_since()), await describe(world)
        broken.clear()
        world.published.clear()  # A release's process has only that release's definitions.
        await world.author.publish()
        await world.sleep(MINUTE)
        retry(world, world.executions[-1])
        await assert_served(world, cover.pay(1))

    play(build, script)


@pytest.mark.soak
@pytest.mark.parametrize("on_failure", ["fail", "continue"])
def test_a_delay_that_is_longer_than_all_attempts_of_its_wait_is_reported(on_failure):
    def build():
        flow = on_opened("timelock")

        @flow.when(lambda ctx: at_time(ctx.chain.time + HOUR), timeout="1m", on_failure=on_failure, **OWED)
        async def pay(ctx: Context) -> Call:
            return cover.pay(1)

        return flow

    async def script(world):
        world.service.emit(1)
        await world.stay_awake(2 * MINUTE)
        await world.wait_for(lambda: ABANDONED in world.alerts_since(), 90 * MINUTE)
        assert (len(world.executions), await is_unhealthy(world)) == (3, True), await describe(world)

    play(build, script)


def test_an_answer_within_its_time_limit_counts_although_the_execution_starts_after_that_limit():
    def answered_in_time(ctx: Context):
        return all_of(chain_event(COVER, ANSWER), not_(at_time(ctx.event.time + 10 * MINUTE)))

    async def script(world):
        async with stopped(world.aggregators):
            world.service.emit(1)
            await world.stay_awake(2 * MINUTE)
            world.chain.emit(COVER, ANSWER, 1)
            await world.sleep(20 * MINUTE)
        await world.stay_awake(MINUTE)
        await world.wait_for(lambda: world.service.calls, 30 * MINUTE)
        assert paid_and_rejected(world) == (1, 0), await describe(world)

    play(review(answered_in_time, "10m", needs_event=True), script)


def test_an_owed_call_follows_a_phase_that_needed_no_call_however_late_its_result_is_delivered():
    def build():
        flow = on_opened("responder")

        @flow.immediate(timeout="2m", deliver_to=FORWARDER, calls_expire="5m")
        async def freeze(ctx: Context) -> Call | None:
            return None

        @flow.when(delivered(freeze), timeout="5m", **OWED)
        async def pay(ctx: Context) -> Call:
            return cover.pay(1)

        return flow

    async def script(world):
        world.service.emit(1)
        world.awake_until = now() + 2 * MINUTE
        while not (world.executions and world.chain.ledger._pool):
            await asyncio.sleep(0.05)
        async with stopped(world.aggregators):
            await world.stay_awake(7 * MINUTE)
            assert world.executions[0].phase(0).completed
            assert not world.chain.state.processed_results
        await world.stay_awake(MINUTE)
        await world.wait_for(lambda: world.service.calls, 20 * MINUTE)
        assert paid_and_rejected(world) == (1, 0), await describe(world)

    play(build, script)


@pytest.mark.parametrize("pause_s", [pytest.param(4 * MINUTE, marks=pytest.mark.soak), 12 * MINUTE])
def test_an_owed_call_after_an_expiring_one_is_made_or_its_wait_fails(pause_s):
    def build():
        flow = on_opened("responder")

        @flow.immediate(timeout="2m", deliver_to=FORWARDER, calls_expire="8m")
        async def approve(ctx: Context) -> Call:
            return cover.approve(1)

        @flow.when(delivered(approve), timeout="1m", attempts=1, **OWED)
        async def pay(ctx: Context) -> Call:
            return cover.pay(1)

        return flow

    async def script(world):
        with changed(world.service, is_paused=True):
            world.service.emit(1)
            await world.stay_awake(pause_s)
        await world.stay_awake(6 * MINUTE)
        if pause_s < 8 * MINUTE:
            await assert_served(world, cover.approve(1), cover.pay(1))
            return
        assert world.executions[0].status is ExecutionStatus.FAILED, await describe(world)
        assert (paid_and_rejected(world), await is_unhealthy(world)) == ((0, 0), True), await describe(world)

    play(build, script)


def test_a_call_that_an_optional_wait_has_cost_is_reported_although_a_later_phase_acts():
    def build():
        flow = on_opened("responder")

        @flow.immediate(timeout="2m", deliver_to=FORWARDER, calls_expire="2m")
        async def approve(ctx: Context) -> Call:
            return cover.approve(1)

        @flow.when(delivered(approve), timeout="1m", attempts=1, on_failure="continue", **OWED)
        async def pay(ctx: Context) -> Call:
            return cover.pay(1)

        @flow.immediate(after=[pay], run_if_skipped=True, timeout="2m", **OWED)
        async def close(ctx: Context) -> Call:
            return cover.reject(1)

        return flow

    async def script(world):
        with changed(world.service, is_paused=True):
            world.service.emit(1)
            await world.stay_awake(4 * MINUTE)
        await world.stay_awake(8 * MINUTE)
        assert paid_and_rejected(world) == (0, 1), await describe(world)
        assert Reason.QUORUM_NOT_REACHED.code in (await read_status(world))[1], await describe(world)

    play(build, script)


def test_a_delivery_within_its_time_limit_counts_in_an_execution_that_is_resumed_after_that_limit():
    broken = {"check"}

    def build():
        flow = on_opened("two-steps")

        @flow.immediate(timeout="2m", **OWED)
        async def approve(ctx: Context) -> Call:
            return cover.approve(1)

        @flow.immediate(after=[approve], timeout="2m", attempts=1)
        async def check(ctx: Context) -> bool:
            if broken:
                raise RuntimeError("a passing fault")
            return True

        def delivered_in_time(ctx: Context):
            return all_of(delivered(approve), not_(at_time(ctx.event.time + 3 * MINUTE)))

        @flow.when(delivered_in_time, after=[approve, check], timeout="1m", **OWED)
        async def pay(ctx: Context) -> Call:
            return cover.pay(1)

        @flow.otherwise(pay, **OWED)
        async def reject(ctx: Context) -> Call:
            return cover.reject(1)

        return flow

    async def script(world):
        world.service.emit(1)
        await world.stay_awake(2 * MINUTE)
        assert world.service.count(cover.approve(1)) == 1
        assert await world.wait_for(lambda: world.executions[0].status is ExecutionStatus.FAILED, 5 * MINUTE)
        broken.clear()
        world.awake_until = now() + 20 * MINUTE
        await world.wait_for(lambda: any(paid_and_rejected(world)), 20 * MINUTE)
        assert (len(world.executions), paid_and_rejected(world)) == (2, (1, 0)), await describe(world)

    play(build, script)
