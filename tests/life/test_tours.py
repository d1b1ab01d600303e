"""Each path of a call meets each of its events once. `pytest -x` on this file shows whether a change breaks a life."""

from random import Random

import pytest

from life.episodes import EPISODES
from life.test_ordinary_events import count_on_time, run
from life.tours import TOURS, run_episode, run_tour

TOURS_IN_CI = ("keeper", "guard", "depeg-guard", "price-oracle", "claims")

pytestmark = pytest.mark.timeout(600)


@pytest.mark.parametrize("name", EPISODES)
def test_an_episode_finds_no_fault(name):
    verdict = run_episode(name)
    assert not verdict.faults, "\n".join(verdict.faults)
    assert verdict.counts["events"] == len(EPISODES[name].events)


@pytest.mark.parametrize(
    "template",
    [name if name in TOURS_IN_CI else pytest.param(name, marks=pytest.mark.soak) for name in TOURS],
)
def test_a_tour_finds_no_fault(template):
    verdict = run_tour(template)
    assert not verdict.faults, "\n".join(verdict.faults)
    assert verdict.counts["events"] == len(TOURS[template].events)
    assert all(verdict.counts[name] for name in ("on time", *TOURS[template].shows))


@pytest.mark.soak
@pytest.mark.parametrize("template", TOURS)
def test_a_tour_in_seeded_order_finds_no_fault(template):
    verdict = run_tour(template, seed=1)
    assert not verdict.faults, "\n".join(verdict.faults)


def test_equal_events_of_two_transactions_in_one_block_are_both_paid():
    async def script(world):
        for _ in range(2):
            world.service.demand(Random(0))

    assert count_on_time(run("payer", script, 180)) == 2
