"""Records an execution: events, operator tables and certificates from the chain, and any retained bus messages."""

from collections.abc import Iterable

from hourglass.bus.port import StreamReader
from hourglass.records.bus import read_execution_messages
from hourglass.records.bus_answers import SECOND_MS
from hourglass.records.chain import CalldataSource, read_attempt, read_certificate
from hourglass.records.event_log import EventLog
from hourglass.records.participation_record import keep_earliest
from hourglass.replay.recording import RecordedEvent, RecordedMessage, Recording, sanitize_for_recording
from hourglass.workflow.execution.events import LoggedEvent, WorkflowRegistered
from hourglass.workflow.identifiers import ExecutionId, OperatorSetId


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
