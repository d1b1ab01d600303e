"""Finds the schedules that matter in lists to which anybody may add.

A list only grows. Each look reads its newest page, and goes on where the last look stopped. So it makes a limited
number of requests, and thousands of schedules that hold nothing delay no other.
"""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace

from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.schedules.contracts.port import Overview
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address

MOST_PAGES = 10
"""Pages of a list that one look reads."""
PAGE = 200
"""Schedules whose state is read at once: the computation stays far below endpoints' limits."""
MOST_KEPT = 1_000
"""Schedules that are read again at each look."""
MOST_REFUSED = 50
"""Requests of a look that an endpoint may refuse, for want of gas."""
MOST_CHECKED = 50
"""Workflows of which a look asks whether they are registered: first those of known creators, then those never asked
about."""
MOST_REMEMBERED = 10_000
"""Workflows that were not registered, and schedules that could not be read."""
AGAIN_AFTER = 100
"""Looks until a schedule that could not be read is tried again."""


@dataclass(slots=True)
class Pages:
    """Turns the pages of a list that may be longer than one look can read."""

    _turned: int = 0

    def next(self, count: int, size: int) -> list[int]:
        """The first number of each page to read now, from 1."""
        newest = max(1, count - size + 1)
        others = -(-(newest - 1) // size)
        now = min(others, MOST_PAGES - 1)
        found = [1 + (self._turned + turn) % others * size for turn in range(now)]
        self._turned = (self._turned + now) % max(1, others)
        return [newest, *found] if count else []


@dataclass(slots=True)
class ScheduleList:
    """The schedules of one kind."""

    candidates: Callable[[], Awaitable[Sequence[Address]]]
    """Reads some of the list: those worth a look."""
    stand: Callable[[Sequence[Address]], Awaitable[Sequence[Overview]]]
    """Reads the state of schedules. Raises ChainError if they are too many for an endpoint."""
    is_registered: Callable[[Address, str], Awaitable[bool]]
    """Does this account have a workflow of this name?"""
    _kept: dict[Address, Overview] = field(default_factory=dict)
    _size: int = PAGE
    _registered: set[tuple[Address, str]] = field(default_factory=set)
    _checked: BoundedCache[tuple[Address, str], int] = field(
        default_factory=lambda: BoundedCache(MOST_REMEMBERED)
    )
    """The look at which a workflow was not registered."""
    _unreadable: BoundedCache[Address, int] = field(default_factory=lambda: BoundedCache(MOST_REMEMBERED))
    """The look at which such a schedule is tried again."""
    _looks: int = 0

    async def look(self) -> tuple[Overview, ...]:
        """Those known by now, the first to serve first. Raises ChainError."""
        found = [one for one in await self.candidates() if self._looks >= self._unreadable.get(one, 0)]
        self._kept |= await self._states(list(dict.fromkeys([*self._kept, *found])))
        await self._check_workflows()
        self._looks += 1
        known = [
            replace(one, is_registered=(one.creator, one.workflow) in self._registered)
            for one in self._kept.values()
        ]
        self._kept = {one.schedule: one for one in sorted(known, key=claim)[:MOST_KEPT]}
        return tuple(self._kept.values())

    def workflow_of(self, schedule: Address) -> tuple[Address, str] | None:
        """Creator and name of the workflow that it starts; None if the latest look did not see the schedule."""
        one = self._kept.get(schedule)
        return None if one is None else (one.creator, one.workflow)

    async def _states(self, which: Sequence[Address]) -> dict[Address, Overview]:
        """Those that can be read. Anybody may create schedules whose terms take much gas to read, and a reorg may have
        removed some: only these are left out."""
        found: dict[Address, Overview] = {}
        at = refused = 0
        while at < len(which) and refused < MOST_REFUSED:
            some = which[at : at + self._size]
            try:
                found |= {one.schedule: one for one in await self.stand(some)}
            except ChainError as error:
                if not is_too_much(error):
                    raise
                refused += 1
                if len(some) == 1:
                    self._kept.pop(some[0], None)
                    self._unreadable[some[0]] = self._looks + AGAIN_AFTER
                    at += 1
                self._size = max(1, len(some) // 4)
                continue
            at += len(some)
            self._size = min(2 * self._size, PAGE)
        return found

    async def _check_workflows(self) -> None:
        """Without a workflow nothing can be started, whatever the deposit."""
        creators = {creator for creator, _ in self._registered}
        named = dict.fromkeys((one.creator, one.workflow) for one in self._kept.values())
        unknown = [one for one in named if one not in self._registered]
        unknown.sort(key=lambda one: (one[0] not in creators, self._checked.get(one, -1)))
        for one in unknown[:MOST_CHECKED]:
            self._checked.pop(one, None)
            if await self.is_registered(*one):
                self._registered.add(one)
            else:
                self._checked[one] = self._looks


def claim(one: Overview) -> tuple[bool, bool, int]:
    """Sorts schedules by their claim to be served: the creators' own first, then those that can pay, by deposit."""
    return not one.is_own, not (one.can_pay and one.is_registered), -one.balance_wei


def is_too_much(error: ChainError) -> bool:
    """Might there be an answer for fewer schedules? Their terms are anybody's: a name may not even be text."""
    return isinstance(error, RevertedError) or error.reason in (
        Reason.ENDPOINT_REFUSED,
        Reason.CONTRACT_MISSING,
    )
