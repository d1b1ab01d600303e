"""Looks for the events and deliveries that a condition waits for: on this chain in the blocks that may hold them."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial

from agent.chain_reads import seen
from agent.handlers import CodeRun, Handlers
from agent.remote_deliveries import OtherChains, WatchedChains
from hourglass.certificate.slots import ObservationSlot
from hourglass.chain.block_time import SETTLED
from hourglass.chain.endpoints.block_ranges import in_ranges
from hourglass.chain.port import Chain, ChainLog
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.workflow.execution import PhaseStatus
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber, PhaseIndex
from hourglass.workflow.trigger_conditions import ChainEvent, Condition, FilteredEvent, ResultDelivered
from hourglass.workflow.trigger_rules import awaited_deliveries, chain_events

MAX_SEARCHES = 1_024
"""The most attempts and events that are remembered: of the oldest beyond it, all blocks are read again."""

Search = tuple[ObservationSlot, BlockNumber, Address, tuple[bytes | None, ...], int | None]
"""An attempt, its first block, and an event: its emitter and topics, None for any, and its place if the workflow's code
looks at its arguments. A reorg may start the attempt again in another block."""
Found = dict[ChainEvent, ChainLog]
"""The first log of each event that a condition waits for. A delivery's is as the condition says it."""


@dataclass(slots=True)
class Searched:
    """The blocks in which no event was found that a condition waits for. It may wait for weeks, and is looked at every
    few seconds: only those blocks are read again that may still be replaced."""

    others: OtherChains = field(default_factory=WatchedChains)
    """Where deliveries on other chains are looked for."""
    _next: BoundedCache[Search, BlockNumber] = field(default_factory=lambda: BoundedCache(MAX_SEARCHES))
    _given: BoundedCache[tuple[ObservationSlot, BlockNumber], Condition] = field(
        default_factory=lambda: BoundedCache(MAX_SEARCHES)
    )
    """What the workflow's code gave last as an attempt's condition. It may have read the chain as of the attempt's
    start, a state that endpoints soon let go of."""

    async def given(
        self, slot: ObservationSlot, start: BlockNumber, ask: Callable[[], Awaitable[Condition]]
    ) -> Condition:
        """The condition of an attempt that started in this block. Raises HandlerError."""
        which = slot, start
        try:
            # Each time, since its author may have changed it.
            self._given[which] = await ask()
        except HandlerError as error:
            if error.reason is not Reason.STATE_UNAVAILABLE or which not in self._given:
                raise
        return self._given[which]

    def first(self, search: Search) -> BlockNumber:
        """The first block that has to be read."""
        return max(search[1], self._next.get(search, search[1]))

    def nothing_before(self, search: Search, block: BlockNumber) -> None:
        """In no block before this one, none of which is replaced any more."""
        self._next.put_newest(search, block)


@dataclass(frozen=True, slots=True)
class EventSearch:
    """Looks for what one phase attempt waits for."""

    code: CodeRun
    chain: Chain
    handlers: Handlers
    deliveries: Address | None
    """The contract that calls consumers."""
    searched: Searched

    async def find(self, condition: Condition, last: BlockNumber) -> Found:
        """What has happened by this block of all that the condition waits for."""
        found: Found = {}
        slot = self.code.request.slot
        for event in chain_events(condition):
            topics = tuple(topic if any(topic) else None for topic in event.topics)
            filtered = event if isinstance(event, FilteredEvent) else None
            place = None if filtered is None else filtered.place
            which = slot, self.code.evidence.view.started_block, event.emitter, topics, place
            if (log := await self._first(which, last, filtered)) is not None:
                found[event] = log
        for awaited in awaited_deliveries(condition):
            given = await self._given_by(awaited.phase_index)
            block = None if given is None else await self._delivered(awaited, *given, last)
            if block is not None:
                found[awaited.event] = ChainLog(block, awaited.event.emitter, awaited.event.topics, b"")
        return found

    async def _delivered(
        self, awaited: ResultDelivered, given_by: PhaseIndex, since: BlockNumber, last: BlockNumber
    ) -> BlockNumber | None:
        """The block in which the consumer acted; None if it has not."""
        code = self.code
        slot, view = code.request.slot, code.evidence.view
        if awaited.chain_id is not None:
            which = view.workflow_id, slot.execution_id, given_by
            # Operators have no block here in common: it counts from the attempt's start, as in `first_held`.
            return (
                view.started_block
                if await self.searched.others.is_delivered(awaited.chain_id, *which)
                else None
            )
        if self.deliveries is None:
            return None
        told = awaited.event.topics[0], slot.execution_id, given_by.to_bytes(WORD_BYTES, "big")
        log = await self._first((slot, since, self.deliveries, told, None), last)
        return None if log is None else log.block

    async def _given_by(self, index: PhaseIndex) -> tuple[PhaseIndex, BlockNumber] | None:
        """Which phase has given this one's result, itself or a fallback, and the block in which that began; None if
        none has."""
        workflow = await self.chain.workflow(self.code.evidence.view.workflow_id)
        while (view := await self.chain.phase(self.code.request.slot.execution_id, index)) is not None:
            if view.status is PhaseStatus.COMPLETED:
                return index, view.started_block
            fallback = None if workflow is None else workflow.definition.phases[index].fallback
            if fallback is None:
                break
            index = fallback
        return None

    async def _first(
        self, which: Search, last: BlockNumber, filtered: FilteredEvent | None = None
    ) -> ChainLog | None:
        """The first log that matches, and that the author's code accepts if it filters them."""
        _, _, emitter, topics, _ = which
        read = partial(self.chain.logs_matching, emitter, topics)
        view = self.code.evidence.view
        block_s = (view.as_of - view.started_at) / max(1, view.block - view.started_block)
        settled = BlockNumber(last - SETTLED.blocks(block_s))
        async for start, logs in in_ranges(read, self.searched.first(which), last):
            # Noted on the way: an endpoint may give up before the end.
            self.searched.nothing_before(which, min(start, settled))
            place: int | None = 0
            if logs and filtered is not None:
                events = [seen(log) for log in logs]
                place = await self.handlers.first_accepted(self.code, filtered, events)
            if logs and place is not None:
                return logs[place]
        self.searched.nothing_before(which, settled)
        return None
