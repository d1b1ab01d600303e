"""Caches the schedule lists of the `Schedules` contract until the contract logs a new schedule."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from hourglass.chain.loop_time import loop_time
from hourglass.chain.port import Block
from hourglass.workflow.identifiers import Address, BlockNumber

if TYPE_CHECKING:
    from hourglass.chain.client import EvmChain

CACHE_TTL_S = 300.0
"""Maximum cache lifetime. Lists are re-read at least this often, because an RPC endpoint may omit a log."""
CACHE_HOLDOFF_S = 60.0
"""Seconds after a schedule's creation during which the schedule lists are not cached.

During this time, a lagging RPC endpoint could return a list without the new schedule.
"""


@dataclass(slots=True)
class ScheduleCreations:
    """Caches the schedule lists, and invalidates the cache when the factory contract emits a log.

    This class implements `EventContract` so that its logs are fetched in the same request as the state machine's, but
    it returns no events. Nothing is cached until it has processed a block.
    """

    chain: "EvmChain"
    address: Address
    _is_followed: bool = False
    _holdoff_until: float = 0.0
    _lists: dict[bool, tuple[float, Sequence[Address]]] = field(default_factory=dict)
    """Each list's expiry time and contents: event schedules under the key True, time-based schedules under False."""

    async def events(self, first: BlockNumber, last: BlockNumber) -> tuple[()]:
        """Check these blocks for new schedules. Raises ChainError."""
        return self._invalidate_on_logs(await self.chain.other_events(self.address, first, last, tuple))

    async def events_in_block(self, block: Block) -> tuple[()]:
        """Check exactly this block for new schedules. Raises ChainError."""
        return self._invalidate_on_logs(await self.chain.other_events_of(self.address, block, tuple))

    def get_cached_list(self, for_events: bool) -> Sequence[Address] | None:
        """Return the cached list, or None if it has expired or was invalidated."""
        expiry, schedules = self._lists.get(for_events, (0.0, ()))
        return schedules if loop_time() < expiry else None

    def cache_list(self, for_events: bool, schedules: Sequence[Address]) -> Sequence[Address]:
        """Cache a complete list that was just read, if caching is currently safe, and return the list."""
        now = loop_time()
        if self._is_followed and now >= self._holdoff_until:
            self._lists[for_events] = now + CACHE_TTL_S, schedules
        return schedules

    def _invalidate_on_logs(self, logs: tuple[Any, ...]) -> tuple[()]:
        self._is_followed = True
        if logs:
            self._lists.clear()
            self._holdoff_until = loop_time() + CACHE_HOLDOFF_S
        return ()
