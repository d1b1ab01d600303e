"""Searches the source and destination chains for the events and deliveries that a trigger condition waits for."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial

from agent.conditions.remote_deliveries import DestinationChains, WatchedChains
from agent.handlers import Handlers, Invocation
from hourglass.certificate.slots import ObservationSlot
from hourglass.chain.block_time import SETTLED_SPAN, first_block_since, require_block
from hourglass.chain.endpoints.block_ranges import read_in_ranges, search_in_ranges
from hourglass.chain.port import Chain, ChainLog, PhaseView
from hourglass.chain.reading.handler_values import to_seen_event
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError, HandlerError
from hourglass.reasons import Reason
from hourglass.workflow.call_marks import returns_calls
from hourglass.workflow.conditions.trigger_conditions import (
    ChainEvent,
    Condition,
    FilteredEvent,
    ResultDelivered,
)
from hourglass.workflow.conditions.trigger_rules import awaited_deliveries, chain_events
from hourglass.workflow.definition import EARLIER_EVENTS_MARKER, PhaseDefinition
from hourglass.workflow.execution.events import PhaseStarted
from hourglass.workflow.execution.state import PhaseStatus
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    Address,
    BlockNumber,
    PhaseIndex,
)
from hourglass.workflow.starting_event import MAX_OWED_AGE_S

MAX_LOOK_BACK_S = MAX_OWED_AGE_S
"""The longest life of an event. A creator can start an execution with an older one, from which no search begins."""
MAX_SEARCHES = 1_024
"""Maximum number of searches whose progress is cached. An evicted search rescans from its first block."""

SearchKey = tuple[ObservationSlot, BlockNumber, Address, tuple[bytes | None, ...], int | None]
"""The cache key of an event search. It consists of the attempt, the first block to search, the event's emitter and
topics (None matches any topic), and the index of the workflow's event filter, if any. The block is included because a
reorg can restart the attempt in another block.
"""
FoundEvents = dict[ChainEvent, ChainLog]
"""The first log found for each awaited event. For an awaited delivery, the agent makes up a log that matches the
condition.
"""


@dataclass(slots=True)
class SearchCache:
    """Caches which blocks have been searched without finding an awaited event.

    A condition can wait for weeks and is polled every few seconds, so only blocks that a reorg could still replace are
    rescanned.
    """

    destination_chains: DestinationChains = field(default_factory=WatchedChains)
    """Checks for deliveries on destination chains."""
    _next_block: BoundedCache[SearchKey, BlockNumber] = field(
        default_factory=lambda: BoundedCache(MAX_SEARCHES)
    )
    _conditions: BoundedCache[tuple[ObservationSlot, BlockNumber], Condition] = field(
        default_factory=lambda: BoundedCache(MAX_SEARCHES)
    )
    """The latest condition that the workflow's code returned for each attempt. It is used if the code can no longer
    run. That happens when the code reads old chain state that the RPC endpoint has pruned.
    """

    _execution_starts: BoundedCache[tuple[ObservationSlot, BlockNumber], BlockNumber] = field(
        default_factory=lambda: BoundedCache(MAX_SEARCHES)
    )

    _first_attempts: BoundedCache[tuple[ObservationSlot, BlockNumber], BlockNumber] = field(
        default_factory=lambda: BoundedCache(MAX_SEARCHES)
    )

    async def find_execution_start(self, slot: ObservationSlot, view: PhaseView, chain: Chain) -> BlockNumber:
        """Return the first block with the timestamp at which the attempt's execution started. Raises ChainError."""
        if (key := (slot, view.started_block)) not in self._execution_starts:
            if (execution := await chain.execution(slot.execution_id)) is None:
                raise ChainError(Reason.UNKNOWN_EXECUTION)
            attempt_start = await require_block(chain, view.started_block)
            self._execution_starts[key] = await first_block_since(chain, attempt_start, execution.started_at)
        return self._execution_starts[key]

    async def find_first_attempt_start(
        self, slot: ObservationSlot, view: PhaseView, chain: Chain
    ) -> BlockNumber:
        """Return the block in which the phase's first attempt started. Raises ChainError."""
        if view.attempt <= 1:
            return view.started_block
        if (known := self._first_attempts.get(key := (slot, view.started_block))) is not None:
            return known
        began = await self.find_execution_start(slot, view, chain)
        read = partial(chain.execution_events, slot.execution_id)
        async for _, events in search_in_ranges(read, began, view.started_block):
            for logged in events:
                event = logged.event
                if isinstance(event, PhaseStarted) and (event.phase_index, event.attempt) == (
                    slot.phase_index,
                    1,
                ):
                    self._first_attempts[key] = logged.block
                    return logged.block
        raise ChainError(Reason.ENDPOINT_LAGS, "The RPC endpoint has no log of the phase's first attempt.")

    async def load_condition(
        self, slot: ObservationSlot, start: BlockNumber, load: Callable[[], Awaitable[Condition]]
    ) -> Condition:
        """Load the condition of the attempt that started in block `start`. Raises HandlerError."""
        key = slot, start
        try:
            # Reload on every poll, because the workflow's code may have changed.
            self._conditions[key] = await load()
        except HandlerError as error:
            if error.reason is not Reason.STATE_UNAVAILABLE or key not in self._conditions:
                raise
        return self._conditions[key]

    def next_block_to_scan(self, search: SearchKey) -> BlockNumber:
        """Return the first block that still has to be scanned."""
        return max(search[1], self._next_block.get(search, search[1]))

    def mark_scanned(self, search: SearchKey, block: BlockNumber) -> None:
        """Record that the blocks before `block` contain no match and are too old for a reorg to replace."""
        self._next_block.put_most_recent(search, block)


