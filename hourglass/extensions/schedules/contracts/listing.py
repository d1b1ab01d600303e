"""Selects the schedules that an aggregator serves. Anyone can add schedules to the on-chain list.

Each poll reads the newest page of the list and a few other pages. The next poll continues with the following pages. A
poll therefore needs only a limited number of requests, even with thousands of unfunded schedules.
"""

from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace

from hourglass.chain.endpoints.provider_errors import is_missing_block_error
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address

MAX_PAGES_PER_POLL = 10
PAGE_SIZE = 200
"""Number of schedules to read in one request. A request of this size stays well below RPC endpoints' gas limits."""
MAX_TRACKED = 1_000
"""Maximum number of schedules that are tracked and re-read at each poll."""
MAX_FAILED_REQUESTS = 50
"""Maximum number of failed requests that one poll tolerates while it reads the schedules' state."""
MAX_REGISTRATION_CHECKS = 50
"""Maximum number of workflows that one poll checks for being registered. Each check costs one request.

Workflows of known creators are checked first. Workflows that have never been checked come next.
"""
NEGATIVE_CACHE_SIZE = 10_000
"""Size of the caches of unregistered workflows and unreadable schedules."""
RETRY_AFTER_POLLS = 100
"""Number of polls after which an unreadable schedule is retried."""


