"""Decides which waits see the events that came before their phase started."""

from dataclasses import replace
from typing import Any, NamedTuple

from hourglass.workflow.authoring.authored_phase import FixedCondition, Phase
from hourglass.workflow.authoring.phase_lists import Phases, resolve_phases, with_fallbacks
from hourglass.workflow.authoring.reachable_code import Reach
from hourglass.workflow.authoring.requirements import Requirements
from hourglass.workflow.authoring.triggers import NonEmptyResult
from hourglass.workflow.conditions.trigger_conditions import ANY_TOPIC, Condition, TriggerError
from hourglass.workflow.conditions.trigger_rules import chain_events
from hourglass.workflow.definition import EARLIER_EVENTS_MARKER, TriggerMode
from hourglass.workflow.identifiers import Address


class AwaitedLogs(NamedTuple):
    """The emitter and topics of the logs that end a wait. Those that a function chooses at run time are left out."""

    emitter: Address | None = None
    topics: tuple[bytes, ...] = ()

    def overlaps(self, other: AwaitedLogs) -> bool:
        """Return True if one log could be among both."""
        if None not in (self.emitter, other.emitter) and self.emitter != other.emitter:
            return False
        pairs = zip(self.topics, other.topics, strict=False)
        return all(own == theirs or ANY_TOPIC in (own, theirs) for own, theirs in pairs)


def with_earlier_events(phase: Phase[Any], earlier: Phases) -> Phase[Any]:
    """Mark a wait as seeing every event since the execution started, unless a wait before it may take the same one."""
    if phase.trigger_mode is TriggerMode.SOURCE or not awaited_events(phase):
        return phase
    if find_rival_wait(phase, earlier) is not None:
        return phase
    return replace(phase, metadata=phase.metadata + EARLIER_EVENTS_MARKER)


def find_rival_wait(phase: Phase[Any], phases: Phases) -> Phase[Any] | None:
    """Return a phase before this one, or a fallback of such a phase, that may wait for the same log."""
    own = awaited_events(phase)
    ancestors = list_ancestors(phase, phases)

    def shares_log(other: Phase[Any]) -> bool:
        return any(event.overlaps(rival) for rival in awaited_events(other) for event in own)

    earlier = (member for other in ancestors for member in with_fallbacks(other, phases))
    if (rival := next(filter(shares_log, earlier), None)) is not None:
        return rival
    # What follows an `otherwise` comes after the branch's wait, though not after the branch. If only that wait's lapse
    # leads to this phase, no event has ended it.
    waiting = (phases[other.index + 1] for other in ancestors if other._awaits is not None)
    for branch in filter(shares_log, waiting):
        outcomes = Requirements(phases if phase in phases else [*phases, phase]).outcomes
        if not outcomes.exclude_each_other(branch.index, phase.index):
            return branch
    return None


def awaited_events(phase: Phase[Any]) -> list[AwaitedLogs]:
    """Return the logs that a phase may wait for."""
    if phase.when is not None and not isinstance(phase.when, FixedCondition | NonEmptyResult):
        topics = Reach.of(phase.when).list_awaited_topics()
        return [AwaitedLogs()] if topics is None else [AwaitedLogs(None, (topic,)) for topic in topics]
    events = () if phase._stated.condition is None else chain_events(phase._stated.condition)
    return [AwaitedLogs(event.emitter, event.topics) for event in events]


def check_foreseen_events(condition: Condition, phase: Phase[Any], phases: Phases) -> None:
    """Raise TriggerError if a function waits for an event that the compiler did not know of."""
    foreseen = awaited_events(phase)
    for event in chain_events(condition):
        is_foreseen = any(logs.overlaps(AwaitedLogs(event.emitter, event.topics)) for logs in foreseen)
        rivals = (other for other in phases if other.index != phase.index and awaited_events(other))
        if not is_foreseen and (rival := next(rivals, None)) is not None:
            raise TriggerError(
                f"the function waits for an event that its code does not name, so one log could also end the wait of "
                f"{rival.name!r}: name the event through a contract object in a global variable."
            )


def list_ancestors(phase: Phase[Any], phases: Phases) -> list[Phase[Any]]:
    """Return the phases that must end before this one starts."""
    ancestors = resolve_phases(phase.settings.after, phases)
    for other in ancestors:  # the list grows
        ancestors += [
            earlier for earlier in resolve_phases(other.settings.after, phases) if earlier not in ancestors
        ]
    return ancestors
