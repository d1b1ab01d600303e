"""Checks that an event-triggered execution started at a valid time relative to its event.

Anyone can start an execution for an event, and contracts cannot see the event's block. Operators therefore reject an
execution that started before its event or long after it. They also reject an event that is older than its schedule.

Early versions of the schedule contract accept a workflow result in several forms: as the plain log, and with extra
topics for its origin and its policy. Operators accept only the form that the schedule waits for.
"""

from dataclasses import dataclass, field
from functools import partial

from agent.rules.checks import Rejection
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.block_ranges import RangeSize, read_in_ranges
from hourglass.chain.endpoints.provider_errors import is_pruned_state_error
from hourglass.chain.executions.event_life import read_event_life_s
from hourglass.chain.port import Block, Chain, ExecutionView
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId
from hourglass.workflow.starting_event import (
    EXTENDED_TOPIC_COUNT,
    StartingEvent,
    is_phase_result_log,
    max_start_delay_s,
    upstream_trust_of,
)

MAX_CACHED_VERDICTS = 1_024
"""Maximum number of cached verdicts. Evicted executions are checked again."""
MAX_RESUMPTIONS = 8
"""Maximum number of a schedule's past pauses that the agent looks through. The search finds the schedule's state at the
time when an execution started.
"""
BLOCKS_PER_SECOND = 8
"""Assumed maximum number of blocks per second. The Base chain produces five. An execution can start in the same second
as its event, and this value sets how many blocks are searched first.
"""


@dataclass(slots=True)
class StartingEventChecks:
    """Checks the timing of event-triggered executions.

    The checks use the schedule's state when the execution started, because the owner may pause and resume the schedule
    later.
    """

    chain: Chain
    _verdicts: BoundedCache[tuple[ExecutionId, Block], Rejection | None] = field(
        default_factory=lambda: BoundedCache(MAX_CACHED_VERDICTS)
    )
    """Cached check results, keyed by execution and by the event's block. A reorg that reorders the execution and the
    event also changes the block's hash, so an outdated result is never reused.
    """

    async def check(
        self, execution_id: ExecutionId, event: StartingEvent, at: BlockNumber, seen: BlockNumber
    ) -> Rejection | None:
        """Return None if the execution may act on the event. Raises ChainError.

        `at` is the event's block, `seen` the latest block.
        """
        event_block = await _fetch_block(self.chain, at)
        key = execution_id, event_block
        if key in self._verdicts:
            return self._verdicts[key]
        execution = await self.chain.execution(execution_id)
        head = await _fetch_block(self.chain, seen)
        if execution is None:
            raise ChainError(
                Reason.ENDPOINT_LAGS, f"The RPC endpoint does not have execution 0x{execution_id.hex()} yet."
            )
        if await _started_before_event(self.chain, execution, event_block, head):
            # Not cached: the verdict may rest on a log that the endpoint has omitted.
            return Rejection(Reason.STARTED_BEFORE_EVENT, f"The event is in block {at}.")
        if is_phase_result_log(event.topics) and await _awaits_another_form(
            self.chain, execution.initiator, event, head
        ):
            detail = f"Schedule {execution.initiator} awaits the result with other topics than the payload's."
            return self._cache_verdict(key, Rejection(Reason.EVENT_UNSEEN, detail))
        rejection = await _check_event_age(self.chain, execution, event, event_block, head)
        if rejection is None:
            return self._cache_verdict(key, None)
        # Not cached: a reorg may still move the start, or the schedule's resumption.
        return rejection

    def _cache_verdict(self, key: tuple[ExecutionId, Block], rejection: Rejection | None) -> Rejection | None:
        self._verdicts[key] = rejection
        return rejection


async def _fetch_block(chain: Chain, number: BlockNumber) -> Block:
    block = await chain.block(number)
    if block is None:
        raise ChainError(Reason.ENDPOINT_LAGS, f"The RPC endpoint does not have block {number} yet.")
    return block


