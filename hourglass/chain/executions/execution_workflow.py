"""Reads the workflow that an execution runs."""

from typing import TYPE_CHECKING

from hourglass.settings.usage_errors import unknown_name_error
from hourglass.workflow.identifiers import ExecutionId

if TYPE_CHECKING:
    from hourglass.chain.port import Chain
    from hourglass.workflow.definition import RegisteredWorkflow


async def fetch_execution_workflow(chain: "Chain", execution: ExecutionId) -> "RegisteredWorkflow":
    """Return the workflow that an execution runs. Raises ConfigError(UNKNOWN_NAME) for an unknown execution."""
    view = await chain.execution(execution)
    found = None if view is None else await chain.workflow(view.workflow_id)
    if found is None:
        raise unknown_name_error(f"The chain has no execution 0x{execution.hex()}.")
    return found
