"""Warnings for workflow definitions that are valid but probably wrong.

Each rule checks one problem and describes its consequence. Checks that need chain state are in
`certificate.operator_set_checks`.
"""

import inspect
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from enum import Enum
from types import CodeType
from typing import Any

from hourglass.errors import HandlerError
from hourglass.workflow.authoring.authored_phase import FixedCondition, Phase
from hourglass.workflow.authoring.call_expiry import warn_of_expiry
from hourglass.workflow.authoring.gate_checks import ignored_gates
from hourglass.workflow.authoring.instructions import list_instructions
from hourglass.workflow.authoring.named_phases import names_used_by
from hourglass.workflow.authoring.phase_lists import resolve_phases
from hourglass.workflow.authoring.requirements import Requirements
from hourglass.workflow.authoring.stake_tolerance import ManipulationMethod, stake_tolerance
from hourglass.workflow.authoring.triggers import NonEmptyResult
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.conditions.leaf_kinds import LeafInput, input_of, is_result_test
from hourglass.workflow.conditions.stored_waits import decode_whole_condition
from hourglass.workflow.conditions.trigger_conditions import (
    AllOf,
    AnyOf,
    Condition,
    FilteredEvent,
    Leaf,
    MultiSig,
    ResultCompare,
    alarm_phases_in,
    assert_uncombined,
    leaves_of,
)
from hourglass.workflow.conditions.trigger_encoding import decode
from hourglass.workflow.definition import FailurePolicy, PhaseDefinition, TriggerMode, WorkflowDefinition
from hourglass.workflow.encoding.abi_signatures import parse_event_signature
from hourglass.workflow.encoding.calls import Call
from hourglass.workflow.encoding.value_codecs import BOOL, INT
from hourglass.workflow.execution.aggregator_order import MIN_ROUND_TIMEOUT_S, round_timeout_s
from hourglass.workflow.identifiers import ZERO_ADDRESS, PhaseIndex, StakeWeight, Tick
from hourglass.workflow.phases import PLANS
from hourglass.workflow.reducers.basic import Weighed, identical
from hourglass.workflow.reducers.tolerance import ValueTolerance
from hourglass.workflow.review.code_review.rules import INDEXED, NEVER_MATCHES
from hourglass.workflow.review.critical_path import max_duration_s, min_duration_s
from hourglass.workflow.review.retry_warnings import warn_of_unretryable_call
from hourglass.workflow.schedules.terms import Overlap
from hourglass.workflow.streams.actions import Action
from hourglass.workflow.streams.alarms import FIRST_BACKOFF_S
from hourglass.workflow.streams.keyed.observations import KEYED
from hourglass.workflow.streams.series import (
    Series,
    TickSchedule,
    alarm_plan_of,
    depth_of,
    interval_of,
    sends_calls,
    tick_schedule_of,
)
from hourglass.workflow.streams.tick_depth import SUGGESTED_DEPTH, allows_depth, read_delay_s

MIN_ROUNDS = 2
"""The minimum number of rounds that should fit in a phase's timeout. If the first leader is offline, the phase needs a
later round to complete.
"""
ETHEREUM_BLOCK_S = 12
"""Ethereum's block time in seconds. Most other chains are faster."""
SLOW_WATCH_S = 3_600
RESULT_METHOD = "result"
APPROVAL_FUNCTION = "approved_by"
RESULT_GUARD_NAMES = frozenset({"has_result", "NoResultError"})


class Severity(Enum):
    """How serious a finding is."""

    ERROR = "error"
    """The contract would reject the workflow, or the workflow could not run."""
    WARNING = "warning"
    """The workflow would run, but probably not as intended."""
    FINE = "fine"
    """The check passed."""


@dataclass(frozen=True, slots=True)
class Finding:
    """The result of one check."""

    severity: Severity
    rule: str
    """The name of the violated rule. If the contract would revert, this is the name of the contract's custom error."""
    text: str
    phase: PhaseIndex | None = None
    """The phase that the finding concerns, or None for the whole workflow."""


