"""Reconstructs a phase attempt and its inputs from contract state, without replaying the execution's events."""

from hourglass.chain.executions.results import read_phase_result
from hourglass.chain.port import Chain, ExecutionView, PhaseView
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.events import PhaseStarted
from hourglass.workflow.execution.state import OPEN, ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import ExecutionId, PhaseIndex


def read_open_attempt(execution_id: ExecutionId, index: PhaseIndex, view: PhaseView) -> PhaseStarted | None:
    """Reconstruct the `PhaseStarted` event of the current attempt. Returns None if the attempt is not open."""
    if view.execution_status is not ExecutionStatus.RUNNING or view.status not in OPEN:
        return None
    return PhaseStarted(
        execution_id,
        index,
        view.attempt,
        view.operator_set,
        view.reference_timestamp,
        view.deadline,
        view.inputs_hash,
        waiting=view.status is PhaseStatus.CONDITIONAL_WAITING,
    )


async def dependency_results(
    chain: Chain, execution: ExecutionView, definition: WorkflowDefinition, index: PhaseIndex
) -> tuple[tuple[PhaseIndex, bytes | None], ...]:
    """Return the results of the phase's dependencies, in the form of `Execution.results`. Raises ChainError."""
    return tuple(
        [
            (dependency, await _read_phase_result(chain, execution.execution_id, definition, dependency))
            for dependency in definition.phases[index].dependencies
        ]
    )


async def _read_phase_result(
    chain: Chain, execution_id: ExecutionId, definition: WorkflowDefinition, index: PhaseIndex
) -> bytes | None:
    """Return the result of the phase or of its fallback phase, or None if there is no result."""
    while True:
        view = await chain.phase(execution_id, index)
        if view is None:
            raise ChainError(Reason.UNKNOWN_EXECUTION, "The endpoint no longer has this execution.")
        fallback = definition.phases[index].fallback
        has_failed = view.status in (PhaseStatus.TIMED_OUT, PhaseStatus.FAILED)
        if not has_failed or fallback is None:
            break
        index = fallback
    if view.status is not PhaseStatus.COMPLETED:
        return None
    found = await read_phase_result(chain, execution_id, index, view)
    if found is None:
        detail = f"The endpoint does not have the event with the result of phase {index}."
        raise ChainError(Reason.ENDPOINT_REFUSED, detail)
    return found
