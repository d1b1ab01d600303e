"""A life waits for a timer's next execution before it blames `status` for staying unhealthy."""

import asyncio
from types import SimpleNamespace

import pytest
from support.waiting import on_virtual_time

from hourglass.chain.loop_time import loop_time
from hourglass.extensions.services.health import ServiceHealth, ServiceProblem, ServiceState
from hourglass.reasons import Reason
from hourglass.testing.life.caretaker import HEALTHY_WITHIN_S, Caretaker
from hourglass.testing.life.failures import CheckError
from hourglass.testing.life.history import KEPT_S
from hourglass.testing.life.obstacles import Obstacles
from hourglass.testing.life.report import Report
from hourglass.testing.life.units import DAY, HOUR, MINUTE
from hourglass.workflow.schedules.terms import build_schedule

PROBLEM = ServiceProblem(ServiceState.UNHEALTHY, Reason.SERVICE_STOPPED, "It has failed.", "")
UNHEALTHY = ServiceHealth("job", None, ServiceState.UNHEALTHY, (PROBLEM,))


@pytest.mark.parametrize(
    ("timers", "gap_s"),
    [
        ((), 0),
        (("1h",), HOUR),
        (("0 8 * * 1",), 7 * DAY),
        (("0 9-17 * * *",), 16 * HOUR),
        (("1h", "0 8 * * 1-5"), 3 * DAY),
        (("*/5 * 1 * *",), 30 * DAY + 5 * MINUTE),
        (("* * 1 1 *",), KEPT_S),
    ],
)
@on_virtual_time
async def test_a_service_may_stay_unhealthy_for_its_timers_longest_gap(timers, gap_s):
    async def read_status():
        return [UNHEALTHY]

    workflow = SimpleNamespace(schedules=[build_schedule(when) for when in timers])
    world = SimpleNamespace(
        setting=SimpleNamespace(project=SimpleNamespace(workflows={"job": workflow})),
        obstacles=Obstacles(),
        clock=SimpleNamespace(sleep=asyncio.sleep),
        status=SimpleNamespace(read=read_status),
    )
    start = loop_time()
    with pytest.raises(CheckError) as raised:
        await Caretaker(world, Report()).wait_until_healthy([UNHEALTHY])
    assert raised.value.check == "status service_stopped"
    assert loop_time() - start == pytest.approx(gap_s + HEALTHY_WITHIN_S, abs=1)