def find_definition_warnings(workflow: Workflow, definition: WorkflowDefinition) -> tuple[Finding, ...]:
    """Return the warnings for a workflow, given its compiled definition."""
    findings = [
        *_warn_overall_timeout(definition),
        *_warn_alarm_schedules(workflow, definition),
        *_warn_several_streams(definition),
        *(Finding(Severity.WARNING, "ignored_values", text) for text in workflow._doubts),
        *(
            Finding(Severity.WARNING, NEVER_MATCHES.name, text)
            for text in _warn_unmatchable(event.doubt for event in workflow.awaited)
        ),
    ]
    for phase, phase_definition in zip(workflow.phases, definition.phases, strict=True):
        for rule, texts in (
            ("any_stake", _warn_no_threshold(phase_definition)),
            ("reducer_any_stake", _warn_manipulable_reducer(phase)),
            ("little_time", _warn_short_timeout(phase_definition)),
            ("result_may_be_missing", _warn_unchecked_results(phase, phase_definition, workflow, definition)),
            ("ignores_skip", _warn_ignored_gates(phase, phase_definition, workflow)),
            ("never_one_word", _warn_non_numeric_comparison(phase, phase_definition, workflow)),
            ("unwatched_approvals", _warn_unwatched_approvals(phase, phase_definition)),
            ("skipped_if_late", _warn_skipped_if_slow(phase, phase_definition, workflow)),
            ("acts_twice", _warn_unawaited_report(phase, definition)),
            ("unretryable_call", warn_of_unretryable_call(phase, workflow, definition)),
            ("unshared_block", _warn_unshared_block(phase, phase_definition)),
            ("unconditional_call", _warn_unconditional_call(phase, phase_definition)),
            ("slow_watch", _warn_slow_watch(phase_definition)),
            ("unfit_reducer", _warn_reducer_type(phase)),
            (INDEXED.name, _warn_ambiguous_event_indexing(phase)),
            (NEVER_MATCHES.name, _warn_unmatchable(phase._filter_doubts)),
        ):
            findings += [Finding(Severity.WARNING, rule, text, phase.index) for text in texts]
        expiry = warn_of_expiry(phase, phase_definition, workflow._payloads)
        findings += [Finding(Severity.WARNING, rule, text, phase.index) for rule, text in expiry]
    return tuple(findings)


# ── Time ──────────────────────────────────────────────────────────────────────────────────────────────


def _warn_overall_timeout(definition: WorkflowDefinition) -> Iterator[Finding]:
    limit_s = definition.execution_timeout_s
    if not limit_s:
        return
    min_s = min_duration_s(definition)
    max_s = max_duration_s(definition)
    if limit_s <= min_s:
        text = (
            f"Its series take {min_s} s one after another, but the execution ends after {limit_s} "
            "s: it only completes if they stop early."
        )
        yield Finding(Severity.WARNING, "overall_timeout", text)
    elif limit_s < max_s:
        text = (
            f"The execution ends after {limit_s} s, but its phases may take {max_s} s one after "
            "another, with all attempts and fallbacks: the last ones may be cut off."
        )
        yield Finding(Severity.WARNING, "overall_timeout", text)


def _warn_short_timeout(phase: PhaseDefinition) -> Iterator[str]:
    plan = PLANS[phase.phase_type]
    if plan.ticks:
        yield from _warn_short_ticks(tick_schedule_of(phase.metadata, 0, phase.timeout_s))
    elif plan.observes and phase.timeout_s < MIN_ROUNDS * round_timeout_s(phase.timeout_s):
        yield (
            f"The leading aggregator has {round_timeout_s(phase.timeout_s)} s before the next one takes over, "
            f"and the phase has {phase.timeout_s} s: if the first one is down, there is no time for a "
            "second."
        )
    elif phase.timeout_s < MIN_ROUND_TIMEOUT_S:
        yield (
            f"It has {phase.timeout_s} s for its handler, the signatures and a transaction, which is "
            "too short for most chains."
        )


def _warn_short_ticks(schedule: TickSchedule) -> Iterator[str]:
    if schedule.interval_s < MIN_ROUNDS * MIN_ROUND_TIMEOUT_S:
        yield (
            f"Its ticks are {schedule.interval_s} s apart, and a backup aggregator takes over only after "
            f"{MIN_ROUND_TIMEOUT_S} s, so a tick is missed if the aggregator that leads it is down. If you need every "
            f"tick, set an interval of at least {MIN_ROUNDS * MIN_ROUND_TIMEOUT_S} s."
        )
    last_due = schedule.due_time(schedule.tick_count)
    left_s = schedule.deadline - last_due
    if left_s < ETHEREUM_BLOCK_S:
        yield (
            f"Its last tick is due after {last_due} s and the timeout is {schedule.deadline} s: that leaves {left_s} s "
            f"for the series' transaction, and a block of Ethereum takes {ETHEREUM_BLOCK_S} s. Set a timeout of "
            f"{last_due + 2 * ETHEREUM_BLOCK_S} s, or fewer updates."
        )


