"""The reducer of the template `blank`, on a network in which most operators are Byzantine and hold almost no stake."""

import asyncio
from pathlib import Path

from support.waiting import on_virtual_time

import hourglass
from hourglass import Context, Phase, Workflow
from hourglass.project.workflow_files import load_workflow
from hourglass.testing.network import memory_network

BLANK = Path(hourglass.__file__).parent / "templates" / "blank" / "workflow.py"
ETHER = 10**18


def observing(price: int, delay_s: float) -> tuple[Workflow, Phase[int]]:
    workflow, rule = Workflow("prices"), load_workflow(str(BLANK)).phases[0].reducer
    assert rule is not None

    @workflow.coordination(operator_set=1, threshold="66.67%", timeout=60, reduce=rule)
    async def agree(ctx: Context) -> int:
        await asyncio.sleep(delay_s)
        return price

    return workflow, agree


@on_virtual_time
async def test_four_wei_cannot_outvote_three_million_ether_with_the_templates_reducer() -> None:
    # The Byzantine operators answer first, so that the proposal has all their observations.
    (honest, agree), (byzantine, _) = observing(500_100, 0.5), observing(1, 0)
    weights = [10**6 * ETHER] * 3 + [1] * 4
    async with memory_network(
        honest, weights=weights, others=dict.fromkeys(range(3, 7), byzantine)
    ) as network:
        assert await network.result(await network.execute(), agree) == 500_100
