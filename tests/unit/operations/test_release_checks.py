"""The rules by which a release is compared with the running streams and with the feeds of the previous version."""

from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from hourglass import Context, Workflow
from hourglass.errors import ConfigError
from hourglass.operations.declared.connected import can_follow
from hourglass.operations.declared.feed import ConnectedPhase, DeclaredFeed
from hourglass.operations.declared.plan import Plan
from hourglass.operations.progress import Progress
from hourglass.operations.project.feed_settings import FeedConfig
from hourglass.operations.releases import schedule_checks
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import Address, PhaseIndex, WorkflowId
from hourglass.workflow.schedules.terms import build_schedule

ACCOUNT, FIRST = Address(b"\x11" * 20), PhaseIndex(0)
STREAM = {"operator_set": 1, "threshold": "66.67%", "timeout": "6h2m", "interval": "1s", "keep": "latest"}


async def price(ctx: Context) -> int:
    return 1


async def prices(ctx: Context) -> dict[str, int]:
    return {"a": 1}


def registered(workflow: Workflow) -> RegisteredWorkflow:
    return RegisteredWorkflow(WorkflowId(bytes(32)), ACCOUNT, 1, bytes(32), ACCOUNT, (), workflow.compile())


def two_streams(workflow_timeout: str = "1d", timeout: str = "6h2m") -> RegisteredWorkflow:
    """Return a version whose other stream has always been shorter than the schedule's interval."""
    workflow = Workflow("ticker", timeout=workflow_timeout)
    workflow.continuous(**STREAM | {"timeout": timeout})(price)
    workflow.continuous(**STREAM | {"timeout": "10m"}, name="opening", after=[])(prices)
    return registered(workflow)


@pytest.mark.parametrize(
    "change", [{"workflow_timeout": "10m"}, {"timeout": "10m"}], ids=["workflow", "stream"]
)
async def test_the_gap_check_sees_every_stream_and_the_workflows_timeout(
    monkeypatch: pytest.MonkeyPatch, change: dict[str, str]
) -> None:
    latest = two_streams()
    running = SimpleNamespace(start=SimpleNamespace(payload=b"", execution_id=bytes(32)), version=latest)
    monkeypatch.setattr(schedule_checks.StreamMover, "list_running", AsyncMock(return_value=[running]))
    payer: Any = SimpleNamespace(
        address=ACCOUNT,
        progress=Progress(),
        network=SimpleNamespace(chain=SimpleNamespace(schedules=None)),
        chain=SimpleNamespace(
            latest_workflow=AsyncMock(return_value=latest),
            head=AsyncMock(return_value=SimpleNamespace(timestamp=1_800_000_000)),
        ),
    )
    plan = Plan(new_timings={"ticker": [build_schedule("6h", overlap="start")]})
    await schedule_checks.check_schedules(payer, two_streams(timeout="6h1m").definition, plan)
    with pytest.raises(ConfigError, match="will have gaps"):
        await schedule_checks.check_schedules(payer, two_streams(**change).definition, plan)


def one_stream(handler: Any = price, **changes: Any) -> RegisteredWorkflow:
    workflow = Workflow("ticker")
    workflow.continuous(**STREAM | {"name": "price"} | changes)(handler)
    return registered(workflow)


@pytest.mark.parametrize(
    ("change", "follows"),
    [
        ({"timeout": "1d"}, True),
        ({"handler": prices}, False),
        ({"sign_definition": True}, False),
        ({"operator_set": 2}, False),
        ({"name": "other"}, False),
    ],
    ids=["timeout", "keyed stream", "signed definition", "operator set", "name"],
)
def test_a_feed_follows_only_a_phase_with_its_name_and_immutable_terms(
    change: dict[str, Any], follows: bool
) -> None:
    connected = ConnectedPhase(one_stream(), FIRST)
    feed = DeclaredFeed(
        "Price", FeedConfig(policy="Policy"), "ticker", FIRST, "price", 1, None, ACCOUNT, connected
    )
    assert can_follow(feed, one_stream(**change)) is follows