# ── Alarms ────────────────────────────────────────────────────────────────────────────────────────────


def _warn_alarm_schedules(workflow: Workflow, definition: WorkflowDefinition) -> Iterator[Finding]:
    """Warn about a schedule that leaves a stream with `until` unwatched between two executions."""
    intervals_s = [plan.interval_s for plan in map(alarm_plan_of, definition.phases) if plan is not None]
    for schedule in workflow.schedules if intervals_s else ():
        interval_s = min(intervals_s)
        if schedule.overlap is Overlap.SKIP:
            text = f'Schedule {schedule.when!r} pays for each occurrence that it skips: set `overlap="wait"`.'
            yield Finding(Severity.WARNING, "paid_skips", text)
        if schedule.interval_s > max(interval_s, FIRST_BACKOFF_S):
            text = (
                f"After an alarm, nothing watches for up to {schedule.interval_s} s, until the next occurrence. "
                f'Waiting occurrences are free, so write `every("{interval_s}s")`.'
            )
            yield Finding(Severity.WARNING, "blind_gap", text)


def _warn_several_streams(definition: WorkflowDefinition) -> Iterator[Finding]:
    """Warn if another stream keeps the execution running after a stream has ended at its alarm."""
    streams = [phase for phase in definition.phases if phase.is_stream]
    watching = next(filter(alarm_plan_of, streams), None)
    other = next((phase for phase in streams if phase is not watching), None)
    if watching is not None and other is not None:
        text = (
            f"After an alarm, {watching.name!r} watches nothing until {other.name!r} has ended too, for up to "
            f"{other.timeout_s} s. A phase that runs after both waits as long, even with `any_of`. Check all "
            "conditions in one stream, or give each stream its own workflow."
        )
        yield Finding(Severity.WARNING, "several_streams", text)


def _warn_unawaited_report(phase: Phase[Any], definition: WorkflowDefinition) -> Iterator[str]:
    """Warn if an alarm's effect on another chain can take longer than the first backoff."""
    dependencies = (definition.phases[index] for index in definition.phases[phase.index].dependencies)
    stream = next((dependency for dependency in dependencies if alarm_plan_of(dependency)), None)
    if stream is None or any(phase.index in other.dependencies for other in definition.phases):
        return
    for consumer in phase.settings.remote_consumers[:1]:
        yield (
            f"A delivery to chain {consumer.chain_id} can take longer than {FIRST_BACKOFF_S} s, after which the same "
            f"alarm acts again. Add a last phase with `after=[{phase.name}]`, a timeout that covers the delivery, and "
            f"`when=all_of(found({stream.name}), delivered({phase.name}, chain={consumer.chain_id}))`."
        )


def _warn_unconditional_call(phase: Phase[Any], phase_definition: PhaseDefinition) -> Iterator[str]:
    """Warn about a `watch` whose handler cannot see that its previous call has taken effect."""
    code = inspect.unwrap(phase.handler).__code__ if sends_calls(phase_definition) else None
    # Any use of the context may be a read in a helper.
    if code is not None and code.co_argcount and not _uses_first_argument(code):
        yield (
            "Its handler reads no chain state, so every check would act, including the extra checks while executions "
            "overlap. Read the need from the contract. For a call at fixed times, return it from an `immediate` phase, "
            "and start that with `every`."
        )


def _warn_slow_watch(phase: PhaseDefinition) -> Iterator[str]:
    """Warn about a `watch` whose calls expire long before its next check."""
    if sends_calls(phase) and (interval_s := interval_of(phase)) > SLOW_WATCH_S:
        yield (
            "Its calls expire within 10 minutes, so a longer outage or gas spike at a check delays the action by "
            f'{interval_s:,} s. Checks cost the operators\' fees, but no gas: consider `every="10m"`.'
        )


def _uses_first_argument(code: CodeType) -> bool:
    name = code.co_varnames[0]
    loads = (
        instruction.argval
        for instruction in list_instructions(code)
        if instruction.opname.startswith("LOAD_FAST")
    )
    return name in code.co_cellvars or any(
        name in (operand if isinstance(operand, tuple) else (operand,)) for operand in loads
    )


