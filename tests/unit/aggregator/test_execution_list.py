"""The console's list of executions: what a search finds, and in which order."""

import pytest
from support import samples

from aggregator.console.execution_list import PAGE_SIZE, Search, search_executions
from hourglass.workflow.execution.events import (
    WorkflowCompleted,
    WorkflowExecutionStarted,
    WorkflowRegistered,
)
from hourglass.workflow.execution.history import History
from hourglass.workflow.identifiers import BlockNumber, ExecutionId, WorkflowId

ORACLE, BRIDGE = WorkflowId(b"\x01" * 32), WorkflowId(b"\x02" * 32)
COUNT = 120


def _id(number: int) -> ExecutionId:
    return ExecutionId(bytes([number]) * 32)


@pytest.fixture
def history() -> History:
    """Every third execution is the bridge's, and every second one has completed."""
    made = History()
    for workflow, name in ((ORACLE, "price-oracle"), (BRIDGE, "Bridge")):
        made.add(BlockNumber(1), WorkflowRegistered(workflow, samples.OPERATORS[0], name, 1, b""))
    for number in range(COUNT):
        workflow = BRIDGE if number % 3 == 0 else ORACLE
        payload = b"pair %d" % number
        begun = WorkflowExecutionStarted(_id(number), workflow, samples.OPERATORS[0], payload)
        made.add(BlockNumber(number + 2), begun)
        if number % 2 == 0:
            made.add(BlockNumber(number + 2), WorkflowCompleted(_id(number)))
    return made


def _found(history: History, **asked: str) -> list[ExecutionId]:
    return [
        execution.execution_id for execution in search_executions(history, Search.parse(asked)).executions
    ]


def test_the_latest_come_first_a_page_at_a_time(history: History) -> None:
    assert _found(history) == [_id(number) for number in range(COUNT - 1, COUNT - 1 - PAGE_SIZE, -1)]
    assert _found(history, page="3") == [_id(number) for number in range(COUNT - 1 - 2 * PAGE_SIZE, -1, -1)]


@pytest.mark.parametrize(
    ("query", "number"),
    [("0x0707", 7), ("0707", 7), ("PAIR 7", None), ("pair 77", 77)],
)
def test_ids_are_found_by_their_beginning_and_payloads_by_any_part(
    history: History, query: str, number: int | None
) -> None:
    assert _found(history, q=query) == ([] if number is None else [_id(number)])


def test_workflows_are_found_in_any_letter_case(history: History) -> None:
    found = search_executions(history, Search.parse({"q": "bridge"}))
    assert found.count == COUNT / 3
    assert {execution.workflow_id for execution in found.executions} == {BRIDGE}


def test_states_are_counted_within_what_was_found(history: History) -> None:
    found = search_executions(history, Search.parse({"q": "bridge", "state": "running"}))
    assert found.by_state == {"running": 20, "completed": 20, "failed": 0, "cancelled": 0}
    assert found.count == 20


@pytest.mark.parametrize("page", ["", "0", "-1", "x", "²", "99999999999999999999", "7"])
def test_a_page_that_is_not_there_is_the_first_or_the_last(history: History, page: str) -> None:
    assert search_executions(history, Search.parse({"page": page})).search.page in (1, 3)
