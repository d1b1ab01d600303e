"""Validates workflow definitions with the contract's rules, but with more helpful error messages.

`DefinitionError.rule` is the name of the matching contract error. The checks run in the contract's order, so both
report the same error first.
"""

from collections.abc import Callable

from hourglass.errors import DefinitionError
from hourglass.workflow.conditions.trigger_encoding import decode as decode_trigger
from hourglass.workflow.definition import PhaseDefinition, TriggerMode, WorkflowDefinition
from hourglass.workflow.limits import MAX_PHASES, MAX_TICKS
from hourglass.workflow.phases import PLANS, PhaseType
from hourglass.workflow.streams.series import decode_continuous_metadata

MAX_NAME_BYTES = 64
MAX_METADATA_BYTES = 1_024
MAX_TIMEOUT_S = 7 * 24 * 3_600
MAX_EXECUTION_TIMEOUT_S = 30 * 24 * 3_600
MAX_THRESHOLD_BPS = 10_000
MAX_ATTEMPTS = 16
MAX_OPERATOR_SET_ID = 2**32 - 1
MAX_STAKE = 2**256 - 1


def validate(definition: WorkflowDefinition) -> None:
    """Raise DefinitionError, naming the phase and the rule, if the contract would reject this definition.

    Operator sets, stake and operator tables are not checked, because that requires chain state.
    """
    _check_name("the workflow", definition.name, "NameLengthOutOfRange")
    phases = definition.phases
    if not 1 <= len(phases) <= MAX_PHASES:
        raise DefinitionError(
            f"the workflow has {len(phases)} phases; it must have 1 to {MAX_PHASES}.", "PhaseCountOutOfRange"
        )
    for index, phase in enumerate(phases):
        _check_phase(_phase_label(index, phase), phase)
    _check_names(phases)
    for index, phase in enumerate(phases):
        _check_dependencies(_phase_label(index, phase), index, phase, len(phases))
    _check_acyclic(definition)
    for index, phase in enumerate(phases):
        _check_trigger(_phase_label(index, phase), phase)
    if not 0 <= definition.execution_timeout_s <= MAX_EXECUTION_TIMEOUT_S:
        raise DefinitionError(
            f"the workflow's overall timeout is {definition.execution_timeout_s} s; "
            f"at most {MAX_EXECUTION_TIMEOUT_S} s are allowed.",
            "ExecutionTimeoutOutOfRange",
        )
    for index, phase in enumerate(phases):
        _check_options(_phase_label(index, phase), phase)
    _check_fallbacks(definition)


def _phase_label(index: int, phase: PhaseDefinition) -> str:
    return f"phase {phase.name!r} (number {index})"


def _check_name(where: str, name: str, rule: str) -> None:
    if not 1 <= len(name.encode("utf-8")) <= MAX_NAME_BYTES:
        raise DefinitionError(
            f"{where}: its name has {len(name)} characters; it must have 1 to {MAX_NAME_BYTES} bytes.", rule
        )


# ── Checks of a single phase ────────────────────────────────────────────────────────────────────────────


def _check_phase(where: str, phase: PhaseDefinition) -> None:
    _check_name(where, phase.name, "PhaseNameLengthOutOfRange")
    if not 1 <= phase.timeout_s <= MAX_TIMEOUT_S:
        raise DefinitionError(
            f"{where}: its timeout is {phase.timeout_s} s; it must be 1 to {MAX_TIMEOUT_S} s.",
            "TimeoutOutOfRange",
        )
    _check_threshold(where, phase)
    if not 0 <= phase.operator_set_id <= MAX_OPERATOR_SET_ID:
        raise DefinitionError(f"{where}: operator set {phase.operator_set_id} is not a uint32.")
    if not 0 <= phase.required_stake <= MAX_STAKE:
        raise DefinitionError(f"{where}: its required stake is not a uint256.")
    if len(phase.metadata) > MAX_METADATA_BYTES:
        raise DefinitionError(
            f"{where}: its metadata has {len(phase.metadata)} bytes; at most {MAX_METADATA_BYTES} are "
            "allowed.",
            "MetadataTooLarge",
        )
    if phase.phase_type is PhaseType.CONTINUOUS:
        _check_ticks(where, phase)
    if PLANS[phase.phase_type].gated and not phase.trigger_condition:
        raise DefinitionError(
            f"{where}: a CONDITIONAL phase needs a trigger condition.", "TriggerConditionMissing"
        )
    if not PLANS[phase.phase_type].gated and phase.trigger_condition:
        raise DefinitionError(
            f"{where}: {phase.phase_type.name} phases can't have a trigger condition.",
            "TriggerConditionNotSupported",
        )


