"""A call that expires acts soon after a burst or an outage, and its failure stays in the status."""

from functools import partial
from random import Random

import pytest
from life.call_events import changed
from life.chain import now
from life.launch import ETHER, GWEI, MINUTE

from hourglass.extensions.services.health import ServiceState
from hourglass.workflow.rules import Rules
from outages.outcomes import assert_served, is_unhealthy, read_status, restart_and_wait
from outages.private_mempool import send_privately
from outages.rig import cover, play
from outages.workflows import guard

BURST = 30


async def raise_false_alarms(world, count):
    for _ in range(count):
        world.service.emit(1)
    await world.stay_awake(2 * MINUTE)


async def assert_paused_once(world, within_s):
    world.awake_until = now() + within_s
    assert await world.wait_for(lambda: world.service.target.called_at, within_s)
    await world.stay_awake(MINUTE)
    assert len(world.service.target.called_at) == 1


def test_a_burst_of_false_alarms_at_50_gwei_does_not_delay_the_next_pause():
    async def script(world):
        with changed(world.chain.ledger, base_fee_wei=50 * GWEI):
            await raise_false_alarms(world, BURST)
        account = world.author.account
        assert account.balance > 2 * ETHER
        assert account.spent < account.budget / 2
        world.service.demand(Random(0))
        await assert_paused_once(world, 3 * MINUTE)

    play("depeg-guard", script)


def test_a_burst_does_not_stall_a_private_mempool_that_needs_three_blocks():
    async def script(world):
        await send_privately(world, blocks=3)
        world.service.demand(Random(0))
        for _ in range(BURST - 1):
            world.service.emit(1)
        await assert_paused_once(world, 6 * MINUTE)

    play("depeg-guard", script)


def test_a_failed_pause_stays_in_the_status_after_false_alarms_and_restarts():
    async def script(world):
        world.service.target.is_paused = True
        await raise_false_alarms(world, 4)
        world.service.demand(Random(0))
        await world.stay_awake(17 * MINUTE)  # The call expires, and the price recovers.
        assert await read_status(world) == (ServiceState.UNHEALTHY, ["call_expired"])
        await raise_false_alarms(world, 26)
        assert await read_status(world) == (ServiceState.UNHEALTHY, ["call_expired"])
        await restart_and_wait(world)
        assert await is_unhealthy(world)
        assert world.service.target.called_at == []

    play("depeg-guard", script)


@pytest.mark.parametrize("rules", [Rules.CHECKED, Rules.UNSTATED], ids=["rules 2", "no rules"])
def test_a_pause_acts_after_an_outage_that_is_longer_than_its_life_and_shorter_than_its_timeout(rules):
    async def script(world):
        with changed(world.hub, up=False):
            world.service.emit(1)
            await world.stay_awake(3 * MINUTE)
        await assert_served(world, cover.pause(), within_s=10 * MINUTE)

    play(partial(guard, "2m"), script, rules)
