"""Compiles an author's decorated phases into the `WorkflowDefinition` that the contract stores."""

from collections.abc import Sequence
from fractions import Fraction
from typing import Any

from hourglass.errors import DefinitionError
from hourglass.workflow.authoring.authored_phase import FixedCondition, Phase, When
from hourglass.workflow.authoring.call_expiry import check_attempts_with_reads_at
from hourglass.workflow.authoring.comparisons import (
    has_new_comparison,
    read_condition,
    refuse_misread_comparisons,
)
from hourglass.workflow.authoring.computed_conditions import call_when_function
from hourglass.workflow.authoring.default_attempts import count_attempts
from hourglass.workflow.authoring.earlier_events import check_foreseen_events
from hourglass.workflow.authoring.function_values import interpret_value, is_stray_number
from hourglass.workflow.authoring.gate_checks import check_gates, is_corrected
from hourglass.workflow.authoring.requirements import POLICIES
from hourglass.workflow.authoring.triggers import NonEmptyResult, to_condition
from hourglass.workflow.authoring.uninsured_waits import with_uninsured_waits
from hourglass.workflow.authoring.waits import with_stored_wait
from hourglass.workflow.call_marks import CALLS_MARKER, OWED_MARKER
from hourglass.workflow.conditions.forms import NEVER
from hourglass.workflow.conditions.leaf_kinds import is_logged, is_threshold
from hourglass.workflow.conditions.trigger_conditions import (
    AllOf,
    Always,
    AnyOf,
    Condition,
    Not,
    ResultDelivered,
    TriggerError,
    alarm_phases_in,
)
from hourglass.workflow.conditions.trigger_encoding import (
    decode,
    decode_filtered_condition,
    encode_filtered_condition,
)
from hourglass.workflow.conditions.trigger_rules import (
    awaited_deliveries,
    evaluate_from_results,
    needs_offchain_data,
)
from hourglass.workflow.conditions.waiting import is_left_to_operators
from hourglass.workflow.definition import (
    NO_FALLBACK,
    SKIPPABLE_MARKER,
    FailurePolicy,
    PhaseDefinition,
    PhaseOptions,
    TriggerMode,
    WorkflowDefinition,
)
from hourglass.workflow.encoding.abi import WORD
from hourglass.workflow.handler.context import Context
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.limits import MAX_KEYS
from hourglass.workflow.phases import PLANS
from hourglass.workflow.rules import Rules
from hourglass.workflow.streams.actions import CALL, CALLS, OWED
from hourglass.workflow.streams.decimals import RAW_PREFIX, decimals_marker, decimals_of
from hourglass.workflow.streams.keyed.observations import MAX_KEYED_VALUES_PER_S
from hourglass.workflow.streams.latest import MAX_VALUES_PER_S
from hourglass.workflow.streams.series import (
    alarm_plan_of,
    decode_continuous_metadata,
    keyed_plan_of,
    tick_schedule_of,
)
from hourglass.workflow.validation import validate

MIN_LIST_BYTES = 3 * WORD
"""The ABI-encoded size of a one-item list: an offset, a length and the item."""


def compile_workflow(
    name: str, timeout_s: int, phases: Sequence[Phase[Any]], rules: Rules
) -> WorkflowDefinition:
    """Compile and validate a workflow. Raises DefinitionError if the workflow is invalid or could never complete."""
    compiled = tuple(
        with_stored_wait(_compile_phase(phase, phases, rules), phase, phases) for phase in phases
    )
    definition = WorkflowDefinition(name, compiled, timeout_s)
    validate(definition)
    _check_values_per_second(definition)
    for phase, compiled_phase in zip(phases, compiled, strict=True):
        # Later phases inherit a misread test, and their errors would hide this cause.
        if rules >= Rules.CHECKED:
            refuse_misread_comparisons(phase, phases)
        if compiled_phase.trigger_condition:
            _check_condition(phase, decode(phase.trigger_condition, compiled_phase.dependencies), definition)
        if isinstance(phase.when, FixedCondition):
            validate_dynamic_condition(phase.when.condition, phase, definition)
            if _is_upgraded(phases, rules):  # Operators get the rewritten condition, which can be longer.
                validate_dynamic_condition(phase._stated.condition, phase, definition)
        if (read := decimals_of(compiled_phase)) != phase.decimals:
            raise DefinitionError(
                f"phase {phase.name!r}: feeds would read {decimals_marker(read)!r} in its reducer's name or its "
                "metadata as its decimals: remove that text."
            )
        check_attempts_with_reads_at(phase, phases)
        _check_tick_value_size(phase, compiled_phase)
        _check_fallback_type(phase, compiled_phase, phases)
    check_gates(phases, rules)
    return with_uninsured_waits(definition)


