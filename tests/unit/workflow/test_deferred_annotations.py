"""An author's annotations may name types that only the type checker imports."""

from typing import TYPE_CHECKING

import pytest

from hourglass import Context, Workflow
from hourglass.errors import DefinitionError
from hourglass.workflow.authoring.triggers import at_block, chain_event

if TYPE_CHECKING:
    from fractions import Fraction as Unimported

OPTIONS = {"operator_set": 1, "threshold": "66.67%", "timeout": 60}
TOKEN = "0x" + "11" * 20


def test_a_condition_and_its_helper_may_name_such_a_type() -> None:
    workflow = Workflow("deferred")

    def wait(unused: Unimported | None = None):
        return at_block(60)

    def when(ctx: Unimported):
        return wait()

    @workflow.conditional(when=when, **OPTIONS)
    async def later(ctx: Context) -> int:
        return 1

    assert [phase.name for phase in workflow.compile().phases] == ["later"]


def test_an_event_filter_may_name_such_a_type() -> None:
    def is_large(amount: Unimported) -> bool:
        return amount > 5

    assert chain_event(TOKEN, "Paid(uint256 amount)", where=is_large).where is is_large


def test_a_result_of_such_a_type_is_refused_by_name() -> None:
    workflow = Workflow("deferred")

    async def price(ctx: Context) -> Unimported: ...

    with pytest.raises(DefinitionError, match="invalid annotation: name 'Unimported'"):
        workflow.immediate(**OPTIONS)(price)
