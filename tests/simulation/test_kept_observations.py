"""Production agents and aggregators certify a kept observation again, without a handler or a reducer."""

from collections.abc import Sequence

import pytest
from life.launch import DAY, MINUTE
from outages.actions import retry
from outages.outcomes import ABANDONED, assert_served
from outages.rig import cover, play
from outages.workflows import OWED, Bug, id_of, on_opened

from hourglass import Call, Context, Weighed, reducer, stake_weighted_median


@reducer("repeat_first/1")
def repeat_first(observations: Sequence[Weighed[bytes]]) -> bytes:
    return observations[0].value * 4_000


@pytest.mark.parametrize(
    ("options", "observed", "certified"),
    [
        ({"reduce": stake_weighted_median, "tolerance": 2}, 80, 80),
        ({"reduce": repeat_first}, b"ab", b"ab" * 4_000),
    ],
    ids=["tolerance", "longer than an observation"],
)
def test_a_retry_keeps_an_observation_that_operators_would_no_longer_make(options, observed, certified):
    bug, seen = Bug(), []

    def build():
        workflow = on_opened("claims")

        async def rain(ctx: Context):
            assert not bug.is_fixed, "the kept phase's handler ran"
            return observed

        rain.__annotations__["return"] = type(observed)
        rain = workflow.coordination(timeout="2m", **options)(rain)

        @workflow.immediate(after=[rain], timeout="5m", **OWED)
        async def approve(ctx: Context) -> Call:
            return cover.approve(id_of(ctx))

        @workflow.immediate(after=[rain, approve], timeout="5m", **OWED)
        async def pay(ctx: Context) -> Call:
            bug(id_of(ctx))
            seen.append((ctx.result(rain), ctx.result(approve).data))
            return cover.pay(id_of(ctx))

        return workflow

    async def script(world):
        world.service.emit(1)
        assert await world.wait_for(lambda: ABANDONED in world.alerts_since(), DAY)
        bug.is_fixed = True
        await world.sleep(MINUTE)
        retry(world, world.executions[-1])
        await assert_served(world, cover.approve(1), cover.pay(1))

    play(build, script, operators=2)
    assert set(seen) == {(certified, cover.approve(1).data)}
