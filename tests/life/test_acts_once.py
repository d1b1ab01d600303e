"""A target is paused for a few minutes while one need is open. It does not check the call again, like a payment."""

from math import inf
from unittest.mock import patch

import pytest

from hourglass.avs.membership.joined_settings import RECOMMENDED_CONFIRMATIONS
from hourglass.extensions.delivery.contracts.port import DeliveryRefusal, RefusalOutcome
from hourglass.testing.fakes.chain.deliveries import MemoryDeliveries
from hourglass.testing.memory_settings import aggregator_settings
from life.author import ACCOUNT
from life.chain import now
from life.launch import BLOCK_S
from life.scenarios import actions_for_one_need, codes, demand, play, stay_awake, timed_keeper, until_keeper


def count_actions(pause_s):
    async def script(world):
        world.service.paused_until = now() + pause_s
        demand(world)
        await stay_awake(world, pause_s + 300)
        return actions_for_one_need(world)

    return play("edited", script, pause_s + 360)


@pytest.mark.parametrize("pause_s", [0, 400], ids=["control", "paused for 400 s"])
def test_an_until_keeper_acts_once(pause_s):
    with until_keeper():
        assert count_actions(pause_s) == 1


@pytest.mark.parametrize("pause_s", [0, 140], ids=["control", "paused for 140 s"])
def test_a_timed_call_acts_once(pause_s):
    with timed_keeper("1m"):
        assert count_actions(pause_s) == 1


def test_the_depeg_guard_pauses_two_blocks_after_its_event_is_confirmed():
    """The in-memory chain simulates in the head block, where an agent must not count one confirmation too few."""

    async def script(world):
        await world.sleep(1)
        work = demand(world)
        await stay_awake(world, 80)
        return (work.done_at - work.due_at) / BLOCK_S

    assert play("depeg-guard", script, 84) == RECOMMENDED_CONFIRMATIONS + 2


def test_a_void_response_to_an_alarm_is_no_problem():
    async def script(world):
        world.service.paused_until = now() + 200
        demand(world)
        await stay_awake(world, 1_000)
        return actions_for_one_need(world), codes(await world.status.read())

    with until_keeper():
        assert play("edited", script, 1_060) == (1, [])


def test_a_timer_whose_calls_all_failed_stays_unhealthy_until_one_acts():
    async def script(world):
        service = world.service
        service.paused_until, work = inf, demand(world)
        await stay_awake(world, 200)
        work.done_at = now()  # A rival has served it, so the later results are empty.
        await stay_awake(world, 200)
        found = [codes(await world.status.read())]
        await stay_awake(world, 600)
        found.append(codes(await world.status.read()))
        service.paused_until = 0
        demand(world)
        await stay_awake(world, 200)
        return *found, codes(await world.status.read())

    with timed_keeper("2m"):
        found = play("edited", script, 1_260)
    # The template's deposit is too small for an execution every two minutes.
    assert [set(each) - {"schedule_runs_dry"} for each in found] == [
        {"consumer_failed"},
        {"call_expired"},
        set(),
    ]


def test_a_result_that_its_author_delivers_by_hand_makes_the_next_void():
    """Aggregators get the delivery's event only two blocks later."""
    prepare, results = MemoryDeliveries.prepare_delivery, []

    async def script(world):
        async def prepare_after_the_author(self, arguments, *rest, **options):
            if arguments.result:
                results.append((self, arguments))
            if not arguments.result or world.service.results_at(world.chain.ledger.latest_block):
                return await prepare(self, arguments, *rest, **options)
            return DeliveryRefusal(RefusalOutcome.TRY_AGAIN, "paused")

        with patch.object(MemoryDeliveries, "prepare_delivery", prepare_after_the_author):
            demand(world)
            await stay_awake(world, 300)
            assert len({arguments for _, arguments in results}) > 1
            world.chain.ledger.send(await prepare(*results[0], ACCOUNT.address), ACCOUNT)
            await stay_awake(world, 120)
        return actions_for_one_need(world)

    def confirming(chain, **options):
        return aggregator_settings(chain | {"confirmations": 2}, **options)

    with until_keeper(), patch("life.nodes.aggregator_settings", confirming):
        assert play("edited", script, 500) == 1
