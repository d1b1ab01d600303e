"""The marks by which a definition of `rules: 2` states which phases return calls, and which calls are owed.

Nodes see a definition, but not the code behind it. Only a marked workflow is resumed without its author, because the
operators of an unmarked one may run a release that cannot resume it.
"""

from hourglass.workflow.definition import PhaseDefinition, WorkflowDefinition

CALLS_MARKER = b"\xffcalls"
OWED_MARKER = CALLS_MARKER + b"=owed"


def returns_calls(phase: PhaseDefinition) -> bool:
    """Return True if the phase is marked as returning calls of any kind."""
    return CALLS_MARKER in phase.metadata


def is_owed_phase(phase: PhaseDefinition) -> bool:
    """Return True if the phase is marked with `calls_expire="never"`."""
    return OWED_MARKER in phase.metadata


def is_marked(definition: WorkflowDefinition) -> bool:
    """Return True if the workflow follows `rules: 2` or later, and returns calls."""
    return any(map(returns_calls, definition.phases))


def owes_calls(definition: WorkflowDefinition) -> bool:
    """Return True if some phase of the workflow is marked as owed."""
    return any(map(is_owed_phase, definition.phases))
