"""States all that the compiler may assume when it drops or shortens a test: what the state machine itself enforces.

    Enforced                                                       Left free
    A phase starts after its dependencies have ended               Every certified result, in value and in length
    A phase whose stored condition is false gets no own result     Whatever only operators evaluate
    Only a phase with `skip_if_unmet` is skipped                   Whether a phase that starts gets a result
    A failure ends the execution, or follows its policy            Whether an undefined fallback gives a result

With any other assumption, the operators of one phase could start another against its author's condition.
"""

from collections.abc import Sequence
from typing import NamedTuple

from hourglass.workflow.conditions.formulas import FALSE, Variable, within
from hourglass.workflow.conditions.outcomes import Outcome, Outcomes, Step
from hourglass.workflow.conditions.trigger_conditions import (
    Condition,
    DynamicCondition,
    HasResult,
    ResultDelivered,
)
from hourglass.workflow.conditions.trigger_encoding import map_leaves
from hourglass.workflow.definition import FailurePolicy
from hourglass.workflow.identifiers import PhaseIndex


class StoredStep(NamedTuple):
    """The parts of a phase's definition by which the state machine resolves it."""

    dependencies: tuple[PhaseIndex, ...]
    condition: Condition | None
    is_skippable: bool
    awaits_source: bool
    on_failure: FailurePolicy
    fallback: PhaseIndex | None


class Enforced(Outcomes):
    """The outcomes that the state machine permits, whatever operators sign."""

    def __init__(self, stored: Sequence[StoredStep]) -> None:
        super().__init__(
            [
                Step(
                    *step._replace(condition=step.condition and as_decided(step.condition, step.is_skippable))
                )
                for step in stored
            ]
        )

    def _of_undefined_fallback(self, primary: PhaseIndex) -> Outcome:
        # Tests see only its result. `check_gates` asks whether it can be skipped, once it is defined.
        has_result = within(Variable(primary, "fallback succeeds"), 1, 1)
        return Outcome(has_result, has_result, FALSE, FALSE)


def as_decided(condition: Condition, is_skippable: bool) -> Condition:
    """Return the condition without its tests for a result's presence, unless the state machine makes them."""
    if is_skippable:
        return condition
    return map_leaves(
        condition, lambda leaf: DynamicCondition() if isinstance(leaf, HasResult | ResultDelivered) else leaf
    )