def _warn_unshared_block(phase: Phase[Any], phase_definition: PhaseDefinition) -> Iterator[str]:
    """Warn about ticks whose values must be equal, although each operator reads its own head block."""
    is_exact = phase.tolerance == ValueTolerance() or phase.reducer is identical
    reads_head = PLANS[phase.phase_type].ticks and not depth_of(phase_definition)
    is_allowed = allows_depth(phase_definition.is_stream, alarm_plan_of(phase_definition) is not None)
    if is_exact and reads_head and is_allowed and "chain" in names_used_by(phase.handler):
        yield (
            "Operators must observe equal values, but each reads its own head block. A lagging endpoint can split a "
            f"tick, and an orphaned block can decide it. Set `depth={SUGGESTED_DEPTH}`, which delays each value by "
            f"{read_delay_s(SUGGESTED_DEPTH)} s on Ethereum."
        )


# ── Stake ─────────────────────────────────────────────────────────────────────────────────────────────


def _warn_no_threshold(phase: PhaseDefinition) -> Iterator[str]:
    if phase.consensus_threshold == 0:
        yield "Its threshold is none: any single operator with stake can decide the result."


def _warn_manipulable_reducer(phase: Phase[Any]) -> Iterator[str]:
    tolerance = stake_tolerance(phase)
    # A threshold of "none" is already reported by the `any_stake` rule.
    if (
        tolerance is not None
        and tolerance.moved_by is ManipulationMethod.ANY_STAKE
        and phase.settings.threshold
    ):
        yield tolerance.text
    elif phase.tolerance and phase.reducer and phase.reducer.tolerance and not phase.reducer.tolerance.share:
        yield (
            f"With the reducer {phase.reducer.name!r}, any stake can halt the phase by moving the result outside the "
            "tolerance. Use `stake_weighted_median` for numbers, or `majority` for other values."
        )


# ── Missing results and mismatched types ────────────────────────────────────────────────────────────────


def _warn_unchecked_results(
    phase: Phase[Any], phase_definition: PhaseDefinition, workflow: Workflow, definition: WorkflowDefinition
) -> Iterator[str]:
    guaranteed = _guaranteed_results(phase, phase_definition)
    optional = [
        index
        for index in phase_definition.dependencies
        if index not in guaranteed and _may_lack_result(definition, index)
    ]
    tests = [other._stated.test for other in resolve_phases(phase.settings.after, workflow.phases)]
    # The phases that the compiler adds have no result for the author's code to read.
    optional = [index for index in optional if not _is_added_by_compiler(workflow.phases[index])]
    if not optional or phase._returns is not None:
        return
    code = (phase.handler, phase.watch, phase.when, *tests)
    names = set().union(*(names_used_by(function) for function in code if function is not None))
    if RESULT_METHOD not in names or names & RESULT_GUARD_NAMES:
        return
    if missing := _find_missing_results(phase, optional, workflow):
        listed = ", ".join(repr(workflow.phases[index].name) for index in missing)
        yield (
            f"{listed} may end without a result, but its handler never calls `has_result`: it would "
            "fail on every operator."
        )


def _find_missing_results(
    phase: Phase[Any], optional: list[PhaseIndex], workflow: Workflow
) -> list[PhaseIndex]:
    """Return the optional dependencies, except those in a branch that have a result whenever the phase's code runs.

    The stored condition's form does not show that, because a short spelling leaves out the tests that others imply.
    """
    outcomes = Requirements(workflow.phases).outcomes
    if _runs_code_first(phase):
        runs = outcomes.reaches(outcomes.steps[phase.index].dependencies)
    else:
        runs = outcomes.runs(phase.index)
    in_branches = (index for index in optional if workflow.phases[index]._branch is not None)
    present = {index for index in in_branches if runs.implies(outcomes[index].has_value)}
    return [index for index in optional if index not in present]


def _runs_code_first(phase: Phase[Any]) -> bool:
    return (phase.when is not None or phase.watch is not None) and phase._branch is None


def _is_added_by_compiler(phase: Phase[Any]) -> bool:
    return phase._returns is not None or phase._awaits is not None or phase._stated.test is not None


