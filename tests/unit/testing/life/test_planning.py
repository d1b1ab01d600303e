"""How a seed plans a life's episodes, how a failure is reduced, and which arguments `live` refuses."""

from collections import Counter
from random import Random

import pytest

from hourglass.errors import ConfigError
from hourglass.testing.life import Episode, Fault, live
from hourglass.testing.life.episodes import Planner
from hourglass.testing.life.failures import CheckError
from hourglass.testing.life.faults import KINDS
from hourglass.testing.life.reducing import MAX_REPLAYED_EPISODES, reduce_failure
from hourglass.testing.life.running import Failure
from hourglass.testing.life.units import DAY, HOUR

BUS, GAS = "the bus is down", "gas costs 100 gwei"


async def borrow(life):
    pass


async def repay(life):
    pass


def plan(days, seed=0):
    planner, episodes = Planner([borrow, repay], list(KINDS), Random(seed)), []
    for episode in planner.plan(days * DAY, DAY):
        planner.record_steps(episode, [72, 108, 3_708])
        episodes.append(episode)
    return episodes


def test_each_story_is_first_played_without_a_fault_however_short_the_life():
    assert {(episode.story, len(episode.faults)) for episode in plan(days=0)} == {(borrow, 0), (repay, 0)}


def test_every_kind_of_fault_comes_before_any_comes_again():
    episodes = plan(days=2 + len(KINDS))
    assert Counter(episode.faults[0].kind for episode in episodes[2:]) == Counter(list(KINDS))
    assert [episode.start_s // DAY for episode in episodes] == list(range(len(episodes)))


def test_faults_are_aimed_at_the_steps_and_at_the_middle_of_a_wait():
    aims = {fault.at_s for episode in plan(days=200) for fault in episode.faults}
    assert aims == {0, 66, 78, 102, 114, 1_908, 3_702, 3_714}


def test_faults_that_would_end_each_other_never_overlap():
    pairs = [
        [KINDS[fault.kind] for fault in episode.faults]
        for episode in plan(days=2_000)
        if len(episode.faults) == 2
    ]
    assert len(pairs) > 400
    assert all(first is not second and not first.parts & second.parts for first, second in pairs)


def test_a_seed_repeats_its_plan():
    assert plan(30, seed=1) == plan(30, seed=1) != plan(30, seed=2)


def fail(episodes, check="lost"):
    return Failure(CheckError(check, "text"), 0, episodes, True, (), ())


def reduce(episodes, is_failing, check="lost"):
    replayed = []

    def replay(candidate):
        replayed.append(candidate)
        return fail(candidate) if is_failing(candidate) else None

    return reduce_failure(fail(episodes, check), replay).episodes, replayed


def long_life(days=40):
    faults = [Fault(GAS, lasts="1h"), Fault(BUS, at="2m", lasts="16m")]
    return [
        Episode(repay if day == days - 2 else borrow, day * DAY + 5 * HOUR, faults, day)
        for day in range(days)
    ]


def test_a_failure_is_reduced_to_its_one_fault_on_the_first_day():
    (episode,), _ = reduce(long_life(), lambda life: any(fault.kind == BUS for fault in life[-1].faults))
    assert episode == Episode(borrow, "5h", [Fault(BUS, at="2m", lasts="16m")], 39)


def test_a_reduction_keeps_the_earlier_story_that_a_failure_needs():
    episodes, _ = reduce(long_life(), lambda life: any(episode.story is repay for episode in life[:-1]))
    assert [(episode.story, list(episode.faults)) for episode in episodes] == [(repay, []), (borrow, [])]


def test_another_kind_of_failure_is_no_reduction():
    assert reduce(long_life(), lambda _: True, check="twice")[0] == long_life()


def test_a_reduction_that_finds_nothing_ends_within_its_budget():
    episodes, replayed = reduce(long_life(), lambda _: False)
    assert episodes == long_life()
    assert 0 < sum(len(candidate) + 1 for candidate in replayed) <= MAX_REPLAYED_EPISODES


def plain(life):
    pass


@pytest.mark.parametrize(
    ("stories", "options", "error", "text"),
    [
        (borrow, {}, TypeError, "must be a list"),
        ([], {}, TypeError, "must be a list"),
        ([plain], {}, TypeError, "plain is not an async function"),
        ([borrow], {"invariant": plain}, TypeError, "plain is not an async function"),
        ([borrow, Episode(repay)], {}, TypeError, "both functions and episodes"),
        ([borrow], {"days": 5_000}, ValueError, "at most 3,650 days"),
        ([borrow], {"every": "5m"}, ValueError, "at least an hour apart"),
        ([borrow], {"every": "daily"}, ValueError, "`every`"),
        ([borrow], {"operators": 3}, ValueError, "4 to 25"),
        ([borrow], {"project": "/"}, ConfigError, "Pass the project's folder"),
    ],
)
def test_a_wrong_argument_is_refused_before_anything_starts(stories, options, error, text):
    with pytest.raises(error, match=text):
        live(stories, **options)


async def test_an_async_test_is_told_to_be_a_plain_one():
    with pytest.raises(TypeError, match="without `async`"):
        live([borrow])


def test_an_unknown_fault_names_the_known_ones():
    with pytest.raises(ValueError, match=f"There is no fault 'rain': choose from .*'{BUS}'"):
        Fault("rain")
