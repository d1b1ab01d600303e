"""The `--safe` option, and the questions that a command asks about it. `hourglass.cli.safe` implements it."""

from collections.abc import Mapping
from contextvars import ContextVar
from pathlib import Path
from typing import Annotated, Protocol

import typer

DEFAULT_SAFE_FOLDER = Path(".hourglass/batches")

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


class _Simulated(Protocol):
    caveats: list[str]


simulated_chains: ContextVar[Mapping[int, _Simulated] | None] = ContextVar("simulated_chains", default=None)
"""The chains on which the command has simulated a transaction, or None without `--safe`."""


def is_for_safe() -> bool:
    """Return True if the command runs with `--safe`. It must then not wait for operators or for its own calls."""
    return simulated_chains.get() is not None


def add_caveat(chain_id: int, text: str) -> None:
    """Add a warning for the signers to the batch that the command has started on a chain, if there is one."""
    if chain := (simulated_chains.get() or {}).get(chain_id):
        chain.caveats.append(text)


def is_simulated() -> bool:
    """Return True once the command has added a call to a Safe's batch.

    From then on, the command reads state that does not exist yet, and must not record it outside the chain.
    """
    return bool(simulated_chains.get())
