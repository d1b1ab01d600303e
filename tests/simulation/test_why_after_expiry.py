"""`hourglass why` explains a stalled stream whose last ticks have expired from the bus."""

import asyncio

import pytest
from simulation.injected.phases import QUIET
from simulation.injected.stage import Stage
from simulation.virtual_http import on_virtual_time_with_http

from hourglass import Context, Workflow
from hourglass.reasons import Reason
from hourglass.testing.network import memory_network
from hourglass.workflow.identifiers import PhaseIndex, Tick
from messages import retention
from messages.subjects import PHASES


@on_virtual_time_with_http
async def test_a_stall_is_explained_after_the_last_proposals_have_expired(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(retention, "SHARE_BYTES", 1)
    workflow = Workflow("prices")

    @workflow.continuous(operator_set=1, threshold="66.67%", timeout="1h", interval="5s", keep="latest")
    async def price(ctx: Context) -> int:
        return 1

    async with memory_network(QUIET) as network:
        stage = Stage(network)
        await stage.until_up()
        execution = await stage.execute(workflow)

        async def pass_interval() -> None:
            await asyncio.sleep(5)
            network.ledger.advance(5)

        async def count_proposals() -> int:
            return len([kept async for kept in stage.bus_of(-1).read(PHASES.name, ("propose.>",))])

        for tick in (1, 2, 3):
            await network.certified(execution, PhaseIndex(0), Tick(tick))
            await pass_interval()
        assert await count_proposals() >= 3
        network.agents[0].cancel()
        for _ in range(retention.MIN_TTL_S // 5 + 2):
            await pass_interval()
        assert await count_proposals() == 1, "only the first proposal has no TTL"
        answer = await stage.why(execution)
    assert answer.cause is Reason.STREAM_STALLED
    assert "of the stake sends observations" in answer.sentence
    assert "operator-1" in answer.sentence
