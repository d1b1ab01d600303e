"""Links the executions of an event that runs again after it has produced a result.

A schedule starts each payload once, and restarts only an execution without results. A retry therefore has a payload of
its own, which names the failed execution. The schedule's contract allows one such retry for each execution. The
`resuming` module decides whether a retry may run, and what it keeps.
"""

from collections.abc import Sequence
from dataclasses import replace
from enum import Enum
from functools import partial
from typing import NamedTuple

from hourglass.chain.block_time import first_block_since
from hourglass.chain.encoding.call_batches import CallOutcome
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.block_ranges import Read, search_in_ranges
from hourglass.chain.executions.event_life import read_event_life_s
from hourglass.chain.executions.execution_workflow import fetch_execution_workflow, versions_back_from
from hourglass.chain.executions.results import read_final_phases
from hourglass.chain.executions.resume_plan import RetryStart, primary_name, primary_of
from hourglass.chain.port import Chain, ChainLog, ExecutionView, PhaseView
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import WORD_BYTES, Address, ExecutionId, PhaseIndex, WorkflowId
from hourglass.workflow.release import release_of
from hourglass.workflow.starting_event import (
    RETRY_INDEX,
    EventPosition,
    StartingEvent,
    decode_event_payload,
    max_retry_delay_s,
    max_start_delay_s,
)

MAX_RETRIES = 36
"""Maximum number of an event's executions with results that a retry may follow. Each costs every lookup a read.

Aggregators stop earlier, and leave the rest to the schedule's owner.
"""
MAX_VERSIONS = 1_000
"""The last version whose executions are retried. All versions are read, or new ones could displace those that count."""
NAMED_AT_WORD = 2
"""The position of `namedAt` in the contracts' `Consumer` struct."""
EMPTY_HASH = keccak(b"")

VersionPhase = tuple[WorkflowId, PhaseIndex]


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
    read = started_logs_reader(chain, root.initiator, event)
    head = (await chain.head()).number
    async for _, logs in search_in_ranges(read, at.block, head):
        for log in logs:
            first = await chain.execution(ExecutionId(log.topics[2]))
            if first is not None and first.payload == root.payload:
                return first
    return root


async def was_start_paid(chain: Chain, execution: ExecutionView, event: StartingEvent) -> bool:
    """Return True if the schedule paid for a start, so that its owner or a then listed aggregator made it.

    `event` is the one in the execution's payload. Raises ChainError.
    """
    head = await chain.head()
    contract = load_contract("EventSchedule")
    first, last = [await first_block_since(chain, head, execution.started_at + later) for later in (0, 1)]
    for log in await started_logs_reader(chain, execution.initiator, event)(first, last):
        match contract.event(list(log.topics), log.data):
            case _, {"spent": spent} if log.topics[2] == execution.execution_id:
                return bool(spent)
    return False


async def objection_to_age(
    chain: Chain,
    first: ExecutionView | None,
    event: StartingEvent,
    event_time: int,
    start: RetryStart,
    version: RegisteredWorkflow,
    *,
    is_half_done: bool,
) -> str:
    """Return why a version must not run an event again at this start, as a sentence, or "". Raises ChainError.

    Work that is half done must be finished, even after the event's life. Otherwise only the owner's fix justifies
    that. A release that is new since the event's first execution has passed the consumers' trust policies. Without a
    release, a definition does not show whether the code has changed.
    """
    age_s = start.time - event_time
    if age_s <= max_start_delay_s(event.topics):
        return ""
    life_s = await read_event_life_s(chain, version, event.topics, event_time)
    if age_s > (limit_s := max_retry_delay_s(event.topics, life_s)):
        return f"The event is {age_s} s old; the limit is {limit_s} s."
    if is_half_done or age_s <= life_s:
        return ""
    if not start.is_by_owner or first is None:
        return f"The event is {age_s} s old; for an aggregator, the limit is {life_s} s."
    known = {old.definition_hash for old in await versions_up_to(chain, first)}
    if release_of(version.definition) and version.definition_hash in known:
        return f"The event is {age_s} s old; without a new release, the limit is {life_s} s."
    return ""


