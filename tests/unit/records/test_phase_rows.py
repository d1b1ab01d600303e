"""What `hourglass status` makes of what the chain and aggregators say."""

from dataclasses import replace
from typing import Any

import pytest
from rich.text import Text
from support.samples import DEADLINE, EXECUTION, OPERATORS, STARTED, STARTED_AT, phase

from hourglass.cli.executions.phase_tree import build_phase_tree
from hourglass.records.phase_rows import phase_rows
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.events import PhaseTimedOut, WorkflowCancelled, WorkflowFailed
from hourglass.workflow.execution.state import ExecutionState, apply_event
from hourglass.workflow.identifiers import ChainTime, PhaseIndex, WorkflowId

NOT_BEGUN = ExecutionState(EXECUTION, WorkflowId(bytes(32)), OPERATORS[0], b"")
BEGUN = apply_event(NOT_BEGUN, STARTED)
DEFINITION = WorkflowDefinition("work", (phase(),))


def known(**said: Any) -> dict[str, Any]:
    """A phase of a set in which nobody has stake, as an aggregator tells it."""
    asked = {"operator": str(OPERATORS[0]), "weights": ["0"], "observed": None, "signed": [], "reason": None}
    told = {"phase": 0, "attempt": 1, "total_weights": ["0"], "threshold_bps": 6_667, "ticks": None}
    return {**told, "digests": [], "decided": None, "operators": [asked], **said}


def test_a_phase_of_a_set_in_which_nobody_has_stake_is_shown_as_well() -> None:
    (row,) = phase_rows(NOT_BEGUN, [], DEFINITION, DEADLINE, [known()])
    assert (row["stake signed"], row["signed bps"], row["signed by"]) == ("0.0 % of 66.67 %", 0, [])
    assert (row["status"], row["attempt"], row["result"]) == ("PENDING", "", "")


CERTIFIED = known(ahead=True, unmined=True, decided="0xaa")
WORKED = known(ahead=True, unmined=False)


@pytest.mark.parametrize(
    ("execution", "snapshots", "shown"),
    [
        (NOT_BEGUN, [WORKED], "PENDING, worked ahead of its start"),
        (NOT_BEGUN, [CERTIFIED], "PENDING, certified, not mined yet"),
        (BEGUN, [CERTIFIED, known(ahead=False, unmined=False)], "ACTIVE, certified, not mined yet"),
        (BEGUN, [CERTIFIED, known(attempt=2, ahead=False, unmined=False)], "ACTIVE"),
        (BEGUN, [known()], "ACTIVE"),
        (BEGUN, [], "ACTIVE"),
    ],
    ids=["worked", "certified", "by one of two", "in an earlier attempt", "by an earlier release", "by none"],
)
def test_row_shows_aggregator_progress_beside_the_chain_status(
    execution: ExecutionState, snapshots: list[dict[str, Any]], shown: str
) -> None:
    (drawn,) = build_phase_tree("", phase_rows(execution, [], DEFINITION, STARTED_AT, snapshots)).children
    assert isinstance(drawn.label, Text)
    assert drawn.label.plain.split("  ")[2] == shown


def test_result_not_mined_by_the_deadline_is_not_progress() -> None:
    (row,) = phase_rows(BEGUN, [], DEFINITION, ChainTime(DEADLINE + 1), [CERTIFIED])
    assert (row["status"], row["progress"]) == ("TIMED_OUT", "")


@pytest.mark.parametrize("now", [STARTED_AT, DEADLINE + 1])
@pytest.mark.parametrize("waiting", [False, True])
def test_cancelled_execution_has_no_open_phase_and_none_that_times_out_later(
    now: ChainTime, waiting: bool
) -> None:
    begun = apply_event(NOT_BEGUN, replace(STARTED, waiting=waiting))
    cancelled = apply_event(begun, WorkflowCancelled(EXECUTION, OPERATORS[0]))
    (row,) = phase_rows(cancelled, [], DEFINITION, now, [CERTIFIED])
    assert (row["status"], row["seconds left"], row["progress"]) == ("INTERRUPTED", "", "")
    assert (row["stake signed"], row["not counted"]) == ("", "")


@pytest.mark.parametrize(("deadline", "status"), [(DEADLINE, "TIMED_OUT"), (DEADLINE + 600, "INTERRUPTED")])
def test_parallel_phase_of_a_failed_execution_timed_out_only_if_it_was_late_too(
    deadline: ChainTime, status: str
) -> None:
    execution = BEGUN
    for event in (
        replace(STARTED, phase_index=PhaseIndex(1), deadline=deadline),
        PhaseTimedOut(EXECUTION, STARTED.phase_index, STARTED.attempt, DEADLINE),
        WorkflowFailed(EXECUTION, STARTED.phase_index),
    ):
        execution = apply_event(execution, event)
    rows = phase_rows(execution, [], WorkflowDefinition("work", (phase(), phase())), ChainTime(DEADLINE + 1))
    assert [(row["status"], row["seconds left"]) for row in rows] == [("TIMED_OUT", ""), (status, "")]
