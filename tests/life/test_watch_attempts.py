"""A `watch` whose calls fail, change nothing or meet an outage, on production nodes with the template's settings."""

from contextlib import nullcontext
from dataclasses import replace

import pytest

from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS
from life.call_events import change_account
from life.chain import now
from life.launch import HOUR, MINUTE, UNTIL_KEEPER
from life.scenarios import (
    HEALTHY,
    codes,
    demand,
    first_start,
    is_done,
    play,
    providers_down,
    slow_watch,
    stay_awake,
    target_reverts,
)


def hold_a_copy_of_the_aggregators(world):
    """Make the gas deposit one of release 0.8.0, or one on a destination chain."""
    state = world.chain.state
    world.chain.set_models(
        {GAS_DEPOSITS: replace(state.models[GAS_DEPOSITS], listed=state.aggregators, ledger=None)}
    )


def control(value):
    return pytest.param(value, marks=pytest.mark.soak)


@pytest.mark.parametrize("template", [control(UNTIL_KEEPER), "keeper"], ids=["control: until", "watch"])
def test_a_need_that_no_action_clears_is_slowed_down_or_reported(template):
    async def script(world):
        demand(world)
        world.service.backlog = 10**6
        await stay_awake(world, 30 * MINUTE)
        return (
            len(world.service.works) - 1,
            await world.status.read(),
            {each.text for each in world.alerts.firings},
        )

    actions, health, alerts = play(template, script, 31 * MINUTE)
    assert actions < 15 or alerts or health.state is not HEALTHY, f"{actions} actions in 30 minutes"


@pytest.mark.parametrize("rotated", [control(()), (0, 1)], ids=["control", "both rotated"])
def test_a_keeper_that_status_calls_healthy_acts(rotated):
    async def script(world):
        hold_a_copy_of_the_aggregators(world)
        for number in rotated:
            await change_account(world, number)
        health, work = await world.status.read(), demand(world)
        await stay_awake(world, 5 * MINUTE)
        return health, work

    health, work = play("keeper", script, 15 * MINUTE)
    assert rotated or health.state is HEALTHY
    assert is_done(work) or health.state is not HEALTHY, "healthy, but no aggregator sends the next action"


@pytest.mark.parametrize("reverts", [control(False), True], ids=["control", "every call reverts"])
def test_a_keeper_whose_latest_calls_failed_is_not_healthy(reverts):
    async def script(world):
        served = 0
        with target_reverts() if reverts else nullcontext():
            for _ in range(3):
                work = demand(world)
                await stay_awake(world, 140)
                served += is_done(work)
                work.done_at = min(work.done_at, now())
                await stay_awake(world, 140)
            return served, await world.status.read()

    served, health = play("keeper", script, 16 * MINUTE)
    assert served == (0 if reverts else 3)
    assert (health.state is HEALTHY) == (not reverts), (
        f"{served} of 3 needs served, last effect {health.last_effect}"
    )


@pytest.mark.parametrize("is_down", [control(False), True], ids=["control", "down for 100 s"])
def test_an_hourly_watch_acts_soon_after_a_short_outage(is_down):
    async def script(world):
        work = demand(world)
        await world.until(first_start(world) + HOUR - 100)
        await stay_awake(world, 80)
        with providers_down(world.aggregators if is_down else ()):
            await stay_awake(world, 100)
        await stay_awake(world, 8 * MINUTE)
        return work

    with slow_watch("1h"):
        assert is_done(play("edited", script, HOUR + 12 * MINUTE))


def test_status_reports_a_stale_list_of_aggregators_while_the_keeper_still_works():
    async def script(world):
        hold_a_copy_of_the_aggregators(world)
        await change_account(world, 0)
        return await world.status.read()

    health = play("keeper", script, 5 * MINUTE)
    assert (health.state.value, codes(health)) == ("at_risk", ["delivery_unpaid"])


@pytest.mark.parametrize(
    ("part", "outage_s"),
    [
        ("bus", 100),
        ("operators", 700),
        pytest.param("bus", 700, marks=pytest.mark.soak),
        pytest.param("operators", 100, marks=pytest.mark.soak),
    ],
)
def test_an_outage_at_an_hourly_check_delays_the_call_or_is_reported(part, outage_s):
    async def script(world):
        work = demand(world)
        await world.until(first_start(world) + HOUR - 100)
        await stay_awake(world, 80)
        with providers_down(world.operators if part == "operators" else ()):
            world.hub.up = part != "bus"
            await stay_awake(world, outage_s)
            world.hub.up = True
        await stay_awake(world, 4 * MINUTE)
        return is_done(work), codes(await world.status.read())

    with slow_watch("1h"):
        is_served, problems = play("edited", script, HOUR + outage_s + 6 * MINUTE)
    assert (is_served, problems) == (
        (True, []) if outage_s == 100 else (False, ["call_overdue", "call_expired"])
    )
