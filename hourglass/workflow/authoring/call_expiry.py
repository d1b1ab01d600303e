"""The option `calls_expire`, by which a phase states whether its calls are a decision or are owed."""

from collections.abc import Iterator, Set
from dataclasses import replace
from typing import Any, assert_never

from hourglass.errors import DefinitionError
from hourglass.workflow.authoring.authored_phase import FixedCondition, Phase
from hourglass.workflow.authoring.default_attempts import count_attempts
from hourglass.workflow.authoring.phase_lists import Phases, resolve_phases, with_dependencies, with_fallbacks
from hourglass.workflow.conditions.leaf_kinds import LeafInput, input_of, is_awaited
from hourglass.workflow.conditions.trigger_conditions import (
    Leaf,
    leaves_of,
)
from hourglass.workflow.conditions.waiting import awaited_conditions, waits_for_condition
from hourglass.workflow.definition import (
    FINALITY_S,
    READS_AT_MARKER,
    UNTIL_FINALIZED,
    PhaseDefinition,
    TriggerMode,
    read_dependency_of,
)
from hourglass.workflow.handler.context import Context
from hourglass.workflow.phase_arguments import Duration, parse_seconds
from hourglass.workflow.phases import PLANS
from hourglass.workflow.rules import Rules
from hourglass.workflow.schedules.terms import DAY_S
from hourglass.workflow.streams.actions import CALL, CALLS, MAX_LIFETIME_S, MIN_LIFETIME_S, OWED, CallTerms
from hourglass.workflow.streams.alarms import Found, decode_found

CALL_DELIVERY_TIME_S = 300
"""The time in which a result's calls must be delivered on the source chain after their phase's timeout."""
UNSTATED_RULES_DELIVERY_TIME_S = 1_800
"""The same time in a project that states no rules, whose timers may rely on the default of release 0.8.0."""
UNSTATED_EXPIRY_MESSAGE = (
    "It does not state how long its calls last. Two calls for one need can then both act, even an hour or a day later, "
    'and a later call is lost. Write `calls_expire="5m"` for a response such as a pause, or `calls_expire="never"` for '
    "work that must not be lost, such as a payout."
)
UNDELIVERED_CALLS_MESSAGE = (
    "It states `calls_expire` but no `deliver_to`, so its calls are certified and never made. Name a forwarder, as in "
    '`deliver_to=contract_address("forwarder")`, unless you connect one after the registration.'
)
COMPUTED_CONDITION_MESSAGE = (
    "If its function returns a condition on a watched value or on approvals, `calls_expire` counts from the phase's "
    "start, and the calls can expire during the wait. In that case, return them from a later phase."
)


def parse_calls_expire(given: Duration | None, where: str) -> int | None:
    """Return the calls' lifetime in seconds, OWED for "never", or None. Raises DefinitionError."""
    if given is None or given == "never":
        return None if given is None else OWED
    lifetime_s = parse_seconds(given, where, "its `calls_expire`")
    if not MIN_LIFETIME_S <= lifetime_s <= MAX_LIFETIME_S:
        raise DefinitionError(
            f'{where}: its `calls_expire` is {lifetime_s} s; it must be "1m" to "1h", or "never" for work that must '
            "not be lost."
        )
    return lifetime_s


def check_calls_expire(phase: Phase[Any]) -> None:
    """Raise DefinitionError if the phase has no calls to expire, or if they would often be certified too late."""
    if (lifetime_s := phase.settings.calls_expire_s) is None:
        return
    where = f"phase {phase.name!r}"
    if phase.value_type not in (CALL, CALLS):
        raise DefinitionError(
            f"{where}: `calls_expire` is for a phase whose result is a Call or a list of calls: remove it."
        )
    if lifetime_s == OWED:
        return
    remote = phase.settings.remote_consumers
    if lifetime_s < FINALITY_S and any(
        consumer.confirmations in (None, UNTIL_FINALIZED) for consumer in remote
    ):
        raise DefinitionError(
            f"{where}: its `calls_expire` is {lifetime_s} s, but a delivery to another chain waits for Ethereum's "
            'finality: write at least "30m", or give the `Consumer` fewer `confirmations`.'
        )
    is_undated = phase.trigger_mode is not TriggerMode.SOURCE and not all(map(_is_dated, _awaited(phase)))
    if is_undated and phase.settings.timeout_s > lifetime_s:
        raise DefinitionError(
            f"{where}: it can wait {phase.settings.timeout_s} s for its condition, but its handler reads the block in "
            f"which that wait began, so its calls would expire after {lifetime_s} s of it. Return them from a later "
            "phase."
        )