async def completed_phases(chain: Chain, execution: ExecutionView) -> dict[PhaseIndex, PhaseView]:
    """Return the phases that have a result. Raises ChainError."""
    phases = await read_final_phases(chain, execution)
    return {index: phase for index, phase in phases.items() if phase.status is PhaseStatus.COMPLETED}


async def find_remotely_consumed(
    chain: Chain, reports: Address, chain_id: int, phases: Sequence[VersionPhase]
) -> list[VersionPhase]:
    """Return the phases that have ever had a consumer on a destination chain. Raises ChainError.

    A removal keeps `namedAt`. An answer holds for only one block, because a consumer can be set at any time.
    """
    data = [load_contract("Reports").encode_call("consumerOf", *place, chain_id) for place in phases]
    return [
        phase
        for phase, answer in zip(phases, await call_at_head(chain, reports, data), strict=True)
        if answer[NAMED_AT_WORD * WORD_BYTES :][:WORD_BYTES] != bytes(WORD_BYTES)
    ]


async def call_at_head(chain: Chain, address: Address, calls: Sequence[bytes]) -> list[bytes]:
    """Call one contract's views at the head block, in as few requests as possible. Raises ChainError."""
    head = await chain.head()
    outcomes = list[CallOutcome | None]()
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


async def find_retried(chain: Chain, payload: bytes) -> list[ExecutionView]:
    """Return the executions that a payload retries. Raises ChainError."""
    event = decode_event_payload(payload)
    return [] if event is None else (await trace_retries(chain, event))[1]


async def find_repetition(chain: Chain, execution: ExecutionView, index: PhaseIndex) -> Repetition | None:
    """Return why a retry's result must not start a workflow, or None if it may. Raises ChainError.

    An execution counts once it has reproduced the results of the last one that counted, and only its further results
    start workflows. One execution has thus produced all results that did, which excludes a fallback and another branch.
    """
    counted = list[_Completion]()
    for earlier in reversed(await find_retried(chain, execution.payload)):
        completed = await _list_completions(chain, earlier)
        if not _list_unrepeated(counted, completed):
            counted = completed
    if not counted:
        return None
    definition = (await fetch_execution_workflow(chain, execution.execution_id)).definition
    names = [phase.name for phase in definition.phases]
    completed = await _list_completions(chain, execution)
    own = [result for result in completed if result.name == names[index]]
    if any(result.name == names[index] or not _list_unrepeated([result], own) for result in counted):
        return Repetition.SAME
    if not (missing := {result.name for result in _list_unrepeated(counted, completed)}):
        return None
    undecided = {
        name
        for position, name in enumerate(names)
        if primary_of(definition, PhaseIndex(position)) not in execution.resolved
    }
    is_running = execution.status is ExecutionStatus.RUNNING
    return Repetition.UNDECIDED if is_running and missing <= undecided else Repetition.POSSIBLE


class _Completion(NamedTuple):
    name: str
    primary: str
    result_hash: bytes


async def _list_completions(chain: Chain, execution: ExecutionView) -> list[_Completion]:
    definition = (await fetch_execution_workflow(chain, execution.execution_id)).definition
    return [
        _Completion(definition.phases[index].name, primary_name(definition, index), phase.result_hash)
        for index, phase in (await completed_phases(chain, execution)).items()
    ]


def _list_unrepeated(earlier: Sequence[_Completion], later: Sequence[_Completion]) -> list[_Completion]:
    """Return the earlier results that no later one repeats. A kept result may move between a phase and its fallback."""
    return [
        old
        for old in earlier
        if not any(
            new.name == old.name
            or (new.primary == old.primary and new.result_hash in (old.result_hash, EMPTY_HASH))
            for new in later
        )
    ]


async def versions_up_to(chain: Chain, execution: ExecutionView) -> list[RegisteredWorkflow]:
    """Return the execution's version and all earlier ones, latest first. Raises ChainError."""
    last = await fetch_execution_workflow(chain, execution.execution_id)
    if last.version > MAX_VERSIONS:
        raise ChainError(Reason.START_UNAUTHORIZED, f"No execution after version {MAX_VERSIONS} is retried.")
    return [version async for version in versions_back_from(chain, last, MAX_VERSIONS)]
