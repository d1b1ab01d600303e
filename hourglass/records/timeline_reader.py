"""Reads the timeline of executions from the chain, the bus, aggregators and node logs."""

from collections.abc import Iterable, Sequence

from hourglass.errors import BusError
from hourglass.reasons import Reason
from hourglass.records.bus import read_execution_messages
from hourglass.records.event_log import EventLog
from hourglass.records.sources import Sources
from hourglass.records.timeline import (
    NOT_COUNTED,
    TimelineEntry,
    deduplicate,
    event_to_entry,
    log_line_to_entry,
    merge_timeline,
    message_to_entry,
    snapshots_to_entries,
)
from hourglass.workflow.identifiers import ExecutionId


async def read_timeline(
    log: EventLog, sources: Sources, executions: Sequence[ExecutionId], with_bus: bool = True
) -> list[TimelineEntry]:
    """Return the ordered timeline of the given executions. Raises ChainError.

    The bus provides every node's messages. If the bus is unavailable or `with_bus` is False, operators' responses come
    from the aggregators instead.
    """
    names = sources.names
    events = [
        event_to_entry(logged_event, await log.block_timestamp(logged_event.block), names)
        for logged_event in log.for_executions(executions).events
    ]
    bus_entries = (
        [entry for execution_id in executions for entry in await _read_bus_entries(sources, execution_id)]
        if with_bus
        else []
    )
    refused = {
        (bus_entry.attempt_key, bus_entry.who) for bus_entry in bus_entries if bus_entry.what == "Refused"
    }
    answers = [
        report
        for report in await _read_aggregator_entries(sources, executions)
        if not bus_entries or (report.what == NOT_COUNTED and (report.attempt_key, report.who) not in refused)
    ]
    logged = [log_line_to_entry(line) for line in sources.logs if line.execution_id is not None]
    return merge_timeline(events, answers, deduplicate([*bus_entries, *logged]))


async def _read_bus_entries(sources: Sources, execution_id: ExecutionId) -> list[TimelineEntry]:
    if sources.bus is None:
        return []
    try:
        messages = read_execution_messages(sources.bus, execution_id)
        return [message_to_entry(message, at, sources.names) async for message, at in messages]
    except BusError as error:
        if error.reason is not Reason.BUS_DENIED:
            sources.on_bus_failure(error)
        return []


async def _read_aggregator_entries(
    sources: Sources, executions: Iterable[ExecutionId]
) -> list[TimelineEntry]:
    """Fetch the operators' responses from all aggregators, without duplicates."""
    entries: dict[TimelineEntry, None] = {}
    urls = sources.aggregators
    for execution_id in executions:
        answers = await sources.fetch_snapshots_from(urls, execution_id)
        # Stop querying an unreachable aggregator, because there may be thousands of executions.
        urls = list(answers)
        for phases in answers.values():
            entries.update(dict.fromkeys(snapshots_to_entries(execution_id, phases, sources.names)))
    return list(entries)
