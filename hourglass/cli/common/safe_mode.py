"""The `--safe` option, and the questions that a command asks about it. `hourglass.cli.safe` implements it."""

from collections.abc import Sized
from contextvars import ContextVar
from pathlib import Path
from typing import Annotated

import typer

DEFAULT_SAFE_FOLDER = Path(".hourglass/batches")
"""Releases never bundle `.hourglass`. A bundled batch would change the digest between two runs of `release publish`."""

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
        help=f"Folder for the files of --safe. Default: {DEFAULT_SAFE_FOLDER}. Choose one that releases do not bundle.",
    ),
]

simulated_chains: ContextVar[Sized | None] = ContextVar("simulated_chains", default=None)
"""The chains on which the command has simulated a transaction, or None without `--safe`."""


def is_for_safe() -> bool:
    """Return True if the command runs with `--safe`. It must then not wait for operators or for its own calls."""
    return simulated_chains.get() is not None


def is_simulated() -> bool:
    """Return True once the command has added a call to a Safe's batch.

    From then on, the command reads state that does not exist yet, and must not record it outside the chain.
    """
    return bool(simulated_chains.get())
