"""A running stream exempts its schedule from polling only while the contract would start nothing."""

from typing import Any
from unittest.mock import AsyncMock

import pytest

from aggregator.extensions.schedules.jobs.stream_skips import StreamSkips
from hourglass.extensions.schedules.contracts.port import Skip
from hourglass.workflow.identifiers import Address, ExecutionId
from hourglass.workflow.schedules.terms import Overlap, Schedule

SCHEDULE, RUNNING = Address(b"\x01" * 20), ExecutionId(b"\x02" * 32)


@pytest.mark.parametrize(
    ("terms", "expected"),
    [
        ({"overlap": Overlap.WAIT}, {SCHEDULE: None}),
        ({}, {SCHEDULE: Skip(120, RUNNING, 180)}),
        ({"overlap": Overlap.START}, {}),
        ({"catch_up_s": 600}, {}),
        ({"ends_at": 170}, {}),
    ],
)
async def test_only_the_latest_execution_holds_a_schedule_back(
    terms: dict[str, Any], expected: object
) -> None:
    contract = AsyncMock()
    contract.timing.return_value = Schedule(when="1m", cron=None, interval_s=60, first_at=60, **terms)
    contract.last_execution.return_value = RUNNING
    skips = StreamSkips(contract)
    assert await skips.find({SCHEDULE: RUNNING}, 130) == expected
    contract.last_execution.return_value = ExecutionId(bytes(32))
    skips.record_start(SCHEDULE)
    assert await skips.find({SCHEDULE: RUNNING}, 130) == {}
