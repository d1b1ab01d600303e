"""Why a conditional phase ran, waits or was skipped."""

from dataclasses import replace

import pytest
from support.samples import DEADLINE, EXECUTION, OPERATORS, TABLE, phase

from hourglass.records.names import Names
from hourglass.records.story import Gate
from hourglass.workflow.conditions.trigger_conditions import (
    AllOf,
    AnyOf,
    ChainEvent,
    Comparison,
    Condition,
    HasResult,
    Not,
    PriceThreshold,
    ResultCompare,
    ResultDelivered,
    TimeThreshold,
)
from hourglass.workflow.conditions.trigger_encoding import encode
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.encoding.abi_json import read_declarations
from hourglass.workflow.encoding.value_codecs import INT
from hourglass.workflow.execution.events import PhaseCompleted, PhaseStarted
from hourglass.workflow.execution.state import ExecutionState, ExecutionStatus, PhaseState, PhaseStatus
from hourglass.workflow.phases import PhaseType

ACTIVE, COMPLETED, SKIPPED = PhaseStatus.ACTIVE, PhaseStatus.COMPLETED, PhaseStatus.SKIPPED
STARTED = PhaseStarted(EXECUTION, 0, 1, TABLE.operator_set, 0, DEADLINE, bytes(32))
BELOW, PAUSED, WATCHED = ResultCompare(0, Comparison.LESS, 97), ResultDelivered(1), PriceThreshold(5, True)
RULED_OUT, EXPIRED = PhaseState(SKIPPED), PhaseState(SKIPPED, STARTED)


def done(value: int = 1) -> PhaseState:
    completed = PhaseCompleted(EXECUTION, 0, 1, 0, INT.encode(value), 1, 1, OPERATORS[0])
    return PhaseState(COMPLETED, STARTED, completed)


def gate(
    condition: Condition,
    state: PhaseState,
    price: int = 90,
    pause: PhaseState | None = None,
    metadata: bytes = b"",
) -> Gate:
    last = phase(PhaseType.CONDITIONAL, name="last", dependencies=(0, 1), trigger_condition=encode(condition))
    definition = WorkflowDefinition(
        "guard", (phase(name="price", metadata=metadata), phase(name="pause"), last)
    )
    phases = {0: done(price), 1: pause or done(), 2: state}
    return Gate(ExecutionState(EXECUTION, bytes(32), OPERATORS[0], b"", phases=phases), definition, 2)


@pytest.mark.parametrize(
    ("told", "text"),
    [
        (gate(BELOW, done()), "90 is below 97 (`price`)"),
        (gate(BELOW, RULED_OUT, 100), "100 is not below 97 (`price`)"),
        (gate(Not(BELOW), done(), 100), "100 is not below 97 (`price`)"),
        (gate(Not(BELOW), RULED_OUT), "90 is below 97 (`price`)"),
        (gate(BELOW, done(), -5, metadata=b"\xffscale=1e2 "), "-0.05 is below 0.97 (`price`)"),
        (gate(ResultCompare(0, Comparison.EQUAL, 90), done()), "`price` is 90"),
        (gate(ResultCompare(0, Comparison.NOT_EQUAL, 90), RULED_OUT), "`price` is 90"),
        (gate(AllOf((BELOW, PAUSED)), RULED_OUT, 100, RULED_OUT), "skipped with `pause`"),
        (gate(PAUSED, EXPIRED, pause=RULED_OUT), "skipped with `pause`"),
        (gate(BELOW, RULED_OUT, 100, RULED_OUT), "100 is not below 97 (`price`)"),
        (gate(AllOf((BELOW, PAUSED)), PhaseState(ACTIVE, STARTED)), "waits until `pause` has been delivered"),
        (gate(AllOf((BELOW, PAUSED)), done()), "`pause` has been delivered"),
        (gate(AnyOf((BELOW, WATCHED)), done()), "90 is below 97 (`price`)"),
        (gate(WATCHED, EXPIRED), "no quorum confirmed by the deadline that the value is above 5"),
        (gate(BELOW, PhaseState()), ""),
        (gate(AllOf((HasResult(1), BELOW)), done()), "90 is below 97 (`price`)"),
        (gate(AllOf((HasResult(1), BELOW)), RULED_OUT, pause=RULED_OUT), "skipped with `pause`"),
        (gate(Not(HasResult(1)), RULED_OUT), "`pause` has a result"),
        (
            gate(Not(AllOf((Not(HasResult(1)), BELOW))), RULED_OUT, pause=RULED_OUT),
            "`pause` has no result and 90 is below 97 (`price`)",
        ),
    ],
)
def test_a_condition_is_told_with_the_facts_that_decide_it(told: Gate, text: str) -> None:
    assert told.describe() == text
    assert not told.is_missed()


def test_a_phase_of_a_cancelled_execution_waits_for_nothing() -> None:
    told = gate(PAUSED, PhaseState(ACTIVE, STARTED))
    assert replace(told, execution=replace(told.execution, status=ExecutionStatus.CANCELLED)).describe() == ""


def test_an_awaited_event_is_named() -> None:
    names = Names.of(read_declarations("event Opened()"), {OPERATORS[0]: "Pool"})
    told = replace(gate(ChainEvent(OPERATORS[0], tuple(names.events)), done()), names=names)
    assert told.describe() == f"Pool ({OPERATORS[0]}) has logged Opened"


@pytest.mark.parametrize(
    ("told", "codes", "is_missed"),
    [
        (replace(gate(PAUSED, EXPIRED), delivered_at={1: DEADLINE}), [], True),
        (gate(PAUSED, EXPIRED), ["condition_unmet"], False),
        (gate(TimeThreshold(DEADLINE), EXPIRED), [], True),
        (gate(TimeThreshold(DEADLINE + 1), EXPIRED), ["no_answer"], False),
        (gate(WATCHED, EXPIRED), ["handler_failed"] * 3, True),
        (gate(WATCHED, EXPIRED), ["no_answer"] * 3, True),
        (gate(WATCHED, EXPIRED), ["no_answer", "condition_unmet", "condition_unmet"], False),
        (gate(WATCHED, PhaseState(SKIPPED, replace(STARTED, waiting=True))), ["no_answer"], False),
    ],
)
def test_a_skip_at_the_deadline_is_a_failure_if_the_condition_held_or_operators_failed(
    told: Gate, codes: list[str], is_missed: bool
) -> None:
    assert told.is_missed(codes) is is_missed


@pytest.mark.parametrize(("value", "text"), [(0, "`price` is false"), (1, "`price` is true")])
def test_a_condition_on_a_bool_states_true_or_false(value: int, text: str) -> None:
    told = gate(ResultCompare(0, Comparison.EQUAL, 1), done() if value else RULED_OUT, value)
    assert replace(told, names=Names(booleans=frozenset({"price"}))).describe() == text
