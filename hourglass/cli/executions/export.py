"""`hourglass export`: one execution as a file, to replay it or to look at it."""

from pathlib import Path
from typing import Annotated

import typer

from hourglass.chain.client import EvmChain
from hourglass.cli.common.arguments import KnownExecution, execution_known
from hourglass.cli.common.context import Context
from hourglass.cli.common.network import token_of
from hourglass.cli.common.network_config import NetworkConfig
from hourglass.cli.common.output import Format, Output, show_one
from hourglass.cli.common.progress import working
from hourglass.cli.common.refusals import invalid_config, unknown_name
from hourglass.cli.executions.open_records import read_from_bus
from hourglass.cli.executions.recorder import record
from hourglass.monitoring.status_client import request
from hourglass.replay.recording import Recording
from hourglass.replay.recording_file import encode_recording
from hourglass.runtime.http_fetch import HttpStatusError, fetch
from hourglass.workflow.identifiers import ExecutionId

SUFFIX, PAGE_SUFFIX = ".recording", ".html"
NAMED_BY = 8
"""Digits of the execution's id in a file's name."""
PAGE_TIMEOUT_S = 10.0
REFUSALS = {
    401: "wants its console's token: name the file as `token_file` in the network's file",
    403: "shows its console on its own machine alone: give it a `console.token_file`",
    404: "does not know it, or has no console",
}
"""Why an aggregator does not give a page, by its HTTP status."""
WITHOUT_BUS = (
    "Without the bus, the recording has only what the chain knows: inputs, results and certificates, but no "
    "operator's answers."
)


async def export(
    context: Context,
    execution: KnownExecution,
    file: Annotated[
        Path | None,
        typer.Argument(
            metavar="FILE", help=f"Otherwise the id's first digits and {SUFFIX}, or {PAGE_SUFFIX}."
        ),
    ] = None,
    html: Annotated[
        bool,
        typer.Option("--html", help="Write the console's page of it instead, which opens in any browser."),
    ] = False,
    output: Output = Format.table,
) -> None:
    """Export an execution's chain events and bus messages to a file for `hourglass replay`.

    The bus keeps messages for a day, so export before that is over. The file has the payload and all results, and no
    secrets.
    """
    network = context.network
    found = await execution_known(execution, network.chain)
    path = file or Path(found.hex()[:NAMED_BY] + (PAGE_SUFFIX if html else SUFFIX))
    # An older file may hold what the bus no longer has. Pipes and terminals have nothing to lose.
    if path.is_file():
        raise invalid_config(f"{path} exists already. Choose another name.")
    counts: dict[str, int] = {}
    with working("Reading the chain and the bus" if not html else "Asking the aggregators"):
        if html:
            data = _page(network, found.hex())
        else:
            recording = await read_recording(network, found)
            data = encode_recording(recording)
            counts = {"events": len(recording.events), "messages": len(recording.messages)}
    path.write_bytes(data)
    show_one(output, {"file": str(path), "bytes": len(data)} | counts)


async def read_recording(network: NetworkConfig, execution: ExecutionId) -> Recording:
    """An execution as chain and bus have it; as the chain alone does if the bus can't be read. Raises ChainError."""
    async with EvmChain.connect(network.chain) as chain:
        whole = await read_from_bus(network, lambda bus: record(chain, bus, execution), WITHOUT_BUS)
        return await record(chain, None, execution) if whole is None else whole


def _page(network: NetworkConfig, execution: str) -> bytes:
    """The console's page of it, from the first aggregator that has it. Raises ConfigError(UNKNOWN_NAME)."""
    token, refusals = token_of(network), []
    for url in network.aggregators:
        asked = request(f"{url}/console/executions/0x{execution}.html", token)
        try:
            return fetch(asked, PAGE_TIMEOUT_S, 3 * PAGE_TIMEOUT_S)
        except HttpStatusError as error:
            refusals.append(f"{url} {REFUSALS.get(error.status, f'answers {error.status}')}")
        except OSError as error:
            refusals.append(f"{url} does not answer: {error}")
    said = "; ".join(refusals) or "the network's file lists no `aggregators`"
    raise unknown_name(f"No aggregator gives execution 0x{execution}: {said}.")
