"""Finds the calls and deliveries that depend on how a branch's wait ends."""

from typing import Any

from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.authoring.phase_lists import Phases, resolve_phases, with_fallbacks
from hourglass.workflow.phases import PLANS
from hourglass.workflow.streams.actions import CALL, CALLS


def find_dependent_effect(waiting: Phases, phases: Phases) -> Phase[Any] | None:
    """Return a phase with an effect among these, their fallbacks, their alternatives and all that follows them."""
    reached = list(waiting)
    for phase in reached:  # the list grows
        if _has_effect(phase):
            return phase
        later = (other for other in phases if _follows(other, phase))
        reached += [other for other in (*with_fallbacks(phase, phases), *later) if other not in reached]
    return None


def is_alternative(phase: Phase[Any], branch: Phase[Any]) -> bool:
    """Return True if the phase is the branch's `otherwise`, or the test of that."""
    return phase._branch is not None and phase._branch.previous is branch


def _follows(phase: Phase[Any], earlier: Phase[Any]) -> bool:
    return is_alternative(phase, earlier) or bool(resolve_phases(phase.settings.after, [earlier]))


def _has_effect(phase: Phase[Any]) -> bool:
    """Anyone can deliver a call or a tick, so these count even without `deliver_to`."""
    has_consumer = bool(phase.settings.consumer or phase.settings.remote_consumers)
    returns_calls = phase.value_type in (CALL, CALLS)
    return has_consumer or returns_calls or bool(PLANS[phase.phase_type].ticks)
