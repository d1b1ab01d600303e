"""Warns about an owed call that a bug would lose for good.

A retry keeps earlier calls, but is refused once a phase that delivers anything else has a result, because its
consumer could act twice.
"""

from collections.abc import Iterator
from typing import Any

from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.review.exclusive_phases import may_run_beside, primary_of
from hourglass.workflow.streams.actions import CALL, CALLS, OWED


def warn_of_unretryable_call(
    phase: Phase[Any], workflow: Workflow, definition: WorkflowDefinition
) -> Iterator[str]:
    """Warn if the phase's calls are owed, and another phase can deliver a value before it has a result."""
    if phase.settings.calls_expire_s != OWED:
        return
    own = primary_of(definition, phase.index)
    predecessors = _find_predecessors(definition, phase.index)
    # The nearest predecessor comes first, because the remedy names it.
    for other in sorted(
        workflow.phases, key=lambda candidate: (candidate.index not in predecessors, -candidate.index)
    ):
        if (
            _delivers_value(other)
            and primary_of(definition, other.index) != own
            and own not in _find_predecessors(definition, other.index)
            and may_run_beside(definition, phase.index, other.index)
        ):
            yield _describe(other, follows=other.index in predecessors)
            return


def _delivers_value(phase: Phase[Any]) -> bool:
    has_consumer = bool(phase.settings.consumer or phase.settings.remote_consumers)
    return has_consumer and phase.value_type not in (CALL, CALLS)


def _find_predecessors(definition: WorkflowDefinition, index: PhaseIndex) -> set[PhaseIndex]:
    """Return the phases that have ended, or are not needed, when this phase starts. Its own primary is not one."""
    predecessors = set[PhaseIndex]()
    waiting = [index, primary_of(definition, index)]
    while waiting:
        dependencies = definition.phases[waiting.pop()].dependencies
        new = {
            predecessor
            for dependency in dependencies
            for predecessor in definition.fallback_chain(dependency)
        } - predecessors
        predecessors |= new
        waiting += new
    return predecessors


def _describe(other: Phase[Any], *, follows: bool) -> str:
    # `Workflow.after` is no remedy: it does not wait for the delivery.
    trigger = f"an event that the delivery of {other.name!r} emits" if follows else "the same trigger"
    return (
        f"Its call is owed, but {other.name!r} {'delivers' if follows else 'can deliver'} a value first. If this phase "
        f"then fails, its call is lost, because `hourglass workflow retry` refuses once {other.name!r} has a result. "
        f"Let {other.name!r} return a `Call` for a forwarder. Or move this phase to a workflow of its own, which "
        f"starts on {trigger}."
    )
