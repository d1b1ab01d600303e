"""Gives further attempts to the phases that an outage must not end. This applies from the rules 2 on."""

from dataclasses import replace
from typing import Any

from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.authoring.earlier_events import list_ancestors
from hourglass.workflow.authoring.phase_lists import Phases
from hourglass.workflow.conditions.waiting import awaited_conditions
from hourglass.workflow.definition import TriggerMode
from hourglass.workflow.phases import PLANS
from hourglass.workflow.streams.actions import OWED

DEFAULT_ATTEMPTS = 3
"""An outage costs one attempt, and an operator that has restarted may not sign one that began before its restart."""


def with_default_attempts(phase: Phase[Any], earlier: Phases) -> Phase[Any]:
    """Return the phase with three attempts if it states none, and its calls are owed or it follows a delivery."""
    waits = phase.trigger_mode is TriggerMode.SOURCE or awaited_conditions(phase.trigger_condition)
    # Another attempt would repeat a series, or prolong the wait of `conditional`.
    if not phase._has_default_attempts or waits or PLANS[phase.phase_type].ticks:
        return phase
    follows_delivery = any(
        other.settings.consumer or other.settings.remote_consumers for other in list_ancestors(phase, earlier)
    )
    if phase.settings.calls_expire_s != OWED and not follows_delivery:
        return phase
    return replace(phase, settings=replace(phase.settings, attempts=DEFAULT_ATTEMPTS))
