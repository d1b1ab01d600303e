"""The `--safe` option. `hourglass.cli.common.safe_run` implements it."""

from pathlib import Path
from typing import Annotated

import typer

from hourglass.operations.safe_mode import DEFAULT_SAFE_FOLDER

SafeOption = Annotated[
    str | None,
    typer.Option(
        "--safe",
        metavar="ADDRESS",
        help="Act as this Safe multisig, without a key. Transactions are simulated and written to a file for "
        "the Safe's Transaction Builder instead of being sent.",
    ),
]
SafeFolderOption = Annotated[
    Path | None,
    typer.Option(
        "--safe-dir",
        help=f"Folder for the files of --safe. Default: {DEFAULT_SAFE_FOLDER}.",
    ),
]
