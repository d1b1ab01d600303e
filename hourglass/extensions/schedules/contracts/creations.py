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
    """Caches the schedule lists, and clears the cache when the `Schedules` contract emits a log.

    The class implements `EventContract`, so the node fetches these logs together with the state machine's logs. The
    class only inspects the logs and returns no events. Caching begins after the first block has been processed.
    """

    chain: "EvmChain"
    address: Address
    _is_followed: bool = False
    _holdoff_until: float = 0.0
    _lists: dict[bool, tuple[float, Sequence[Address]]] = field(default_factory=dict)
    """The cached schedule lists, each with its expiry time.

    The key is True for event schedules and False for time-based schedules.
    """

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
        """Cache a schedule list that was just read, and return the list. Caching is skipped while the list may be
        outdated.
        """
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
