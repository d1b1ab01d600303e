"""Prints a workflow's review as a table of findings, followed by its costs."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from rich.markup import escape
from rich.table import Table
from rich.text import Text

from hourglass.chain.fees.tokens import Currency
from hourglass.cli.common.findings import MARKS
from hourglass.cli.common.screen import out, parse_markup
from hourglass.cli.workflow.review import WorkflowReview
from hourglass.extensions.costs.executions import Cost, MonthlyCosts
from hourglass.operations.progress import merge_repeated_warnings
from hourglass.operations.review.funding_review import format_count
from hourglass.operations.review.network_checks import Costs
from hourglass.operations.review.offline import format_gas
from hourglass.project.contract_addresses import PROJECT
from hourglass.workflow.authoring.stake_tolerance import (
    ManipulationMethod,
    describe_halting,
)
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.phases import PLANS
from hourglass.workflow.review.definition_warnings import Finding, Severity
from hourglass.workflow.review.drawing.diagram import HASH_ONLY
from hourglass.workflow.rules import LATEST_RULES, Rules, list_missing_protections
from hourglass.workflow.streams.series import sends_calls


def print_review(report: WorkflowReview) -> None:
    """Print a review as a table of findings by phase, followed by the costs and a summary."""
    out.print(_build_findings_table(report))
    for lines_to_paste in filter(None, (finding.text.partition(":\n")[2] for finding in report.findings)):
        out.print(Text(lines_to_paste), soft_wrap=True)
    for struct in report.structs:
        out.print(Text(struct), soft_wrap=True)
    _print_money(report)
    if report.rules is not None:
        _print_missing_protections(report.rules)
    out.print(_summarize(report))


def _build_findings_table(report: WorkflowReview) -> Table:
    table = Table(
        title=Text(f"Workflow {report.name}"), title_justify="left", header_style="bold", show_lines=True
    )
    table.add_column("phase")
    table.add_column("findings", overflow="fold")
    names = report.network.names if report.network is not None else {}
    findings = (
        merge_repeated_warnings(report.findings, report.definition) if report.definition else report.findings
    )
    overall = _finding_lines(findings, None, names)
    if overall:
        table.add_row("", parse_markup("\n".join(overall)))
    for index, phase in enumerate(report.definition.phases if report.definition else ()):
        lines = [*_finding_lines(findings, index, names), *_gas_lines(report, index, phase)]
        lines = lines or [f"{MARKS['fine']} The contract would accept it."]
        lines += _result_lines(report, index, phase)
        name = f"{index}  {escape(phase.name)}\n[dim]{phase.phase_type.name}[/dim]"
        if phase.hash_only:
            name += f"\n[dim]{HASH_ONLY}[/dim]"
        table.add_row(parse_markup(name), parse_markup("\n".join(lines)))
    return table


def _gas_lines(report: WorkflowReview, index: int, phase: PhaseDefinition) -> Iterator[str]:
    """Yield the gas of a phase's submission and delivery, as markup. Only a review on a network knows them."""
    review = report.network_review
    if review is None:
        return
    yield f"[dim]≈ {review.submission_gas[index]:,} gas to submit its result[/dim]"
    if phase.is_stream and (phase.consumer or phase.remote_consumers):
        work = "send its calls" if sends_calls(phase) else "update its feeds"
        yield f"[dim]Aggregators {work} if a gas deposit covers them: see `hourglass gas`[/dim]"
    elif phase.consumer is not None:
        consumer_gas = f"up to {phase.consumer.gas_limit:,} for {phase.consumer.account}"
        yield f"[dim]≈ {review.delivery_gas:,} gas to deliver it, and {consumer_gas}[/dim]"


def _result_lines(report: WorkflowReview, index: int, phase: PhaseDefinition) -> Iterator[str]:
    """Yield who can move a phase's result, and how a contract decodes it, as markup."""
    tolerance = report.tolerances.get(index)
    # ANY_STAKE is already reported as a warning
    if tolerance is not None and tolerance.moved_by is not ManipulationMethod.ANY_STAKE:
        yield f"{escape(tolerance.text)} {describe_halting(tolerance)}"
    if (solidity := report.solidity_type(index)) is not None:
        data = "each value" if PLANS[phase.phase_type].ticks else "its result"
        yield f"A contract reads {data} with {escape(f'abi.decode(data, ({solidity}))')}."


