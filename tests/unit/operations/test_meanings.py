"""Under a policy that records no meanings, a stream keeps its name, its number and its decimals."""

from decimal import Decimal

import pytest

from hourglass import Context, Workflow
from hourglass.operations.policies.meanings import describe_changed_meaning
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.release import with_release

TERMS = {"operator_set": 1, "threshold": "66.67%", "timeout": "1h"}


async def handler(ctx: Context) -> int:
    return 1


def definition(phases: str) -> WorkflowDefinition:
    """An upper-case letter is a stream that signs its definition, and a lower-case one is a result."""
    workflow = Workflow("ticker")
    for name in phases:
        if name.isupper():
            options = {"interval": "1s", "keep": "latest", "sign_definition": True}
            workflow.continuous(**TERMS, **options, name=f"stream_{name.lower()}")(handler)
        else:
            workflow.immediate(**TERMS, name=name)(handler)
    return with_release(workflow.compile(), bytes(32))


@pytest.mark.parametrize(
    ("earlier", "proposed"),
    [(["A"], "AB"), (["AB"], "A"), (["aB"], "cB"), (["A"], "bA"), (["A", "B"], "B"), ([], "A")],
    ids=["added", "removed", "renamed result", "moved aside", "renamed earlier", "first"],
)
def test_a_change_that_gives_no_feed_other_values_passes(earlier, proposed):
    assert describe_changed_meaning([definition(each) for each in earlier], definition(proposed)) == ""


@pytest.mark.parametrize(
    ("earlier", "proposed", "number"),
    [(["A"], "B", 0), (["AB"], "BA", 0), (["CA", "C"], "CB", 1), (["A", "c"], "B", 0)],
    ids=["renamed", "swapped", "after a removal", "after a result"],
)
def test_another_stream_at_an_earlier_streams_number_is_rejected(earlier, proposed, number):
    objection = describe_changed_meaning([definition(each) for each in earlier], definition(proposed))
    assert f"number {number}, which was 'stream_a' and would be 'stream_b'" in objection


def test_stated_decimals_change_only_by_a_rollback_to_a_release_without_them():
    async def price(ctx: Context) -> Decimal:
        return Decimal(1)

    def stating(decimals: int) -> WorkflowDefinition:
        workflow = Workflow("ticker")
        workflow.continuous(**TERMS, interval="1s", keep="latest", name="stream_a", decimals=decimals)(price)
        return workflow.compile()

    earlier = [definition("A"), stating(8), definition("A")]
    proposals = stating(8), definition("A"), stating(6), definition("Ab")
    assert [bool(describe_changed_meaning(earlier, each)) for each in proposals] == [False, False, True, True]
