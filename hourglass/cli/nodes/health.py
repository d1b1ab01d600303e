"""`hourglass health`: checks whether a node is ready."""

from typing import Annotated

import typer

from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.screen import out, print_note
from hourglass.monitoring.probe import DEFAULT_URL, check_node


def health(
    url: Annotated[
        str,
        typer.Argument(help="URL of the node's status API (`api`). Append /livez to check liveness only."),
    ] = DEFAULT_URL,
) -> None:
    """Check whether a node is ready. If not, print the failing checks and exit with 1.

    For a container health check, run hourglass/monitoring/probe.py instead, which starts faster.
    """
    problem = check_node(url)
    if problem is not None:
        print_note(problem)
        raise typer.Exit(Exit.FAILED)
    out.print(f"{url} is ready.", soft_wrap=True)