def _print_money(report: WorkflowReview) -> None:
    """Print the costs of an execution and of a month, and the funding."""
    if report.network_review is not None:
        _print_costs(report.network_review.costs)
    elif report.definition is not None:
        out.print("Operator sets, roles and costs were not checked, as no network was given.", style="dim")
    if report.month is not None:
        _print_month(report.month, report.currency)
    if report.funding is not None:
        if report.network_review is None:
            out.print("The following amounts assume the default fees of an AVS.", style="dim")
        for line in report.funding.lines():
            out.print(line)


def _summarize(report: WorkflowReview) -> str:
    errors = report.count("error")
    warnings = report.count("warning")
    counts = Counter(
        replace(finding, phase=None)
        for finding in report.findings
        if finding.severity is Severity.WARNING and finding.phase is not None
    )
    shared = "".join(f" One warning counts for {count} phases." for count in counts.values() if count > 1)
    return f"{format_count(errors, 'error')}, {format_count(warnings, 'warning')}.{shared}"


def _print_missing_protections(rules: Rules) -> None:
    """Name what later rules add. It is not a warning, because scripts count those, and the workflow may be right."""
    if not (protections := list_missing_protections(rules)):
        return
    out.print(f"This workflow follows the rules {rules:d}, so it lacks these protections:")
    for protection in protections:
        out.print(f"- {protection}")
    out.print(f"To adopt them, write `rules: {LATEST_RULES:d}` in {PROJECT}, and run your tests.")


def _print_costs(costs: Costs) -> None:
    prices = costs.prices
    for label, gas, fee in (
        ("Registering costs", costs.register_gas, prices and prices.currency.format_amount(prices.register)),
        ("Then naming its consumers costs", costs.consumers_gas or None, None),
        ("Then storing results by their hash costs", costs.hashes_gas or None, None),
        ("Executing costs", costs.execute_gas, prices and prices.currency.format_amount(prices.execute)),
    ):
        parts = [f"{gas:,} gas"] if gas is not None else []
        parts += [f"a fee of {fee}"] if fee else []
        if parts:
            out.print(f"{label} {' and '.join(parts)}")
    if prices is not None and prices.tariff.terms is not None:
        out.print("That fee includes a deposit for gas. The unused part returns.", style="dim")


def _print_month(month: MonthlyCosts, currency: Currency | None) -> None:
    def describe(cost: Cost) -> str:
        fees = f" and fees of {currency.format_amount(cost.fee)}" if currency and cost.fee else ""
        return f"≈ {format_gas(cost.gas)}{fees}"

    runs = f"{month.executions:,} scheduled execution{'' if month.executions == 1 else 's'}"
    out.print(f"{'A' if month.action is None else 'An idle'} month of {runs} costs {describe(month.idle)}")
    if 2 * month.settlement_gas > month.idle.gas:
        out.print(
            "Most of that gas settles streams, as often as the AVS's `stream_period_s` demands.", style="dim"
        )
    if month.action is not None:
        out.print(f"Each action adds {describe(month.action)}")


def _finding_lines(findings: Sequence[Finding], phase: int | None, names: Mapping[str, str]) -> list[str]:
    """Format a phase's findings, most severe first, replacing operator addresses with their names."""
    phase_findings = [finding for finding in findings if finding.phase == phase]
    return [
        _format_finding(finding, names)
        for mark in MARKS
        for finding in phase_findings
        if finding.severity.value == mark
    ]


def _format_finding(finding: Finding, names: Mapping[str, str]) -> str:
    text, lines_to_paste, _ = finding.text.partition(":\n")
    text += " (see below the table)." if lines_to_paste else ""
    for address, name in names.items():
        text = text.replace(address, name)
    rule = f" [dim]({finding.rule})[/dim]" if finding.rule and finding.severity.value != "fine" else ""
    return f"{MARKS[finding.severity.value]} {escape(text)}{rule}"
