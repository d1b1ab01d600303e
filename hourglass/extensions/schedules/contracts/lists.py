"""Reads the schedule lists of the `Schedules` contract in bounded pages.

Supports both the current contract and its first release.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import assert_never

from hourglass.chain.block_time import SETTLED_SPAN, estimate_span_start_block
from hourglass.chain.deployed_contract import DeployedContract
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.chain.endpoints.block_ranges import RangeSize, read_in_ranges, sparse_search_range_size
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.schedules.contracts.listing import (
    MAX_PAGES_PER_POLL,
    PAGE_SIZE,
    PageRotation,
    may_succeed_with_smaller_batch,
)
from hourglass.workflow.identifiers import ADDRESS_BYTES, SETTLED_DEPTH, ZERO_ADDRESS, Address, BlockNumber
from hourglass.workflow.schedules.terms import ScheduleKind

MAX_FULL_READ = 500
"""The maximum length of a schedule list that is read in full. For longer lists, unfunded schedules may be skipped."""
ADDRESS_PAGE_SIZE = 500
"""Number of list entries per request when only addresses are read. `funded` takes 13,000 gas per empty schedule."""


@dataclass(slots=True)
class ContractLists(DeployedContract):
    """Reads the two lists of a `Schedules` contract: time-based schedules and event schedules."""

    contract: Contract = field(default_factory=partial(load_contract, "Schedules"), init=False)
    _has_pages: bool | None = None
    _timed: PageRotation = field(default_factory=PageRotation)
    _for_events: PageRotation = field(default_factory=PageRotation)
    _created: dict[Address, BlockNumber] = field(default_factory=dict)
    """The block in which each schedule was created, according to the contract's logs.

    This data replaces the contract's list of schedules when that list is too large for the RPC endpoint.
    """
    _read_to: BlockNumber | None = None
    _range: RangeSize = field(default_factory=sparse_search_range_size)
    _timed_addresses: dict[Address, None] = field(default_factory=dict)

    async def supports_pagination(self) -> bool:
        """Return True if the contract supports pagination. The first release returns all event schedules in one
        call."""
        if self._has_pages is None:
            try:
                await self.read("eventCount")
                self._has_pages = True
            except RevertedError:
                self._has_pages = False
        return self._has_pages

    async def poll(self, kind: ScheduleKind) -> Sequence[Address]:
        """Return the schedules of one kind to examine in this poll."""
        match kind:
            case ScheduleKind.TIMED:
                return await self.poll_timed_schedules()
            case ScheduleKind.EVENT:
                return await self.poll_event_schedules()
            case _:
                assert_never(kind)

    async def poll_timed_schedules(self) -> Sequence[Address]:
        """Return the time-based schedules to examine in this poll."""
        count = await self.read_one("count")
        if count <= MAX_FULL_READ:
            return _nonzero_addresses(await self.read_one("list", 1, MAX_FULL_READ)) if count else []
        if await self.supports_pagination():
            return await self._read_funded_schedules(
                self._timed.next_page_starts(count, ADDRESS_PAGE_SIZE), for_events=False
            )
        pages = [
            await self.read("list", first, PAGE_SIZE)
            for first in self._timed.next_page_starts(count, PAGE_SIZE)
        ]
        return [address for (page,) in pages for address in _nonzero_addresses(page)]

    async def poll_event_schedules(self) -> Sequence[Address]:
        """Return the event schedules to examine in this poll."""
        if await self.supports_pagination():
            count = await self.read_one("eventCount")
            if not count:
                return []
            if count > MAX_FULL_READ:
                return await self._read_funded_schedules(
                    self._for_events.next_page_starts(count, ADDRESS_PAGE_SIZE), for_events=True
                )
        addresses = await self._read_all_event_schedules()
        if addresses is None:
            await self._scan_creation_logs()
            schedules = self._created_event_schedules()
        elif len(addresses) <= MAX_FULL_READ:
            return list(addresses)
        else:
            schedules = [schedule for schedule, wei in addresses.items() if wei]
        page_starts = self._for_events.next_page_starts(len(schedules), PAGE_SIZE)
        return [address for first in page_starts for address in schedules[first - 1 : first - 1 + PAGE_SIZE]]

    async def list_all_event_schedules(self) -> Sequence[Address]:
        """Return all event schedules, using as many requests as needed.

        If the list is very long, schedules without funds may be omitted.
        """
        addresses = await self._read_all_event_schedules()
        if addresses is not None:
            return list(addresses)
        if not await self.supports_pagination():
            while not await self._scan_creation_logs():
                pass
            return self._created_event_schedules()
        count = await self.read_one("eventCount")
        return await self._read_funded_schedules(range(1, count + 1, ADDRESS_PAGE_SIZE), for_events=True)

    async def _read_all_event_schedules(self) -> dict[Address, int] | None:
        """Return every event schedule with its balance, or None if the list is too large for the RPC endpoint."""
        try:
            schedules, balances = await self.read("forEvents")
        except ChainError as error:
            if not may_succeed_with_smaller_batch(error):
                raise
            return None
        return dict(zip(schedules, balances, strict=True))

    async def _read_funded_schedules(self, firsts: Iterable[int], for_events: bool) -> list[Address]:
        """Return the funded schedules on the pages that start at the indexes in `firsts`."""
        funded_schedules: list[Address] = []
        for first in firsts:
            funded, _ = await self.read("funded", first, ADDRESS_PAGE_SIZE, for_events)
            funded_schedules += _nonzero_addresses(funded)
        return funded_schedules

    # ── Fallback for lists that are too large for one call ────────────────────────────────────────────

    def _created_event_schedules(self) -> list[Address]:
        return [address for address in self._created if address not in self._timed_addresses]

    async def _scan_creation_logs(self) -> bool:
        """Continue scanning `ScheduleCreated` logs. Return True if the scan has reached the head block."""
        newest = await self.chain.head()
        head = newest.number
        first = await self.chain.start_block() if self._read_to is None else self._read_to
        created = (self.contract.event_topic("ScheduleCreated"),)
        read = partial(self.chain.logs_matching, self.address, created)
        pages = 0
        await self._read_timed_schedules()
        async for start, logs in read_in_ranges(read, first, head, size=self._range):
            # Drop the entries from this block range, because a reorg may have removed them.
            self._created = {address: block for address, block in self._created.items() if block < start}
            self._created |= {Address(log.topics[1][-ADDRESS_BYTES:]): log.block for log in logs}
            self._read_to = start
            pages = pages + 1
            if pages == MAX_PAGES_PER_POLL:
                return False
        self._read_to = await estimate_span_start_block(self.chain, newest, SETTLED_SPAN)
        return True

    async def _read_timed_schedules(self) -> None:
        """Read the addresses of the time-based schedules.

        Time-based and event schedules emit the same creation log. Any logged schedule that is not in this list is
        therefore an event schedule.
        """
        count = await self.read_one("count")
        for _ in range(MAX_PAGES_PER_POLL):
            known = max(0, len(self._timed_addresses) - SETTLED_DEPTH)
            page = await self.read_one("list", known + 1, ADDRESS_PAGE_SIZE)
            self._timed_addresses |= dict.fromkeys(_nonzero_addresses(page))
            if len(self._timed_addresses) >= count:
                break


def _nonzero_addresses(addresses: Sequence[Address]) -> list[Address]:
    return [address for address in addresses if address != ZERO_ADDRESS]