def _compile_phase(phase: Phase[Any], phases: Sequence[Phase[Any]], rules: Rules) -> PhaseDefinition:
    settings = phase.settings
    if isinstance(settings.on_failure, str) and settings.on_failure in POLICIES:
        policy = POLICIES[settings.on_failure]
        fallback = NO_FALLBACK
    else:
        policy = FailurePolicy.FALLBACK
        fallback = _resolve_phase_index(phase, "on_failure", settings.on_failure, phases)
    if settings.attempts < 1:
        raise DefinitionError(
            f"phase {phase.name!r}: it needs at least one attempt, not {settings.attempts}."
        )
    attempts = count_attempts(phase, phases)
    metadata = phase.metadata if phase._gate is None else phase.metadata + SKIPPABLE_MARKER
    if rules >= Rules.CHECKED and phase.value_type in (CALL, CALLS) and not PLANS[phase.phase_type].ticks:
        metadata += OWED_MARKER if settings.calls_expire_s == OWED else CALLS_MARKER
    if phase.decimals is not None and not PLANS[phase.phase_type].observes:
        metadata = RAW_PREFIX + decimals_marker(phase.decimals).encode() + metadata
    return PhaseDefinition(
        name=phase.name,
        phase_type=phase.phase_type,
        timeout_s=settings.timeout_s,
        dependencies=tuple(
            _resolve_phase_index(phase, "after", dependency, phases) for dependency in settings.after
        ),
        trigger_condition=phase.trigger_condition,
        operator_set_id=settings.operator_set,
        metadata=metadata,
        required_stake=settings.required_stake,
        consensus_threshold=settings.threshold,
        options=PhaseOptions(
            avs=settings.avs,
            max_attempts=attempts if attempts > 1 else 0,
            on_failure=policy,
            fallback_phase=fallback,
            trigger_mode=phase.trigger_mode,
            skip_if_unmet=phase.skip_if_unmet,
        ),
        hash_only=settings.hash_only,
        consumer=settings.consumer,
        remote_consumers=settings.remote_consumers,
    )


def _resolve_phase_index(
    phase: Phase[Any], option: str, other: Phase[Any] | str, phases: Sequence[Phase[Any]]
) -> PhaseIndex:
    """Return the index of the phase that `option` refers to, by name or object. Raises DefinitionError if unknown."""
    for candidate in phases:
        if candidate is other or candidate.name == other:
            return candidate.index
    where = f"phase {phase.name!r}: `{option}`"
    if isinstance(other, str):
        raise DefinitionError(f"{where} names {other!r}, which is not a phase of this workflow.")
    if getattr(other, "name", None) is None:
        raise DefinitionError(f"{where} contains {other!r}; use phases or their names.")
    raise DefinitionError(f"{where} names {other.name!r}, a phase of another workflow.")


