"""Defines the results for which an arbiter may slash the signers: those that an honest operator checks itself."""

from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.phase_tolerance import signers_vouch_for_value, tolerance_of
from hourglass.workflow.phases import PLANS


def find_excuse(phase: PhaseDefinition, *, is_tick: bool) -> str | None:
    """Return the reason why an honest operator may sign a false value of this phase, or None if it would not."""
    if not signers_vouch_for_value(phase):
        return "has no tolerance, so honest operators sign values that they did not observe"
    if PLANS[phase.phase_type].ticks and not is_tick:
        return "has a result that only repeats certified ticks"
    if (tolerance := tolerance_of(phase)) and tolerance.ignores_fields:
        return "has a tolerance that ignores some fields"
    return None
