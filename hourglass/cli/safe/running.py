"""Runs a command with `--safe`, writes its batches, and presents its output as a forecast."""

import json
import time
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack, redirect_stdout
from io import StringIO
from pathlib import Path
from textwrap import indent
from typing import Any

import typer

from hourglass.chain.endpoints.opening import connection_wrapper
from hourglass.chain.safe import builder_file
from hourglass.cli.common.output import Format, print_wrapped, sanitize_for_terminal
from hourglass.cli.common.progress import await_with_progress
from hourglass.cli.safe.caveats import caveats_of
from hourglass.cli.safe.simulation import Batch, Simulation
from hourglass.common.keccak import keccak
from hourglass.errors import HourglassError
from hourglass.operations.safe_mode import simulated_chains
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address

NAME_HASH_BYTES = 4


async def run_for_safe(
    command: Callable[[], Awaitable[Any]], safe: Address, folder: Path, output: Format
) -> None:
    """Run a command as a Safe, and write one batch for each chain on which it made calls.

    If the command raises an error, nothing is written. If it exits by itself, with any code, its calls are written. A
    chain whose batch fails the verification does not affect the other chains' files.

    Raises:
        HourglassError: The command failed, or a batch failed the verification.
    """
    printed, batches, ending = StringIO(), [], list[Exception]()
    async with AsyncExitStack() as stack:
        simulation = Simulation(safe, stack)
        stack.callback(simulated_chains.reset, simulated_chains.set(simulation.chains))
        stack.callback(connection_wrapper.reset, connection_wrapper.set(simulation.wrap))
        try:
            with redirect_stdout(printed):
                await command()
        except typer.Exit as stop:
            ending.append(stop)
        for chain in simulation.chains.values():
            try:
                batches += await await_with_progress("Verifying the batch", chain.verify())
            except HourglassError as error:
                ending.insert(0, error)
    written = [write_batch(batch, safe, folder / _file_name(batch, safe)) for batch in batches]
    is_verified = not any(isinstance(error, HourglassError) for error in ending)
    if written or is_verified:
        show = _show_json if output is Format.json else _show_text
        show(safe, written, printed.getvalue() if is_verified else "")
    if ending:
        raise ending[0]


def _file_name(batch: Batch, safe: Address) -> str:
    """Return a name that depends on the calls, so that no other command overwrites a file that awaits signatures."""
    calls = [(str(call.to), call.value_wei, call.data.hex()) for call in batch.calls]
    digest = keccak(bytes(safe) + json.dumps(calls).encode())[:NAME_HASH_BYTES].hex()
    part = f"-part{batch.part}" if batch.parts > 1 else ""
    return f"safe-{batch.chain_id}{part}-{digest}.json"


def write_batch(batch: Batch, safe: Address, file: Path) -> dict[str, Any]:
    """Write a batch's Transaction Builder file and its plain calldata, and return a summary. Raises ConfigError.

    The file's name must match `hourglass.releases.selection.SAFE_BATCHES`.
    """
    calls = [
        {
            "to": str(call.to),
            "value": str(call.value_wei),
            "data": "0x" + call.data.hex(),
            "call": call.description,
        }
        for call in batch.calls
    ]
    caveats = [*batch.caveats, *caveats_of(batch.calls)]
    if batch.parts > 1:
        caveats.append(
            f"The calls exceed the limits of one transaction. This is part {batch.part} of {batch.parts}: execute "
            "the parts in order. Each part is atomic, but the whole is not."
        )
    description = "\n".join([*(call.description for call in batch.calls), *caveats])
    contents = builder_file(batch.chain_id, safe, batch.calls, description, int(time.time()))
    plain = "\n".join("".join(f"{name}: {value}\n" for name, value in call.items()) for call in calls)
    try:
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(json.dumps(contents, indent=2) + "\n", "utf-8")
        file.with_suffix(".txt").write_text(sanitize_for_terminal(plain), "utf-8")
    except OSError as error:
        raise invalid_config_error(
            f"{error.filename or file} cannot be written: {error.strerror}."
        ) from error
    return {
        "chain id": batch.chain_id,
        "file": str(file),
        "calldata file": str(file.with_suffix(".txt")),
        "simulated at block": batch.block,
        "gas": batch.gas,
        "calls": calls,
        "caveats": caveats,
    }


def _show_json(safe: Address, batches: list[dict[str, Any]], printed: str) -> None:
    try:
        expected = json.loads(printed)
    except ValueError:
        expected = printed or None
    typer.echo(
        json.dumps({"safe": str(safe), "sent": False, "batches": batches, "expected": expected}, indent=2)
    )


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
            *(f"! {caveat}" for caveat in batch["caveats"]),
            f"Transaction Builder: {batch['file']}",
            f"Plain calldata: {batch['calldata file']}",
        ]
        typer.echo(indent(sanitize_for_terminal("\n".join(lines)), "  ") + "\n")
    print_wrapped(
        "Nothing was sent. → Import each file into the Safe's Transaction Builder, simulate it again before "
        "signing, and execute it."
    )