async def run_when_function(
    function: When, phase: Phase[Any], phases: Sequence[Phase[Any]], context: Context, rules: Rules
) -> Any:
    """Return the condition that a waiting phase's function stands for under these rules.

    Raises TriggerError, or the function's own exception.
    """
    if isinstance(function, NonEmptyResult) or not _is_upgraded(phases, rules):
        given = await call_when_function(function, context, is_strict=False)
        if isinstance(given, Condition) and has_new_comparison(given):
            raise TriggerError(
                "only an int or a Decimal can be compared here: write `rules: 2`, and build the release again."
            )
        return given
    given = await call_when_function(function, context, is_strict=rules >= Rules.CHECKED)
    if is_stray_number(given, phase):
        return given  # The caller refuses it as an invalid condition.
    stated = interpret_value(given, phase, phases, context, rules)
    if rules >= Rules.CHECKED:
        check_foreseen_events(stated, phase, phases)
    condition = read_condition(stated, phase, phase._branch is not None, phases)
    if is_left_to_operators(condition):
        return condition
    # The outcome is never too long to send, as a condition can be.
    return Always() if evaluate_from_results(condition, context.results.items()) else NEVER


def _is_upgraded(phases: Sequence[Phase[Any]], rules: Rules) -> bool:
    """Return False if agents of release 0.9.0 may run these phases too, and must get the same conditions."""
    return rules >= Rules.CHECKED or (rules is Rules.UNSTATED and is_corrected(phases))


def validate_dynamic_condition(given: Any, phase: Phase[Any], definition: WorkflowDefinition) -> Condition:
    """Validate a condition returned by a phase's `when` function, using the rules for static conditions.

    Raises DefinitionError if the condition is invalid.
    """
    try:
        condition = to_condition(given)
        decode_filtered_condition(
            *encode_filtered_condition(condition), definition.phases[phase.index].dependencies
        )
    except DefinitionError as error:
        raise DefinitionError(f"phase {phase.name!r}: {error.detail}", error.rule) from error
    _check_condition(phase, condition, definition)
    return condition


def _check_condition(phase: Phase[Any], condition: Condition, definition: WorkflowDefinition) -> None:
    """Check that the phase's trigger condition can hold, and raise DefinitionError otherwise.

    For example, a comparison needs a value to compare, and a wait for a delivery needs a consumer.
    """
    compiled = definition.phases[phase.index]
    is_strict = phase._branch or any(
        other._branch for other in phase.settings.after if isinstance(other, Phase)
    )
    by_operators = compiled.options.trigger_mode is TriggerMode.OPERATORS
    if phase._branch and phase._branch.own and needs_offchain_data(condition):
        raise DefinitionError(
            f"phase {phase.name!r}: a branch has no watched value and no approvals. Compare a phase, as in "
            "`price > 3_000`, or use `conditional` with `watch`. For an approval after a branch, record it in your "
            "contract and wait with `call_returns_true`, as the guide to conditions shows."
        )
    if is_strict and _holds_before_its_wait(condition):
        raise DefinitionError(
            f"phase {phase.name!r}: `not_` of an event or a delivery holds at once, so the branch would not wait for "
            "it. Join it with `at_time` in `all_of`. A call that is owed can still act after that time."
        )
    if by_operators and needs_offchain_data(condition) and phase.watch is None and not phase.settings.after:
        raise DefinitionError(
            f"phase {phase.name!r}: its condition has no value to compare: add a `watch`, or a phase "
            "in `after` whose result is the value."
        )
    for stream in alarm_phases_in(condition):
        if alarm_plan_of(definition.phases[stream]) is None:
            raise DefinitionError(
                f"phase {phase.name!r}: it waits for an alarm of {definition.phases[stream].name!r}, which has no "
                "`until=True`: pass the stream's phase object to `found`."
            )
    for awaited in awaited_deliveries(condition):
        _check_awaited_delivery(phase, awaited, definition)


