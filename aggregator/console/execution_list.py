"""Searches, filters and paginates the console's list of executions, newest first."""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from itertools import islice

from hourglass.workflow.execution.history import History
from hourglass.workflow.execution.state import ExecutionState, ExecutionStatus
from hourglass.workflow.identifiers import WorkflowId

PAGE_SIZE = 50
MAX_QUERY_LENGTH = 200
FILTERS = {
    "running": ExecutionStatus.RUNNING,
    "completed": ExecutionStatus.COMPLETED,
    "failed": ExecutionStatus.FAILED,
    "cancelled": ExecutionStatus.CANCELLED,
}


@dataclass(frozen=True, slots=True)
class Search:
    """The search query, state filter and page number of a request."""

    query: str = ""
    """A substring of a workflow name or payload, or a prefix of an ID or address."""
    state: str = ""
    """A key of `FILTERS`, or empty to match any state."""
    page: int = 1

    @classmethod
    def parse(cls, params: Mapping[str, str]) -> Search:
        """Parse URL query parameters, ignoring invalid values."""
        page = params.get("page", "1")
        number = int(page) if page.isascii() and page.isdigit() and len(page) < 9 else 1
        state = params.get("state", "")
        return cls(
            params.get("q", "").strip()[:MAX_QUERY_LENGTH], state if state in FILTERS else "", max(1, number)
        )


@dataclass(frozen=True, slots=True)
class ExecutionList:
    """One page of search results."""

    search: Search
    executions: tuple[ExecutionState, ...]
    count: int
    """The number of matches on all pages."""
    total: int
    by_state: Mapping[str, int]
    """The number of query matches in each state."""

    @property
    def pages(self) -> int:
        """The number of pages, at least 1."""
        return max(1, -(-self.count // PAGE_SIZE))


def search_executions(history: History, search: Search) -> ExecutionList:
    """Return the requested page of matching executions, newest first."""
    everything = history.executions
    matching = [
        execution
        for execution in everything.values()
        if not search.query or _matches_search(execution, search.query, history.names)
    ]
    counts = Counter(execution.status for execution in matching)
    wanted = FILTERS.get(search.state)
    shown = (
        matching if wanted is None else [execution for execution in matching if execution.status is wanted]
    )
    page = min(search.page, max(1, -(-len(shown) // PAGE_SIZE)))
    start = (page - 1) * PAGE_SIZE
    return ExecutionList(
        Search(search.query, search.state, page),
        tuple(islice(reversed(shown), start, start + PAGE_SIZE)),
        len(shown),
        len(everything),
        {name: counts[status] for name, status in FILTERS.items()},
    )


def _matches_search(execution: ExecutionState, query: str, names: Mapping[WorkflowId, str]) -> bool:
    lowered = query.lower()
    if lowered in names.get(execution.workflow_id, "").lower():
        return True
    digits = lowered.removeprefix("0x")
    ids = (execution.execution_id, execution.workflow_id, execution.initiator)
    return (
        any(identifier.hex().startswith(digits) for identifier in ids) or query.encode() in execution.payload
    )
