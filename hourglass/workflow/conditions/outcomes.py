"""Describes, as formulas over the handlers' results, how the state machine resolves each phase of a workflow."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import NamedTuple, assert_never

from hourglass.workflow.conditions.formulas import (
    FALSE,
    TRUE,
    Formula,
    Variable,
    all_hold,
    any_holds,
    within,
)
from hourglass.workflow.conditions.stored_waits import WaitForm
from hourglass.workflow.conditions.trigger_conditions import (
    MAX_VALUE,
    AllOf,
    Always,
    AnyOf,
    BlockThreshold,
    CallReturnsTrue,
    ChainEvent,
    Comparison,
    Condition,
    DataHash,
    DynamicCondition,
    HasResult,
    MultiSig,
    Not,
    OracleValue,
    PriceThreshold,
    ResultCompare,
    ResultDelivered,
    TimeThreshold,
    assert_uncombined,
)
from hourglass.workflow.conditions.trigger_encoding import decode
from hourglass.workflow.definition import FailurePolicy, TriggerMode, WorkflowDefinition
from hourglass.workflow.identifiers import PhaseIndex

MIN_VALUE = -MAX_VALUE - 1
"""The lowest int256."""
NO_WORD = MAX_VALUE + 1
"""The value that stands for a result that is not one word, which satisfies no comparison."""
VALUE = "value"


@dataclass(frozen=True, slots=True)
class Step:
    """The parts of a phase that decide how it is resolved."""

    dependencies: tuple[PhaseIndex, ...]
    condition: Condition | None = None
    is_skippable: bool = False
    awaits_source: bool = False
    on_failure: FailurePolicy = FailurePolicy.FAIL_EXECUTION
    fallback: PhaseIndex | None = None
    values: tuple[int, int] = MIN_VALUE, NO_WORD
    """The range of its results, as the state machine reads them."""
    is_placeholder_if_unmet: bool = False
    """True if a false condition gives it a result on-chain, which stands for none."""
    returns: Condition | None = None
    """The condition whose truth value is its result, if the compiler has added the phase."""
    is_computed: bool = False
    """True if the definition stores only a part of the condition, so the chain never knows that it holds."""
    wait: WaitForm | None = None
    """How its wait ends, if no missed deadline skips it."""
    waiter: PhaseIndex | None = None
    """The phase that waits for it, and whose result says whether its condition has held."""
    awaits: Condition | None = None
    """The condition for which it waits, if it is such a phase."""
    must_come: bool = False
    """True if nothing in `awaits` can lapse, so that only results can make that condition false."""


class Outcome(NamedTuple):
    """How a phase ends, with its fallbacks, provided that the execution reaches it."""

    has_value: Formula
    is_stored: Formula
    """It has a result on-chain, which may be a placeholder."""
    is_skipped: Formula
    is_fatal: Formula
    """A false condition fails the execution. Other failures that do so need no formula, because nothing follows."""
    fails: Formula = FALSE
    """The phase itself fails, so that its failure policy applies."""


SUCCEEDS = Outcome(TRUE, TRUE, FALSE, FALSE)


class Outcomes:
    """The outcomes if all operators follow the workflow's code. Only `Enforced` may justify a shorter test."""

    def __init__(self, steps: Sequence[Step]) -> None:
        self.steps = steps
        self._outcomes: dict[PhaseIndex, Outcome] = {}
        self._reached: dict[PhaseIndex, Formula] = {}
        self._primaries = {step.fallback: PhaseIndex(index) for index, step in enumerate(steps)}

    @classmethod
    def of_definition(cls, definition: WorkflowDefinition) -> Outcomes:
        """Return the outcomes of a valid definition, whose results may have any type."""
        return cls(
            [
                Step(
                    phase.dependencies,
                    decode(phase.trigger_condition, phase.dependencies) if phase.trigger_condition else None,
                    phase.options.skip_if_unmet,
                    phase.options.trigger_mode is TriggerMode.SOURCE,
                    phase.options.on_failure,
                    phase.fallback,
                )
                for phase in definition.phases
            ]
        )

    def __getitem__(self, index: PhaseIndex) -> Outcome:
        if index not in self._outcomes:
            self._outcomes[index] = SUCCEEDS  # ends a cycle, which `validate` rejects
            self._outcomes[index] = self._resolve(index)
        return self._outcomes[index]

    def reaches(self, dependencies: Iterable[PhaseIndex]) -> Formula:
        """Return the formula that the execution gets past these phases."""
        for index in (dependencies := tuple(dependencies)):
            if index not in self._reached:
                self._reached[index] = TRUE
                self._reached[index] = self.reaches(self.steps[index].dependencies) & ~self[index].is_fatal
        return all_hold(self._reached[index] for index in dependencies)

    def is_taken(self, index: PhaseIndex) -> Formula:
        """Return the formula that the execution gets past the phase without skipping it."""
        return self.reaches([index]) & ~self[index].is_skipped

    def exclude_each_other(self, first: PhaseIndex, second: PhaseIndex) -> bool:
        """Return True if every execution skips at least one of the phases."""
        return self.is_taken(first) & self.is_taken(second) is FALSE

    def runs(self, index: PhaseIndex) -> Formula:
        """Return the formula that the phase's own handler may run. A fallback needs its primary's failure."""
        step = self.steps[index]
        primary = self._primaries.get(index)
        starts = self.reaches(step.dependencies)
        while primary is not None:
            # Any phase that starts can miss its deadline, but a skipped one starts no fallback.
            starts &= self[primary].fails
            primary = self._primaries.get(primary)
        return starts & self.may_hold(step.condition)

    def may_hold(self, condition: Condition | None) -> Formula:
        """Return the formula that the results do not make the condition false."""
        return TRUE if condition is None else self._evaluate(condition, TRUE)

    def must_hold(self, condition: Condition | None) -> Formula:
        """Return the formula that the results alone make the condition true."""
        return TRUE if condition is None else self._evaluate(condition, FALSE)

    def holds_with_waits(self, condition: Condition | None) -> Formula:
        """Return the formula that the condition holds, with a variable for each part that results do not decide."""
        match condition:
            case None:
                return TRUE
            case Not(part):
                return ~self.holds_with_waits(part)
            case AllOf(parts):
                return all_hold(map(self.holds_with_waits, parts))
            case AnyOf(parts):
                return any_holds(map(self.holds_with_waits, parts))
            case _:
                assert_uncombined(condition)
                happens = within(Variable(len(self.steps), repr(condition)), 1, 1)
                return self.must_hold(condition) | self.may_hold(condition) & happens

    def ancestors(self, dependencies: Iterable[PhaseIndex]) -> list[PhaseIndex]:
        """Return these phases and all that they wait for, in the order of their definition."""
        reached = list(dict.fromkeys(dependencies))
        for index in reached:  # the list grows
            reached += [other for other in self.steps[index].dependencies if other not in reached]
        return sorted(reached)

    def _evaluate(self, condition: Condition, undecided: Formula) -> Formula:
        match condition:
            case Always():
                return TRUE
            case Not(part):
                return ~self._evaluate(part, ~undecided)
            case AllOf(parts) | AnyOf(parts):
                combine: Callable[..., Formula] = all_hold if isinstance(condition, AllOf) else any_holds
                return combine(self._evaluate(part, undecided) for part in parts)
            case ResultCompare(index) if index < len(self.steps):
                return self[index].has_value & self._compare(condition)
            case HasResult(index) if index < len(self.steps):
                return self[index].is_stored
            case ResultDelivered(index) if index < len(self.steps):
                return self[index].is_stored & undecided
            case (
                PriceThreshold()
                | OracleValue()
                | DataHash()
                | MultiSig()
                | TimeThreshold()
                | BlockThreshold()
                | ResultCompare()
                | HasResult()
                | ChainEvent()
                | ResultDelivered()
                | CallReturnsTrue()
                | DynamicCondition()
            ):
                return undecided
            case _:
                assert_never(condition)

    def _compare(self, test: ResultCompare) -> Formula:
        step = self.steps[test.phase_index]
        value = test.value
        if step.returns is not None or step.awaits is not None:
            is_true = self._comes_to_hold(test.phase_index, step.returns or step.awaits)
            cases = (~is_true, 0), (is_true, 1)
            return any_holds(case for case, result in cases if test.comparison.evaluate(result, value))
        variable = Variable(test.phase_index, VALUE, *step.values)
        below = (MIN_VALUE, value - 1)
        above = (value + 1, MAX_VALUE)
        ranges = {
            Comparison.EQUAL: [(value, value)],
            Comparison.NOT_EQUAL: [below, above],
            Comparison.LESS: [below],
            Comparison.AT_MOST: [(MIN_VALUE, value)],
            Comparison.GREATER: [above],
            Comparison.AT_LEAST: [(value, MAX_VALUE)],
        }
        return any_holds(within(variable, *interval) for interval in ranges[test.comparison])

    def _comes_to_hold(self, index: PhaseIndex, condition: Condition | None) -> Formula:
        wait_ends = TRUE if self.steps[index].must_come else within(Variable(index, "wait ends"), 1, 1)
        return self.must_hold(condition) | self.may_hold(condition) & wait_ends

    def _starts_handler(self, index: PhaseIndex) -> Formula:
        """Return the formula that a phase whose wait no deadline ends gets past that wait."""
        step = self.steps[index]
        if step.waiter is not None:
            return self.must_hold(ResultCompare(step.waiter, Comparison.EQUAL, 1))
        if step.wait is WaitForm.PLACEHOLDER:
            return self._comes_to_hold(index, step.condition)
        return self.may_hold(step.condition)

    def _of_undefined_fallback(self, primary: PhaseIndex) -> Outcome:
        return SUCCEEDS

    def _resolve(self, index: PhaseIndex) -> Outcome:
        step = self.steps[index]
        is_failure_final = step.on_failure is FailurePolicy.FAIL_EXECUTION
        succeeds = TRUE if is_failure_final else within(Variable(index, "succeeds"), 1, 1)
        is_decided = FALSE if step.awaits_source or step.is_computed else self.must_hold(step.condition)
        # A wait that ends without a result looks the same on-chain, whether or not its condition came to hold.
        wait_ends = ~is_decided & self.may_hold(step.condition) & within(Variable(index, "wait ends"), 1, 1)
        if step.wait is not None:
            is_decided = self._starts_handler(index)
            wait_ends = FALSE
        # Only a triggered wait can start its fallback.
        can_fall_back = step.awaits_source and step.on_failure is FailurePolicy.FALLBACK
        has_value = is_decided & succeeds | (wait_ends & succeeds if can_fall_back else wait_ends)
        if step.is_placeholder_if_unmet:
            is_stored = succeeds
            is_skipped = ~is_decided
            fails = ~succeeds
        else:
            is_skipped = ~is_decided & ~wait_ends if step.is_skippable else FALSE
            is_stored = has_value
            fails = ~has_value & ~is_skipped
        if step.wait is WaitForm.PLACEHOLDER:
            is_stored = self.may_hold(step.condition)
        if step.on_failure is not FailurePolicy.FALLBACK:
            return Outcome(has_value, is_stored, is_skipped, fails if is_failure_final else FALSE, fails)
        fallback = self._of_undefined_fallback(index) if step.fallback is None else self[step.fallback]
        has_value |= fails & fallback.has_value
        return Outcome(
            has_value,
            is_stored | fails & fallback.is_stored,
            is_skipped & ~has_value | fails & fallback.is_skipped,
            fails & fallback.is_fatal,
            fails,
        )
