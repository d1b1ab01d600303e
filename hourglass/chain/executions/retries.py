"""Decides whether an event may run again after its execution has produced a result.

A schedule starts each payload once, and restarts only an execution without results. A retry therefore has a payload of
its own, which names the failed execution. The schedule's contract allows one such retry for each execution. Operators
apply the rules here, so that the owner's key cannot repeat an action, and the command applies them before it sends.
"""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from enum import Enum
from functools import partial

from hourglass.chain.encoding.call_batches import CallOutcome
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.block_ranges import Read, search_in_ranges
from hourglass.chain.executions.execution_workflow import fetch_execution_workflow, versions_back_from
from hourglass.chain.executions.results import read_final_phases, read_phase_result
from hourglass.chain.port import Chain, ChainLog, ExecutionView, PhaseView
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import WORD_BYTES, Address, ExecutionId, PhaseIndex, WorkflowId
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

VersionPhase = tuple[WorkflowId, PhaseIndex]
FindConsumed = Callable[[Sequence[VersionPhase]], Awaitable[VersionPhase | None]]


class Repetition(Enum):
    """The reason why a retry's result starts no workflow, as a clause."""

    SAME = "is a retry, and repeats an earlier result"
    POSSIBLE = "is a retry that has not reproduced every earlier result, and may act in place of one"
    UNDECIDED = "is a retry that has yet to reproduce an earlier result"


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
    async for _, logs in search_in_ranges(read, at.block, head):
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
    if age_s > (limit_s := max_start_delay_s(event.topics, is_owed=True)):
        return f"The event is {age_s} s old; the limit is {limit_s} s."
    known = {old.definition_hash for old in await versions_up_to(chain, first)}
    if age_s > MAX_EVENT_AGE_S and release_of(version.definition) and version.definition_hash in known:
        return f"The event is {age_s} s old; without a new release, the limit is {MAX_EVENT_AGE_S} s."
    return ""


async def completed_phases(chain: Chain, execution: ExecutionView) -> dict[PhaseIndex, PhaseView]:
    """Return the phases that have a result. Raises ChainError."""
    phases = await read_final_phases(chain, execution)
    return {index: phase for index, phase in phases.items() if phase.status is PhaseStatus.COMPLETED}


async def read_consumed(
    chain: Chain, address: Address, chain_id: int | None, phases: Sequence[VersionPhase]
) -> VersionPhase | None:
    """Return a phase whose `namedAt` is set in `Reports`, or in `Deliveries` if `chain_id` is None. Raises ChainError.

    A removal keeps `namedAt`. An answer holds for only one block, because a consumer can be set at any time.
    """
    if chain_id is None:
        word, data = 0, [load_contract("Deliveries").encode_call("namedAt", *place) for place in phases]
    else:
        word, data = (
            2,
            [load_contract("Reports").encode_call("consumerOf", *place, chain_id) for place in phases],
        )
    for phase, answer in zip(phases, await call_at_head(chain, address, data), strict=True):
        if answer[word * WORD_BYTES :][:WORD_BYTES] != bytes(WORD_BYTES):
            return phase
    return None


async def call_at_head(chain: Chain, address: Address, calls: Sequence[bytes]) -> list[bytes]:
    """Call one contract's views at the head block, in as few requests as possible. Raises ChainError."""
    head, outcomes = await chain.head(), list[CallOutcome | None]()
    while rest := calls[len(outcomes) :]:
        outcomes += await chain.call_batch([(address, call) for call in rest], head)
    answers = [
        outcome.data
        if outcome and not outcome.has_reverted
        else await chain.call_at_block(address, call, head)
        for call, outcome in zip(calls, outcomes, strict=True)
    ]
    return [require_word(answer, address) for answer in answers]


def require_word(answer: bytes, address: Address) -> bytes:
    """Return a view's answer. Raises ChainError if it is empty, which must not pass for zero."""
    if len(answer) < WORD_BYTES:
        raise ChainError(Reason.CONTRACT_MISSING, f"{address} has returned {len(answer)} bytes for a view.")
    return answer


