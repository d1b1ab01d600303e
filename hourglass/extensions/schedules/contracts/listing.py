"""Selects the schedules to serve from an append-only on-chain list to which anyone can add.

Each poll reads the last page of the list, and continues through the other pages where the previous poll stopped. The
number of requests per poll is therefore bounded, and thousands of unfunded schedules cannot delay the others.
"""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace

from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.schedules.contracts.port import Overview
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address

MOST_PAGES = 10
"""Maximum number of list pages read per poll."""
PAGE = 200
"""Number of schedules whose state is read per request. This stays well below RPC endpoints' gas limits."""
MOST_KEPT = 1_000
"""Maximum number of schedules that are tracked and re-read at each poll."""
MOST_REFUSED = 50
"""Maximum number of state requests per poll that may fail, for example by exceeding the endpoint's gas limit."""
MOST_CHECKED = 50
"""Maximum number of workflow registration checks per poll. Known creators go first, then unchecked workflows."""
MOST_REMEMBERED = 10_000
"""Size of the caches of unregistered workflows and unreadable schedules."""
AGAIN_AFTER = 100
"""Number of polls after which an unreadable schedule is retried."""


@dataclass(slots=True)
class Pages:
    """Rotates through the pages of a list that is too long to read in one poll."""

    _turned: int = 0

    def next(self, count: int, size: int) -> list[int]:
        """Return the 1-based start index of each page to read in this poll, beginning with the last page."""
        last_page_start = max(1, count - size + 1)
        other_pages = -(-(last_page_start - 1) // size)
        page_count = min(other_pages, MOST_PAGES - 1)
        found = [1 + (self._turned + offset) % other_pages * size for offset in range(page_count)]
        self._turned = (self._turned + page_count) % max(1, other_pages)
        return [last_page_start, *found] if count else []


@dataclass(slots=True)
class ScheduleList:
    """Tracks the highest-priority schedules of one type (time-based or event)."""

    candidates: Callable[[], Awaitable[Sequence[Address]]]
    """Reads part of the on-chain list and returns the candidate schedules in it."""
    stand: Callable[[Sequence[Address]], Awaitable[Sequence[Overview]]]
    """Reads the state of schedules. Raises `ChainError` if the batch is too large for the RPC endpoint."""
    is_registered: Callable[[Address, str], Awaitable[bool]]
    """Returns True if the account has registered a workflow with this name."""
    _kept: dict[Address, Overview] = field(default_factory=dict)
    _size: int = PAGE
    _registered: set[tuple[Address, str]] = field(default_factory=set)
    _checked: BoundedCache[tuple[Address, str], int] = field(
        default_factory=lambda: BoundedCache(MOST_REMEMBERED)
    )
    """For each unregistered workflow, the number of the poll that last checked it."""
    _unreadable: BoundedCache[Address, int] = field(default_factory=lambda: BoundedCache(MOST_REMEMBERED))
    """For each unreadable schedule, the number of the poll at which it is retried."""
    _looks: int = 0

    async def look(self) -> tuple[Overview, ...]:
        """Refresh the tracked schedules and return them, highest priority first. Raises `ChainError`."""
        found = [
            address for address in await self.candidates() if self._looks >= self._unreadable.get(address, 0)
        ]
        self._kept |= await self._states(list(dict.fromkeys([*self._kept, *found])))
        await self._check_workflows()
        self._looks += 1
        known = [
            replace(overview, is_registered=(overview.creator, overview.workflow) in self._registered)
            for overview in self._kept.values()
        ]
        self._kept = {overview.schedule: overview for overview in sorted(known, key=claim)[:MOST_KEPT]}
        return tuple(self._kept.values())

    def workflow_of(self, schedule: Address) -> tuple[Address, str] | None:
        """Return the creator and name of a schedule's workflow, or None if the schedule is not tracked."""
        overview = self._kept.get(schedule)
        return None if overview is None else (overview.creator, overview.workflow)

    async def _states(self, addresses: Sequence[Address]) -> dict[Address, Overview]:
        """Read the state of the schedules in adaptive batches, skipping only those that cannot be read.

        A schedule is unreadable if its terms take too much gas to read, or if a reorg has removed it.
        """
        found: dict[Address, Overview] = {}
        at = refused = 0
        while at < len(addresses) and refused < MOST_REFUSED:
            batch = addresses[at : at + self._size]
            try:
                found |= {overview.schedule: overview for overview in await self.stand(batch)}
            except ChainError as error:
                if not is_too_much(error):
                    raise
                refused += 1
                if len(batch) == 1:
                    self._kept.pop(batch[0], None)
                    self._unreadable[batch[0]] = self._looks + AGAIN_AFTER
                    at += 1
                self._size = max(1, len(batch) // 4)
                continue
            at += len(batch)
            self._size = min(2 * self._size, PAGE)
        return found

    async def _check_workflows(self) -> None:
        """Check which schedules refer to a registered workflow. The others cannot start anything, even if funded."""
        creators = {creator for creator, _ in self._registered}
        named = dict.fromkeys((overview.creator, overview.workflow) for overview in self._kept.values())
        unknown = [workflow for workflow in named if workflow not in self._registered]
        unknown.sort(key=lambda workflow: (workflow[0] not in creators, self._checked.get(workflow, -1)))
        for workflow in unknown[:MOST_CHECKED]:
            self._checked.pop(workflow, None)
            if await self.is_registered(*workflow):
                self._registered.add(workflow)
            else:
                self._checked[workflow] = self._looks


def claim(overview: Overview) -> tuple[bool, bool, int]:
    """Sort key for serving schedules: those owned by the workflow's creator, then those that can pay, then by deposit."""
    return not overview.is_own, not (overview.can_pay and overview.is_registered), -overview.balance_wei


def is_too_much(error: ChainError) -> bool:
    """Return True if the read may succeed with fewer schedules.

    A schedule's terms are untrusted input: they can be very large, and a name may not even be valid text.
    """
    return isinstance(error, RevertedError) or error.reason in (
        Reason.ENDPOINT_REFUSED,
        Reason.CONTRACT_MISSING,
    )
