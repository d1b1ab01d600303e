"""One feed of the chain's events: each block's are read once and handed to all kinds of work.

    blocks ─▶ AllEvents: every contract's events ─▶ Feed ─▶ each Follower

Reorgs, confirmations, what happened before the start, and events that an endpoint has left out are understood here.
Nothing is stored: the feed begins at the newest block and reads the past meanwhile (hourglass/chain/past_events.py).
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import aclosing
from dataclasses import dataclass, field
from typing import Any, Protocol

import structlog

from aggregator.leader_rotation import insist
from hourglass.chain.past_events import FIRST_BLOCKS, AllEvents, Earlier, watch_from_now
from hourglass.chain.watcher import HeadAdvanced, Reorged
from hourglass.workflow.execution import IllegalTransitionError
from hourglass.workflow.history import RewindError
from hourglass.workflow.identifiers import BlockNumber

READ_AGAIN_S = 600.0
"""Between one reading of the history for events that were left out and the next."""

log = structlog.get_logger(__name__)


class Follower(Protocol):
    """Whoever acts on events. Some endpoints mix two chains: what fits no history raises IllegalTransitionError."""

    async def begin(self, first: BlockNumber) -> None:
        """Forget all events. They are told from this block on, and those before it later."""
        ...

    def add(self, logged: Any) -> None:
        """One more event of any contract, in the chain's order."""
        ...

    def add_earlier(self, earlier: Earlier[Any]) -> None:
        """Events right before all that are known."""
        ...

    def rewind(self, first_removed: BlockNumber) -> None:
        """Nothing from this block on has happened. Raises RewindError if that is too long ago."""
        ...

    def on_block(self, head: HeadAdvanced) -> None:
        """All events up to this block have been told."""
        ...


@dataclass(slots=True)
class Feed:
    """One chain's."""

    events: AllEvents
    first_block: Callable[[], Awaitable[BlockNumber]]
    """Nothing that matters happened before it. Raises ChainError."""
    poll_interval_s: float
    confirmations: int = 0
    followers: Sequence[Follower] = ()
    head: HeadAdvanced | None = None
    """The newest block whose events were told."""
    _failed: list[Follower] = field(default_factory=list)
    """Those that hear no more until the history is read again."""
    _must_read_again: bool = False
    _reads_again_at: float = 0.0

    def read_again(self) -> None:
        """An endpoint must have left out events: read the whole history again, if that was not done lately."""
        self._must_read_again = True

    async def run(self) -> None:
        """Tell of events until cancelled."""
        while True:
            try:
                await self._follow()
                log.warning("an endpoint has left out events; the chain's history is read again")
            except RewindError as error:
                detail = str(error)
                log.warning(
                    "blocks were replaced from before what is known; the chain is read again", detail=detail
                )
            except IllegalTransitionError as error:
                log.error("the chain's history does not fit together; it is read again", detail=str(error))
            await asyncio.sleep(self.poll_interval_s)

    async def _follow(self) -> None:
        """Returns if there must be events that it was not told."""
        earliest = await insist(self.first_block, what="the first block")
        newest = (await insist(self.events.head, what="the newest block")).number - self.confirmations
        first = BlockNumber(max(earliest, newest - FIRST_BLOCKS))
        self._failed.clear()
        for follower in self.followers:
            await follower.begin(first)
        following = watch_from_now(
            self.events, first, earliest, self.poll_interval_s, self.confirmations, self.events.chain.heads
        )
        clock = asyncio.get_running_loop().time
        async with aclosing(following) as events:
            async for told in events:
                if isinstance(told, HeadAdvanced):
                    self.head = told
                elif isinstance(told, Reorged):
                    log.warning("blocks were replaced", first_removed=told.first_removed)
                for follower in self.followers:
                    self._tell(follower, told)
                if (self._must_read_again or self._failed) and clock() >= self._reads_again_at:
                    self._must_read_again, self._reads_again_at = False, clock() + READ_AGAIN_S
                    return

    def _tell(self, follower: Follower, told: Any) -> None:
        """What fails in one kind of work stays there."""
        if follower in self._failed:
            return
        try:
            match told:
                case HeadAdvanced():
                    follower.on_block(told)
                case Reorged(first_removed):
                    follower.rewind(first_removed)
                case Earlier():
                    follower.add_earlier(told)
                case _:
                    follower.add(told)
        except (RewindError, IllegalTransitionError):
            raise
        except Exception:
            log.exception("a kind of work can't follow the chain's events", follower=type(follower).__name__)
            self._failed.append(follower)
