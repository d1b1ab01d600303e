"""The ends that an event may have."""

from collections import Counter

from life.chain import now
from life.launch import HOUR, MINUTE

from hourglass.extensions.services.health import ServiceState
from hourglass.workflow.rules import Rules
from outages.actions import reboot_together

RECOVERY_S = 30 * MINUTE
"""The time that a service gets after an outage has ended."""
ABANDONED = "EventAbandoned"


async def read_status(world):
    """Return the state that `hourglass status` shows, and its problems' reason codes."""
    health = await world.status.read()
    return health.state, sorted({problem.reason.code for problem in health.problems})


async def restart_and_wait(world):
    """Give aggregators that have lost their memory the chance to repeat something."""
    await reboot_together(world, world.aggregators)
    await world.sleep(2 * HOUR)
    await world.stay_awake(MINUTE)


async def assert_served(world, *calls, within_s=RECOVERY_S):
    """Assert that exactly these calls act soon and only once, and that nothing is then reported."""
    service, expected = world.service, Counter(call.data for call in calls)
    await world.wait_for(lambda: service.calls >= expected, within_s)
    assert service.calls == expected, await describe(world)
    await world.sleep(15 * MINUTE)
    served_at = now()
    await restart_and_wait(world)
    assert service.calls == expected, await describe(world)
    assert await read_status(world) == (ServiceState.HEALTHY, [])
    assert ABANDONED not in world.alerts_since(served_at)


async def assert_served_or_reported(world, rules, *calls, within_s=RECOVERY_S):
    """Assert that the calls act once. A workflow without `rules` may lose some, if `status` keeps saying so."""
    service, expected = world.service, Counter(call.data for call in calls)
    if rules >= Rules.CHECKED or await world.wait_for(lambda: service.calls >= expected, within_s):
        await assert_served(world, *calls, within_s=within_s)
        return
    for _ in range(2):
        assert service.calls <= expected, await describe(world)
        assert service.calls == expected or await is_unhealthy(world), await describe(world)
        await restart_and_wait(world)


async def is_unhealthy(world) -> bool:
    return (await world.status.read()).state is ServiceState.UNHEALTHY


async def describe(world) -> str:
    state, codes = await read_status(world)
    ends = [execution.status.name for execution in world.executions]
    return f"executions: {ends}, status: {state.value} {codes}, alerts: {sorted(world.alerts_since())}"
