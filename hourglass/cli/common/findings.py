"""Prints the findings of a workflow's review."""

from collections.abc import Sequence

from rich.markup import escape

from hourglass.cli.common.screen import err, parse_markup
from hourglass.operations.progress import merge_repeated_warnings
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.review.definition_warnings import Finding

MARKS = {"error": "[red]✗[/red]", "warning": "[yellow]![/yellow]", "fine": "[green]✓[/green]"}


def print_warnings(findings: Sequence[Finding], definition: WorkflowDefinition) -> None:
    """Print the findings that are warnings to stderr."""
    for finding in merge_repeated_warnings(findings, definition):
        if finding.severity.value != "warning":
            continue
        prefix = (
            "" if finding.phase is None else f"phase {escape(repr(definition.phases[finding.phase].name))}: "
        )
        err.print(
            parse_markup(f"{MARKS['warning']} {prefix}{escape(finding.text)} [dim]({finding.rule})[/dim]")
        )
