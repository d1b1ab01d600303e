"""Recognizes, from a definition alone, the phases in which an execution watches something before it acts.

A definition does not record a `watch` function, and a rollback has no source. The condition therefore decides.
"""

from hourglass.errors import DefinitionError
from hourglass.workflow.conditions.leaf_kinds import LeafInput, input_of, is_threshold, is_watched
from hourglass.workflow.conditions.stored_waits import decode_whole_condition
from hourglass.workflow.conditions.trigger_conditions import (
    Leaf,
    leaves_of,
)
from hourglass.workflow.definition import PhaseDefinition, TriggerMode, WorkflowDefinition
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.streams.series import alarm_plan_of


def is_watcher(definition: WorkflowDefinition) -> bool:
    """Return True if an execution may spend most of its time watching, and publishes no ordinary stream."""
    if any(phase.is_stream and alarm_plan_of(phase) is None for phase in definition.phases):
        return False
    return any(
        alarm_plan_of(phase) is not None
        or (not phase.dependencies and any(input_of(leaf) is LeafInput.CODE for leaf in _leaves(phase)))
        or any(map(is_watched, _leaves(phase)))
        for phase in definition.phases
    )


def starts_by_watching(definition: WorkflowDefinition) -> bool:
    """Return True if every first phase only watches the present, so that a restart during the wait loses nothing.

    Approvals are bound to one execution, and an event counts only after its phase has started. A condition that code
    computes may contain either.
    """
    return all(watches_present(definition.phases[index]) for index in definition.first_phases)


def acts_on_alarms(definition: WorkflowDefinition) -> bool:
    """Return True if every first phase is a stream with `until`. A second execution would repeat its alarm."""
    return all(alarm_plan_of(definition.phases[index]) for index in definition.first_phases)


def watches_present(phase: PhaseDefinition) -> bool:
    """Return True for a stream with `until`, and for a condition on a watched value without events or approvals."""
    leaves = _leaves(phase)
    return alarm_plan_of(phase) is not None or (
        any(map(is_watched, leaves)) and all(is_watched(leaf) or is_threshold(leaf) for leaf in leaves)
    )


def _leaves(phase: PhaseDefinition) -> list[Leaf]:
    """Return the leaves of a condition that operators evaluate, or nothing for any other phase."""
    if phase.phase_type is not PhaseType.CONDITIONAL or phase.options.trigger_mode is TriggerMode.SOURCE:
        return []
    try:
        return list(leaves_of(decode_whole_condition(phase)))
    except DefinitionError:
        return []
