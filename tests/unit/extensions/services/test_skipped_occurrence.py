"""A stream that has skipped an occurrence leaves `nextAt` in the past, because no skip is recorded on-chain."""

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from unit.extensions.services.test_service_verdict import (
    CREATOR,
    HEALTHY,
    HOUR,
    MONDAY,
    OVERVIEW,
    STREAMING,
    VERSION,
    ExecutionStatus,
    PhaseStatus,
    Reason,
    ServiceState,
    WorkflowDefinition,
    build_schedule,
    judge_service,
    next_occurrence_after,
    run_of,
    streaming,
)  # fmt: skip

from hourglass.extensions.schedules.contracts.port import Skip, StartRejection
from hourglass.extensions.services.triggers import read_trigger
from hourglass.workflow.schedules.occurrences import last_occurrence


@pytest.mark.parametrize("is_recorded", [True, False], ids=["control: skip recorded", "as aggregators do"])
@pytest.mark.parametrize(
    ("when", "stream_hours", "hour"),
    [("0 9-17 * * *", 3, 10.5), ("0 9,10 * * *", 24, 12), ("0 9,21 * * *", 24, 22)],
)
async def test_a_stream_that_is_cancelled_after_a_skip_is_missed(when, stream_hours, hour, is_recorded):
    timing = build_schedule(when)
    now = MONDAY + round(hour * HOUR)
    started_at = MONDAY + 9 * HOUR + 12
    version = replace(
        VERSION, definition=WorkflowDefinition("keeper", (streaming(timeout_s=stream_hours * HOUR),))
    )
    run = run_of(1, PhaseStatus.ACTIVE, status=ExecutionStatus.CANCELLED, version=version, at=started_at)
    skip = Skip(last_occurrence(timing, now), run.state.execution_id, next_occurrence_after(timing, now))
    overview = replace(
        OVERVIEW,
        next_at=skip.next_at if is_recorded else next_occurrence_after(timing, started_at),
        usage=replace(OVERVIEW.usage, timing=timing),
    )
    # This is what `_check_overlap` returns if the execution was running at the due occurrence.
    rejection = StartRejection(Reason.NOT_DUE, "StillRunning", is_over=True, skip=skip)
    sources = SimpleNamespace(
        schedules=SimpleNamespace(prepare_start=AsyncMock(return_value=rejection)),
        chain=SimpleNamespace(aggregators=AsyncMock(return_value=[CREATOR])),
        deliveries=None,
        initiators=None,
    )
    window = SimpleNamespace(head=SimpleNamespace(timestamp=now))
    trigger = await read_trigger(sources, window, version, overview, [run])
    changes = STREAMING | {"now": now, "latest": version, "runs": (run,), "triggers": (trigger,)}
    health = judge_service(replace(HEALTHY, **changes))
    assert health.state is ServiceState.UNHEALTHY, health.problems
