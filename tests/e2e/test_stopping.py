"""Nodes that are told to stop, as an upgrade does: what they have begun arrives, and nothing is lost."""

import asyncio
from pathlib import Path

import pytest
from local_network_driver import Start, Witnessing

from hourglass.monitoring.probe import check_node
from hourglass.workflow.execution import ExecutionStatus
from hourglass.workflow.series import decode_series

pytestmark = pytest.mark.slow


@pytest.mark.timeout(400)
async def test_every_node_is_replaced_during_a_continuous_phase_and_no_tick_is_missed(
    start: Start, witness: Witnessing, workflows: Path, tmp_path: Path
) -> None:
    spec = f"{workflows / 'steady.py'}:steady"
    over = tmp_path / "over"
    play = await start(spec, environments=[{"GATE": str(over)}] * 5, aggregators=2, weights=[{1: 200}] * 5)
    async with witness(play.network) as seen:
        execution = await play.execute(spec)
        await play.until_active(execution, 0)
        for node in (*play.network.agents, *play.network.aggregators):
            await node.process.stop()
            assert node.process.process is not None
            assert node.process.process.returncode == 0
            await node.process.start()
            if node in play.network.aggregators:
                url = f"http://127.0.0.1:{node.process.ready_text}"

                async def ready(url: str = url) -> bool:
                    return await asyncio.to_thread(check_node, url) is None

                await play.until(f"{node.name} to be ready", ready)
        over.touch()
        assert await play.until_ended(execution) is ExecutionStatus.COMPLETED
        series = decode_series(await play.result(execution, 0))
        assert series.stopped
        assert series.count > 1
        assert series.missed == ()
        assert seen.slots_signed_twice() == []
