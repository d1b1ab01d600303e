"""Decides whether an event may run again after its execution has produced a result.

A schedule starts each payload once, and restarts only an execution without results. A retry therefore has a payload of
its own, which names the failed execution. The schedule's contract allows one such retry for each execution. Operators
apply the rules here, so that the owner's key cannot repeat an action, and the command applies them before it sends.
"""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.block_ranges import Read, read_in_ranges, sparse_search_range_size
from hourglass.chain.executions.execution_workflow import fetch_execution_workflow, versions_back_from
from hourglass.chain.executions.results import read_final_phases, read_phase_result
from hourglass.chain.port import Chain, ChainLog, ExecutionView, PhaseView
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex, WorkflowId
from hourglass.workflow.release import release_of
from hourglass.workflow.starting_event import (
    MAX_EVENT_AGE_S,
    RETRY_INDEX,
    EventPosition,
    StartingEvent,
    decode_event_payload,
    max_start_delay_s,
)
from hourglass.workflow.streams.actions import holds_calls

MAX_RETRIES = 8
"""Maximum number of an event's executions with results that a retry may follow. Each costs every lookup a read."""
MAX_VERSIONS = 1_000
"""The last version whose executions are retried. All versions are read, or new ones could displace those that count."""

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


async def find_first_execution(
    chain: Chain, root: ExecutionView, event: StartingEvent, at: EventPosition
) -> ExecutionView:
    """Return the schedule's first execution with the payload of `root`, which may be a restart. Raises ChainError."""
    read, head = started_logs_reader(chain, root.initiator, event), (await chain.head()).number
    async for _, logs in read_in_ranges(read, at.block, head, size=sparse_search_range_size()):
        for log in logs:
            first = await chain.execution(ExecutionId(log.topics[2]))
            if first is not None and first.payload == root.payload:
                return first
    return root


async def objection_to_age(
    chain: Chain, first: ExecutionView, event: StartingEvent, age_s: int, version: RegisteredWorkflow
) -> str:
    """Return why a version must not retry an event of this age, as a sentence, or "". Raises ChainError.

    Only a fix justifies more than the usual day. A release that is new since the event's first execution has passed
    the consumers' trust policies. Without a release, a definition does not show whether the code has changed.
    """
    if age_s > (limit_s := max_start_delay_s(event.topics, is_retry=True)):
        return f"The event is {age_s} s old; the limit is {limit_s} s."
    known = {old.definition_hash for old in await _versions_up_to(chain, first)}
    if age_s > MAX_EVENT_AGE_S and release_of(version.definition) and version.definition_hash in known:
        return f"The event is {age_s} s old; without a new release, the limit is {MAX_EVENT_AGE_S} s."
    return ""


async def _is_delivering_phase(
    chain: Chain, execution: ExecutionView, index: PhaseIndex, has_had_consumer: HasHadConsumer
) -> bool:
    """Return True if the phase has had a consumer in this version or an earlier one. Raises ChainError.

    The creator's key can register a version without consumers and set them later, but cannot erase earlier versions.
    A phase is recognized by its name or, once that name is gone, by its index, which a guarded consumer pins.
    """
    names = await _phase_names(chain, execution)
    for old in await _versions_up_to(chain, execution):
        for each, phase in enumerate(old.definition.phases):
            is_same = phase.name == names[index] if phase.name in names else each == index
            if is_same and await has_had_consumer(old.workflow_id, PhaseIndex(each)):
                return True
    return False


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
            await _is_delivering_phase(chain, execution, index, has_had_consumer)
            or (result := await read_phase_result(chain, execution.execution_id, index, phase)) is None
            or holds_calls(result)
        ):
            name = (await _phase_names(chain, execution))[index]
            return f"has a result of phase {name!r} that was delivered, or that a consumer of any version may accept"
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


async def _versions_up_to(chain: Chain, execution: ExecutionView) -> list[RegisteredWorkflow]:
    last = await fetch_execution_workflow(chain, execution.execution_id)
    if last.version > MAX_VERSIONS:
        raise ChainError(Reason.START_UNAUTHORIZED, f"No execution after version {MAX_VERSIONS} is retried.")
    return [version async for version in versions_back_from(chain, last, MAX_VERSIONS)]


async def _phase_names(chain: Chain, execution: ExecutionView) -> list[str]:
    workflow = await fetch_execution_workflow(chain, execution.execution_id)
    return [phase.name for phase in workflow.definition.phases]
