"""Writes a Safe's batches as files for its Transaction Builder, with caveats on state that can change meanwhile."""

import json
import time
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from hourglass.chain.contracts.phase_guard import PHASE_GUARD
from hourglass.chain.contracts.safe import SafeCall, builder_file
from hourglass.common.keccak import keccak
from hourglass.common.terminal_text import sanitize_for_terminal
from hourglass.errors import HourglassError
from hourglass.operations.progress import Progress
from hourglass.operations.safe.simulation import SafeSimulation, SimulatedBatch
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address

NAME_HASH_BYTES = 4
_CAVEATS = {
    ("registerWorkflow", "registerWorkflowWithOptions"): (
        "The workflow's ID contains its version number. If the Safe registers another version of this workflow "
        "first, the later calls configure that version instead: discard this batch and run the command again."
    ),
    (
        "executeWorkflow",
    ): "The batch executes today's version of the workflow, even if a newer one exists by then.",
    ("create", "createForEvents", "createForEventsFrom"): (
        "A schedule's address and first run were computed from today's state. Execute this batch before the Safe "
        "creates another schedule, and check the result with `hourglass schedule list`."
    ),
    ("executeWorkflow", "startNow", "startOnly"): (
        "An execution's ID depends on the number of earlier executions, so the real ID may differ from the simulated "
        "one. `hourglass status` lists it."
    ),
    ("propose",): "The trust policy's delay starts when the Safe executes this batch.",
    ("revoke",): (
        "The batch reverts if the policy has dropped or retired the definition by then. Run the command again then, "
        "because the veto is also missing."
    ),
    ("deploy",): (
        "Anyone can deploy the same contract first. The batch then reverts: run the command again for the rest."
    ),
    (
        "setAggregators",
    ): "The batch replaces the whole list of aggregators, including changes made until then.",
    (PHASE_GUARD,): (
        "The batch reverts if an execution that it restarts has stopped waiting by then, so that no action is cut off "
        "or repeated. Run the command again in that case."
    ),
    ("trigger", "cancel", "cancelExecution", "deliver", "settle"): (
        "The batch reverts if the execution has moved on by then, or if a deadline has passed."
    ),
    (
        "upgradeToAndCall",
    ): "The storage was found compatible today. Run the command again just before executing.",
    ("scheduleBatch",): "The timelock's delay starts when the Safe executes this batch.",
}
_PAYMENT = (
    "The Safe must hold the ether that the batch sends. The batch reverts if a fee rises above that amount."
)


@dataclass(frozen=True, slots=True)
class SafeBatch:
    """Calls that a Safe can execute on one chain as one transaction. They were simulated, and nothing was sent."""

    chain_id: int
    """The ID of the chain on which the Safe must execute the batch."""
    file: Path
    """The file to import into the Safe's Transaction Builder."""
    calldata_file: Path
    """The same calls as plain text, with the Safe's address and the warnings, for review and for other tools."""
    calls: tuple[SafeCall, ...]
    """The calls in order, each with `to`, `value_wei`, `data` and `description`."""
    caveats: tuple[str, ...]
    """Warnings for the signers about the state that the batch depends on."""
    block: int
    """The number of the block whose state the simulation used."""
    gas: int
    """The gas that the Safe's transaction used in the simulation, at the real chain's prices."""


async def write_batches(
    simulation: SafeSimulation, folder: Path, progress: Progress
) -> tuple[list[SafeBatch], HourglassError | None]:
    """Close a simulation, verify each chain's calls as a transaction of the Safe, and write them.

    Returns the batches, and the error of the last chain whose calls failed the verification. Such a chain does not
    affect the other chains' files. Raises ConfigError if a file cannot be written.
    """
    simulation.close()
    safe = simulation.safe
    batches = list[SimulatedBatch]()
    failure = None
    for chain in simulation.chains.values():
        try:
            batches += await progress.during("Verifying the batch", chain.verify())
        except HourglassError as error:
            failure = error
    return [write_batch(batch, safe, folder / _file_name(batch, safe)) for batch in batches], failure


