"""Production agents and aggregators certify a kept observation again, without a handler or a reducer."""

from collections.abc import Sequence

import pytest
from life.call_events import changed
from life.launch import DAY, MINUTE
from outages.actions import retry
from outages.outcomes import ABANDONED, assert_served, is_unhealthy
from outages.rig import cover, play
from outages.workflows import OWED, Bug, id_of, on_opened

from hourglass import Call, Context, Weighed, reducer, stake_weighted_median
from hourglass.reasons import Reason
from hourglass.workflow.handler.http import HttpRefusedError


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


def test_an_expiring_call_is_not_decided_on_a_price_of_20_days_ago():
    api, expiring = {"is_up": False}, OWED | {"calls_expire": "5m", "timeout": "2m"}

    def build():
        workflow = on_opened("trader")

        @workflow.immediate(timeout="2m")
        async def price(ctx: Context) -> int:
            return 100

        @workflow.immediate(after=[price], **expiring)
        async def approve(ctx: Context) -> Call:
            return cover.approve(ctx.result(price))

        @workflow.immediate(after=[price, approve], **expiring)
        async def swap(ctx: Context) -> Call:
            if not api["is_up"]:
                raise HttpRefusedError(Reason.HTTP_UNREACHABLE, "connection refused")
            return cover.pay(ctx.result(price))

        return workflow

    async def script(world):
        world.service.emit(1)
        assert await world.wait_for(lambda: world.service.calls)
        with changed(world.hub, up=False):
            await world.sleep(20 * DAY)
            api["is_up"] = True
        await world.wait_for(lambda: len(world.service.calls) > 1, 2 * DAY)
        assert world.service.calls == {cover.approve(100).data: 1}
        assert await is_unhealthy(world)

    play(build, script)
