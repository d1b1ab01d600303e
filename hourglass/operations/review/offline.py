"""Reviews a workflow without a network."""

import linecache

from hourglass.operations.project.forwarder_checks import (
    FORWARDER_RULE,
    consumers_of,
    find_call_problems,
    find_project_of,
)
from hourglass.operations.project.settings import unknown_contracts
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.conditions.waiting import waits_for_condition
from hourglass.workflow.definition import TriggerMode, WorkflowDefinition
from hourglass.workflow.identifiers import Address, PhaseIndex
from hourglass.workflow.review.code_review.review import review_code
from hourglass.workflow.review.definition_warnings import Finding, Severity, find_definition_warnings
from hourglass.workflow.streams.actions import CALL, CALLS

NO_TRIGGER_SOURCE_MESSAGE = (
    "Only the state machine's own trigger sources can trigger this phase: add yours with --trigger-source."
)
UNSTATED_EXPIRY_MESSAGE = (
    "Its calls follow an event or a wait, and it does not state how long they last. A call that its target rejects can "
    'act hours later, or be lost. Write `calls_expire="5m"` for a response such as a pause, or `calls_expire="never"` '
    "for work that must not be lost, such as a payout."
)


def offline_findings(
    workflow: Workflow, definition: WorkflowDefinition, triggers: tuple[Address, ...]
) -> list[Finding]:
    """Run the checks that need no network: the definition, trigger sources, handler code and contract names."""
    unknown = [Finding(Severity.WARNING, "unknown_contract", text) for text in unknown_contracts()]
    findings = list(find_definition_warnings(workflow, definition))
    for index, phase in enumerate(definition.phases):
        if phase.options.trigger_mode is TriggerMode.SOURCE and not triggers:
            findings.append(
                Finding(Severity.WARNING, "no_trigger_source", NO_TRIGGER_SOURCE_MESSAGE, PhaseIndex(index))
            )
    findings += _warn_unstated_expiry(workflow, definition)
    in_code = review_code(workflow, lambda file: "".join(linecache.getlines(file)))
    findings += [Finding(Severity.WARNING, issue.rule.name, str(issue), issue.phase) for issue in in_code]
    if project := find_project_of(workflow):
        problems = find_call_problems(workflow, *project)
        findings += [Finding(Severity.ERROR, FORWARDER_RULE, text, phase) for phase, text in problems]
    return findings + unknown


def _warn_unstated_expiry(workflow: Workflow, definition: WorkflowDefinition) -> list[Finding]:
    return [
        Finding(Severity.WARNING, "unstated_expiry", UNSTATED_EXPIRY_MESSAGE, phase.index)
        for phase in workflow.phases
        if (
            workflow.awaited
            or workflow.awaited_results
            or waits_for_condition(definition.phases[phase.index])
        )
        and phase.value_type in (CALL, CALLS)
        and consumers_of(phase)
        and phase.settings.calls_expire_s is None
    ]
