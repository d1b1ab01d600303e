"""Runs a command with `--safe`, writes its batches, and presents its output as a forecast."""

from collections.abc import Awaitable, Callable
from contextlib import redirect_stdout
from io import StringIO
from pathlib import Path
from textwrap import indent
from typing import Any

import typer

from hourglass.cli.common.output import Format, print_wrapped, show_record
from hourglass.cli.common.sending import TerminalProgress
from hourglass.common.bounded_json import parse_json
from hourglass.common.terminal_text import WarningLine, sanitize_for_terminal
from hourglass.operations.safe.files import SafeBatch, call_fields, write_batches
from hourglass.operations.safe.simulation import SafeSimulation
from hourglass.workflow.identifiers import Address


async def run_for_safe(
    command: Callable[[], Awaitable[Any]], safe: Address, folder: Path, output: Format
) -> None:
    """Run a command as a Safe, and write one batch for each chain on which it made calls.

    If the command raises an error, nothing is written. If it exits by itself, with any code, its calls are written. A
    chain whose batch fails the verification does not affect the other chains' files.

    Raises:
        HourglassError: The command failed, or a batch failed the verification.
    """
    printed = StringIO()
    stop = None
    async with SafeSimulation.start(safe) as simulation:
        try:
            with redirect_stdout(printed):
                await command()
        except typer.Exit as error:
            stop = error
        batches, failure = await write_batches(simulation, folder, TerminalProgress())
    if batches or failure is None:
        show = _show_json if output is Format.json else _show_text
        show(safe, [batch_fields(batch) for batch in batches], printed.getvalue() if failure is None else "")
    if ending := failure or stop:
        raise ending


def batch_fields(batch: SafeBatch) -> dict[str, Any]:
    """Return a batch as fields of a command's output."""
    return {
        "chain id": batch.chain_id,
        "file": str(batch.file),
        "calldata file": str(batch.calldata_file),
        "simulated at block": batch.block,
        "gas": batch.gas,
        "calls": [call_fields(call) for call in batch.calls],
        "caveats": list(batch.caveats),
    }


def _show_json(safe: Address, batches: list[dict[str, Any]], printed: str) -> None:
    try:
        expected = parse_json(printed)
    except ValueError:
        expected = printed or None
    show_record(Format.json, {"safe": str(safe), "sent": False, "batches": batches, "expected": expected})


def _show_text(safe: Address, batches: list[dict[str, Any]], printed: str) -> None:
    if not batches:
        typer.echo(printed, nl=False)
        typer.echo(f"No batch was written, because there is no call for {safe} to make now.", err=True)
        return
    if printed:
        print_wrapped("Expected once the Safe has executed the calls (simulated):", bold=True)
        typer.echo(indent(printed, "  "))
    for batch in batches:
        print_wrapped(f"Batch for the Safe {safe} on chain {batch['chain id']}:", bold=True)
        lines = [f"{number}. {call['call']}" for number, call in enumerate(batch["calls"], 1)]
        lines += [
            f"Verified as one transaction on the state of block {batch['simulated at block']}: {batch['gas']:,} gas.",
            *(str(WarningLine(caveat)) for caveat in batch["caveats"]),
            f"Transaction Builder: {batch['file']}",
            f"Plain calldata: {batch['calldata file']}",
        ]
        typer.echo(indent(sanitize_for_terminal("\n".join(lines)), "  ") + "\n")
    print_wrapped(
        "Nothing was sent. → Import each file into the Safe's Transaction Builder, simulate it again before "
        "signing, and execute it."
    )