def _check_awaited_delivery(
    phase: Phase[Any], awaited: ResultDelivered, definition: WorkflowDefinition
) -> None:
    """Raise DefinitionError unless operators check the `delivered` condition, and its phase has such a consumer."""
    compiled = definition.phases[phase.index]
    index = awaited.phase_index
    message_prefix = f"phase {phase.name!r}: it waits for the delivery of phase number {index}'s result"
    if index not in compiled.dependencies:
        raise DefinitionError(f"{message_prefix}, but does not depend on that phase: add it to `after`.")
    if compiled.options.trigger_mode is not TriggerMode.OPERATORS:
        raise DefinitionError(
            f'{message_prefix}, which only operators can check: remove `triggered_by="source"`.'
        )
    for candidate_index in definition.fallback_chain(index):
        candidate = definition.phases[candidate_index]
        if candidate.is_stream:
            raise DefinitionError(
                f"{message_prefix}, but {candidate.name!r} is a stream: its feeds get values, not its result."
            )
        remote_chain_ids = {consumer.chain_id for consumer in candidate.remote_consumers}
        if awaited.chain_id is not None and awaited.chain_id not in remote_chain_ids:
            raise DefinitionError(
                f"{message_prefix} on chain {awaited.chain_id}, but {candidate.name!r} has no consumer "
                f"there: name one in its `deliver_to`, as Consumer(…, chain_id={awaited.chain_id})."
            )
        if awaited.chain_id is None and candidate_index not in definition.consumers:
            hint = ": give it a `deliver_to`"
            if remote_chain_ids:
                hint = " on the workflow's own chain: name the other chain, as delivered(…, chain=…)"
            raise DefinitionError(f"{message_prefix}, but {candidate.name!r} has no consumer{hint}.")


def _holds_before_its_wait(condition: Condition, is_negated: bool = False) -> bool:
    """Return True if the condition negates an event or a delivery, and sets no time before which it is false."""
    match condition:
        case Not(part):
            return _holds_before_its_wait(part, not is_negated)
        case AllOf(parts) if not is_negated and any(map(is_threshold, parts)):
            return False
        case AllOf(parts) | AnyOf(parts):
            return any(_holds_before_its_wait(part, is_negated) for part in parts)
        case _:
            return is_negated and is_logged(condition)


def _check_tick_value_size(phase: Phase[Any], compiled: PhaseDefinition) -> None:
    """Check that each tick of a list-valued series has room for at least one list item.

    All ticks share the size limit of one result. Raises DefinitionError if there are too many ticks.
    """
    if not PLANS[compiled.phase_type].ticks or not phase.value_type.is_list:
        return
    schedule = tick_schedule_of(compiled.metadata, 0, compiled.timeout_s)
    if schedule.max_value_bytes < MIN_LIST_BYTES:
        raise DefinitionError(
            f"phase {phase.name!r}: with {schedule.tick_count} ticks, each value is limited to "
            f"{schedule.max_value_bytes} bytes, too few for a list: use fewer ticks, or return an int."
        )


def _check_values_per_second(definition: WorkflowDefinition) -> None:
    streams = (decode_continuous_metadata(phase.metadata) for phase in definition.phases if phase.is_stream)
    per_s = sum(Fraction(1, stream.interval_s) for stream in streams)
    if per_s > MAX_VALUES_PER_S:
        raise DefinitionError(
            f"the workflow's streams produce {float(per_s):g} values a second, but at most {MAX_VALUES_PER_S} are "
            "allowed: give them a longer `interval`, or have one stream return a dict[str, int]."
        )
    keyed = filter(None, map(keyed_plan_of, definition.phases))
    per_s = sum(Fraction(stream.max_keys or MAX_KEYS, stream.interval_s) for stream in keyed)
    if per_s > MAX_KEYED_VALUES_PER_S:
        raise DefinitionError(
            f"the workflow's keyed streams may produce {float(per_s):g} values a second, but at most "
            f"{MAX_KEYED_VALUES_PER_S} are allowed: give them a longer `interval`, or a `max_keys` below {MAX_KEYS}."
        )


def _check_fallback_type(phase: Phase[Any], compiled: PhaseDefinition, phases: Sequence[Phase[Any]]) -> None:
    if compiled.fallback is None:
        return
    fallback = phases[compiled.fallback]
    if fallback.result_type != phase.result_type:
        raise DefinitionError(
            f"phase {phase.name!r}: its fallback {fallback.name!r} has a result of another type; both "
            "must have the same type."
        )
    if fallback.decimals != phase.decimals:
        raise DefinitionError(
            f"phase {phase.name!r}: it has `decimals={phase.decimals}`, and its fallback {fallback.name!r} has "
            f"{fallback.decimals}; both must have the same."
        )
