"""Asks before a command changes what is hard to undo."""

import sys
from typing import Annotated

import typer

from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.output import complain

Yes = Annotated[bool, typer.Option("--yes", "-y", help="Do it without asking.")]


def require_consent(question: str, yes: bool) -> None:
    """Ask on the terminal, unless `yes`.

    Ends the command with exit code 1 if the answer is no, and with 2 if nobody can answer.
    """
    if yes:
        return
    if not sys.stdin.isatty():
        complain("Nothing was changed: the command cannot ask without a terminal. → Run it again with --yes.")
        raise typer.Exit(Exit.USAGE)
    if not typer.confirm(question, err=True):
        typer.echo("Nothing was changed.", err=True)
        raise typer.Exit(Exit.FAILED)