def add_call_terms(phase: Phase[Any], context: Context, calls: bytes) -> bytes:
    """Put the phase's terms, if it states any, before its encoded calls."""
    if not calls or (lifetime_s := phase.settings.calls_expire_s) is None:
        return calls
    # Any other phase reads the block in which it starts, which a speculative signature cannot name.
    waits = lifetime_s != OWED and (phase.trigger_mode is TriggerMode.SOURCE or _awaited(phase))
    is_dated = waits or read_dependency_of(phase.metadata) is not None
    if is_dated:
        return CallTerms(lifetime_s, context.reader.time if context.reader else 0).encode() + calls
    return CallTerms(lifetime_s, 0 if lifetime_s == OWED else _alarm_time(phase, context)).encode() + calls


def _alarm_time(phase: Phase[Any], context: Context) -> int:
    """Return the time of the alarm to which the phase responds, or 0 if something else can delay its start.

    An alarm can be mined long after its tick, and only then does the phase start. A stream without an alarm may have
    ended much later than the others.
    """
    results = map(context.results.get, phase._alarm_streams)
    times = [decode_found(result).time if result else 0 for result in results]
    return max(times, default=0) if all(times) else 0


def with_alarm_streams(phase: Phase[Any], earlier: Phases) -> Phase[Any]:
    """Return the phase with the streams whose alarms date its calls, if it follows nothing else."""
    sources = list(_list_sources(phase, earlier))
    streams = [source for source in sources if source is not None and source.result_type.python_type is Found]
    expires = phase.settings.calls_expire_s not in (None, OWED)
    if not expires or PLANS[phase.phase_type].ticks or len(streams) < len(sources):
        return phase
    if any(_awaited(other) and phase in with_fallbacks(other, [*earlier, phase]) for other in earlier):
        return phase  # It starts only after the wait of the phase that it replaces.
    # A handler gets only its dependencies' results. A fallback must have the same dependencies as its phase.
    if phase.settings.on_failure in ("fail", "continue"):
        phase = with_dependencies(phase, streams)
    return replace(phase, _alarm_streams=tuple(stream.index for stream in streams))


def _list_sources(phase: Phase[Any], earlier: Phases) -> Iterator[Phase[Any] | None]:
    """Yield the phase's dependencies, and None for one that is not defined yet.

    A phase that the compiler has added to test a condition stands for its own dependencies.
    """
    for listed in phase.settings.after:
        dependency = next(iter(resolve_phases([listed], earlier)), None)
        if dependency is not None and (
            dependency._stated.test is not None or dependency._returns is not None
        ):
            yield from _list_sources(dependency, earlier)
        else:
            yield dependency


def with_reads_at(phase: Phase[Any], dependency: Phase[Any]) -> Phase[Any]:
    """Return the branch with the option `reads_at`. Raises DefinitionError if its calls could not be dated by it."""
    where = f"phase {phase.name!r}"
    if dependency not in phase.settings.after or phase.when is not None or _awaited(phase):
        raise DefinitionError(
            f"{where}: `reads_at` needs a condition that compares results only, and must name one of their phases."
        )
    _check_spare_attempt(phase, dependency, dependency.settings.attempts, phase.settings.attempts)
    if (phase.settings.calls_expire_s or 0) < dependency.settings.timeout_s + MIN_LIFETIME_S:
        raise DefinitionError(
            f"{where}: with `reads_at`, its calls age from the start of {dependency.name!r}, which may take "
            f"{dependency.settings.timeout_s} s: state a longer `calls_expire` that leaves a minute to deliver "
            "them, or omit `reads_at`."
        )
    return replace(phase, metadata=READS_AT_MARKER + bytes([dependency.index]))


