"""Reads the workflow that an execution runs, and a workflow's earlier versions."""

from collections.abc import AsyncIterator
from typing import TYPE_CHECKING

from hourglass.certificate.digests import workflow_id
from hourglass.settings.usage_errors import unknown_name_error
from hourglass.workflow.identifiers import ExecutionId

if TYPE_CHECKING:
    from hourglass.chain.port import Chain
    from hourglass.workflow.definition import RegisteredWorkflow


async def fetch_execution_workflow(chain: Chain, execution: ExecutionId) -> RegisteredWorkflow:
    """Return the workflow that an execution runs. Raises ConfigError(UNKNOWN_NAME) for an unknown execution."""
    view = await chain.execution(execution)
    workflow = None if view is None else await chain.workflow(view.workflow_id)
    if workflow is None:
        raise unknown_name_error(f"The chain has no execution 0x{execution.hex()}.")
    return workflow


async def versions_back_from(
    chain: Chain, latest: RegisteredWorkflow, count: int
) -> AsyncIterator[RegisteredWorkflow]:
    """Yield a version and its predecessors, at most `count` in all. Raises ChainError."""
    yield latest
    identity = chain.chain_id, chain.state_machine, latest.creator, latest.definition.name
    for number in range(latest.version - 1, max(0, latest.version - count), -1):
        if version := await chain.workflow(workflow_id(*identity, number)):
            yield version
