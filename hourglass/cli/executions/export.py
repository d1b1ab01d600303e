"""`hourglass export`: writes an execution to a file, as a recording for replay or as an HTML page."""

from collections.abc import Iterable
from pathlib import Path
from typing import Annotated

import typer

from hourglass.bus.port import StreamReader
from hourglass.cli.common.arguments import ExecutionPrefix, resolve_execution_id
from hourglass.cli.common.context import Context
from hourglass.cli.common.open_records import read_from_bus
from hourglass.cli.common.progress import show_progress
from hourglass.monitoring.status_client import build_request
from hourglass.operations.network_config import NetworkConfig, read_access_token
from hourglass.records.bus import read_execution_messages
from hourglass.records.bus_answers import SECOND_MS
from hourglass.records.chain import CalldataSource, read_attempt, read_certificate
from hourglass.records.event_log import EventLog
from hourglass.records.participation_record import keep_earliest
from hourglass.replay.recording import RecordedEvent, RecordedMessage, Recording, sanitize_for_recording
from hourglass.replay.recording_file import encode_recording
from hourglass.runtime.http_fetch import HttpStatusError, fetch
from hourglass.settings.usage_errors import invalid_config_error, unknown_name_error
from hourglass.workflow.execution.events import LoggedEvent, WorkflowRegistered
from hourglass.workflow.identifiers import ExecutionId, OperatorSetId

RECORDING_SUFFIX = ".recording"
PAGE_SUFFIX = ".html"
FILE_NAME_DIGITS = 8
"""Number of hex digits of the execution ID in the default file name."""
PAGE_TIMEOUT_S = 10.0
HTTP_ERROR_HINTS = {
    401: "requires its console token: set `token_file` in the network file",
    403: "serves its console only to its own machine: set `console.token_file` in the aggregator's settings",
    404: "does not know this execution, or has no console",
}
"""Explanations of an aggregator's HTTP error statuses, by status code."""
NO_BUS_WARNING = (
    "Without the bus, the recording contains only on-chain data: inputs, results and certificates, but no operator "
    "responses. A replay can still test deterministic handlers, but not reducers."
)


async def export(
    context: Context,
    execution: ExecutionPrefix,
    file: Annotated[
        Path | None,
        typer.Argument(
            metavar="FILE",
            help=f"Output file. Default: the first digits of the execution ID, with the suffix {RECORDING_SUFFIX} or "
            f"{PAGE_SUFFIX}.",
        ),
    ] = None,
    html: Annotated[
        bool,
        typer.Option("--html", help="Export the execution's web console page as standalone HTML instead."),
    ] = False,
) -> None:
    """Export an execution's chain events and bus messages to a file for `hourglass replay`.

    The bus retains messages for one day, so export within that time. Reading them needs an observer's bus key. The file
    contains the payload and all results, but no secrets.
    """
    network = context.network
    execution_id = await resolve_execution_id(execution, network.chain)
    path = file or Path(execution_id.hex()[:FILE_NAME_DIGITS] + (PAGE_SUFFIX if html else RECORDING_SUFFIX))
    # Never overwrite a regular file, which may hold messages that the bus has since dropped. Pipes and terminals are
    # fine.
    if path.is_file():
        raise invalid_config_error(f"{path} exists already. Choose another name.")
    counts: dict[str, int] = {}
    with show_progress("Reading the chain and the bus" if not html else "Querying the aggregators"):
        if html:
            data = _fetch_console_page(network, execution_id.hex())
        else:
            recording = await read_recording(network, execution_id)
            data = encode_recording(recording)
            counts = {"events": len(recording.events), "messages": len(recording.messages)}
    path.write_bytes(data)
    context.show_record({"file": str(path), "bytes": len(data)} | counts)


async def read_recording(network: NetworkConfig, execution: ExecutionId) -> Recording:
    """Record an execution from the chain and the bus, or only from the chain if the bus is unavailable.

    Raises ChainError.
    """
    async with network.connect() as chain:
        recording = await read_from_bus(network, lambda bus: record(chain, bus, execution), NO_BUS_WARNING)
        return await record(chain, None, execution) if recording is None else recording


def _fetch_console_page(network: NetworkConfig, execution: str) -> bytes:
    """Fetch the execution's console page from the first aggregator that has it. Raises ConfigError(UNKNOWN_NAME)."""
    token = read_access_token(network)
    failures = []
    for url in network.aggregators:
        page_request = build_request(f"{url}/console/executions/0x{execution}.html", token)
        try:
            return fetch(page_request, PAGE_TIMEOUT_S, 3 * PAGE_TIMEOUT_S)
        except HttpStatusError as error:
            failures.append(f"{url} {HTTP_ERROR_HINTS.get(error.status, f'answers {error.status}')}")
        except OSError as error:
            failures.append(f"{url} is unreachable: {error}")
    reasons = "; ".join(failures) or "the network file lists no `aggregators`"
    raise unknown_name_error(f"No aggregator returned a page for execution 0x{execution}: {reasons}.")


async def record(chain: CalldataSource, bus: StreamReader | None, execution_id: ExecutionId) -> Recording:
    """Record the execution's current state and history.

    Raises ConfigError(UNKNOWN_NAME) for an unknown execution, ChainError or BusError.
    """
    log = EventLog(chain)
    await log.read_execution(execution_id)
    workflow = await log.workflow_of(log.execution(execution_id))
    certificates: dict[LoggedEvent, bytes] = {}
    tables = {}
    for attempt_events in sorted(log.attempts(), key=lambda item: log.events.index(item.first)):
        attempt = await read_attempt(log, attempt_events)
        tables[attempt.table.operator_set, attempt.table.reference_timestamp] = attempt.table
        certificate = await read_certificate(chain, attempt, attempt_events)
        if attempt_events.last is not None and certificate is not None:
            certificates[attempt_events.last] = certificate.encode()
    events = []
    for logged in log.events:
        assert not isinstance(logged.event, WorkflowRegistered), (
            "an execution's log has no registration events"
        )
        events.append(
            RecordedEvent(
                await log.block_timestamp(logged.block), logged.event, certificates.get(logged, b"")
            )
        )
    return Recording(
        chain_id=chain.chain_id,
        state_machine=chain.state_machine,
        taken_at=log.now,
        workflow=workflow,
        aggregators=await chain.aggregators(),
        events=tuple(events),
        tables=tuple(tables.values()),
        messages=()
        if bus is None
        else await _read_messages(bus, execution_id, {operator_set for operator_set, _ in tables}),
    )


async def _read_messages(
    bus: StreamReader, execution_id: ExecutionId, sets: Iterable[OperatorSetId]
) -> tuple[RecordedMessage, ...]:
    """Read the execution's bus messages without duplicates, each with the time at which it first arrived."""
    received = [
        (sanitize_for_recording(message), int(at * SECOND_MS))
        async for message, at in read_execution_messages(bus, execution_id, sets)
    ]
    return tuple(
        RecordedMessage(at, message)
        for message, at in sorted(keep_earliest(received).items(), key=lambda pair: pair[1])
    )