async def objection_to_retry(
    chain: Chain,
    executions: Sequence[ExecutionView],
    find_consumed: FindConsumed,
    *,
    may_cancel: bool = False,
) -> str:
    """Return why the event of these executions must not run again, as a sentence, or "". Raises ChainError.

    A phase acts if it has had a consumer in its version or an earlier one, which the creator's key cannot erase. It is
    recognized by its name or, once that name is gone, by its index, which a guarded consumer pins. With `may_cancel`,
    a running execution is judged as if it were cancelled.
    """
    objections = dict[VersionPhase, str]()
    for execution in executions:
        subject = f"Execution 0x{execution.execution_id.hex()} of the event"
        if execution.status is ExecutionStatus.RUNNING and not may_cancel:
            return f"{subject} is still running."
        names, versions = await _phase_names(chain, execution), await versions_up_to(chain, execution)
        for index, phase in (await completed_phases(chain, execution)).items():
            objection = (
                f"{subject} has a result of phase {names[index]!r} that a consumer of any version may accept."
            )
            # The creator can still give calls a consumer. A result that the endpoint has pruned may be calls.
            result = await read_phase_result(chain, execution.execution_id, index, phase)
            if result is None or holds_calls(result):
                return objection
            for version in versions:
                for position, old in enumerate(version.definition.phases):
                    if old.name == names[index] if old.name in names else position == index:
                        objections[version.workflow_id, PhaseIndex(position)] = objection
        # The chain cannot tell a handler that kept raising from a condition that stayed unmet until the deadline.
        if execution.status is ExecutionStatus.COMPLETED and not any(
            phase.status is PhaseStatus.FAILED
            or (phase.started_at and phase.status is not PhaseStatus.COMPLETED)
            for phase in (await read_final_phases(chain, execution)).values()
        ):
            return f"{subject} has completed, and no phase failed."
    return objections[consumed] if objections and (consumed := await find_consumed(list(objections))) else ""


async def find_retried(chain: Chain, payload: bytes) -> list[ExecutionView]:
    """Return the executions that a payload retries. Raises ChainError."""
    event = decode_event_payload(payload)
    return [] if event is None else (await trace_retries(chain, event))[1]


async def find_repetition(chain: Chain, execution: ExecutionView, index: PhaseIndex) -> Repetition | None:
    """Return why a retry's result must not start a workflow, or None if it may. Raises ChainError.

    An execution counts once it has reproduced the results of the last one that counted, and only its further results
    start workflows. One execution has thus produced all results that did, which excludes a fallback and another branch.
    """
    counted = set[str]()
    for earlier in reversed(await find_retried(chain, execution.payload)):
        if (completed := await _completed_names(chain, earlier)) >= counted:
            counted = completed
    if not counted:
        return None
    names = await _phase_names(chain, execution)
    if names[index] in counted:
        return Repetition.SAME
    if not (missing := counted - await _completed_names(chain, execution)):
        return None
    undecided = {name for position, name in enumerate(names) if position not in execution.resolved}
    is_running = execution.status is ExecutionStatus.RUNNING
    return Repetition.UNDECIDED if is_running and missing <= undecided else Repetition.POSSIBLE


async def _completed_names(chain: Chain, execution: ExecutionView) -> set[str]:
    names = await _phase_names(chain, execution)
    return {names[index] for index in await completed_phases(chain, execution)}


async def versions_up_to(chain: Chain, execution: ExecutionView) -> list[RegisteredWorkflow]:
    """Return the execution's version and all earlier ones, latest first. Raises ChainError."""
    last = await fetch_execution_workflow(chain, execution.execution_id)
    if last.version > MAX_VERSIONS:
        raise ChainError(Reason.START_UNAUTHORIZED, f"No execution after version {MAX_VERSIONS} is retried.")
    return [version async for version in versions_back_from(chain, last, MAX_VERSIONS)]


async def _phase_names(chain: Chain, execution: ExecutionView) -> list[str]:
    workflow = await fetch_execution_workflow(chain, execution.execution_id)
    return [phase.name for phase in workflow.definition.phases]
