"""The page that shows a workflow's results as a line, with misses and deliveries on it."""

from collections.abc import Sequence

from aggregator.console.delivery_notes import DeliveryNote
from aggregator.console.overview import Events
from aggregator.console.rendering import render_page
from aggregator.console.results_over_time import MAX_TABLE_ROWS, phase_outcomes, results_over_time
from hourglass import Context, Workflow
from hourglass.workflow.encoding.value_codecs import INT, TEXT
from hourglass.workflow.execution.events import PhaseCompleted, PhaseTimedOut
from hourglass.workflow.execution.state import ExecutionState, ExecutionStatus, PhaseState, PhaseStatus
from hourglass.workflow.identifiers import (
    Address,
    Attempt,
    BlockNumber,
    ChainTime,
    ExecutionId,
    PhaseIndex,
    Round,
    WorkflowId,
)

ORACLE, WHO, FIRST = WorkflowId(bytes(32)), Address(bytes(20)), PhaseIndex(0)
FRAME = {"here": "executions", "head": None, "has_tasks": False, "links": ()}
oracle = Workflow("<oracle>")


@oracle.immediate(operator_set=1, threshold="66.67%", timeout=60)
async def price(ctx: Context) -> int:
    return 5


def ended(number: int, result: bytes | None) -> tuple[ExecutionState, Events]:
    """An execution whose phase ended in this block."""
    which = ExecutionId(number.to_bytes(32, "big"))
    if result is None:
        event: PhaseCompleted | PhaseTimedOut = PhaseTimedOut(which, FIRST, Attempt(1), ChainTime(5))
        phase = PhaseState(PhaseStatus.TIMED_OUT)
    else:
        event = PhaseCompleted(which, FIRST, Attempt(1), Round(0), result, 5, 5, WHO)
        phase = PhaseState(PhaseStatus.COMPLETED, completed=event)
    state = ExecutionState(which, ORACLE, WHO, b"", ExecutionStatus.COMPLETED, {FIRST: phase})
    return state, [(BlockNumber(number), event)]


def shown(*results: bytes | None) -> str:
    executions = [ended(10 * number, result) for number, result in enumerate(results, 1)]
    outcomes = [
        phase_outcomes(
            *timing,
            oracle.compile(),
            [] if number else [DeliveryNote(timing[0].execution_id, FIRST, "delivered")],
        )
        for number, timing in enumerate(executions)
    ]
    found = results_over_time(outcomes, oracle.compile())
    return render_page("workflow.html", name=oracle.name, phases=found, times={}, **FRAME)


def numbers(values: Sequence[int | None]) -> list[bytes | None]:
    return [None if value is None else INT.encode(value) for value in values]


def test_numbers_make_a_line_with_what_is_missing_and_what_was_delivered() -> None:
    page = shown(*numbers([4_000, None, 5_000, 4_500]))
    assert 'points="0.00,100.00 66.67,0.00 100.00,50.00"' in page
    assert page.count('class="missing"') == 1
    assert page.count('class="signed"') == 1
    assert "4,000, delivered" in page
    assert "<oracle>" not in page


def test_one_value_alone_and_texts_make_a_list_and_no_line() -> None:
    for results in ([INT.encode(7)], [TEXT.encode("<b>a</b>"), TEXT.encode("b")]):
        page = shown(*results)
        assert "polyline" not in page
        assert "<b>a</b>" not in page
        assert page.count("/console/executions/0x") == len(results)


def test_the_same_number_all_the_time_is_a_line_in_the_middle() -> None:
    assert 'points="0.00,50.00 100.00,50.00"' in shown(*numbers([7, 7]))


def test_the_latest_are_listed_latest_first() -> None:
    page = shown(*(TEXT.encode(f"value {number}") for number in range(MAX_TABLE_ROWS + 5)))
    assert page.index(f"value {MAX_TABLE_ROWS + 4}") < page.index("value 6")
    assert "value 4<" not in page
