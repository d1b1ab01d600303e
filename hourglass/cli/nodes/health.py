"""`hourglass health`: checks whether a node is ready."""

from typing import Annotated

import typer

from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.screen import out, print_note
from hourglass.monitoring.probe import DEFAULT_URL, examine_node
from hourglass.settings.urls import UrlRule


def health(
    url: Annotated[
        str,
        typer.Argument(help="URL of the node's status API (`api`). Append /livez to check liveness only."),
    ] = DEFAULT_URL,
) -> None:
    """Check whether a node is ready. If not, print the failing checks and exit with 1.

    An aggregator's stalled streams, stale keys and absent operators are printed as warnings, and so are the streams in
    which an agent misses ticks. Warnings do not change the exit code, because a restart would not fix them.

    For a container health check, run hourglass/monitoring/probe.py instead, which starts faster.
    """
    problem, warnings = examine_node(UrlRule(()).require(url, "URL"))
    for warning in warnings:
        print_note(f"Warning: {warning}")
    if problem is not None:
        print_note(problem)
        raise typer.Exit(Exit.FAILED)
    suffix = f", with {len(warnings)} warning{'s' * (len(warnings) > 1)}" if warnings else ""
    out.print(f"{url} is ready{suffix}.", soft_wrap=True)