@dataclass(frozen=True, slots=True)
class EventSearch:
    """Searches for the events and deliveries that one phase attempt waits for."""

    code: Invocation
    chain: Chain
    handlers: Handlers
    deliveries: Address | None
    """The address of the `Deliveries` contract, or None if the agent's settings lack it."""
    cache: SearchCache

    async def find(self, condition: Condition, last: BlockNumber) -> FoundEvents:
        """Return the awaited events and deliveries that have occurred up to block `last`."""
        logs: FoundEvents = {}
        slot = self.code.request.slot
        for event in chain_events(condition):
            first = await self._find_first_position()
            topics = tuple(topic if any(topic) else None for topic in event.topics)
            filtered = event if isinstance(event, FilteredEvent) else None
            filter_index = None if filtered is None else filtered.place
            search = slot, first[0], event.emitter, topics, filter_index
            if (log := await self._find_first_matching_log(search, last, filtered, first[1])) is not None:
                logs[event] = log
        for awaited in awaited_deliveries(condition):
            producer = await self._find_producing_phase(awaited.phase_index)
            block = None if producer is None else await self._find_delivery_block(awaited, *producer, last)
            if block is not None:
                logs[awaited.event] = ChainLog(block, awaited.event.emitter, awaited.event.topics, b"")
        return logs

    async def omits_earlier_events(self) -> bool:
        """Return True if the search should begin at the starting event, but that event is too old."""
        snapshot = self.code.snapshot
        event = self.code.snapshot.event_position
        if event is None or not sees_earlier_events(snapshot.phase):
            return False
        if snapshot.view.started_at - event.time <= MAX_LOOK_BACK_S:
            return False  # The execution started before its attempt, so no request is needed.
        began = await self.cache.find_execution_start(self.code.request.slot, snapshot.view, self.chain)
        return (await require_block(self.chain, began)).timestamp - event.time > MAX_LOOK_BACK_S

    async def _find_first_position(self) -> tuple[BlockNumber, int]:
        """Return the block and the log index from which the attempt's events count."""
        snapshot = self.code.snapshot
        if not sees_earlier_events(snapshot.phase):
            return snapshot.view.started_block, 0
        if (event := snapshot.event_position) is None or await self.omits_earlier_events():
            return await self.cache.find_execution_start(self.code.request.slot, snapshot.view, self.chain), 0
        return event.block, event.log_index + 1

    async def _find_delivery_block(
        self, awaited: ResultDelivered, producer_index: PhaseIndex, since: BlockNumber, last: BlockNumber
    ) -> BlockNumber | None:
        """Return the block in which the result was delivered to the consumer, or None if it has not been delivered."""
        code = self.code
        slot = code.request.slot
        view = code.snapshot.view
        result = dict(code.request.dependency_results).get(awaited.phase_index)
        if result == b"" and returns_calls(code.snapshot.phases[awaited.phase_index]):
            # No call was needed. A forwarder may reject the empty result for good, and nothing reports that.
            return since
        if awaited.chain_id is not None:
            delivery_key = view.workflow_id, slot.execution_id, producer_index
            # The destination chain's connection is shared, so first take a request from the source chain's budget.
            if code.snapshot.release is not None:
                await self.chain.block(view.block)
            # A remote delivery has no source-chain block that operators agree on, so use the attempt's start block.
            return (
                view.started_block
                if await self.cache.destination_chains.is_delivered(awaited.chain_id, *delivery_key)
                else None
            )
        if self.deliveries is None:
            return None
        plan = code.snapshot.plan
        kept = None if plan is None else plan.kept_at(producer_index)
        execution_id = slot.execution_id
        if kept is not None and kept.has_calls:
            # A retry's empty result says nothing about the calls, or about when they were delivered.
            (execution_id, producer_index) = kept.key
            since = kept.execution.phases[kept.index].started_block
        topics = awaited.event.topics[0], execution_id, producer_index.to_bytes(WORD_BYTES, "big")
        log = await self._find_first_matching_log((slot, since, self.deliveries, topics, None), last)
        return None if log is None else log.block

    async def _find_producing_phase(self, index: PhaseIndex) -> tuple[PhaseIndex, BlockNumber] | None:
        """Return the index and start block of the phase that produced this phase's result, or None if there is no
        result.

        The producer is either the phase itself or one of its fallback phases.
        """
        workflow = await self.chain.workflow(self.code.snapshot.view.workflow_id)
        while (view := await self.chain.phase(self.code.request.slot.execution_id, index)) is not None:
            if view.status is PhaseStatus.COMPLETED:
                return index, view.started_block
            fallback = None if workflow is None else workflow.definition.phases[index].fallback
            if fallback is None:
                break
            index = fallback
        return None

    async def _find_first_matching_log(
        self,
        search: SearchKey,
        last: BlockNumber,
        filtered: FilteredEvent | None = None,
        first_log_index: int = 0,
    ) -> ChainLog | None:
        _, first, emitter, topics, _ = search
        read = partial(self.chain.logs_matching, emitter, topics)
        view = self.code.snapshot.view
        block_s = (view.as_of - view.started_at) / max(1, view.block - view.started_block)
        settled = BlockNumber(last - SETTLED_SPAN.to_blocks(block_s))
        async for start, matching in read_in_ranges(read, self.cache.next_block_to_scan(search), last):
            logs = [log for log in matching if log.block > first or log.log_index >= first_log_index]
            # Save progress after each range, because the endpoint may fail before the scan ends.
            self.cache.mark_scanned(search, min(start, settled))
            match_index: int | None = 0
            if logs and filtered is not None:
                events = [to_seen_event(log) for log in logs]
                match_index = await self.handlers.find_first_accepted_event(self.code, filtered, events)
            if logs and match_index is not None:
                return logs[match_index]
        self.cache.mark_scanned(search, settled)
        return None


def sees_earlier_events(phase: PhaseDefinition) -> bool:
    """Return True if the phase's wait also sees the events between the execution's start and its own."""
    return EARLIER_EVENTS_MARKER in phase.metadata
