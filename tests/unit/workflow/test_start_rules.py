"""Events that start a workflow, from an amount on."""

import pytest

from hourglass import Workflow
from hourglass.chain.encoding.codec import load_contract
from hourglass.errors import DefinitionError
from hourglass.extensions.schedules.contracts.calls import build_create_for_events_call
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.workflow.authoring.triggers import chain_event
from hourglass.workflow.conditions.trigger_conditions import ChainEvent
from hourglass.workflow.identifiers import Address

TOKEN = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed"
TRANSFER = "Transfer(address,address,uint256)"
SCHEDULES, ALICE = Address(b"\x5c" * 20), Address(b"\xa1" * 20)


def called(event: ChainEvent) -> tuple[str, tuple[object, ...]]:
    """The function of `Schedules` that creates the schedule, and its arguments."""
    made = build_create_for_events_call(SCHEDULES, ALICE, "desk", event, SpendingLimits(1, 1), 0)
    return load_contract("Schedules").decode_call(made.data)


@pytest.mark.parametrize(
    "event",
    [TRANSFER, "Transfer(address indexed,address indexed,uint256)", "Paid(uint96,address)", "Paid(uint8)"],
)
def test_a_schedule_leaves_out_smaller_amounts(event: str) -> None:
    wanted = Workflow("desk").on_event(TOKEN, event, at_least=200)
    function, (_, at_least, _) = called(wanted)
    assert (function, at_least) == ("createForEventsFrom", 200)


def test_without_an_amount_schedules_of_the_first_release_will_do() -> None:
    wanted = Workflow("desk").on_event(TOKEN, TRANSFER)
    assert wanted == chain_event(TOKEN, TRANSFER)
    assert called(wanted)[0] == "createForEvents"


@pytest.mark.parametrize(
    ("event", "at_least", "says"),
    [
        ("Transfer(address indexed,address indexed,uint256 indexed)", 5, "an unsigned number"),
        ("Named(string indexed,address,uint256)", 5, "an unsigned number"),
        ("Moved(int256)", 5, "an unsigned number"),
        ("Moved(uint256[])", 5, "an unsigned number"),
        ("Moved(uint8)", 256, "256 is not a value of type uint8"),
        ("Moved(uint256)", -1, "-1 is not a value of type uint256"),
    ],
)
def test_an_amount_that_no_event_can_have_is_rejected(event: str, at_least: int, says: str) -> None:
    with pytest.raises(DefinitionError, match=says):
        Workflow("desk").on_event(TOKEN, event, at_least=at_least)


def test_a_filter_by_a_number_leaves_the_next_one_for_the_amount() -> None:
    with pytest.raises(DefinitionError, match="an unsigned number"):
        Workflow("desk").on_event(TOKEN, "Moved(uint256)", 7, at_least=5)
    assert Workflow("desk").on_event(TOKEN, "Moved(uint256,uint256)", 7, at_least=5)
