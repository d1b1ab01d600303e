"""Reads a phase's attempt, inputs and result from contract state, and checks the result's hash."""

from dataclasses import replace

from hourglass.chain.endpoints.block_ranges import read_in_ranges
from hourglass.chain.port import Chain, ChainLog, ExecutionView, PhaseView
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.events import PhaseCompleted, PhaseStarted
from hourglass.workflow.execution.state import OPEN, ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import ExecutionId, PhaseIndex
from hourglass.workflow.starting_event import LOGGED_TOPIC_COUNT, PHASE_COMPLETED_TOPIC, origin_topics


def is_stale(phase: PhaseView, index: PhaseIndex, execution: ExecutionView) -> bool:
    """Return True if the phase's state is from before the execution's state, although it was read later.

    Pinning both reads to a block does not prevent this: while anvil mines, it may answer a call for the head block with
    the next block's state. A stale phase has no result yet, and must not be taken for a phase that ended without one.
    """
    if execution.status is not ExecutionStatus.RUNNING and phase.execution_status is ExecutionStatus.RUNNING:
        return True
    return index in execution.resolved and (phase.status in OPEN or phase.status is PhaseStatus.PENDING)


async def read_final_phases(chain: Chain, ended: ExecutionView) -> dict[PhaseIndex, PhaseView]:
    """Return an execution's phases, none of them older than its view. Raises ChainError."""
    phases = {}
    for index in map(PhaseIndex, range(ended.phase_count)):
        phase = await chain.phase(ended.execution_id, index)
        if phase is None or is_stale(phase, index, ended):
            raise ChainError(
                Reason.ENDPOINT_LAGS, "The endpoint serves a phase from before its execution ended."
            )
        phases[index] = phase
    return phases


async def read_phase_result(
    chain: Chain, execution_id: ExecutionId, index: PhaseIndex, view: PhaseView
) -> bytes | None:
    """Return a completed phase's result.

    If the contract stores only the result's hash, the result is read from an event. Returns None if the endpoint lacks
    that event.
    """
    if keccak(view.result) == view.result_hash:
        return view.result
    # The contract stores only the hash of a long result, so read the bytes from the event.
    async for _, events in read_in_ranges(chain.events, view.started_block, view.block):
        for event in (logged.event for logged in events):
            if (
                isinstance(event, PhaseCompleted)
                and (event.execution_id, event.phase_index) == (execution_id, index)
                and keccak(event.result) == view.result_hash
            ):
                return event.result
    return None


async def add_origin_topics(chain: Chain, log: ChainLog) -> ChainLog:
    """Append topics that identify the workflow and phase to a `PhaseCompleted` log. Raises ChainError.

    Other logs are returned unchanged. A log is also unchanged if the contract that emitted it does not know the
    execution.
    """
    if log.topics[:1] != (PHASE_COMPLETED_TOPIC,) or len(log.topics) != LOGGED_TOPIC_COUNT:
        return log
    machine = chain.for_state_machine(log.emitter)
    execution = await machine.execution(ExecutionId(log.topics[1]))
    workflow = None if execution is None else await machine.workflow(execution.workflow_id)
    index = int.from_bytes(log.topics[2], "big")
    if workflow is None or index >= len(workflow.definition.phases):
        return log
    definition = workflow.definition
    return replace(
        log,
        topics=log.topics + origin_topics(workflow.creator, definition.name, definition.phases[index].name),
    )


def read_open_attempt(execution_id: ExecutionId, index: PhaseIndex, view: PhaseView) -> PhaseStarted | None:
    """Reconstruct the `PhaseStarted` event of the current attempt. Returns None if the attempt is not open."""
    if view.execution_status is not ExecutionStatus.RUNNING or view.status not in OPEN:
        return None
    return to_attempt(execution_id, index, view)


def to_attempt(execution_id: ExecutionId, index: PhaseIndex, view: PhaseView) -> PhaseStarted:
    """Reconstruct the `PhaseStarted` event of a started phase's latest attempt."""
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
    result = await read_phase_result(chain, execution_id, index, view)
    if result is None:
        detail = f"The endpoint does not have the event with the result of phase {index}."
        raise ChainError(Reason.ENDPOINT_REFUSED, detail)
    return result
