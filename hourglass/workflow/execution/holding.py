"""Decides for how long an aggregator may withhold the timeout of an attempt that an outage has cost its result.

While the timeout is withheld, the next attempt does not start, so an outage of any length costs one attempt.
"""

from hourglass.workflow.call_marks import is_marked, owes_calls
from hourglass.workflow.definition import FailurePolicy, WorkflowDefinition
from hourglass.workflow.execution.events import PhaseStarted
from hourglass.workflow.starting_event import MAX_EVENT_AGE_S, decode_event_payload, max_start_delay_s


def longest_hold_s(
    definition: WorkflowDefinition, attempt: PhaseStarted, payload: bytes, has_results: bool
) -> int:
    """Return the seconds since its execution's start until which a timeout may be withheld, or 0 if it may not."""
    phase, event = definition.phases[attempt.phase_index], decode_event_payload(payload)
    is_owed = owes_calls(definition)
    # A timer's next occurrence repeats work that is not owed, and a stream is renewed by other rules.
    if phase.is_stream or (event is None and not is_owed):
        return 0
    if phase.fallback is not None:
        fallback = definition.phases[phase.fallback]
        if (fallback.options.avs, fallback.operator_set_id) != (phase.options.avs, phase.operator_set_id):
            return 0  # The author has provided for this very outage.
    is_last = attempt.attempt >= phase.options.effective_max_attempts
    ends_execution = is_last and phase.options.on_failure is FailurePolicy.FAIL_EXECUTION
    # A late attempt would decide on earlier results that have gone stale. A resumed execution observes them afresh.
    if has_results and not is_owed and not (ends_execution and is_marked(definition)):
        return 0
    limit_s = max_start_delay_s(() if event is None else event.topics, is_owed)
    # A policy's short limit on an upstream result's age protects consumers, and a hold would extend it.
    return limit_s if limit_s >= MAX_EVENT_AGE_S else 0