def _warn_ignored_gates(
    phase: Phase[Any], phase_definition: PhaseDefinition, workflow: Workflow
) -> Iterator[str]:
    """Warn about a phase that delivers although an earlier phase has no result, unless its handler checks for that."""
    settings = phase.settings
    names = names_used_by(phase.handler)
    if (
        settings.run_if_skipped
        or names & RESULT_GUARD_NAMES
        or not (settings.consumer or settings.remote_consumers)
    ):
        return
    gates = {gate.index for gate in ignored_gates(phase, Requirements(workflow.phases))}
    if RESULT_METHOD not in names:
        unguarded = set(phase_definition.dependencies) - _guaranteed_results(phase, phase_definition)
        gates |= {index for index in unguarded if workflow.phases[index].settings.on_failure == "continue"}
    if gates:
        listed = ", ".join(repr(workflow.phases[index].name) for index in sorted(gates))
        yield (
            f"It delivers its result even if {listed} is skipped or ends without a result. Write a gate with "
            "`@workflow.when(…)`, which skips the phases after it, or check `ctx.has_result`. If this is intended, add "
            "`run_if_skipped=True`."
        )


def _guaranteed_results(phase: Phase[Any], phase_definition: PhaseDefinition) -> frozenset[PhaseIndex]:
    """Return the dependencies that are guaranteed to have a result when the phase's condition holds."""
    guaranteed = frozenset({phase.when.phase_index} if isinstance(phase.when, NonEmptyResult) else ())
    if not phase_definition.trigger_condition or _runs_code_first(phase):
        return guaranteed
    return guaranteed | _results_implied_by(decode(phase.trigger_condition, phase_definition.dependencies))


def _results_implied_by(condition: Condition) -> frozenset[PhaseIndex]:
    match condition:
        case AllOf(conditions):
            return frozenset[PhaseIndex]().union(*map(_results_implied_by, conditions))
        case AnyOf(conditions):
            return frozenset.intersection(*map(_results_implied_by, conditions))
        case _:
            assert_uncombined(condition)
            return frozenset({condition.phase_index} if is_result_test(condition) else ())


def _may_lack_result(definition: WorkflowDefinition, index: PhaseIndex) -> bool:
    phase = definition.phases[index]
    if phase.options.skip_if_unmet or phase.options.on_failure is FailurePolicy.CONTINUE:
        return True
    return phase.fallback is not None and _may_lack_result(definition, phase.fallback)


def _warn_non_numeric_comparison(
    phase: Phase[Any], phase_definition: PhaseDefinition, workflow: Workflow
) -> Iterator[str]:
    """Warn if a trigger condition compares a number with a result that is neither an int nor a bool. Such a condition
    can never hold.
    """
    for leaf in leaf_conditions(phase_definition):
        match leaf:
            case ResultCompare(index):
                compared = workflow.phases[index]
            case _ if input_of(leaf) is LeafInput.WATCHED_NUMBER and _compares_first_dependency(
                phase, phase_definition
            ):
                compared = workflow.phases[phase_definition.dependencies[0]]
            case _:
                continue
        if compared.result_type.name not in (INT.name, BOOL.name) and not list(alarm_phases_in(leaf)):
            yield (
                f"Its condition compares a number with the result of {compared.name!r}, which is "
                f"{compared.result_type.name}, not int256: it never holds. To act if a result is not empty, use "
                "`found`."
            )


def _warn_skipped_if_slow(
    phase: Phase[Any], phase_definition: PhaseDefinition, workflow: Workflow
) -> Iterator[str]:
    """Warn if a slow handler could cause the phase to be skipped.

    This happens when only operators can evaluate the condition. The contract then sees only a missed deadline, and
    assumes that the condition did not hold.
    """
    if not phase_definition.options.skip_if_unmet or not _compares_first_dependency(phase, phase_definition):
        return
    if any(input_of(leaf) is LeafInput.WATCHED_NUMBER for leaf in leaf_conditions(phase_definition)):
        name = workflow.phases[phase_definition.dependencies[0]].name
        yield (
            f"Its condition compares a value that operators take from {name!r}, so the contract can't distinguish "
            "an unmet condition from a slow handler, and skips the phase in both cases. Compare the result "
            f"directly, for example with `result_above({name}, …)`, so that the contract decides at once."
        )


