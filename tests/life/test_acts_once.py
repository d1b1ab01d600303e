"""A target is paused for a few minutes while one need is open. It does not check the call again, like a payment."""

import pytest

from life.chain import now
from life.scenarios import actions_for_one_need, demand, play, stay_awake, timed_keeper, until_keeper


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
