"""Lists and filters executions using the state machine's events."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from hourglass.records.event_log import EventLog
from hourglass.records.read_position import ReadPosition, cursor_key
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.execution.events import LoggedEvent, PhaseCompleted, PhaseStarted, WorkflowRegistered
from hourglass.workflow.execution.state import ExecutionState, ExecutionStatus
from hourglass.workflow.identifiers import Address, BlockNumber, ChainTime, ExecutionId, WorkflowId


@dataclass(frozen=True, slots=True)
class ExecutionFilter:
    """Criteria for selecting executions. A field that is None matches any execution."""

    workflow: WorkflowId | str | None = None
    """A workflow ID to match one version, or a name to match all versions."""
    status: ExecutionStatus | None = None
    since: ChainTime | None = None
    """Match only executions that started at or after this time."""
    operator: Address | None = None
    """Match only executions with a phase whose operator table includes this operator."""
    creator: Address | None = None


@dataclass(frozen=True, slots=True)
class ListedExecution:
    """An execution in the list, with its workflow and events."""

    execution: ExecutionState
    workflow: RegisteredWorkflow
    events: Sequence[LoggedEvent]

    @property
    def last_changed_block(self) -> BlockNumber:
        """The block of the execution's latest event."""
        return self.events[-1].block

    @property
    def events_hash(self) -> bytes:
        """A short hash of the execution's events, which changes whenever the execution changes."""
        return cursor_key([logged.event for logged in self.events])

    @property
    def result(self) -> str:
        """The full hex result of the completed phase with the highest index, or an empty string."""
        completions = [logged.event for logged in self.events if isinstance(logged.event, PhaseCompleted)]
        return (
            "0x" + max(completions, key=lambda event: event.phase_index).result.hex() if completions else ""
        )

    def to_row(self, started_at: ChainTime) -> dict[str, Any]:
        """Return the execution's row for table and JSON output. `started_at` is the timestamp of its first event."""
        execution = self.execution
        return {
            "execution": "0x" + execution.execution_id.hex(),
            "workflow": f"{self.workflow.definition.name} v{self.workflow.version}",
            "status": execution.status.name,
            "phases done": sum(execution.is_resolved(index) for index in execution.phases),
            "at phase": ", ".join(map(str, execution.open_phases)),
            "started": datetime.fromtimestamp(started_at, UTC).isoformat().replace("+00:00", "Z"),
        }


async def list_executions(log: EventLog, execution_filter: ExecutionFilter) -> list[ListedExecution]:
    """Return the executions that match the filter, latest first. Raises ChainError.

    Filtering by start time needs block timestamps, which cost one RPC request each. A binary search keeps the number of
    requests small.
    """
    events: dict[ExecutionId, list[LoggedEvent]] = {}
    for logged in log.events:
        if not isinstance(logged.event, WorkflowRegistered):
            events.setdefault(logged.event.execution_id, []).append(logged)
    executions = [
        ListedExecution(state, await log.workflow_of(state), events[state.execution_id])
        for state in log.executions().values()
    ]
    if execution_filter.since is not None:
        executions = executions[await _first_index_since(log, executions, execution_filter.since) :]
    return [
        entry
        for entry in reversed(executions)
        if execution_filter.workflow in (None, entry.workflow.workflow_id, entry.workflow.definition.name)
        and execution_filter.creator in (None, entry.workflow.creator)
        and execution_filter.status in (None, entry.execution.status)
        and (
            execution_filter.operator is None
            or await _was_operator_assigned(log, entry, execution_filter.operator)
        )
    ]


async def _first_index_since(log: EventLog, executions: Sequence[ListedExecution], since: ChainTime) -> int:
    """Binary-search the ordered executions for the index of the first that started at or after `since`."""
    first = 0
    end = len(executions)
    while first < end:
        middle = (first + end) // 2
        if await log.block_timestamp(executions[middle].events[0].block) < since:
            first = middle + 1
        else:
            end = middle
    return first


async def _was_operator_assigned(log: EventLog, entry: ListedExecution, operator: Address) -> bool:
    for started in (logged.event for logged in entry.events):
        if isinstance(started, PhaseStarted):
            table = await log.chain.operator_table(started.operator_set, started.reference_timestamp)
            if table.index_of(operator) is not None:
                return True
    return False


def next_page(
    executions: Sequence[ListedExecution], log: EventLog, position: ReadPosition | None, limit: int
) -> tuple[list[ListedExecution], ReadPosition]:
    """Return the next page of up to `limit` executions, and the cursor position after that page.

    Without a `position`, the page holds the latest executions, and all older executions are marked as read. With a
    `position`, the page holds the executions that changed after that position, oldest change first. Executions that do
    not fit appear on the next page.
    """
    shown = list(executions[:limit])
    remaining = list[ListedExecution]()
    if position is not None:
        changed = [
            entry
            for entry in executions
            if entry.last_changed_block >= position.block and entry.events_hash not in position.keys
        ]
        changed.sort(key=lambda entry: entry.last_changed_block)
        shown = changed[:limit]
        remaining = changed[limit:]
    first = min((log.first_unsettled_block, *(entry.last_changed_block for entry in remaining)))
    remaining_ids = {entry.execution.execution_id for entry in remaining}
    consumed = (
        entry
        for entry in executions
        if entry.last_changed_block >= first and entry.execution.execution_id not in remaining_ids
    )
    return shown, ReadPosition(first, keys=frozenset(entry.events_hash for entry in consumed))
