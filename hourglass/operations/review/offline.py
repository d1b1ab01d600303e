"""Reviews a workflow without a network."""

import linecache

from hourglass.operations.project.forwarder_checks import (
    FORWARDER_RULE,
    find_call_problems,
    find_project_of,
)
from hourglass.operations.project.settings import unknown_contracts
from hourglass.project.contract_objects import loaded_declarations
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import TriggerMode, WorkflowDefinition
from hourglass.workflow.identifiers import Address, PhaseIndex
from hourglass.workflow.review.code_review.dropped_conditions import review_conditions
from hourglass.workflow.review.code_review.loop_variables import review_loops
from hourglass.workflow.review.code_review.review import review_code
from hourglass.workflow.review.definition_warnings import Finding, Severity, find_definition_warnings

NO_TRIGGER_SOURCE_MESSAGE = (
    "Only the state machine's own trigger sources can trigger this phase: add yours with --trigger-source."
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
    for issue in (
        *review_code(workflow, _read_source, workflow.hosts, loaded_declarations.values()),
        *review_loops(workflow, _read_source),
        *review_conditions(workflow, _read_source),
    ):
        severity = Severity.ERROR if issue.is_error else Severity.WARNING
        findings.append(Finding(severity, issue.rule.name, str(issue), issue.phase))
    if project := find_project_of(workflow):
        problems = find_call_problems(workflow, *project)
        findings += [Finding(Severity.ERROR, FORWARDER_RULE, text, phase) for phase, text in problems]
    return findings + unknown


def _read_source(file: str) -> str:
    return "".join(linecache.getlines(file))
