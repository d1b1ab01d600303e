"""Prints or follows the events of executions in causal order, for `hourglass logs`."""

import json
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

import typer

from hourglass.chain.block_time import SETTLED_SPAN, measure_block_time_s
from hourglass.chain.events.execution_events import find_block_at_time
from hourglass.chain.events.watcher import HeadAdvanced, Reorged, watch
from hourglass.chain.port import Chain
from hourglass.cli.common.arguments import parse_since
from hourglass.cli.common.context import Context, find_workflow
from hourglass.cli.common.open_records import open_records
from hourglass.cli.common.output import Format, apply_style, print_rows
from hourglass.cli.common.progress import show_progress
from hourglass.common.terminal_text import sanitize_for_terminal
from hourglass.errors import HourglassError
from hourglass.operations.arguments import resolve_phase
from hourglass.operations.project.call_names import CallNames
from hourglass.records.answers import Source
from hourglass.records.event_log import EventLog
from hourglass.records.names import needs_names
from hourglass.records.node_logs import LogReader, log_files
from hourglass.records.read_position import ReadPosition, with_cursor
from hourglass.records.sources import Sources
from hourglass.records.timeline import (
    TimelineEntry,
    end_position,
    entries_since,
    matches_filter,
    unread_entries,
)
from hourglass.records.timeline_reader import read_timeline
from hourglass.settings.usage_errors import unknown_name_error
from hourglass.workflow.definition import RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.identifiers import BlockNumber, ChainTime, ExecutionId, PhaseIndex, WorkflowId

FOLLOW_INTERVAL_S = 0.5
"""Interval in seconds at which `--follow` polls the chain for a new head block."""


@dataclass(frozen=True, slots=True)
class TimelineQuery:
    """The command-line options that select timeline entries. `operator` is the operator's display name."""

    workflow: str | None
    execution: ExecutionId | None
    phase: str | None
    operator: str | None
    since: str | None
    limit: int | None
    """Maximum number of a workflow's executions to show, or None for all."""
    creator: str | None = None


@dataclass(frozen=True, slots=True)
class _TimelineReader:
    """Reads the timeline of one execution, or of all of a workflow's."""

    log: EventLog
    sources: Sources
    execution: ExecutionId | None
    workflow: WorkflowId
    phase: PhaseIndex | None
    operator: str | None

    def executions(self) -> list[ExecutionId]:
        """Return the selected execution, or all of the workflow's executions in the log so far."""
        return self.log.workflow_executions(self.workflow) if self.execution is None else [self.execution]

    async def timeline(self) -> list[TimelineEntry]:
        """Return the current timeline entries that match the filters."""
        executions = self.executions()
        entries = await read_timeline(self.log, self.sources, executions, with_bus=self.execution is not None)
        return [
            entry
            for entry in entries
            if matches_filter(entry, frozenset(executions), self.phase, self.operator)
        ]


async def print_timeline(
    context: Context, query: TimelineQuery, log_options: Sequence[Path], follow: bool
) -> None:
    """Print the current timeline. With `follow`, keep printing until cancelled. Raises ConfigError or ChainError."""
    network = context.network
    output = context.output
    files = log_files(context.network_file_path, log_options)
    async with open_records(network) as (chain, log, sources):
        with show_progress("Reading the chain, the bus and logs"):
            execution_id = query.execution
            workflow = (
                None
                if query.workflow is None
                else await find_workflow(chain, network, query.workflow, query.creator)
            )
            if execution_id is None:
                assert workflow is not None, "an execution or a workflow is named"
                head = await _read_workflow(log, workflow, query)
            else:
                head = await log.read_execution(execution_id)
                actual_id = log.execution(execution_id).workflow_id
                if workflow is not None and actual_id != workflow.workflow_id:
                    raise unknown_name_error(
                        f"0x{execution_id.hex()} is an execution of workflow 0x{actual_id.hex()}, "
                        f"not of {query.workflow}."
                    )
                workflow = await log.workflow_of(log.execution(execution_id))
            phase = None if query.phase is None else resolve_phase(workflow.definition, query.phase)
            reader = _TimelineReader(log, sources, execution_id, workflow.workflow_id, phase, query.operator)
            logs = [LogReader(path, frozenset(reader.executions())) for path in files]
            sources.logs = [line for log_reader in logs for line in log_reader.lines()]
            timeline = await reader.timeline()
            depth = SETTLED_SPAN.to_blocks(await measure_block_time_s(log.chain, await log.chain.head()))
        shown = timeline if query.since is None else _entries_since(query.since, timeline, log.now)
        cursor = end_position(timeline, head, depth)
        if not follow and output is Format.json:
            print_rows(output, "", with_cursor([entry.to_row() for entry in shown], cursor))
            return
        _print_entries(shown, output, cursor)
        if follow:
            await _follow_timeline(reader, logs, set(timeline), BlockNumber(head + 1), output)


