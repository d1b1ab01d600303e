"""Which attempts there were, and how each ended."""

from dataclasses import replace
from typing import Any

from support.samples import DEADLINE, EXECUTION, INPUTS, PAYLOAD, STARTED, phase

from hourglass.records.attempt_events import AttemptEvents, PhaseInputs, reconstruct_attempts
from hourglass.workflow.execution.events import (
    ConditionalTriggerActivated,
    LoggedEvent,
    PhaseCompleted,
    PhaseSkipped,
    PhaseTimedOut,
    WorkflowCancelled,
    WorkflowExecutionStarted,
    WorkflowFailed,
)
from hourglass.workflow.identifiers import (
    Address,
    Attempt,
    BlockNumber,
    ChainTime,
    InputsHash,
    PhaseIndex,
    Round,
    TxHash,
    WorkflowId,
)

PHASE = PhaseIndex(0)
WHO = Address(b"\x77" * 20)
EARLY, LATE = ChainTime(DEADLINE), ChainTime(DEADLINE + 1)
BEGIN = WorkflowExecutionStarted(EXECUTION, WorkflowId(bytes(32)), WHO, PAYLOAD)
OPENED = ConditionalTriggerActivated(EXECUTION, PHASE, Attempt(1), WHO, b"data", InputsHash(b"\x07" * 32))
COMPLETED = PhaseCompleted(EXECUTION, PHASE, Attempt(1), Round(0), b"", 1, 1, WHO)


def found(*events: Any) -> list[AttemptEvents[LoggedEvent]]:
    return reconstruct_attempts(
        LoggedEvent(BlockNumber(number), b"\x01" * 32, 0, TxHash(b"\x02" * 32), event)
        for number, event in enumerate((BEGIN, *events))
    )


def timed_out(attempt: int = 1) -> PhaseTimedOut:
    return PhaseTimedOut(EXECUTION, PHASE, Attempt(attempt), DEADLINE)


def test_each_attempt_has_the_events_that_opened_and_ended_it() -> None:
    again = replace(STARTED, attempt=Attempt(2))
    both = found(STARTED, timed_out(), again, timed_out(2), WorkflowFailed(EXECUTION, PHASE))
    blocks = [
        (attempt.started.attempt, attempt.first.block, attempt.last and attempt.last.block)
        for attempt in both
    ]
    assert blocks == [(1, 1, 2), (2, 3, 4)]
    assert all(attempt.is_timed_out(EARLY) for attempt in both)


def test_passed_deadline_counts_without_an_on_chain_timeout() -> None:
    (one,) = found(STARTED)
    assert one.last is None
    assert one.is_timed_out(LATE)
    assert not one.is_timed_out(EARLY), "the deadline's own second still takes a result"


def test_phases_side_by_side_all_time_out_though_the_first_ends_the_execution() -> None:
    beside = replace(STARTED, phase_index=PhaseIndex(1))
    longer = replace(STARTED, phase_index=PhaseIndex(2), deadline=ChainTime(DEADLINE + 9))
    all_three = found(STARTED, beside, longer, timed_out(), WorkflowFailed(EXECUTION, PHASE))
    assert [attempt.is_timed_out(ChainTime(DEADLINE + 99)) for attempt in all_three] == [True, True, False]


def test_an_attempt_that_completed_or_was_skipped_or_cancelled_did_not_time_out() -> None:
    for end in (COMPLETED, PhaseSkipped(EXECUTION, PHASE, Attempt(1)), WorkflowCancelled(EXECUTION, WHO)):
        (one,) = found(STARTED, end)
        assert one.completion_event == (end if end is COMPLETED else None)
        assert not one.is_timed_out(LATE)


def test_an_opened_gate_changes_the_inputs() -> None:
    waiting = replace(STARTED, waiting=True)
    (shut,) = found(waiting, timed_out())
    (opened,) = found(waiting, OPENED, timed_out())
    assert (shut.started.waiting, opened.started.waiting) == (True, False)
    assert shut.inputs(phase()) == PhaseInputs(INPUTS, PAYLOAD)
    assert opened.inputs(phase()) == PhaseInputs(OPENED.inputs_hash, PAYLOAD, trigger_data=b"data")
