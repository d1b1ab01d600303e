"""Finds the executions of a workflow's recent versions that may still be running."""

from collections.abc import AsyncIterator, Collection

from hourglass.chain.client import EvmChain
from hourglass.chain.executions.execution_workflow import versions_back_from
from hourglass.operations.progress import Progress
from hourglass.operations.releases.history import events_since
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.execution.events import LoggedEvent, WorkflowExecutionStarted
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import Address, ChainTime, ExecutionId

MAX_VERSIONS = 64
"""The number of recent versions that are searched."""


async def recent_versions(chain: EvmChain, latest: RegisteredWorkflow) -> list[RegisteredWorkflow]:
    """Return up to `MAX_VERSIONS` versions of a workflow, ending with `latest`."""
    return [version async for version in versions_back_from(chain, latest, MAX_VERSIONS)][::-1]


async def versions_newest_first(
    chain: EvmChain, creator: Address, name: str
) -> AsyncIterator[RegisteredWorkflow]:
    """Yield the same versions as `recent_versions`, and read each only when it is needed."""
    if (latest := await chain.latest_workflow(creator, name)) is not None:
        async for version in versions_back_from(chain, latest, MAX_VERSIONS):
            yield version


async def earliest_start(chain: EvmChain, versions: Collection[RegisteredWorkflow]) -> ChainTime:
    """Return the earliest time at which an execution of these versions can have started, if it is still on time."""
    longest_s = max(
        sum(phase.timeout_s * phase.options.effective_max_attempts for phase in version.definition.phases)
        for version in versions
    )
    return ChainTime(max(0, (await chain.head()).timestamp - longest_s))


async def recent_starts(
    chain: EvmChain, versions: Collection[RegisteredWorkflow], progress: Progress
) -> AsyncIterator[tuple[LoggedEvent, WorkflowExecutionStarted]]:
    """Yield the starts of these versions since `earliest_start`, oldest first, each with its position on the chain."""
    since = await earliest_start(chain, versions)
    ids = [version.workflow_id for version in versions]
    async for logged in events_since(chain, since, "WorkflowExecutionStarted", (None, ids), progress):
        if isinstance(logged.event, WorkflowExecutionStarted):
            yield logged, logged.event


async def is_running(chain: EvmChain, execution_id: ExecutionId) -> bool:
    """Return True if the execution exists and has not ended."""
    view = await chain.execution(execution_id)
    return view is not None and view.status is ExecutionStatus.RUNNING