@dataclass(slots=True)
class PageRotation:
    """Rotates through the pages of a list that is too long to read in one poll."""

    _offset: int = 0

    def next_page_starts(self, count: int, size: int) -> list[int]:
        """Return the 1-based start index of each page to read in this poll, beginning with the last page."""
        last_page_start = max(1, count - size + 1)
        other_pages = -(-(last_page_start - 1) // size)
        page_count = min(other_pages, MAX_PAGES_PER_POLL - 1)
        page_starts = [1 + (self._offset + offset) % other_pages * size for offset in range(page_count)]
        self._offset = (self._offset + page_count) % max(1, other_pages)
        return [last_page_start, *page_starts] if count else []


@dataclass(slots=True)
class ScheduleList:
    """Tracks the highest-priority schedules of one type (time-based or event)."""

    candidates: Callable[[], Awaitable[Sequence[Address]]]
    """Reads part of the on-chain list and returns the candidate schedules in it."""
    read_overviews: Callable[[Sequence[Address]], Awaitable[Sequence[ScheduleOverview]]]
    """Reads the state of schedules. Raises `ChainError` if the batch is too large for the RPC endpoint."""
    is_registered: Callable[[Address, str], Awaitable[bool]]
    """Returns True if the account has registered a workflow with this name."""
    _tracked: dict[Address, ScheduleOverview] = field(default_factory=dict)
    _batch_size: int = PAGE_SIZE
    _registered: set[tuple[Address, str]] = field(default_factory=set)
    _checked: BoundedCache[tuple[Address, str], int] = field(
        default_factory=lambda: BoundedCache(NEGATIVE_CACHE_SIZE)
    )
    """For each unregistered workflow, the number of the poll that last checked it."""
    _unreadable: BoundedCache[Address, int] = field(default_factory=lambda: BoundedCache(NEGATIVE_CACHE_SIZE))
    """For each unreadable schedule, the number of the poll at which it is retried."""
    _poll_count: int = 0

    async def poll(self) -> tuple[ScheduleOverview, ...]:
        """Refresh the tracked schedules and return them, highest priority first. Raises `ChainError`."""
        candidates = [
            address
            for address in await self.candidates()
            if self._poll_count >= self._unreadable.get(address, 0)
        ]
        self._tracked |= await self._read_states(list(dict.fromkeys([*self._tracked, *candidates])))
        await self._check_workflows()
        self._poll_count += 1
        known = [
            replace(overview, is_registered=(overview.creator, overview.workflow) in self._registered)
            for overview in self._tracked.values()
        ]
        self._tracked = {overview.schedule: overview for overview in rank_schedules(known)[:MAX_TRACKED]}
        return tuple(self._tracked.values())

    def find(self, schedule: Address) -> ScheduleOverview | None:
        """Return a schedule's state as of the last poll, or None if the schedule is not tracked."""
        return self._tracked.get(schedule)

    async def _read_states(self, addresses: Sequence[Address]) -> dict[Address, ScheduleOverview]:
        """Read the state of the given schedules in batches, and skip the schedules that cannot be read.

        A failed batch is retried in smaller batches. A schedule is unreadable if reading it takes too much gas, or if a
        reorg has removed it.
        """
        overviews: dict[Address, ScheduleOverview] = {}
        at = refused = 0
        while at < len(addresses) and refused < MAX_FAILED_REQUESTS:
            batch = addresses[at : at + self._batch_size]
            try:
                overviews |= {overview.schedule: overview for overview in await self.read_overviews(batch)}
            except ChainError as error:
                if not may_succeed_with_smaller_batch(error):
                    raise
                refused += 1
                if len(batch) == 1:
                    self._tracked.pop(batch[0], None)
                    self._unreadable[batch[0]] = self._poll_count + RETRY_AFTER_POLLS
                    at += 1
                self._batch_size = max(1, len(batch) // 4)
                continue
            at += len(batch)
            self._batch_size = min(2 * self._batch_size, PAGE_SIZE)
        return overviews

    async def _check_workflows(self) -> None:
        """Check which schedules refer to a registered workflow. Only these schedules can start executions."""
        creators = {creator for creator, _ in self._registered}
        named = dict.fromkeys((overview.creator, overview.workflow) for overview in self._tracked.values())
        unknown = [workflow for workflow in named if workflow not in self._registered]
        unknown.sort(key=lambda workflow: (workflow[0] not in creators, self._checked.get(workflow, -1)))
        for workflow in unknown[:MAX_REGISTRATION_CHECKS]:
            self._checked.pop(workflow, None)
            if await self.is_registered(*workflow):
                self._registered.add(workflow)
            else:
                self._checked[workflow] = self._poll_count


def serving_priority(overview: ScheduleOverview) -> tuple[bool, bool, int]:
    """Return the sort key of a schedule that shares its funds with no other.

    Schedules owned by their workflow's creator come first, then schedules that can pay for a start. Ties are ordered by
    deposit.
    """
    return (
        not overview.is_creator_owned,
        not (overview.can_pay and overview.is_registered),
        -overview.funds_wei,
    )


def rank_schedules(overviews: Iterable[ScheduleOverview]) -> list[ScheduleOverview]:
    """Return the schedules in the order in which an aggregator serves them."""
    ranked = sorted(overviews, key=serving_priority)
    funds = attribute_funds(ranked)
    return sorted(ranked, key=lambda overview: (serving_priority(overview)[:2], -funds[overview.schedule]))


def attribute_funds(overviews: Iterable[ScheduleOverview]) -> dict[Address, int]:
    """Return the wei by which each schedule competes for a limited number of places.

    An owner's n-th sponsored schedule counts 1/n of the balance. Otherwise one balance could take every place.
    """
    funds: dict[Address, int] = {}
    sponsored = Counter[Address]()
    for overview in sorted(overviews, key=lambda overview: not overview.is_active):
        funds[overview.schedule] = overview.funds_wei
        if overview.sponsor is not None:
            sponsored[overview.owner] += 1
            funds[overview.schedule] //= sponsored[overview.owner]
    return funds


def may_succeed_with_smaller_batch(error: ChainError) -> bool:
    """Return True if a failed read of several schedules may succeed with fewer schedules.

    Anyone can create a schedule, and a single schedule with oversized or undecodable terms makes the whole read fail.
    """
    if error.reason is Reason.ENDPOINT_REFUSED:
        return not is_missing_block_error(error.detail)
    return isinstance(error, RevertedError) or error.reason is Reason.CONTRACT_MISSING
