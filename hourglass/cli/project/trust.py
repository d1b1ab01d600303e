"""`hourglass trust`: allows commands to use a file or folder that they discover automatically."""

from pathlib import Path
from typing import Annotated

import typer

from hourglass.cli.common.output import print_wrapped
from hourglass.project.trusted_files import trust as allow


def trust(
    path: Annotated[Path, typer.Argument(help="The file or folder to trust, as shown in the error message.")],
) -> None:
    """Trust a discovered file or folder that belongs to another user or references external secrets.

    A file is trusted only with its current content, so trust it again after a change. A folder is trusted with all of
    its current and future content, and its code runs with your privileges.
    """
    allowlist_file = allow(path)
    print_wrapped(f"Commands may use {path.resolve()}. To revoke this, delete its line in {allowlist_file}.")
