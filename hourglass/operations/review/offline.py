"""Reviews a workflow without a network."""

import linecache
from collections.abc import Iterable

from hourglass.extensions.costs.executions import MONTH_DAYS, MonthlyCosts, find_actions
from hourglass.operations.project.forwarder_checks import (
    FORWARDER_RULE,
    find_call_problems,
    find_project_of,
)
from hourglass.operations.project.settings import unknown_contracts
from hourglass.operations.review.abi_mismatches import review_declared_abis
from hourglass.operations.review.call_results import review_call_results
from hourglass.project.contract_objects import loaded_declarations
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import TriggerMode, WorkflowDefinition
from hourglass.workflow.encoding.value_codecs import BOOL
from hourglass.workflow.identifiers import Address, PhaseIndex
from hourglass.workflow.review.code_review.dropped_conditions import review_conditions
from hourglass.workflow.review.code_review.loop_variables import review_loops
from hourglass.workflow.review.code_review.mixed_units import review_units
from hourglass.workflow.review.code_review.phases_as_values import review_phase_values
from hourglass.workflow.review.code_review.review import review_code
from hourglass.workflow.review.definition_warnings import Finding, Severity, find_definition_warnings
from hourglass.workflow.review.meaning_warnings import find_meaning_warnings
from hourglass.workflow.streams.series import alarm_plan_of

NO_TRIGGER_SOURCE_MESSAGE = (
    "Only the state machine's own trigger sources can trigger this phase: add yours with --trigger-source."
)
IDLE_RULE = "idle_runs"
MAX_IDLE_RUNS_PER_DAY = 4
"""With more idle executions than this, they cost more than acting once a day, by a wide margin."""


def offline_findings(
    workflow: Workflow, definition: WorkflowDefinition, triggers: tuple[Address, ...]
) -> list[Finding]:
    """Run the checks that need no network: the definition, trigger sources, handler code and contract names."""
    unknown = [Finding(Severity.WARNING, "unknown_contract", text) for text in unknown_contracts()]
    findings = [*find_definition_warnings(workflow, definition), *find_meaning_warnings(workflow)]
    for index, phase in enumerate(definition.phases):
        if phase.options.trigger_mode is TriggerMode.SOURCE and not triggers:
            findings.append(
                Finding(Severity.WARNING, "no_trigger_source", NO_TRIGGER_SOURCE_MESSAGE, PhaseIndex(index))
            )
    for issue in (
        *review_code(workflow, _read_source, workflow.hosts, loaded_declarations.values()),
        *review_loops(workflow, _read_source),
        *review_conditions(workflow, _read_source),
        *review_phase_values(workflow, _read_source),
        *review_units(workflow, _read_source),
    ):
        severity = Severity.ERROR if issue.is_error else Severity.WARNING
        findings.append(Finding(severity, issue.rule.name, str(issue), issue.phase))
    if project := find_project_of(workflow):
        problems = find_call_problems(workflow, *project)
        findings += [Finding(Severity.ERROR, FORWARDER_RULE, text, phase) for phase, text in problems]
    return findings + review_call_results(workflow) + review_declared_abis(workflow) + unknown


def _read_source(file: str) -> str:
    return "".join(linecache.getlines(file))


def warn_about_idle_runs(workflow: Workflow, month: MonthlyCosts | None) -> Iterable[Finding]:
    """Yield a warning that names a cheaper form, if the workflow checks on-chain many times a day whether to act."""
    definition = workflow.compile()
    delivers_verdict = any(workflow.phases[index].value_type is BOOL for index in definition.consumers)
    acts_rarely = delivers_verdict or find_actions(definition)
    if month is None or not acts_rarely or month.executions <= MAX_IDLE_RUNS_PER_DAY * MONTH_DAYS:
        return
    if any(map(alarm_plan_of, definition.phases)):
        remedy = 'Give the stream a longer `timeout`, such as "2d".'
    else:
        remedy = (
            "Check off-chain instead: with `watch`, as the `keeper` template does, or in a stream with `until=True` "
            "and a phase with `when=found(…)`. For a price feed, use a stream with `deliver_when`."
        )
    idle = f"Even if it never acts, it runs {month.executions:,} times a month, for {format_gas(month.idle.gas)}."
    yield Finding(Severity.WARNING, IDLE_RULE, f"{idle} {remedy}")


def format_gas(gas: int) -> str:
    """Format an estimate in millions of gas."""
    return f"{gas / 10**6:,.{0 if gas >= 10**7 else 1}f} million gas"
