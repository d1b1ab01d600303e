"""When phases ran: by blocks, or by the aggregator's own clock where blocks are too coarse."""

from typing import Any

import pytest
from support import samples

from aggregator.console.execution_view import phase_states
from aggregator.console.formats import EXECUTIONS, PHASES, Icon
from aggregator.console.overview import Events, build_gantt_chart
from hourglass.workflow.execution.events import (
    ExecutionEvent,
    PhaseCompleted,
    PhaseStarted,
    PhaseTimedOut,
    WorkflowExecutionStarted,
    WorkflowFailed,
)
from hourglass.workflow.execution.state import ExecutionState, ExecutionStatus, PhaseStatus, apply_event
from hourglass.workflow.identifiers import Attempt, BlockNumber, ChainTime, PhaseIndex, Round, WorkflowId

BEGUN = WorkflowExecutionStarted(samples.EXECUTION, WorkflowId(b"\x01" * 32), samples.OPERATORS[0], b"")
BLOCK_S = 12
TIMES = {BlockNumber(number): ChainTime(1_000 + BLOCK_S * number) for number in range(20)}


def _started(phase: int, attempt: int = 1) -> PhaseStarted:
    return PhaseStarted(
        samples.EXECUTION,
        PhaseIndex(phase),
        Attempt(attempt),
        samples.SET,
        samples.TIMESTAMP,
        ChainTime(1_060),
        samples.INPUTS,
    )


def _completed(phase: int) -> PhaseCompleted:
    return PhaseCompleted(
        samples.EXECUTION, PhaseIndex(phase), Attempt(1), Round(0), b"", 1, 1, samples.OPERATORS[0]
    )


def _events(*told: tuple[int, ExecutionEvent]) -> Events:
    return [(BlockNumber(0), BEGUN), *((BlockNumber(block), event) for block, event in told)]


def _seen(phase: int, opened_at: float, open_s: float) -> dict[str, Any]:
    return {"phase": phase, "attempt": 1, "opened_at": opened_at, "open_s": open_s}


def test_each_attempt_has_a_bar_from_its_start_to_its_end() -> None:
    over = PhaseTimedOut(samples.EXECUTION, PhaseIndex(0), Attempt(1), ChainTime(1_060))
    events = _events((0, _started(0)), (5, over), (5, _started(0, attempt=2)))
    drawn = build_gantt_chart(events, TIMES, ChainTime(1_120), [], [Icon.RUNNING])
    first, second = drawn.bars[0]
    assert (first.x, first.width, first.icon) == (0.0, 0.5, Icon.FAILED)
    assert (second.x, second.width, second.icon) == (0.5, 0.5, Icon.RUNNING)
    assert drawn.length == "2 min"


def test_within_a_few_blocks_the_aggregators_own_clock_tells() -> None:
    events = _events((0, _started(0)), (0, _started(1)), (0, _completed(0)), (0, _completed(1)))
    shapes, seen = [Icon.DONE] * 2, [_seen(0, 50.0, 0.4), _seen(1, 50.1, 0.1)]
    drawn = build_gantt_chart(events, TIMES, TIMES[BlockNumber(0)], seen, shapes)
    assert drawn.length == "0.4 s"
    assert drawn.bars[1][0].x == pytest.approx(0.25)
    assert drawn.bars[1][0].icon is Icon.DONE
    # It has forgotten one of them: half a picture would mislead.
    assert build_gantt_chart(events, TIMES, TIMES[BlockNumber(0)], seen[:1], shapes).length == "0 s"


def test_a_phase_that_the_chain_has_yet_to_start_is_drawn_once_it_is_worked() -> None:
    events, seen = _events((0, _started(0))), [_seen(0, 50.0, 0.4), _seen(1, 50.1, 0.3)]
    drawn = build_gantt_chart(events, TIMES, TIMES[BlockNumber(0)], seen, [Icon.RUNNING] * 2)
    assert drawn.bars[1][0].x == pytest.approx(0.25)
    assert drawn.bars[1][0].icon is Icon.RUNNING


def test_nothing_is_drawn_of_blocks_whose_time_is_not_known() -> None:
    drawn = build_gantt_chart(_events((0, _started(0))), {}, ChainTime(0), [], [Icon.RUNNING])
    assert drawn.bars == {}


def test_a_phase_that_was_open_when_its_execution_failed_is_neither_running_nor_late() -> None:
    execution: ExecutionState | None = None
    for event in (BEGUN, _started(0), _started(1), WorkflowFailed(samples.EXECUTION, PhaseIndex(0))):
        execution = apply_event(execution, event)
    assert execution is not None
    assert phase_states(execution, None, ChainTime(1_010), {})[1] is PHASES[PhaseStatus.INTERRUPTED]


def test_every_state_has_a_word() -> None:
    assert set(PHASES) == set(PhaseStatus)
    assert set(EXECUTIONS) == set(ExecutionStatus)
