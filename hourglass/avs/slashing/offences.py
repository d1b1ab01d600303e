"""Defines the offence of signing a false value, for every kind of value that a quorum certifies. Performs no I/O.

An operator is liable only for what an honest agent checks itself before it signs. `evidence signers`, the cost of
corruption in `avs check` and the terms that `avs join` shows all derive from `rule_of`.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum, StrEnum, auto
from typing import assert_never

from hourglass.errors import DefinitionError
from hourglass.workflow.conditions.trigger_conditions import (
    AllOf,
    AnyOf,
    Condition,
    alarm_phase_of,
    assert_uncombined,
)
from hourglass.workflow.conditions.trigger_encoding import decode
from hourglass.workflow.definition import PhaseDefinition, TriggerMode, WorkflowDefinition
from hourglass.workflow.identifiers import WORD_BYTES, PhaseIndex
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.streams.alarms import decode_found
from hourglass.workflow.streams.phase_tolerance import signers_vouch_for_value, tolerance_of
from hourglass.workflow.streams.series import alarm_plan_of, keyed_plan_of


class Kind(StrEnum):
    """The kinds of value that a quorum certifies."""

    COMPUTED_RESULT = "computed result"
    CONDITIONAL_RESULT = "conditional result"
    AGREED_RESULT = "agreed result"
    SERIES_TICK = "series tick"
    SERIES = "series"
    STREAM_TICK = "stream tick"
    KEYED_TICK = "keyed tick"
    UNREGISTERED_TICK = "unregistered tick"
    """A tick whose signed definition was never registered, or has no such stream."""
    STREAM_RESULT = "stream result"
    ALARM = "alarm"
    UNCERTIFIED_ALARM = "uncertified alarm"
    """A result with the layout of an alarm, whose tick has no valid certificate."""
    IDLE_RESULT = "idle result"
    """Any other result of a stream with `until`, such as the result that agents of earlier releases sign."""
    REPORT = "report"
    HANDOVER = "handover"
    """An operator table that a destination chain accepts as its next."""
    TASK_RESULT = "task result"


class Liable(Enum):
    """The operators that a ruling on a false value can slash."""

    SIGNERS = auto()
    TICK_SIGNERS = auto()
    """The signers of the tick that the value contains. The value's own signers only verified that tick."""
    NOBODY = auto()


@dataclass(frozen=True, slots=True)
class SigningRule:
    """The meaning of a signature on one kind of value."""

    vouches: str
    """The checks that an honest signer has made. The text follows "A signature vouches that"."""
    liable: Liable
    needs_tolerance: bool = False
    """True if an honest operator compares the value with its observation only under a tolerance."""


def rule_of(kind: Kind) -> SigningRule:
    """Return what a signature on this kind of value vouches for, and who is liable if that is false."""
    match kind:
        case Kind.COMPUTED_RESULT:
            rule = SigningRule("the signer computed the value", Liable.SIGNERS)
        case Kind.CONDITIONAL_RESULT:
            rule = SigningRule("the condition held, and the signer computed the value", Liable.SIGNERS)
        case Kind.AGREED_RESULT | Kind.STREAM_TICK:
            rule = SigningRule(
                "the value is near the signer's observation", Liable.SIGNERS, needs_tolerance=True
            )
        case Kind.ALARM:
            rule = SigningRule(
                "a quorum certified the tick that it contains", Liable.TICK_SIGNERS, needs_tolerance=True
            )
        case Kind.UNCERTIFIED_ALARM:
            rule = SigningRule("a quorum certified the tick that it contains", Liable.SIGNERS)
        case Kind.UNREGISTERED_TICK:
            rule = SigningRule("a registered definition has this stream", Liable.SIGNERS)
        case Kind.REPORT:
            rule = SigningRule(
                "the source chain has this result, with these start times and definition", Liable.SIGNERS
            )
        case Kind.HANDOVER:
            rule = SigningRule("the stake chain has this operator table in a finalized block", Liable.SIGNERS)
        case Kind.KEYED_TICK:
            # Even with a tolerance: an honest operator signs the keys on which a quorum outvotes it.
            rule = SigningRule("the values are the reduction of a quorum's observations", Liable.NOBODY)
        case Kind.SERIES | Kind.STREAM_RESULT | Kind.IDLE_RESULT:
            rule = SigningRule(
                "the value follows from certified ticks, which it does not contain", Liable.NOBODY
            )
        # No command rules on the last two kinds, because no contract of this package acts on their certificates.
        case Kind.SERIES_TICK:
            rule = SigningRule("the value is the reduction of a quorum's observations", Liable.NOBODY)
        case Kind.TASK_RESULT:
            rule = SigningRule("the signer computed the value", Liable.NOBODY)
        case _:
            assert_never(kind)
    return rule


