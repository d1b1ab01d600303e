"""What `hourglass dev` says of results and the contracts that they go to."""

from dataclasses import replace

from hourglass.cli.common.screen import parse_markup
from hourglass.cli.local.event_messages import EventMessages
from hourglass.extensions.delivery.contracts.port import ConsumerSet, Delivered
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import Consumer
from hourglass.workflow.execution.events import PhaseCompleted, WorkflowFailed
from hourglass.workflow.handler.context import Context
from hourglass.workflow.identifiers import Address, Attempt, ExecutionId, PhaseIndex, Round, WorkflowId

FEED, ONE, RUN = Address(b"\xfe" * 20), WorkflowId(b"\x01" * 32), ExecutionId(b"\x02" * 32)
AGREE, UPDATE = PhaseIndex(0), PhaseIndex(1)
oracle = Workflow("oracle")


@oracle.immediate(operator_set=1, threshold="66.67%", timeout=60)
async def agree(ctx: Context) -> int:
    return 5


@oracle.immediate(after=[agree], operator_set=1, threshold="66.67%", timeout=60, deliver_to=FEED)
async def update(ctx: Context) -> int:
    return 5


def completed(phase: PhaseIndex) -> PhaseCompleted:
    return PhaseCompleted(RUN, phase, Attempt(1), Round(0), (5).to_bytes(32, "big"), 1, 1, FEED)


def test_rejected_delivery_is_shown_once_and_then_as_delivered() -> None:
    effects = EventMessages(["oracle"], {FEED: "Feed"})
    effects.message_for_event(ConsumerSet(ONE, UPDATE, Consumer(FEED)))
    effects.track(RUN, ONE, oracle.compile())
    assert [effects.message_for_event(completed(phase)) for phase in (AGREE, UPDATE)] == [None, None]
    assert effects.undelivered_executions == {RUN}

    said = [effects.delivery_failure_message(RUN, UPDATE, error) for error in ("", "NotAPrice", "NotAPrice")]
    assert said == [None, "[red]✗[/red] oracle: Feed refuses `update`: NotAPrice", None]
    assert effects.message_for_event(Delivered(RUN, UPDATE, FEED)) == (
        "[green]✓[/green] oracle: Feed has acted on `update`: 5"
    )
    assert not effects.undelivered_executions


def test_other_workflows_are_nobodys_business() -> None:
    effects = EventMessages(["another"], {})
    effects.track(RUN, ONE, oracle.compile())
    assert effects.message_for_event(completed(UPDATE)) is None
    assert effects.message_for_event(Delivered(RUN, UPDATE, FEED)) is None


def test_a_workflows_name_may_look_like_markup() -> None:
    odd = "quote[/b]"
    effects = EventMessages([odd], {FEED: "Feed[/b]"})
    effects.track(RUN, ONE, replace(oracle.compile(), name=odd))
    told = (
        effects.message_for_event(Delivered(RUN, UPDATE, FEED)),
        effects.message_for_event(WorkflowFailed(RUN, UPDATE)),
    )
    assert [parse_markup(text or "").plain for text in told] == [
        "✓ quote[/b]: Feed[/b] has acted on `update`: its result",
        "✗ quote[/b] failed: hourglass why 0x02020202",
    ]
