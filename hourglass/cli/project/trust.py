"""`hourglass trust`: allows files that commands find by themselves."""

from pathlib import Path
from typing import Annotated

import typer

from hourglass.cli.common.output import say
from hourglass.project.trusted_files import trust as allow


def trust(path: Annotated[Path, typer.Argument(help="The file or folder, as the refusal names it.")]) -> None:
    """Trust a discovered file or folder that belongs to another user or references external secrets.

    A file is allowed as it is now: after a change, allow it again. A folder is allowed with all that will ever be in
    it, and its code runs as you.
    """
    listed = allow(path)
    say(f"Commands may use {path.resolve()}. To take that back, delete its line in {listed}.")
