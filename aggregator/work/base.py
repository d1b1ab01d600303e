"""What all kinds of work have in common: the chain says what is due, and in its turn a node does it.

A job type is a subclass of `Work`. An extension returns its jobs from `Extension.jobs` (`aggregator/extension.py`).
"""

import asyncio
from abc import ABC, abstractmethod
from collections import Counter, deque
from collections.abc import Coroutine, Hashable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from heapq import heapify, heappop, heappush
from typing import Any, ClassVar, Generic, Protocol, TypeVar

import structlog

from aggregator.leader_rotation import Progress, Turns, least_pause_s
from hourglass.chain.past_events import Earlier
from hourglass.chain.watcher import HeadAdvanced
from hourglass.common.logger import RepeatedLines
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import HOLDS_UP_NODE, Reason
from hourglass.workflow.identifiers import BlockNumber

LEAST_WAIT_S, LONGEST_WAIT_S = 0.001, 60.0
START_AGAIN_S = 5.0
LOOK_AGAIN_S = 1.0
"""After something was done that is still due, and does not say when it wants to be tried again."""

log = structlog.get_logger(__name__)


class Due(Protocol):
    """One thing that is due."""

    progress: Progress


D = TypeVar("D", bound=Due)


@dataclass(eq=False, kw_only=True)
class Work(ABC, Generic[D]):
    """One kind of work. It follows the chain's events (`aggregator/event_dispatcher.py`), if it needs to."""

    at_once: ClassVar[float] = float("inf")
    """How many may be under way."""
    for_creators: ClassVar[int] = 0
    """How many of these places strangers' work leaves free."""

    turns: Turns
    name: str = "work"
    """What logs call it."""
    stopping: asyncio.Event = field(default_factory=asyncio.Event)
    """Set once nothing new is to be sent."""
    news: asyncio.Event = field(default_factory=asyncio.Event)
    """Set when something may have become due."""
    repeated: RepeatedLines = field(default_factory=RepeatedLines)
    """What holds up everything alike, so that the log says it once."""

    # ── What makes a kind ─────────────────────────────────────────────────────────────────────────────

    @abstractmethod
    def due(self) -> Iterable[D]:
        """What is due, as far as the chain has told, the most urgent first. With what is under way."""

    def ready_at(self, one: D) -> float:
        """When this node's turn with it comes, by the event loop's clock. See `Turns.begins_at`."""
        return one.progress.since

    @abstractmethod
    async def do(self, one: D) -> None:
        """Do it, and tell its progress how it went. After a ChainError it is tried again later."""

    def chosen(self, one: D) -> None:
        """It is about to be done. Those that begin at the same moment are told of in their order."""

    def group_of(self, one: D) -> Hashable:
        """The group with which it shares places. The group that has least under way comes first."""
        return None

    def places_of(self, one: D) -> float:
        """The most of its group that may be under way."""
        return float("inf")

    def is_strangers(self, one: D) -> bool:
        """Has a stranger caused it? Then it comes last."""
        return False

    def named(self, one: D) -> dict[str, object]:
        """What the log calls it."""
        return {}

    def reads(self) -> Iterable[Coroutine[Any, Any, None]]:
        """What it reads by itself, for ever, beside the chain's events."""
        return ()

    # ── The chain's events, for kinds that need them ──────────────────────────────────────────────────

    async def begin(self, first: BlockNumber) -> None:
        """See `feed.Follower`, as for the next four."""

    def add(self, logged: Any) -> None:
        """An event."""

    def add_earlier(self, earlier: Earlier[Any]) -> None:
        """Earlier events."""

    def rewind(self, first_removed: BlockNumber) -> None:
        """After a reorg."""

    def on_block(self, head: HeadAdvanced) -> None:
        """A new block."""
        self.news.set()

    # ── How it is done ────────────────────────────────────────────────────────────────────────────────

    @property
    def now(self) -> float:
        """The event loop's time."""
        return asyncio.get_running_loop().time()

    async def run(self, group: asyncio.TaskGroup) -> None:
        """Do what is due until cancelled. `group`: of tasks that may outlast it, to see transactions through.

        What fails here starts again, and stops no other kind.
        """
        while True:
            try:
                async with asyncio.TaskGroup() as own:
                    for read in self.reads():
                        own.create_task(read)
                    await self._do_all(group)
            except* Exception:
                log.exception("a kind of work failed and starts again", kind=self.name)
            await asyncio.sleep(START_AGAIN_S)

    async def _do_all(self, group: asyncio.TaskGroup) -> None:
        while True:
            self.news.clear()
            chosen, next_at = self._choose(self.now)
            for one in chosen:
                one.progress.is_under_way = True
                self.chosen(one)
                group.create_task(self._do(one))
            with suppress(TimeoutError):
                async with asyncio.timeout(max(LEAST_WAIT_S, min(next_at - self.now, LONGEST_WAIT_S))):
                    await self.news.wait()

    def _choose(self, now: float) -> tuple[list[D], float]:
        """What to begin now, and when to look again at the latest."""
        next_at, under_way = float("inf"), Counter[Hashable]()
        ready: dict[Hashable, deque[D]] = {}
        for one in self.due():
            if one.progress.is_under_way:
                under_way[self.group_of(one)] += 1
            elif (at := max(one.progress.next_try, self.ready_at(one))) <= now:
                ready.setdefault((self.is_strangers(one), self.group_of(one)), deque()).append(one)
            else:
                next_at = min(next_at, at)
        return self._share(ready, under_way), next_at

    def _share(self, ready: dict[Any, deque[D]], under_way: Counter[Hashable]) -> list[D]:
        """Places go round among groups, and each has half of what is free at the most."""
        free, chosen = self.at_once - under_way.total(), list[D]()
        order = [(who[0], under_way[who[1]], number, who) for number, who in enumerate(ready)]
        heapify(order)
        while order:
            is_strangers, _, number, who = heappop(order)
            places = free - self.for_creators if is_strangers else free
            one = ready[who][0]
            if under_way[who[1]] >= min(places, self.places_of(one)):
                continue
            chosen.append(ready[who].popleft())
            under_way[who[1]] += 1
            free -= 1
            if ready[who]:
                heappush(order, (is_strangers, under_way[who[1]], number, who))
        return chosen

    async def _do(self, one: D) -> None:
        """Do one, which is no longer under way afterwards. A failure delays this one alone."""
        progress, before = one.progress, one.progress.next_try
        try:
            await self.do(one)
        except ChainError as error:
            self.delay(one, error)
        except Exception as error:
            log.exception("work failed", kind=self.name, **self.named(one))
            progress.delayed(self.now, type(error).__name__)
        finally:
            progress.is_under_way = False
            if progress.next_try == before:
                progress.next_try = self.now + LOOK_AGAIN_S
            self.news.set()

    def delay(self, one: D, error: ChainError) -> None:
        """It could not be done. What a contract refuses is tried ever more seldom: each time may cost gas."""
        before, detail = one.progress.error, f"{error.reason.summary} {error.detail}".rstrip()
        if isinstance(error, RevertedError):
            one.progress.refused(self.now, detail, is_paid=error.was_mined)
        else:
            one.progress.delayed(self.now, detail, least_pause_s(error.reason))
        if detail != before:
            self.tell(one, "is done later", error.reason, error.detail)

    def tell(self, one: D, event: str, reason: Reason, detail: str, is_bad: bool = False) -> None:
        """Log what happened to it."""
        of_node = reason in HOLDS_UP_NODE
        if of_node and not self.repeated.times(reason):
            return
        tell = log.warning if of_node or is_bad else log.info
        tell(
            event,
            kind=self.name,
            reason=reason.code,
            detail=detail,
            tries=one.progress.tries,
            **self.named(one),
        )
