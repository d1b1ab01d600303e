"""Models what the contract's `checkPhaseTimeout` does when an attempt ends without a result."""

from enum import Enum

from hourglass.workflow.definition import PhaseDefinition, TriggerMode
from hourglass.workflow.execution.state import PhaseState, PhaseStatus
from hourglass.workflow.identifiers import ChainTime
from hourglass.workflow.phases import PhaseType


class DeadlineAction(Enum):
    """The action that the contract takes after an attempt misses its deadline."""

    END_EXECUTION = "the execution's own deadline has passed, so nothing can follow"
    SKIP = "the condition has not held, and the definition says to go on without the phase"
    RETRY = "another attempt starts"
    FAIL = "the phase has failed for good: its failure policy decides"


def action_after_deadline(
    definition: PhaseDefinition,
    phase: PhaseState,
    now: ChainTime,
    execution_deadline: ChainTime | None,
    is_met: bool = False,
) -> DeadlineAction:
    """Return the action for an open phase whose deadline has passed at `now`.

    `is_met` is True if the results of earlier phases alone satisfy the phase's condition.
    """
    if execution_deadline is not None and now > execution_deadline:
        return DeadlineAction.END_EXECUTION
    if definition.options.skip_if_unmet and _may_condition_be_unmet(definition, phase, is_met):
        return DeadlineAction.SKIP
    attempt = phase.started.attempt if phase.started is not None else 0
    return (
        DeadlineAction.RETRY if attempt < definition.options.effective_max_attempts else DeadlineAction.FAIL
    )


def _may_condition_be_unmet(definition: PhaseDefinition, phase: PhaseState, is_met: bool) -> bool:
    """Return True if the contract has no proof that the phase's condition was met.

    The contract itself checks conditions on earlier results, and data from trigger sources. Other conditions are
    checked only by operators, so the contract does not know their outcome.
    """
    if definition.phase_type is not PhaseType.CONDITIONAL:
        return False
    if phase.status is PhaseStatus.CONDITIONAL_WAITING:
        return True
    return definition.options.trigger_mode is TriggerMode.OPERATORS and not is_met
