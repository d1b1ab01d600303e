"""The limits on a retry that an aggregator starts. Beyond them, the schedule's owner must see the plan first.

Performs no I/O. Each objection, once it holds, holds for every later start of the same version.
"""

from collections.abc import Sequence

from hourglass.chain.executions.resume_plan import (
    Objection,
    PastExecution,
    ResumePlan,
    list_ancestors,
    primary_of,
)
from hourglass.workflow.call_marks import is_marked, owes_calls, returns_calls
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.recovery import MAX_AUTOMATIC_RESUMES
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.release import with_release

STALENESS_MARGIN_S = 3_600
"""The time by which a short outage may age a kept value, beyond what the workflow's own timeouts allow."""


def objection_to_aggregator(
    executions: Sequence[PastExecution], plan: ResumePlan, time: int
) -> Objection | None:
    """Return why only the schedule's owner may start this retry at this time, or None."""
    last = executions[-1]
    definition = plan.workflow.definition
    has_calls = any(result.has_calls for earlier in executions for result in earlier.list_results())
    if last.view.status is ExecutionStatus.CANCELLED:
        cause = "was cancelled"
    elif not is_marked(last.workflow.definition) or not is_marked(definition):
        cause = "has a version that lacks `rules: 2` or returns no calls"
    elif len(executions) > MAX_AUTOMATIC_RESUMES:
        cause = f"follows {MAX_AUTOMATIC_RESUMES} retries"
    elif has_calls and _describe_graph(last.workflow.definition) != _describe_graph(definition):
        # A new phase could do the work of one that has acted.
        cause = f"has acted, and version {plan.workflow.version} has other phases or conditions"
    elif stale := _find_stale_value(plan, time):
        cause = f"has a result of phase {stale!r} that is too old for a call that expires"
    else:
        return None
    label = f"0x{last.view.execution_id.hex()}"
    detail = f"Execution {label} {cause}, so only the schedule's owner may retry it."
    return Objection(detail, remedy=f"As the schedule's owner, run `hourglass workflow retry {label}`.")


def _describe_graph(definition: WorkflowDefinition) -> list[object]:
    """Return what decides which phases run. The metadata holds the waits and the marks of calls."""
    return [
        (
            (phase.name, phase.phase_type, phase.dependencies, phase.trigger_condition, phase.metadata),
            (phase.options.on_failure, phase.fallback, phase.options.skip_if_unmet),
        )
        for phase in with_release(definition, None).phases
    ]


def _find_stale_value(plan: ResumePlan, time: int) -> str | None:
    """Return a kept value that a remaining call would be decided on, and that one execution could not have aged so.

    A workflow that owes calls is exempt, because those must be made however late.
    """
    definition = plan.workflow.definition
    if owes_calls(definition):
        return None
    idle = {*plan.known_results(), *plan.list_ruled_out()}
    calling = (PhaseIndex(index) for index, phase in enumerate(definition.phases) if returns_calls(phase))
    for target in sorted({primary_of(definition, index) for index in calling} - idle):
        before = list_ancestors(definition, target)
        for index in sorted(before):
            if (kept := plan.kept_at(index)) is None or not kept.signed:
                continue
            later = {target, *before} - {index, *list_ancestors(definition, index)}
            allowed_s = (
                sum(_longest_run_s(definition, later_index) for later_index in later) + STALENESS_MARGIN_S
            )
            if time > kept.execution.phases[kept.index].deadline + allowed_s:
                return kept.name
    return None


def _longest_run_s(definition: WorkflowDefinition, index: PhaseIndex) -> int:
    members = (definition.phases[member] for member in definition.fallback_chain(index))
    return sum(phase.timeout_s * phase.options.effective_max_attempts for phase in members)
