"""Reads the timeline of executions from the chain, the bus, aggregators and node logs."""

import asyncio
from collections.abc import Iterable, Sequence

from hourglass.errors import BusError
from hourglass.monitoring.status_client import ask_phases
from hourglass.records.bus import about_execution
from hourglass.records.event_log import EventLog
from hourglass.records.sources import Sources
from hourglass.records.timeline import (
    NOT_COUNTED,
    TimelineEntry,
    entries_of_snapshots,
    entry_of_event,
    entry_of_line,
    entry_of_message,
    merged,
    once,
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
        entry_of_event(one, await log.time_of(one.block), names)
        for one in log.for_executions(executions).events
    ]
    heard = [entry for one in executions for entry in await _on_bus(sources, one)] if with_bus else []
    refused = {(one.about, one.who) for one in heard if one.what == "Refused"}
    answers = [
        one
        for one in await _remembered(sources, executions)
        if not heard or (one.what == NOT_COUNTED and (one.about, one.who) not in refused)
    ]
    logged = [entry_of_line(one) for one in sources.logs if one.execution_id is not None]
    return merged(events, answers, once([*heard, *logged]))


async def _on_bus(sources: Sources, execution_id: ExecutionId) -> list[TimelineEntry]:
    if sources.bus is None:
        return []
    try:
        said = about_execution(sources.bus, execution_id)
        return [entry_of_message(message, at, sources.names) async for message, at in said]
    except BusError:
        return []


async def _remembered(sources: Sources, executions: Iterable[ExecutionId]) -> list[TimelineEntry]:
    """Fetch the operators' responses from all aggregators, without duplicates."""
    entries: dict[TimelineEntry, None] = {}
    urls = sources.aggregators
    for execution_id in executions:
        asked = [asyncio.to_thread(ask_phases, url, execution_id, sources.token) for url in urls]
        answers = dict(zip(urls, await asyncio.gather(*asked), strict=True))
        # Stop querying an unreachable aggregator, because there may be thousands of executions.
        urls = [url for url, phases in answers.items() if phases is not None]
        for phases in filter(None, answers.values()):
            entries.update(dict.fromkeys(entries_of_snapshots(execution_id, phases, sources.names)))
    return list(entries)