async def _read_workflow(log: EventLog, workflow: RegisteredWorkflow, query: TimelineQuery) -> BlockNumber:
    """Read the workflow's events as far back as the query requires, and return the head block number."""
    workflow_id = workflow.workflow_id
    limit = query.limit
    if query.since is not None:
        head = await log.read_since(await _first_block(log.chain, query.since, workflow.definition))
    else:

        async def is_enough(log: EventLog) -> bool:
            is_full = limit is not None and len(log.workflow_executions(workflow_id)) >= limit
            return is_full or log.has_registration(workflow_id)

        head = await log.read_latest(is_enough)
    executions = log.workflow_executions(workflow_id)
    if limit is not None and (
        len(executions) > limit or not (log.is_complete or log.has_registration(workflow_id))
    ):
        log.drop_executions(executions[:-limit])
        from hourglass.cli.common.screen import print_note

        print_note(f"Showing the latest {limit} executions. Use --limit to show more.")
    return head


async def _first_block(chain: Chain, since: str, definition: WorkflowDefinition) -> BlockNumber:
    """Return the earliest block whose events may be relevant to entries after `since`."""
    now = (await chain.head()).timestamp
    position = ReadPosition.parse(since)
    # Go back by the longest phase timeout: aggregators may have new entries for a phase that opened earlier.
    earliest_open = ChainTime(now - max(phase.timeout_s for phase in definition.phases))
    if position is None:
        return await find_block_at_time(chain, min(earliest_open, parse_since(since, now)))
    return min(BlockNumber(position.block), await find_block_at_time(chain, earliest_open))


def _entries_since(text: str, timeline: Sequence[TimelineEntry], now: ChainTime) -> list[TimelineEntry]:
    """Return the entries after a cursor or a time. Raises ConfigError(INVALID_CONFIG)."""
    position = ReadPosition.parse(text)
    return (
        entries_since(timeline, parse_since(text, now))
        if position is None
        else unread_entries(timeline, position)
    )


async def _follow_timeline(
    reader: _TimelineReader,
    logs: Sequence[LogReader],
    seen: set[TimelineEntry],
    first: BlockNumber,
    output: Format,
) -> None:
    """Print new entries after each block until cancelled, and print a notice after each reorg."""
    from hourglass.cli.common.screen import print_note

    log = reader.log
    if reader.execution is None:
        for log_reader in logs:
            # Do not filter: nodes may log a new execution before this command sees it.
            log_reader.about = None
    async for update in watch(log.chain, first, FOLLOW_INTERVAL_S, heads=log.chain.head_notifier):
        match update:
            case Reorged(first_removed):
                log.rewind_to(first_removed)
                print_note(
                    f"Reorg: blocks from {first_removed} on were replaced, so their events no longer apply."
                )
            case HeadAdvanced(block, _, block_s):
                reader.sources.logs = [line for file_reader in logs for line in file_reader.lines()]
                try:
                    if reader.execution is None:
                        await log.backfill(reader.workflow)
                    timeline = await reader.timeline()
                except HourglassError:
                    continue  # The endpoint failed or a block was reorged out. Retry at the next block.
                fresh = [entry for entry in timeline if entry not in seen]
                seen.update(fresh)
                if fresh:
                    _print_entries(
                        fresh, output, end_position(timeline, block.number, SETTLED_SPAN.to_blocks(block_s))
                    )
            case event:
                log.events.append(event)


def _print_entries(entries: Sequence[TimelineEntry], output: Format, cursor: ReadPosition) -> None:
    # An entry with a result is left as it is, because its bytes can look like revert data.
    if undecoded := {entry.detail for entry in entries if entry.reason and needs_names(entry.detail)}:
        names = CallNames.of_project()
        entries = [
            replace(entry, detail=names.explain(entry.detail)) if entry.detail in undecoded else entry
            for entry in entries
        ]
    if output is Format.json:
        for row in with_cursor([entry.to_row() for entry in entries], cursor):
            typer.echo(json.dumps(row))
        return
    styles = {Source.CHAIN: {"bold": True}, Source.LOG: {"dim": True}}
    for entry in entries:
        typer.echo(apply_style(sanitize_for_terminal(entry.format_line()), **styles.get(entry.source, {})))
