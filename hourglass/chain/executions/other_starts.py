"""Finds executions that depend on an event, but that operators do not link to its schedule's executions.

Only a search of the logs shows them. Aggregators, `status` and `workflow retry` make it, and operators do not.
"""

import asyncio
from collections.abc import AsyncIterator, Collection
from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple, Protocol

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.block_ranges import read_in_ranges, sparse_search_range_size
from hourglass.chain.executions.execution_workflow import fetch_execution_workflow
from hourglass.chain.executions.past_consumers import to_address
from hourglass.chain.executions.resume_plan import Objection, PastExecution, ResumePlan
from hourglass.chain.executions.retries import completed_phases
from hourglass.chain.executions.starting_event import find_starting_event
from hourglass.chain.port import Chain
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.encoding import abi
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber, ExecutionId
from hourglass.workflow.starting_event import (
    EVENT_PAYLOAD_PREFIX,
    StartingEvent,
    decode_event_payload,
    encode_event_payload,
    is_phase_result_log,
)

CHECK_IT = "Check that execution with `hourglass why`, and do any remaining work by hand."
MAX_CACHED_SEARCHES = 1_024
UNSETTLED_BLOCKS = 256
"""The latest blocks, whose logs are read again each time, because a reorg or a lagging endpoint may change them."""


class ScheduleOwners(Protocol):
    """Knows the network's schedules."""

    async def owner_of(self, account: Address) -> Address:
        """Return a schedule's owner, or the account itself if it is not a schedule. Raises ChainError."""
        ...


class _Start(NamedTuple):
    execution_id: ExecutionId
    initiator: Address
    payload: bytes
    block: BlockNumber


@dataclass(slots=True)
class _Search:
    """The executions that some accounts have started for events, from block `first` to just before `unsettled`."""

    first: BlockNumber
    unsettled: BlockNumber
    starts: list[_Start] = field(default_factory=list)
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)


@dataclass(slots=True)
class ManualRuns:
    """Finds the executions that an account has started for an event. A backlog of events shares one search."""

    _searches: BoundedCache[frozenset[Address], _Search] = field(
        default_factory=partial(BoundedCache, MAX_CACHED_SEARCHES)
    )

    async def object_to(
        self,
        chain: Chain,
        version: RegisteredWorkflow,
        owner: Address,
        event: StartingEvent,
        event_block: BlockNumber,
    ) -> Objection | None:
        """Object if the workflow's creator or the schedule's owner has executed the event directly.

        The objection is final once such an execution has a result, and temporary while it runs without one. Raises
        ChainError.
        """
        payload = encode_event_payload(event)
        waiting = None
        for start in await self._search(chain, frozenset({version.creator, owner}), event_block):
            if start.payload != payload or start.block < event_block:
                continue
            label = f"0x{start.execution_id.hex()}"
            if (view := await chain.execution(start.execution_id)) is None:
                raise ChainError(Reason.ENDPOINT_LAGS, f"The endpoint lacks execution {label}.")
            workflow = await fetch_execution_workflow(chain, start.execution_id)
            if (workflow.creator, workflow.definition.name) != (version.creator, version.definition.name):
                continue
            detail = f"Its event was run by hand, as execution {label}."
            if await completed_phases(chain, view):
                return Objection(detail, remedy=CHECK_IT, is_served=True)
            if view.status is ExecutionStatus.RUNNING:
                waiting = Objection(detail, is_final=False, remedy=CHECK_IT)
        return waiting

    async def _search(self, chain: Chain, accounts: frozenset[Address], first: BlockNumber) -> list[_Start]:
        if (search := self._searches.get(accounts)) is None or first < search.first:
            search = self._searches[accounts] = _Search(first, first)
        async with search.lock:
            unsettled = BlockNumber(max(search.unsettled, (await chain.head()).number - UNSETTLED_BLOCKS))
            starts = search.starts + [
                start
                async for start in _list_starts(chain, search.unsettled, accounts)
                if start.payload.startswith(EVENT_PAYLOAD_PREFIX)
            ]
            search.starts = [start for start in starts if start.block < unsettled]
            search.unsettled = unsettled
        return starts


async def objection_to_followers(
    chain: Chain,
    owners: ScheduleOwners,
    executions: Collection[PastExecution],
    plan: ResumePlan,
    schedule: Address,
) -> Objection | None:
    """Object if a result that the retry does not keep has started a workflow. Raises ChainError.

    The retry could decide otherwise, and so contradict that workflow. Only the starts of the creator, the schedule's
    owner and their schedules count, or anyone could block a retry. Anyone can call a schedule, so its start counts
    only for a result that is on the chain.
    """
    dropped = {
        result.key: execution.phases[result.index].started_block
        for execution in executions
        for result in execution.list_results()
        if (kept := plan.kept.get(result.name)) is None or result.value not in (kept.value, kept.signed)
    }
    if not dropped or (owner := await owners.owner_of(schedule)) == schedule:
        return None
    async for start in _list_starts(chain, min(dropped.values())):
        cause = decode_event_payload(start.payload)
        if (
            cause is not None
            and is_phase_result_log(cause.topics)
            and (cause.topics[1], int.from_bytes(cause.topics[2])) in dropped
            and (follower := await owners.owner_of(start.initiator)) in (owner, plan.workflow.creator)
            and (follower == start.initiator or await find_starting_event(chain, cause))
        ):
            detail = f"A result that is not kept has started execution 0x{start.execution_id.hex()}."
            return Objection(detail, remedy=CHECK_IT)
    return None


async def _list_starts(
    chain: Chain, first: BlockNumber, initiators: Collection[Address] = ()
) -> AsyncIterator[_Start]:
    """Yield the starts from a block on, of these initiators or of all."""
    topic = load_contract("WorkflowStateMachine").event_topic("WorkflowExecutionStarted")
    wanted = tuple(account.rjust(WORD_BYTES, b"\0") for account in sorted(initiators)) or None
    read = partial(chain.logs_matching, chain.state_machine, (topic, None, None, wanted))
    head = await chain.head()
    async for _, logs in read_in_ranges(read, first, head.number, size=sparse_search_range_size()):
        for log in logs:
            (payload,) = abi.decode(("bytes",), log.data)
            yield _Start(ExecutionId(log.topics[1]), to_address(log.topics[3]), payload, log.block)
