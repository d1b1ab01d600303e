"""What the account of events says about the work of production nodes."""

import pytest
from outages import workflows
from outages.actions import reboot_together, retry, stopped, without_money
from outages.rig import FORWARDER, cover, play

from hourglass import Call, Context, PermanentError
from hourglass.chain.calls import ExecuteWorkflow
from hourglass.chain.executions.dismissals import dismissal_address
from hourglass.extensions.services.health import EventOutcome, ServiceState
from hourglass.extensions.services.reader import ServiceReader
from hourglass.reasons import Reason
from hourglass.testing.fakes.chain.delivery_rules import DELIVERIES
from hourglass.workflow.rules import Rules
from life.author import ACCOUNT
from life.call_events import changed
from life.launch import DAY, HOUR, MINUTE

ACTED, NOT_NEEDED, IN_PROGRESS, LOST, DISMISSED = EventOutcome
HEALTHY, UNHEALTHY = ServiceState.HEALTHY, ServiceState.UNHEALTHY


async def read(world):
    """Return the verdict, after checking that a reader without a cache has the same account."""
    health = await world.status.read()
    fresh = await ServiceReader(world.status.reader.sources).read_events(ACCOUNT.address, health.name)
    assert [each.outcome for each in fresh.account.entries] == outcomes(health)
    assert health.events.is_complete
    return health


def outcomes(health):
    return [each.outcome for each in health.events.entries]


async def dismiss(world, event):
    address = dismissal_address(world.author.workflow.name, event.transaction_hash, event.index)
    world.author._call("Deliveries", DELIVERIES, "setStarter", address, True)
    await world.stay_awake(30)


def odd_guard():
    """Pause the target for an odd ID. An even one is a false alarm."""
    workflow = workflows.on_opened("guard")

    @workflow.immediate(timeout="5m", deliver_to=FORWARDER, calls_expire="2m")
    async def pause(ctx: Context) -> Call | None:
        await ctx.chain.read(cover.isOpen())
        return cover.pause() if workflows.id_of(ctx) % 2 else None

    return workflow


def test_an_expired_call_is_lost_after_any_number_of_false_alarms_until_another_call_serves_its_need():
    async def script(world):
        with changed(world.service, is_paused=True):
            world.service.emit(1)
            await world.stay_awake(MINUTE)
            health = await read(world)
            assert (outcomes(health), health.state) == ([IN_PROGRESS], UNHEALTHY)
            await world.stay_awake(3 * MINUTE)
        for id in range(2, 32, 2):
            world.service.emit(id)
        await world.stay_awake(2 * MINUTE)
        await world.sleep(2 * DAY)
        await world.stay_awake(MINUTE)
        health = await read(world)
        assert outcomes(health) == [LOST, *[NOT_NEEDED] * 15]
        assert [each.reason for each in health.problems] == [Reason.CALL_EXPIRED]
        world.service.emit(3)
        await world.stay_awake(MINUTE)
        health = await read(world)
        assert (outcomes(health), health.state) == ([*[NOT_NEEDED] * 16, ACTED], HEALTHY)

    play(odd_guard, script)


def test_an_event_that_waits_for_money_is_in_progress_and_one_that_a_pause_cuts_off_is_lost():
    async def script(world):
        async with without_money(world):
            await world.stay_awake(30)
            world.service.emit(1)
            await world.sleep(8 * HOUR)
            await world.stay_awake(MINUTE)
            health = await read(world)
            assert (outcomes(health), health.state) == ([IN_PROGRESS], UNHEALTHY)
            assert "Do not serve it by hand" in health.problems[0].advice
            world.author.set_paused(True)
            await world.stay_awake(30)
            world.service.emit(2)  # A paused schedule has no events.
            await world.stay_awake(30)
            world.author.set_paused(False)
            await reboot_together(world, world.aggregators)
        await world.stay_awake(MINUTE)
        health = await read(world)
        (event,) = health.events.entries
        assert (event.outcome, event.reason, health.state) == (LOST, Reason.SERVICE_STOPPED, UNHEALTHY)
        assert event.dismiss_command.endswith(f"--workflow payer --event 0x{event.transaction_hash.hex()}")

        payload = bytes.fromhex(
            event.retry_command.removeprefix("hourglass workflow execute payer --input 0x")
        )
        (version,) = world.chain.state.workflows
        world.author._send(ExecuteWorkflow(version, payload, 10**17))
        await world.stay_awake(2 * MINUTE)
        health = await read(world)
        assert (world.service.count(cover.pay(1)), outcomes(health), health.state) == (1, [ACTED], HEALTHY)

    play(workflows.payer, script)


