"""Decides which waits see the events that came before their phase started."""

from dataclasses import replace
from typing import Any

from hourglass.workflow.authoring.authored_phase import FixedCondition, Phase
from hourglass.workflow.authoring.phase_lists import Phases, resolve_phases, with_fallbacks
from hourglass.workflow.authoring.reachable_code import Reach
from hourglass.workflow.authoring.triggers import NonEmptyResult
from hourglass.workflow.conditions.trigger_conditions import ANY_TOPIC, ChainEvent
from hourglass.workflow.conditions.trigger_rules import chain_events
from hourglass.workflow.definition import EARLIER_EVENTS_MARKER, TriggerMode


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
    earlier = (member for other in list_ancestors(phase, phases) for member in with_fallbacks(other, phases))
    for other in earlier:
        if any(_may_match_the_same_log(event, rival) for rival in awaited_events(other) for event in own):
            return other
    return None


def awaited_events(phase: Phase[Any]) -> list[ChainEvent | None]:
    """Return the events that a phase waits for. None stands for one that a function chooses."""
    if phase.when is not None and not isinstance(phase.when, FixedCondition | NonEmptyResult):
        return [None] if Reach.of(phase.when).may_await_event else []
    return [] if phase._stated.condition is None else list(chain_events(phase._stated.condition))


def list_ancestors(phase: Phase[Any], phases: Phases) -> list[Phase[Any]]:
    """Return the phases that must end before this one starts."""
    ancestors = resolve_phases(phase.settings.after, phases)
    for other in ancestors:  # the list grows
        ancestors += [
            earlier for earlier in resolve_phases(other.settings.after, phases) if earlier not in ancestors
        ]
    return ancestors


def _may_match_the_same_log(first: ChainEvent | None, second: ChainEvent | None) -> bool:
    if first is None or second is None:
        return True
    pairs = zip(first.topics, second.topics, strict=False)
    return first.emitter == second.emitter and all(
        topic == other or ANY_TOPIC in (topic, other) for topic, other in pairs
    )
