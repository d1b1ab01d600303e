"""What authors' tests call handlers with."""

from typing import Any

import pytest

from hourglass import Context, Reducer, Series, Weighed, Workflow, stake_weighted_median
from hourglass.errors import HandlerError
from hourglass.testing.handlers import agreed, context_for
from hourglass.workflow.handler.context import NoResultError
from hourglass.workflow.identifiers import StakeWeight, Tick

workflow = Workflow("w")


@workflow.continuous(operator_set=1, threshold="66.67%", timeout=60, interval=1, updates=10)
async def watch(ctx: Context) -> int:
    return ctx.tick


@workflow.immediate(after=[watch], operator_set=1, threshold="66.67%", timeout=60)
async def latest(ctx: Context) -> int:
    return ctx.result(watch).latest or 0


async def test_a_handler_reads_the_results_that_its_test_gives() -> None:
    series = Series(3, {Tick(1): 7, Tick(3): 9})
    assert await latest.handler(context_for(latest, results={watch: series})) == 9
    assert await watch.handler(context_for(watch, tick=4)) == 4


async def test_a_result_can_be_missing_and_none_can_be_of_another_type() -> None:
    with pytest.raises(NoResultError):
        await latest.handler(context_for(latest, results={watch: None}))
    with pytest.raises(NoResultError, match="'watch' ended without a result"):
        await latest.handler(context_for(latest))
    with pytest.raises(HandlerError):
        context_for(latest, results={watch: 9})


def test_a_reducer_weighs_what_was_seen() -> None:
    assert watch.reducer is stake_weighted_median
    assert agreed(watch, [(4_200, 1), (4_201, 3), (9_999, 1)]) == 4_201
    with pytest.raises(ValueError, match="'latest' has no reducer"):
        agreed(latest, [(1, 1)])


def test_nobody_has_observed_what_an_operator_could_not_sign() -> None:
    with pytest.raises(HandlerError, match="returned float, but declares int"):
        agreed(watch, [(4_200, 3), (4_201.5, 1)])


async def test_a_test_gives_no_result_that_operators_could_not_read() -> None:
    with pytest.raises(ValueError, match="'latest' is not in the `after` of 'watch'"):
        context_for(watch, results={latest: 1})


def test_a_test_sees_that_a_reducer_gives_what_nobody_can_sign() -> None:
    mean = Reducer[int]("mean/1", lambda seen: sum(observation.value for observation in seen) / len(seen))  # type: ignore[arg-type,return-value]
    other = Workflow("other")

    @other.coordination(operator_set=1, threshold="66.67%", timeout=60, reduce=mean)
    async def agree(ctx: Context) -> int:
        return 1

    with pytest.raises(HandlerError, match="returned float, but declares int"):
        agreed(agree, [(4_200, 1), (4_202, 1)])


def test_authors_may_annotate_their_result_types() -> None:
    assert Series[int](2, {}).missed == (1, 2)
    assert Weighed[int](5, StakeWeight(1)) == Weighed(5, StakeWeight(1))
    assert Reducer[int]("first/1", lambda seen: seen[0].value).reduce([Weighed(5, StakeWeight(1))]) == 5


def test_a_result_is_asked_for_by_its_phase_and_not_by_its_name() -> None:
    by_name: Any = "watch"
    with pytest.raises(TypeError, match=r"use the phase itself.*not its name 'watch'"):
        context_for(latest).result(by_name)
