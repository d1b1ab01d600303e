"""Prompts for confirmation before a command makes a change that is hard to undo."""

import sys
from typing import Annotated

import typer

from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.output import print_error
from hourglass.operations.safe_mode import is_for_safe

YesOption = Annotated[bool, typer.Option("--yes", "-y", help="Skip the confirmation prompt.")]


def require_consent(question: str, yes: bool) -> None:
    """Prompt for confirmation on the terminal, unless `yes` is set or a Safe's owners will confirm.

    Exits with code 1 if the user declines, and with code 2 if stdin is not a terminal.
    """
    if yes or is_for_safe():
        return
    if not sys.stdin.isatty():
        print_error(
            "Nothing was changed: confirmation requires a terminal. → Run the command again with --yes."
        )
        raise typer.Exit(Exit.USAGE)
    if not typer.confirm(question, err=True):
        typer.echo("Nothing was changed.", err=True)
        raise typer.Exit(Exit.FAILED)
