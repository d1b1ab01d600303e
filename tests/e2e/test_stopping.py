"""Nodes that are told to stop, as an upgrade does: what they have begun arrives, and nothing is lost."""

import asyncio
from pathlib import Path

import pytest
from e2e.workflows.steady import INTERVAL_S
from support.nodes.local_network_driver import LocalNetworkDriver, Start, Witnessing

from hourglass.bus.nats import NatsBus
from hourglass.monitoring.probe import check_node
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import ExecutionId
from hourglass.workflow.streams.series import decode_series
from messages.subjects import PHASES
from messages.wire import decode

pytestmark = pytest.mark.network


AFTER_CLOCK_JUMP = {"HOURGLASS_JOURNAL_TRUSTED_S": "3600"}
"""Without this setting, an agent would take the test's jumps of the chain's clock for a long downtime."""


async def finish_tick(play: LocalNetworkDriver, bus: NatsBus, execution: ExecutionId, tick: int) -> None:
    """Wait for a tick's certificate, and advance the chain's clock to the start of the next tick."""

    async def is_certified() -> bool:
        return tick in [decode(kept.data).certified.tick async for kept in bus.read(PHASES.name, ("tick.>",))]

    await play.until(f"the certificate of tick {tick}", is_certified)
    ends_at = (await play.phase(execution, 0)).started_at + tick * INTERVAL_S
    await play.network.anvil.increase_time(max(1, ends_at - (await play.chain.head()).timestamp))


@pytest.mark.timeout(400)
async def test_every_node_is_replaced_during_a_continuous_phase_and_no_tick_is_missed(
    start: Start, witness: Witnessing, workflows: Path, tmp_path: Path
) -> None:
    spec = f"{workflows / 'steady.py'}:steady"
    over = tmp_path / "over"
    play = await start(spec, environments=[{"GATE": str(over)}] * 4, aggregators=2, weights=[250] * 4)
    async with witness(play.network) as seen, NatsBus.connect(play.config.bus) as bus:
        execution = await play.execute(spec)
        await play.until_active(execution, 0)
        nodes = (*play.network.agents, *play.network.aggregators)
        for tick, node in enumerate(nodes, start=1):
            await finish_tick(play, bus, execution, tick)
            await node.process.stop()
            assert node.process.process is not None
            assert node.process.process.returncode == 0
            await node.process.start(AFTER_CLOCK_JUMP if node in play.network.agents else None)
            if node in play.network.aggregators:
                url = f"http://127.0.0.1:{node.process.ready_text}"

                async def ready(url: str = url) -> bool:
                    return await asyncio.to_thread(check_node, url) is None

                await play.until(f"{node.name} to be ready", ready)
        over.touch()
        await finish_tick(play, bus, execution, len(nodes) + 1)
        assert await play.until_ended(execution) is ExecutionStatus.COMPLETED
        series = decode_series(await play.result(execution, 0))
        assert series.stopped
        assert series.count > len(nodes)
        assert series.missed == ()
        assert seen.slots_signed_twice() == []