def call_fields(call: SafeCall) -> dict[str, str]:
    """Return a call as it appears in the calldata file."""
    return {
        "to": str(call.to),
        "value": str(call.value_wei),
        "data": "0x" + call.data.hex(),
        "call": call.description,
    }


def _file_name(batch: SimulatedBatch, safe: Address) -> str:
    """Return a name that depends on the calls, so that no other command overwrites a file that awaits signatures."""
    calls = [(str(call.to), call.value_wei, call.data.hex()) for call in batch.calls]
    digest = keccak(bytes(safe) + json.dumps(calls).encode())[:NAME_HASH_BYTES].hex()
    part = f"-part{batch.part}" if batch.parts > 1 else ""
    return f"safe-{batch.chain_id}{part}-{digest}.json"


def _display_name(batch: SimulatedBatch, safe: Address, warnings: int, calldata_file: Path) -> str:
    """Return the only text about a batch that the Transaction Builder shows. The app may cut off its end."""
    part = f", part {batch.part} of {batch.parts}" if batch.parts > 1 else ""
    functions = ", ".join(dict.fromkeys(call.function for call in batch.calls if call.function))
    advice = f" (read {warnings} warning{'s' * (warnings > 1)} in {calldata_file.name})" if warnings else ""
    return f"Hourglass{part}{advice}: {functions or 'calls'} from {safe}"


def _plain_text(batch: SimulatedBatch, safe: Address, caveats: Sequence[str]) -> str:
    """Return a paragraph of `name: value` lines about the batch, and one for each call."""
    header = [("from", safe), ("chain id", batch.chain_id), ("part", f"{batch.part} of {batch.parts}")]
    paragraphs: list[Sequence[tuple[str, object]]] = [
        [*header, *(("warning", caveat) for caveat in caveats)],
        *(list(call_fields(call).items()) for call in batch.calls),
    ]
    return "\n".join("".join(f"{name}: {value}\n" for name, value in fields) for fields in paragraphs)


def write_batch(batch: SimulatedBatch, safe: Address, file: Path) -> SafeBatch:
    """Write a batch's Transaction Builder file and its plain calldata. Raises ConfigError.

    The file's name must match `hourglass.releases.selection.SAFE_BATCHES`.
    """
    caveats = [*batch.caveats, *caveats_of(batch.calls)]
    if batch.parts > 1:
        cause = "The calls exceed the limits of one transaction. " if batch.exceeds_limits else ""
        caveats.append(
            f"{cause}This is part {batch.part} of {batch.parts}: execute "
            "the parts in order. Each part is atomic, but the whole is not."
        )
    description = "\n".join([*(call.description for call in batch.calls), *caveats])
    calldata_file = file.with_suffix(".txt")
    plain = _plain_text(batch, safe, caveats)
    name = _display_name(batch, safe, len(caveats), calldata_file)
    contents = builder_file(batch.chain_id, safe, batch.calls, name, description, int(time.time()))
    try:
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(json.dumps(contents, indent=2) + "\n", "utf-8")
        calldata_file.write_text(sanitize_for_terminal(plain), "utf-8")
    except OSError as error:
        raise invalid_config_error(
            f"{error.filename or file} cannot be written: {error.strerror}."
        ) from error
    return SafeBatch(
        batch.chain_id, file, calldata_file, tuple(batch.calls), tuple(caveats), batch.block, batch.gas
    )


def caveats_of(calls: Iterable[SafeCall]) -> list[str]:
    """Return the caveats that apply to these calls."""
    calls = list(calls)
    functions = {call.function for call in calls}
    caveats = [text for names, text in _CAVEATS.items() if functions.intersection(names)]
    return caveats + ([_PAYMENT] if any(call.value_wei for call in calls) else [])
