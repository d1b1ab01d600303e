"""The cost of polling the phases whose handlers are running."""

import asyncio
from typing import Any, cast
from unittest.mock import AsyncMock

import pytest
from support import samples
from support.waiting import on_virtual_time

from agent.reading.slot_reader import CHECK_INTERVAL_S, MAX_CHECKS_PER_S, AbandonedPhases


@pytest.mark.parametrize(
    ("handlers", "runs_s", "max_reads"),
    [(100, CHECK_INTERVAL_S - 0.1, 0), (1, 60, 60 / CHECK_INTERVAL_S), (200, 120, 120 * MAX_CHECKS_PER_S)],
)
@on_virtual_time
async def test_reads_are_bounded_and_end_with_the_handlers(
    handlers: int, runs_s: float, max_reads: int
) -> None:
    chain = AsyncMock(**{"phase.return_value": samples.view()})
    abandoned = AbandonedPhases(cast(Any, chain))

    async def run() -> None:
        handler = asyncio.sleep(runs_s, b"value")
        assert (
            await abandoned.cancel_if_abandoned(samples.OBSERVATION_SLOT, samples.DEADLINE, handler)
            == b"value"
        )

    await asyncio.gather(*(run() for _ in range(handlers)))
    await asyncio.sleep(600)
    assert max_reads / 2 <= chain.phase.await_count <= max_reads


@on_virtual_time
async def test_a_fast_handler_starts_no_task() -> None:
    async def count_tasks() -> bytes:
        await asyncio.sleep(CHECK_INTERVAL_S - 0.1)
        return bytes([len(asyncio.all_tasks())])

    abandoned, before = AbandonedPhases(cast(Any, None)), await count_tasks()
    assert (
        await abandoned.cancel_if_abandoned(samples.OBSERVATION_SLOT, samples.DEADLINE, count_tasks())
        == before
    )