def kinds_of(phase: PhaseDefinition) -> tuple[Kind | None, Kind]:
    """Return the kind of a phase's ticks, if it has any, and the kind of result that its dependents act on."""
    match phase.phase_type:
        case PhaseType.IMMEDIATE | PhaseType.AGGREGATION:
            return None, Kind.COMPUTED_RESULT
        case PhaseType.CONDITIONAL:
            return None, Kind.CONDITIONAL_RESULT
        case PhaseType.COORDINATION:
            return None, Kind.AGREED_RESULT
        case PhaseType.CONTINUOUS:
            if not phase.is_stream:
                return Kind.SERIES_TICK, Kind.SERIES
            tick = Kind.KEYED_TICK if keyed_plan_of(phase) else Kind.STREAM_TICK
            return tick, Kind.ALARM if alarm_plan_of(phase) else Kind.STREAM_RESULT
        case _:
            assert_never(phase.phase_type)


def kind_of_result(phase: PhaseDefinition, result: bytes) -> Kind:
    """Return the kind of a phase's result. An alarm becomes UNCERTIFIED_ALARM if its tick then fails to verify."""
    if (kind := kinds_of(phase)[1]) is not Kind.ALARM:
        return kind
    try:
        decode_found(result)
    except ValueError:
        return Kind.IDLE_RESULT  # By the same test, honest operators refuse to act on the result.
    return Kind.IDLE_RESULT if len(result) == WORD_BYTES else Kind.ALARM


def find_excuse(kind: Kind, phase: PhaseDefinition | None, orphaned_block: bytes | None = None) -> str | None:
    """Return the reason why nobody is liable for a false value of this kind, or None. Only a tolerance needs a phase.

    `orphaned_block` is the hash of a block that the signers claim to have read, and that a reorg has removed.
    """
    if orphaned_block is not None:
        return f"its signers claim to have read block 0x{orphaned_block.hex()}, which a reorg has removed"
    rule = rule_of(kind)
    if rule.liable is Liable.NOBODY:
        return f"a ruling cannot cover {_with_article(kind)}, whose signers vouch only that {rule.vouches}"
    if not rule.needs_tolerance:
        return None
    if phase is None or (tolerance := tolerance_of(phase)) is None:
        return "the phase has no tolerance, so honest operators sign values that they did not observe"
    if not signers_vouch_for_value(phase):
        return find_excuse(Kind.KEYED_TICK, phase)
    return "the phase has a tolerance that ignores some fields" if tolerance.ignores_fields else None


def kinds_acted_on(definition: WorkflowDefinition, index: PhaseIndex, has_consumer: bool) -> Iterator[Kind]:
    """Yield the kinds of a phase's values that a contract or a later phase acts on.

    `has_consumer` is True if a contract accepts the phase's result. A feed accepts only ticks.
    """
    phase = definition.phases[index]
    tick, result = kinds_of(phase)
    if tick is None or not phase.is_stream:
        yield result
        return
    yield tick
    later = _list_later_phases(definition, index)
    if later or has_consumer:
        yield result
    # A false idle result that starts nothing only withholds an action, as a quorum also can by signing nothing.
    if result is Kind.ALARM and (has_consumer or not all(_waits_for_alarm(after, index) for after in later)):
        yield Kind.IDLE_RESULT


def describe_liability() -> str:
    """Return a sentence that tells an operator which of its signatures a ruling can cover."""
    rules = {kind: rule_of(kind) for kind in Kind}
    always, with_tolerance = (
        _join([kind for kind, rule in rules.items() if (rule.liable, rule.needs_tolerance) == terms])
        for terms in ((Liable.SIGNERS, False), (Liable.SIGNERS, True))
    )
    through_tick = _join([kind for kind, rule in rules.items() if rule.liable is Liable.TICK_SIGNERS])
    return (
        f"A ruling can cover {always} that the operator signed as part of a quorum. If the phase has a tolerance, it "
        f"can also cover {with_tolerance}, or the tick inside {through_tick}."
    )


def _list_later_phases(definition: WorkflowDefinition, index: PhaseIndex) -> list[PhaseDefinition]:
    """Return the phases that can start because this one has ended. A skipped phase starts its dependents too."""
    phases = definition.phases
    reached = [index]
    for earlier in reached:
        for number, phase in enumerate(phases):
            if earlier in phase.dependencies and number not in reached:
                reached.append(PhaseIndex(number))
    return [phases[number] for number in reached[1:]]


def _waits_for_alarm(phase: PhaseDefinition, stream: PhaseIndex) -> bool:
    # The contract, which checks a trigger source's data, takes any result but one word for an alarm.
    if (
        phase.phase_type is not PhaseType.CONDITIONAL
        or phase.options.trigger_mode is not TriggerMode.OPERATORS
    ):
        return False
    try:
        return _implies_alarm(decode(phase.trigger_condition, phase.dependencies), stream)
    except DefinitionError:
        return False


def _implies_alarm(condition: Condition, stream: PhaseIndex) -> bool:
    match condition:
        case AllOf(conditions):
            return any(_implies_alarm(child, stream) for child in conditions)
        case AnyOf(conditions):
            return all(_implies_alarm(child, stream) for child in conditions)
        case _:
            assert_uncombined(condition)
            return alarm_phase_of(condition) == stream


def _with_article(kind: Kind) -> str:
    return f"{'an' if kind[0] in 'aeiou' else 'a'} {kind}"


def _join(kinds: list[Kind]) -> str:
    *others, last = map(_with_article, kinds)
    return f"{', '.join(others)} or {last}" if others else last
