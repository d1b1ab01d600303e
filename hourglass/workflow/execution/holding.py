"""Decides for how long an aggregator may withhold the timeout of an attempt that an outage has cost its result.

While the timeout is withheld, the next attempt does not start, so an outage of any length costs one attempt.
"""

from collections.abc import Sequence

from hourglass.workflow.call_marks import is_marked, owes_calls
from hourglass.workflow.conditions.stored_waits import is_open_ended_wait, wait_of
from hourglass.workflow.definition import FailurePolicy, PhaseDefinition, WorkflowDefinition
from hourglass.workflow.execution.events import PhaseStarted
from hourglass.workflow.execution.recovery import LONGEST_WAIT_S
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.quorums import QuorumTerms
from hourglass.workflow.starting_event import (
    MAX_EVENT_AGE_S,
    MAX_OWED_AGE_S,
    decode_event_payload,
    upstream_trust_of,
)

FIRST_SPACING_S = 3_600


def may_hold(
    definition: WorkflowDefinition, attempt: PhaseStarted, payload: bytes, has_results: bool
) -> bool:
    """Return True if the attempt's timeout may be withheld after an outage."""
    phase = definition.phases[attempt.phase_index]
    event = decode_event_payload(payload)
    if phase.is_stream:
        return False  # It is renewed by other rules.
    # A policy's short limit on an upstream result's age protects consumers, and a hold would extend it.
    if event is not None and upstream_trust_of(event.topics) is not None and not owes_calls(definition):
        return False
    stand_ins = _list_stand_ins(definition, attempt.phase_index)
    if any(_quorum_of(other).can_be_met_without(_quorum_of(phase)) for other in stand_ins):
        return False  # The author has provided for this very outage.
    # Operators that miss the start of a wait's next attempt cannot end it before another whole window has passed.
    if owes_calls(definition) or wait_of(phase) is not None:
        return True
    if event is None:
        return False  # A timer's next occurrence repeats the work.
    is_last = attempt.attempt >= phase.options.effective_max_attempts
    ends_execution = is_last and phase.options.on_failure is FailurePolicy.FAIL_EXECUTION
    # A late attempt would decide on earlier results that have gone stale. A resumed execution observes them afresh.
    return not has_results or (ends_execution and is_marked(definition))


def _list_stand_ins(definition: WorkflowDefinition, index: PhaseIndex) -> Sequence[PhaseDefinition]:
    """Return the phases that may go on in place of one that has missed its deadlines."""
    members = [definition.phases[member] for member in definition.fallback_chain(index)]
    is_optional = members[-1].options.on_failure is FailurePolicy.CONTINUE
    # In a marked workflow, an outage must not decide that a call is made without an optional check.
    if is_optional and not is_marked(definition) and wait_of(members[0]) is None:
        return definition.phases
    return members


def _quorum_of(phase: PhaseDefinition) -> QuorumTerms:
    return QuorumTerms(
        phase.options.avs, phase.operator_set_id, phase.consensus_threshold, phase.required_stake
    )


def earliest_timeout(definition: WorkflowDefinition, attempt: PhaseStarted) -> int:
    """Return the chain time before which an outage's timeout is withheld, for an execution that gets no successor.

    The probe does not show every outage, such as that of an API. An event outlasts those with further executions, but
    the owed calls of a timer or an account have only their attempts. The second attempt follows at once, because most
    outages have ended when the probe is answered.
    """
    phase = definition.phases[attempt.phase_index]
    has_window = wait_of(phase) is not None and not is_open_ended_wait(phase)
    if (
        has_window
        or not owes_calls(definition)
        or not 1 < attempt.attempt < phase.options.effective_max_attempts
    ):
        return 0
    return attempt.deadline + min(FIRST_SPACING_S << (attempt.attempt - 2), LONGEST_WAIT_S)


def hold_until(definition: WorkflowDefinition, attempt: PhaseStarted, execution_started_at: int) -> int:
    """Return the chain time at which a withheld timeout is sent in any case."""
    until = execution_started_at + (MAX_OWED_AGE_S if owes_calls(definition) else MAX_EVENT_AGE_S)
    # A wait can itself be longer than its event's life.
    is_wait = wait_of(definition.phases[attempt.phase_index]) is not None
    return max(until, attempt.deadline + MAX_EVENT_AGE_S) if is_wait else until