def _warn_ambiguous_event_indexing(phase: Phase[Any]) -> Iterator[str]:
    """Warn about `where` filters whose event signature does not show which parameters are indexed.

    Event signatures inside handlers are checked by `code_review`.
    """
    leaves = leaves_of(phase.when.condition) if isinstance(phase.when, FixedCondition) else ()
    for leaf in leaves:
        if (
            isinstance(leaf, FilteredEvent)
            and leaf.where
            and not parse_event_signature(leaf.signature).has_known_indexing
        ):
            yield f"`{leaf.signature}` {INDEXED.explanation}: {INDEXED.remedy}."


def _warn_unmatchable(doubts: Iterable[str]) -> Iterator[str]:
    for doubt in filter(None, doubts):
        yield f"An event filter can never match, because {doubt}: {NEVER_MATCHES.remedy}."


def _warn_reducer_type(phase: Phase[Any]) -> Iterator[str]:
    problem = reducer_type_error(phase)
    if problem is not None and phase.reducer is not None:
        yield (
            f"Its reducer {phase.reducer.name!r} can't combine values of type "
            f"{phase.value_type.name}, so it never has a result ({problem})."
        )


def _compares_first_dependency(phase: Phase[Any], phase_definition: PhaseDefinition) -> bool:
    """Return True if the condition takes its value from the result of the first phase in `after`."""
    by_operators = phase_definition.options.trigger_mode is TriggerMode.OPERATORS
    return by_operators and phase.watch is None and bool(phase_definition.dependencies)


def _warn_unwatched_approvals(phase: Phase[Any], phase_definition: PhaseDefinition) -> Iterator[str]:
    if phase.watch is not None or phase_definition.options.trigger_mode is not TriggerMode.OPERATORS:
        return
    if phase.when is not None and APPROVAL_FUNCTION in names_used_by(phase.when):
        yield (
            "Its condition may need approvals, which operators only get from `watch`: add one that "
            "returns them."
        )
    elif any(isinstance(leaf, MultiSig) for leaf in leaf_conditions(phase_definition)):
        yield (
            "Its condition requires approvals, which operators get only from `watch`: add a `watch` that returns "
            'them, or use triggered_by="source" to let a trigger source submit them.'
        )


def leaf_conditions(phase: PhaseDefinition) -> Iterator[Leaf]:
    """Yield the leaves of the phase's trigger condition, if it has one."""
    if phase.trigger_condition:
        yield from leaves_of(decode_whole_condition(phase))


SAMPLE_CALL = Call(ZERO_ADDRESS, bytes(4))
SAMPLES: dict[str, tuple[Any, Any]] = {
    "int": (1, 2),
    "bool": (False, True),
    "str": ("a", "b"),
    "bytes": (b"\x01" * 32, b"\x02" * 32),
    "list[int]": ([1], [2]),
    "list[bytes]": ([b"\x01"], [b"\x02"]),
    "list[str]": (["a"], ["b"]),
    "dict[str, int]": ({"a": 1}, {"a": 2}),
    "Call": (None, SAMPLE_CALL),
    "list[Call]": ([], [SAMPLE_CALL]),
    "Action": (Action(), Action((SAMPLE_CALL,))),
}
"""Two sample values of each result type, used to test reducers."""


def reducer_type_error(phase: Phase[Any]) -> str | None:
    """Test the phase's reducer on sample values of the handler's type. Return the resulting type error, or None.

    A failure to agree on a value is not a type error. The result is also None if the phase has no reducer.
    """
    if phase.reducer is None or phase.value_type is KEYED:
        return None
    first, second = _sample_values(phase)
    for values in ((first, first, first), (first, second, second)):
        try:
            reduced = phase.reducer.reduce([Weighed(value, StakeWeight(1)) for value in values])
            phase.value_type.encode(reduced)
        except (TypeError, AttributeError) as error:
            return f"{type(error).__name__}: {error}"
        except HandlerError as error:
            return error.detail.removesuffix(".")
        except Exception:  # the reducer rejected the values, not their type
            continue
    return None


def _sample_values(phase: Phase[Any]) -> tuple[Any, Any]:
    if (layout := phase.value_type.layout) is not None:
        return layout.sample(False), layout.sample(True)
    if phase.value_type.name in SAMPLES:
        return SAMPLES[phase.value_type.name]
    # The phase combines series, so build sample series from a dependency's samples.
    (first, second) = next(_sample_values(part) for part in phase.settings.after if isinstance(part, Phase))
    return Series(1, {Tick(1): first}), Series(1, {Tick(1): second})