@pytest.mark.parametrize("end", [ACTED, DISMISSED])
def test_a_failed_event_stays_lost_through_restarts_and_later_events_until_it_is_retried_or_dismissed(end):
    bug = workflows.Bug(PermanentError)

    async def script(world):
        world.service.emit(1)
        await world.sleep(2 * HOUR)
        bug.is_fixed = True
        world.service.emit(2)
        await world.sleep(3 * DAY)
        await reboot_together(world, world.aggregators)
        health = await read(world)
        assert (outcomes(health), health.state) == ([LOST, ACTED], UNHEALTHY)
        event, failed = health.events.entries[0], world.executions[-2]
        assert event.retry_command == f"hourglass workflow retry 0x{failed.execution_id.hex()}"
        if end is DISMISSED:
            await dismiss(world, event)
        else:
            retry(world, failed)
            await world.stay_awake(2 * MINUTE)
        health = await read(world)
        assert (outcomes(health), health.state) == ([end, ACTED], HEALTHY)

    play(lambda: workflows.payer(bug), script)


@pytest.mark.parametrize(("paused_s", "outcome"), [(5 * MINUTE, ACTED), (12 * MINUTE, LOST)])
def test_without_rules_a_call_that_a_late_delivery_skips_is_lost(paused_s, outcome):
    async def script(world):
        with changed(world.service, is_paused=True):
            world.service.emit(1)
            await world.stay_awake(paused_s)
            assert outcomes(await read(world)) == [LOST if outcome is LOST else IN_PROGRESS]
        await world.stay_awake(4 * MINUTE)
        assert [world.service.count(call(1)) for call in (cover.approve, cover.pay)] == [1, outcome is ACTED]
        assert outcomes(await read(world)) == [outcome]
        _, days = await world.status.reader.read_with_activity(ACCOUNT.address, "two-steps")
        assert sum(day.actions for day in days) == world.service.calls.total()

    play(workflows.two_steps, script, min(Rules))


def test_a_dismissed_event_stays_in_progress_while_its_owed_call_can_act():
    async def script(world):
        with changed(world.service, is_paused=True):
            world.service.emit(1)
            await world.stay_awake(MINUTE)
            (event,) = (await read(world)).events.entries
            assert event.dismiss_command == ""
            await dismiss(world, event)
            health = await read(world)
            assert (outcomes(health), health.state) == ([IN_PROGRESS], UNHEALTHY)
        await world.stay_awake(3 * MINUTE)
        assert (world.service.count(cover.pay(1)), outcomes(await read(world))) == (1, [ACTED])

    play(workflows.payer, script)


def test_an_event_that_no_aggregator_starts_is_lost_only_at_the_end_of_its_life():
    async def script(world):
        async with stopped(world.aggregators):
            world.service.emit(1)
            world.service.emit(2, is_orphaned=True)
            await world.sleep(29 * DAY)
            health = await read(world)
            assert (outcomes(health), health.state) == ([IN_PROGRESS], UNHEALTHY)
            await world.sleep(2 * DAY)
            (event,) = (await read(world)).events.entries
            assert (event.outcome, event.reason) == (LOST, Reason.EVENT_TOO_OLD)
            await dismiss(world, event)
            assert outcomes(await read(world)) == [DISMISSED]

    play(workflows.payer, script)
