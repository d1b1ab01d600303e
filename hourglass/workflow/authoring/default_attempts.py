"""Gives further attempts to the phases that an outage must not end. This applies from the rules 2 on."""

from typing import Any

from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.authoring.earlier_events import list_ancestors
from hourglass.workflow.authoring.phase_lists import Phases, with_fallbacks
from hourglass.workflow.conditions.waiting import awaited_conditions
from hourglass.workflow.definition import TriggerMode
from hourglass.workflow.phases import PLANS
from hourglass.workflow.quorums import QuorumTerms
from hourglass.workflow.streams.actions import OWED

DEFAULT_ATTEMPTS = 3
"""An outage costs one attempt, and an operator that has restarted may not sign one that began before its restart."""


def count_attempts(phase: Phase[Any], phases: Phases) -> int:
    """Return the stated attempts, or three if the workflow owes calls or the phase follows a delivering phase."""
    if not phase._has_default_attempts or not gains_from_attempts(phase, phases):
        return phase.settings.attempts
    follows_delivery = any(
        other.settings.consumer or other.settings.remote_consumers for other in list_ancestors(phase, phases)
    )
    return DEFAULT_ATTEMPTS if follows_delivery or has_owed_calls(phases) else phase.settings.attempts


def has_owed_calls(phases: Phases) -> bool:
    """Return True if one of the phases has `calls_expire="never"`."""
    return any(phase.settings.calls_expire_s == OWED for phase in phases)


def gains_from_attempts(phase: Phase[Any], phases: Phases) -> bool:
    """Return False if another attempt would repeat a series, prolong a `conditional`, or delay another quorum."""
    waits = phase.trigger_mode is TriggerMode.SOURCE or awaited_conditions(phase.trigger_condition)
    own, *fallbacks = map(_quorum_of, with_fallbacks(phase, phases))
    delays_others = any(fallback.can_be_met_without(own) for fallback in fallbacks)
    return not (waits and phase._wait is None) and not PLANS[phase.phase_type].ticks and not delays_others


def _quorum_of(phase: Phase[Any]) -> QuorumTerms:
    settings = phase.settings
    return QuorumTerms(settings.avs, settings.operator_set, settings.threshold, settings.required_stake)