async def _started_before_event(
    chain: Chain, execution: ExecutionView, event_block: Block, head: Block
) -> bool:
    """Return True if the execution started in an earlier block than its event.

    A start in the same block as the event is valid, because handlers read the state at the end of a block.
    """
    if execution.started_at != event_block.timestamp:
        return execution.started_at < event_block.timestamp
    # Several blocks may share this second, and the contract stores no start block: retries overwrite those of phases.
    read = partial(chain.execution_events, execution.execution_id)
    size = RangeSize(BLOCKS_PER_SECOND)
    async for first, events in read_in_ranges(read, event_block.number, head.number, size=size):
        if any(isinstance(logged.event, WorkflowExecutionStarted) for logged in events):
            return False
        if (await _fetch_block(chain, first)).timestamp > execution.started_at:
            break
    return True


async def _check_event_age(
    chain: Chain, execution: ExecutionView, event: StartingEvent, event_block: Block, head: Block
) -> Rejection | None:
    """Reject an event that exceeded the maximum age when the execution started, or that predates its schedule."""
    age_s = execution.started_at - event_block.timestamp
    limit_s = max_start_delay_s(event.topics)
    if age_s > limit_s:
        workflow = await chain.workflow(execution.workflow_id)
        is_creators = workflow is not None and workflow.creator == execution.initiator
        if workflow is not None and not is_creators:
            limit_s = await read_event_life_s(chain, workflow, event.topics, event_block.timestamp)
        # A trust policy protects against the creator's key too.
        if age_s > limit_s and (not is_creators or upstream_trust_of(event.topics) is not None):
            detail = (
                f"The execution started {age_s} s after block {event_block.number}; the limit is {limit_s} s."
            )
            return Rejection(Reason.EVENT_TOO_OLD, detail)
    since = await _schedule_start_if_after_event(chain, execution, event_block.number, head)
    if since is None:
        return None
    detail = (
        f"The event is in block {event_block.number}; schedule {execution.initiator} counts events from block "
        f"{since} on."
    )
    return Rejection(Reason.EVENT_UNSEEN, detail)


async def _schedule_start_if_after_event(
    chain: Chain, execution: ExecutionView, event: BlockNumber, seen: Block
) -> BlockNumber | None:
    """Return the block in which the schedule became active, if the event happened before that block.

    A schedule can be paused and resumed, so the check uses the active period in which the execution started. Returns
    None if the event is recent enough, or if the initiator is not a schedule. Also returns None if the endpoint has
    pruned the required state.
    """
    since = await chain.schedule_start_block(execution.initiator, seen)
    for _ in range(MAX_RESUMPTIONS):
        if since is None or since <= event:
            return None
        began = await _fetch_block(chain, since)
        before = await _fetch_block(chain, BlockNumber(since - 1))
        if execution.started_at >= began.timestamp:
            return since
        try:
            since = await chain.schedule_start_block(execution.initiator, before)
        except ChainError as error:
            is_pruned = is_pruned_state_error(error.detail, seen.number - before.number)
            if error.reason is not Reason.ENDPOINT_REFUSED or not is_pruned:
                raise
            return None
    return None


async def _awaits_another_form(chain: Chain, initiator: Address, result: StartingEvent, seen: Block) -> bool:
    """Return True if the initiator is a schedule that waits for raw logs, or for results under another policy."""
    contract = load_contract("EventSchedule")
    if await chain.schedule_start_block(initiator, seen) is None:
        return False
    try:
        ((*_, topics),) = contract.decode_result(
            "terms", await chain.call_at_block(initiator, contract.encode_call("terms"), seen)
        )
    except RevertedError, ValueError:
        return False
    awaited = tuple(topics)
    return (
        not is_phase_result_log(awaited)
        or awaited[EXTENDED_TOPIC_COUNT:] != result.topics[EXTENDED_TOPIC_COUNT:]
    )
