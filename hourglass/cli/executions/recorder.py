"""Records an execution: events, operator tables and certificates from the chain, and any retained bus messages."""

from collections.abc import Iterable

from hourglass.bus.port import StreamReader
from hourglass.records.bus import about_execution
from hourglass.records.bus_answers import SECOND_MS
from hourglass.records.chain import Archive, attempt_of, certificate_of
from hourglass.records.event_log import EventLog
from hourglass.records.participation_record import earliest
from hourglass.replay.recording import RecordedEvent, RecordedMessage, Recording, recordable
from hourglass.workflow.events import LoggedEvent, WorkflowRegistered
from hourglass.workflow.identifiers import ExecutionId, OperatorSetId


async def record(chain: Archive, bus: StreamReader | None, execution_id: ExecutionId) -> Recording:
    """Record the execution's current state and history.

    Raises ConfigError(UNKNOWN_NAME) for an unknown execution, ChainError or BusError.
    """
    log = EventLog(chain)
    await log.read_execution(execution_id)
    workflow = await log.workflow_of(log.execution(execution_id))
    certificates: dict[LoggedEvent, bytes] = {}
    tables = {}
    for found in sorted(log.attempts(), key=lambda one: log.events.index(one.first)):
        attempt = await attempt_of(log, found)
        tables[attempt.table.operator_set, attempt.table.reference_timestamp] = attempt.table
        certificate = await certificate_of(chain, attempt, found)
        if found.last is not None and certificate is not None:
            certificates[found.last] = certificate.encode()
    events = []
    for one in log.events:
        assert not isinstance(one.event, WorkflowRegistered), "an execution's log has no registration events"
        events.append(RecordedEvent(await log.time_of(one.block), one.event, certificates.get(one, b"")))
    return Recording(
        chain_id=chain.chain_id,
        state_machine=chain.state_machine,
        taken_at=log.now,
        workflow=workflow,
        aggregators=await chain.aggregators(),
        events=tuple(events),
        tables=tuple(tables.values()),
        messages=() if bus is None else await _messages(bus, execution_id, {which for which, _ in tables}),
    )


async def _messages(
    bus: StreamReader, execution_id: ExecutionId, sets: Iterable[OperatorSetId]
) -> tuple[RecordedMessage, ...]:
    """Read the execution's bus messages without duplicates, each with the time at which it first arrived."""
    said = [
        (recordable(one), int(at * SECOND_MS)) async for one, at in about_execution(bus, execution_id, sets)
    ]
    return tuple(
        RecordedMessage(at, one) for one, at in sorted(earliest(said).items(), key=lambda pair: pair[1])
    )
