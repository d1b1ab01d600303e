"""The space that a stream takes on the bus, including the recent messages whose number depends on timing."""

import asyncio

import pytest
from simulation.timed_network import timed_network
from support.waiting import on_virtual_time

from hourglass import Context, Workflow
from messages import retention
from messages.subjects import STREAMS

SCALE = 20
"""The divisor of both the share and the 2,000 keys of the largest stream, which saves CPU time."""


@on_virtual_time
async def test_all_messages_of_a_large_keyed_stream_stay_below_three_shares(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    share_bytes = retention.SHARE_BYTES // SCALE
    monkeypatch.setattr(retention, "SHARE_BYTES", share_bytes)
    workflow = Workflow("many")

    @workflow.continuous(operator_set=1, threshold="66.67%", timeout="1h", interval="1s", keep="latest")
    async def prices(ctx: Context) -> dict[str, int]:
        return {f"0x{number:064x}": number for number in range(2_000 // SCALE)}

    async with timed_network(workflow, (100, 100, 100), aggregators=2, block_s=2) as network:

        async def stored_sizes(stream: str) -> list[int]:
            return [
                len(kept.data) + retention.OVERHEAD_BYTES async for kept in network.bus().read(stream, (">",))
            ]

        await network.execute()
        for _ in range(12):
            await asyncio.sleep(10)
            for spec in STREAMS:
                assert sum(await stored_sizes(spec.name)) < 3 * share_bytes, spec.name
        for spec in STREAMS:
            expired = len(network.hub.streams[spec.name].messages) - len(await stored_sizes(spec.name))
            assert expired > 20, spec.name
