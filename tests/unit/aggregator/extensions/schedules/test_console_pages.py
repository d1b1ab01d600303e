"""What the console shows of schedules: those for events, too, and the sentence that `hourglass why` gives."""

from dataclasses import replace

from aggregator.console.rendering import render_page
from aggregator.extensions.schedules.console_pages import TEMPLATES, add_trigger_names, build_schedule_page
from aggregator.extensions.schedules.console_snapshots import ScheduleSnapshot
from hourglass import Context, Workflow
from hourglass.extensions.schedules.contracts.port import EventSchedule, ScheduleOverview, SpendingLimits
from hourglass.extensions.schedules.contracts.status import PossibleStart, describe_schedule
from hourglass.workflow.execution.state import ExecutionState, ExecutionStatus
from hourglass.workflow.identifiers import Address, BlockNumber, ChainTime, ExecutionId, WorkflowId
from hourglass.workflow.starting_event import AwaitedResult

NOW, ETHER = ChainTime(1_790_000_000), 10**18
WHICH, OWNER = Address(b"\x01" * 20), Address(b"\x02" * 20)
FRAME = {"here": "schedules", "head": None, "has_tasks": False, "links": ()}
HOURLY = ScheduleOverview(
    WHICH, OWNER, OWNER, "<prices>", NOW - 600, False, 5, "1h", limits=SpendingLimits(ETHER, 10**9)
)
RUN = ExecutionState(ExecutionId(b"\7" * 32), WorkflowId(bytes(32)), WHICH, b"", ExecutionStatus.COMPLETED)


def test_a_schedules_page_says_why_it_starts_nothing() -> None:
    refusal, due = f"DepositTooSmall({ETHER}, 5)", PossibleStart(NOW - 600)
    view = build_schedule_page(ScheduleSnapshot(HOURLY, refusal, due), [RUN], NOW)
    assert (view.state, view.status) == ("needs attention", describe_schedule(HOURLY, NOW, due, refusal))
    page = render_page(TEMPLATES / "schedule.html", view=view, **FRAME)
    assert "a start costs 1 ETH" in page
    assert f"/console/executions/0x{RUN.execution_id.hex()}" in page
    assert "<prices>" not in page


def test_the_list_has_those_for_results_by_their_names() -> None:
    oracle = Workflow("oracle")

    @oracle.immediate(operator_set=1, threshold="66.67%", timeout=60)
    async def update(ctx: Context) -> int:
        return 5

    event = AwaitedResult("oracle", "update").event(OWNER, OWNER)
    awaits = EventSchedule(WHICH, "desk", event.emitter, event.topics, BlockNumber(0))
    unnamed = ScheduleSnapshot(
        replace(HOURLY, next_at=None, awaits=awaits, starts="result of a workflow"), ""
    )
    named = add_trigger_names(unnamed, [oracle.compile()])
    assert named.stands.starts == "result of oracle: update"
    assert add_trigger_names(unnamed, []) == unnamed
    page = render_page(TEMPLATES / "schedules.html", rows=[build_schedule_page(named, [], NOW)], **FRAME)
    assert "result of oracle: update" in page


def test_a_schedule_for_a_year_that_python_does_not_know_spoils_no_page() -> None:
    view = build_schedule_page(ScheduleSnapshot(replace(HOURLY, next_at=2**40 - 2), ""), [], NOW)
    assert "after the year 9999" in view.status.sentence
    for page in (
        render_page(TEMPLATES / "schedule.html", view=view, **FRAME),
        render_page(TEMPLATES / "schedules.html", rows=[view], **FRAME),
    ):
        assert "9999-12-31" in page
