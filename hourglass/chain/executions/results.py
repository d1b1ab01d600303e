"""Reads a phase's result, and checks it against the hash that the contract holds."""

from dataclasses import replace

from hourglass.chain.endpoints.block_ranges import read_in_ranges
from hourglass.chain.port import Chain, ChainLog, ExecutionView, PhaseView
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.execution.events import PhaseCompleted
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