def check_attempts_with_reads_at(phase: Phase[Any], phases: Phases) -> None:
    """Raise DefinitionError if the default attempts, which later phases decide, do not suit a `reads_at`."""
    if phase._branch is None or (index := read_dependency_of(phase.metadata)) is None:
        return
    read = phases[index]
    _check_spare_attempt(phase, read, count_attempts(read, phases), count_attempts(phase, phases))


def _check_spare_attempt(phase: Phase[Any], read: Phase[Any], read_attempts: int, attempts: int) -> None:
    if read_attempts > 1 and attempts == 1:
        # In its first attempt, operators can only repeat what they have signed before, with that date.
        raise DefinitionError(
            f"phase {phase.name!r}: with `reads_at`, a retry of {read.name!r} can use up one of its "
            'attempts: give it at least two, as in `timeout="1m", attempts=3`.'
        )


def _awaited(phase: Phase[Any]) -> list[Leaf]:
    if isinstance(phase.when, FixedCondition):
        return [leaf for leaf in leaves_of(phase.when.condition) if is_awaited(leaf)]
    return awaited_conditions(phase.trigger_condition)


def _is_dated(leaf: Leaf) -> bool:
    """Return True if the handler may read the block in which the condition came to hold."""
    match leaf_input := input_of(leaf):
        case LeafInput.BLOCK_HEADER | LeafInput.LOG | LeafInput.VIEW_CALL | LeafInput.CODE:
            return True
        case (
            LeafInput.RESULTS
            | LeafInput.WATCHED_NUMBER
            | LeafInput.WATCHED_BYTES
            | LeafInput.APPROVALS
            | LeafInput.REMOTE_LOG
        ):
            return False
        case _:
            assert_never(leaf_input)


def default_result_age_s(
    phase: PhaseDefinition, lifetime_s: int | None, payloads: Set[bytes] | None, rules: Rules = Rules.CHECKED
) -> int:
    """Return the `maxResultAge` of a phase's forwarder, given its timers' payloads, or None if the payload varies.

    The rules never move the age across MAX_LIFETIME_S, up to which a forwarder rejects a call whose need was served.
    """
    if lifetime_s is not None:
        # The signed lifetime decides, so a release can change it.
        return 0 if lifetime_s == OWED else phase.timeout_s + MAX_LIFETIME_S
    if payloads is None or len(payloads) > 1:
        return phase.timeout_s + DAY_S  # Each execution is work of its own, which nothing repeats.
    if not payloads or waits_for_condition(phase):
        # Beyond an hour, the forwarder takes no call for a decision that dates from its phase's start.
        return phase.timeout_s + MAX_LIFETIME_S
    if phase.remote_consumers:
        return phase.timeout_s + FINALITY_S
    age_s = phase.timeout_s + CALL_DELIVERY_TIME_S
    if rules >= Rules.CHECKED:
        return age_s
    longer_s = phase.timeout_s + UNSTATED_RULES_DELIVERY_TIME_S
    return min(longer_s, MAX_LIFETIME_S) if age_s <= MAX_LIFETIME_S else longer_s


def warn_of_expiry(
    phase: Phase[Any], definition: PhaseDefinition, payloads: Set[bytes] | None
) -> Iterator[tuple[str, str]]:
    """Yield the rule and the message of each warning about a phase's calls."""
    lifetime_s = phase.settings.calls_expire_s
    if phase.value_type not in (CALL, CALLS):
        return
    if not (definition.consumer or definition.remote_consumers):
        if lifetime_s is not None:
            yield "undelivered_calls", UNDELIVERED_CALLS_MESSAGE
        return
    if lifetime_s is None and default_result_age_s(definition, None, payloads) > MAX_LIFETIME_S:
        yield "unstated_expiry", UNSTATED_EXPIRY_MESSAGE
    is_computed = phase.when is not None and not isinstance(phase.when, FixedCondition)
    if is_computed and lifetime_s and lifetime_s < definition.timeout_s:
        yield "early_expiry", COMPUTED_CONDITION_MESSAGE
