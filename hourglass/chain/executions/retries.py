"""Decides whether an event may run again after its execution has produced a result.

A schedule starts each payload once, and restarts only an execution without results. A retry therefore has a payload of
its own, which names the failed execution. The schedule's contract allows one such retry for each execution. Operators
apply the rules here, so that the owner's key cannot repeat an action, and the command applies them before it sends.
"""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.block_ranges import Read
from hourglass.chain.executions.execution_workflow import fetch_execution_workflow
from hourglass.chain.executions.results import read_final_phases, read_phase_result
from hourglass.chain.port import Chain, ChainLog, ExecutionView, PhaseView
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex, WorkflowId
from hourglass.workflow.starting_event import RETRY_INDEX, StartingEvent, decode_event_payload
from hourglass.workflow.streams.actions import holds_calls

MAX_RETRIES = 8
"""Maximum number of an event's executions with results that a retry may follow. Each costs every lookup a read."""

HasHadConsumer = Callable[[WorkflowId, PhaseIndex], Awaitable[bool]]


def started_logs_reader(chain: Chain, schedule: Address, event: StartingEvent) -> Read[tuple[ChainLog, ...]]:
    """Return a reader of the schedule's `Started` logs for all events of this event's transaction."""
    topics = load_contract("EventSchedule").event_topic("Started"), event.transaction_hash
    return partial(chain.logs_matching, schedule, topics)


def as_retry_of(execution_id: ExecutionId, event: StartingEvent) -> StartingEvent:
    """Return the form in which a schedule starts this execution's event again."""
    return replace(event, transaction_hash=execution_id, index=RETRY_INDEX)


async def trace_retries(chain: Chain, event: StartingEvent) -> tuple[StartingEvent, list[ExecutionView]]:
    """Return the event that a payload stands for, and the executions that it retries, latest first. Raises ChainError.

    For an invalid retry, the returned event is itself a retry, and so matches no log.
    """
    retried = list[ExecutionView]()
    while event.is_retry and len(retried) < MAX_RETRIES:
        execution = await chain.execution(ExecutionId(event.transaction_hash))
        earlier = None if execution is None else decode_event_payload(execution.payload)
        if execution is None or earlier is None or as_retry_of(execution.execution_id, earlier) != event:
            break
        event = earlier
        retried.append(execution)
    return event, retried


async def completed_phases(chain: Chain, execution: ExecutionView) -> dict[PhaseIndex, PhaseView]:
    """Return the phases that have a result. Raises ChainError."""
    phases = await read_final_phases(chain, execution)
    return {index: phase for index, phase in phases.items() if phase.status is PhaseStatus.COMPLETED}


async def objection_to_retry(chain: Chain, execution: ExecutionView, has_had_consumer: HasHadConsumer) -> str:
    """Return why the execution must not run again, as a clause, or "". Raises ChainError."""
    if execution.status is ExecutionStatus.RUNNING:
        return "is still running"
    for index, phase in (await completed_phases(chain, execution)).items():
        # The creator can still give calls a consumer. A result that the endpoint has pruned may be calls.
        if (
            await has_had_consumer(execution.workflow_id, index)
            or (result := await read_phase_result(chain, execution.execution_id, index, phase)) is None
            or holds_calls(result)
        ):
            name = (await _phase_names(chain, execution))[index]
            return f"has a result of phase {name!r} that was delivered or can still be delivered"
    # The chain cannot tell a handler that kept raising from a condition that stayed unmet until the deadline.
    has_failed = execution.status is not ExecutionStatus.COMPLETED or any(
        phase.status is PhaseStatus.FAILED or (phase.started_at and phase.status is not PhaseStatus.COMPLETED)
        for phase in (await read_final_phases(chain, execution)).values()
    )
    return "" if has_failed else "has completed, and no phase failed"


async def find_retried(chain: Chain, payload: bytes) -> list[ExecutionView]:
    """Return the executions that a payload retries. Raises ChainError."""
    event = decode_event_payload(payload)
    return [] if event is None else (await trace_retries(chain, event))[1]


async def repeats_result(chain: Chain, execution: ExecutionView, index: PhaseIndex) -> bool:
    """Return True if a retry's result must not start a workflow, as an earlier result may have. Raises ChainError.

    The result counts only if one execution could have produced it beside all earlier results: other phases of the retry
    must have reproduced those. This excludes the same phase, a renamed one, a fallback and another branch.
    """
    for earlier in await find_retried(chain, execution.payload):
        names, old_names = await _phase_names(chain, execution), await _phase_names(chain, earlier)
        others = {names[each] for each in await completed_phases(chain, execution) if each != index}
        if not others.issuperset(old_names[each] for each in await completed_phases(chain, earlier)):
            return True
    return False


async def _phase_names(chain: Chain, execution: ExecutionView) -> list[str]:
    workflow = await fetch_execution_workflow(chain, execution.execution_id)
    return [phase.name for phase in workflow.definition.phases]
