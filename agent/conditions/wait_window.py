"""Finds the blocks of a wait's window at which its condition held. Every coroutine may raise ChainError."""

from collections.abc import Iterable
from dataclasses import dataclass, replace

from agent.conditions.view_conditions import ViewCalls
from agent.conditions.wait_history import WaitHistory
from agent.reading.read_point import ReadBlock, fetch_block, first_block_at_or_after
from hourglass.chain.endpoints.provider_errors import STATE_RETENTION_BLOCKS
from hourglass.chain.port import Chain
from hourglass.workflow.conditions.lapsing import has_negated_wait
from hourglass.workflow.identifiers import BlockNumber, ChainTime

RECENT_BLOCKS = STATE_RETENTION_BLOCKS // 2
"""The age up to which an attempt reads a block's state. The rest of the endpoint's retention is time to sign."""


@dataclass(frozen=True, slots=True)
class Window:
    """The blocks in which a wait's condition must hold, as far as they are confirmed."""

    start: ReadBlock
    end: ChainTime
    last: ReadBlock
    """The latest of these blocks. Once the window has passed, its time is the window's end."""
    has_passed: bool

    @classmethod
    async def find(cls, start: ReadBlock, end: ChainTime, confirmed: ReadBlock, chain: Chain) -> Window:
        """Return the window with this end, as far as the confirmed block."""
        after = await first_block_at_or_after(ChainTime(end + 1), start, confirmed, chain)
        if after is None:
            return cls(start, end, confirmed, has_passed=False)
        return cls(start, end, ReadBlock(BlockNumber(after.block - 1), end), has_passed=True)

    def clamp(self, moment: ReadBlock | None) -> ReadBlock | None:
        """Return the moment, or the window's start in place of an earlier one."""
        return self.start if moment is not None and moment.block < self.start.block else moment


@dataclass(slots=True)
class WindowSearch:
    """Makes a wait's view calls at the blocks where they decide it, and adds their outcomes to its history."""

    chain: Chain
    window: Window
    history: WaitHistory

    async def find_first_moment(self, readable_from: int, others: Iterable[int] = ()) -> ReadBlock | None:
        """Return the first moment at which the condition is known to have held. A negated part may have ended that.

        View calls are made from block `readable_from` on: on both sides of each change of a dated part, at the window's
        ends, and at the `others`. The moment can precede the window.
        """
        readable_from = max(readable_from, self.window.start.block)
        for moment in await self._list_moments(readable_from, others):
            if moment.block >= readable_from and self.history.outcome_at(moment) is None:
                await self.make_calls(moment.block)
            if self.history.outcome_at(moment):
                return moment
        return None

    async def holds_late(self, late: ReadBlock) -> bool:
        """Return True if the condition holds at a block after the window, with no help from a later time or event."""
        if self.history.outcome_at(self.window.last, late) is None:
            await self.make_calls(late.block)
        return self.history.outcome_at(self.window.last, late) is True

    async def find_call_changes(self, first: BlockNumber) -> set[int]:
        """Return the blocks, from `first` on, in which the view calls came to have their last outcomes."""
        history = self.history
        calls = await ViewCalls.read(self.chain, history.condition, self.window.last.block, history.results)
        if calls is None:
            return set()
        return {await calls.unchanged_since(call, first) for call in calls.returned}

    async def _find_origin(self) -> ReadBlock:
        """Return the first moment to judge. An outage can delay the window past a limit that an answer has met."""
        first = self.history.first_answer_block
        start = self.window.start
        if first is None or first >= start.block or not has_negated_wait(self.history.condition):
            return start
        return await fetch_block(BlockNumber(first), self.chain)

    async def _list_moments(self, readable_from: int, others: Iterable[int]) -> list[ReadBlock]:
        origin = await self._find_origin()
        last = self.window.last
        reached = [
            await first_block_at_or_after(ChainTime(time), origin, last, self.chain)
            for time in self.history.changing_times
        ]
        moments = {origin, self.window.start, last, *filter(None, reached)}
        changes = self.history.changing_blocks | {moment.block for moment in filter(None, reached)}
        before = {number - 1 for number in changes if number <= last.block}
        if self.window.has_passed:
            before.add(last.block)  # The block's own time precedes the window's end.
        for number in changes | {number for number in before if number >= readable_from} | set(others):
            if origin.block < number <= last.block:
                moments.add(await fetch_block(BlockNumber(number), self.chain))
        return sorted(moments, key=lambda moment: (moment.block, moment.time))

    async def make_calls(self, number: BlockNumber) -> None:
        """Add the outcomes of the view calls at this block to the history."""
        history = self.history
        if number in history.returned:
            return
        if (
            calls := await ViewCalls.read(self.chain, history.condition, number, history.results)
        ) is not None:
            self.history = replace(history, returned={**history.returned, number: calls.returned})