def _check_threshold(where: str, phase: PhaseDefinition) -> None:
    min_threshold = 0 if PLANS[phase.phase_type].any_stake else 1
    if not min_threshold <= phase.consensus_threshold <= MAX_THRESHOLD_BPS:
        raise DefinitionError(
            f"{where}: its threshold is {phase.consensus_threshold} basis points; "
            f"it must be {min_threshold} to {MAX_THRESHOLD_BPS} (100 %).",
            "ThresholdOutOfRange",
        )


def _check_ticks(where: str, phase: PhaseDefinition) -> None:
    try:
        plan = decode_continuous_metadata(phase.metadata)
    except ValueError as error:
        raise DefinitionError(
            f"{where}: its metadata is not abi.encode(interval, updates): {error}.",
            "ContinuousMetadataMalformed",
        ) from error
    if not 1 <= plan.interval_s <= MAX_TIMEOUT_S:
        raise DefinitionError(
            f"{where}: its interval is {plan.interval_s} s; it must be 1 to {MAX_TIMEOUT_S} s.",
            "IntervalOutOfRange",
        )
    ticks = plan.updates or -(-phase.timeout_s // plan.interval_s)
    if ticks > MAX_TICKS:
        raise DefinitionError(
            f"{where}: it has {ticks} ticks; a series can have at most {MAX_TICKS}.", "TooManyTicks"
        )
    last_due = (ticks - 1) * plan.interval_s
    if last_due >= phase.timeout_s:
        raise DefinitionError(
            f"{where}: its last tick is due after {last_due} s, but its timeout is {phase.timeout_s} s.",
            "TicksDoNotFit",
        )


def _check_trigger(where: str, phase: PhaseDefinition) -> None:
    if not phase.trigger_condition:
        return
    try:
        decode_trigger(phase.trigger_condition, phase.dependencies)
    except DefinitionError as error:
        raise DefinitionError(f"{where}: {error.detail}", error.rule) from error


# ── Checks across phases ────────────────────────────────────────────────────────────────────────────────


def _check_names(phases: tuple[PhaseDefinition, ...]) -> None:
    names: set[str] = set()
    for index, phase in enumerate(phases):
        if phase.name in names:
            raise DefinitionError(
                f"{_phase_label(index, phase)}: another phase has this name.", "DuplicatePhaseName"
            )
        names.add(phase.name)


def _check_dependencies(where: str, index: int, phase: PhaseDefinition, phases: int) -> None:
    seen: set[int] = set()
    for dependency in phase.dependencies:
        if not 0 <= dependency < phases:
            raise DefinitionError(
                f"{where}: it depends on phase number {dependency}, which does not exist.",
                "DependencyOutOfRange",
            )
        if dependency == index:
            raise DefinitionError(f"{where}: it depends on itself.", "SelfDependency")
        if dependency in seen:
            raise DefinitionError(
                f"{where}: it names phase number {dependency} twice.", "DuplicateDependency"
            )
        seen.add(dependency)


def _check_acyclic(definition: WorkflowDefinition) -> None:
    stuck = _phases_blocked_by_cycle(definition, lambda phase: phase.dependencies)
    if stuck:
        names = ", ".join(repr(definition.phases[index].name) for index in stuck)
        raise DefinitionError(f"phases {names} wait for each other in a cycle.", "DependencyCycle")


def _phases_blocked_by_cycle(
    definition: WorkflowDefinition, needs: Callable[[PhaseDefinition], tuple[int, ...]]
) -> tuple[int, ...]:
    """Return the phases that are part of a dependency cycle, or that depend on such a phase. Uses Kahn's algorithm."""
    remaining = dict(enumerate(definition.phases))
    while ready := [
        index
        for index, phase in remaining.items()
        if not any(dependency in remaining for dependency in needs(phase))
    ]:
        for index in ready:
            del remaining[index]
    return tuple(remaining)


# ── Options ───────────────────────────────────────────────────────────────────────────────────────────


def _check_options(where: str, phase: PhaseDefinition) -> None:
    options = phase.options
    if not 0 <= options.max_attempts <= MAX_ATTEMPTS:
        raise DefinitionError(
            f"{where}: it has {options.max_attempts} attempts; at most {MAX_ATTEMPTS} are allowed.",
            "AttemptsOutOfRange",
        )
    conditional = options.trigger_mode is not TriggerMode.OPERATORS or options.skip_if_unmet
    if conditional and not PLANS[phase.phase_type].gated:
        raise DefinitionError(
            f"{where}: only CONDITIONAL phases have a trigger mode and can be skipped, not "
            f"{phase.phase_type.name}.",
            "OptionNotSupported",
        )


def _advise_on_dependencies(
    primary: PhaseDefinition, fallback: PhaseDefinition, definition: WorkflowDefinition
) -> str:
    """Name the dependencies that each phase lacks. The compiler may have added them, so the code need not show them."""
    sentences = []
    for phase, other in ((primary, fallback), (fallback, primary)):
        if missing := sorted(set(other.dependencies) - set(phase.dependencies)):
            listed = ", ".join(repr(definition.phases[index].name) for index in missing)
            sentences.append(f"The `after` of {phase.name!r} lacks {listed}.")
    return " ".join(sentences)


def _check_fallbacks(definition: WorkflowDefinition) -> None:
    phases = definition.phases
    primary_of: dict[int, int] = {}
    for index, phase in enumerate(phases):
        fallback = phase.options.fallback_phase
        has_fallback = phase.fallback is not None
        where = _phase_label(index, phase)
        if (fallback and not has_fallback) or (
            has_fallback and (fallback == index or not 0 <= fallback < len(phases))
        ):
            raise DefinitionError(
                f"{where}: phase number {fallback} can't be its fallback.", "FallbackOutOfRange"
            )
        if not has_fallback:
            continue
        if set(phases[fallback].dependencies) != set(phase.dependencies):
            advice = _advise_on_dependencies(phase, phases[fallback], definition)
            raise DefinitionError(
                f"{where}: its fallback {phases[fallback].name!r} must have the same dependencies. {advice}",
                "FallbackDependenciesDiffer",
            )
        if fallback in primary_of:
            raise DefinitionError(
                f"{where}: {phases[fallback].name!r} is already the fallback of "
                f"{phases[primary_of[fallback]].name!r}.",
                "FallbackShared",
            )
        primary_of[fallback] = index
    for index, phase in enumerate(phases):
        for dependency in phase.dependencies:
            if dependency in primary_of:
                raise DefinitionError(
                    f"{_phase_label(index, phase)}: it depends on {phases[dependency].name!r}, a fallback. "
                    f"Depend on {phases[primary_of[dependency]].name!r} instead, which has the "
                    "fallback's result.",
                    "FallbackIsDependency",
                )
    if _phases_blocked_by_cycle(
        definition, lambda phase: () if phase.fallback is None else (phase.fallback,)
    ):
        raise DefinitionError("the fallbacks form a cycle.", "FallbackCycle")
