"""Caches the lists of `Schedules` until the contract logs a new schedule."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from hourglass.chain.loop_time import loop_time
from hourglass.chain.port import Block
from hourglass.workflow.identifiers import Address, BlockNumber

if TYPE_CHECKING:
    from hourglass.chain.client import EvmChain

CACHED_S = 300.0
"""A list is read this often in any case, since an endpoint may omit a log."""
UNSETTLED_S = 60.0
"""Nothing is cached for this long after a log: the endpoint that answers the next call may not have its block yet."""


@dataclass(slots=True)
class ScheduleCreations:
    """An `EventContract` without events of its own. Its logs come in the same request as the state machine's.

    It caches nothing until it is followed.
    """

    chain: "EvmChain"
    address: Address
    _is_followed: bool = False
    _unsettled_until: float = 0.0
    _lists: dict[bool, tuple[float, Sequence[Address]]] = field(default_factory=dict)
    """Each list with its expiry, by whether it has the schedules for events."""

    async def events(self, first: BlockNumber, last: BlockNumber) -> tuple[()]:
        """Check these blocks for new schedules. Raises ChainError."""
        return self._note(await self.chain.other_events(self.address, first, last, tuple))

    async def events_of(self, block: Block) -> tuple[()]:
        """Check exactly this block for new schedules. Raises ChainError."""
        return self._note(await self.chain.other_events_of(self.address, block, tuple))

    def cached(self, for_events: bool) -> Sequence[Address] | None:
        """Return the list if no schedule can have been added to it."""
        expiry, schedules = self._lists.get(for_events, (0.0, ()))
        return schedules if loop_time() < expiry else None

    def cache(self, for_events: bool, schedules: Sequence[Address]) -> Sequence[Address]:
        """Keep and return a complete list that was just read."""
        now = loop_time()
        if self._is_followed and now >= self._unsettled_until:
            self._lists[for_events] = now + CACHED_S, schedules
        return schedules

    def _note(self, logs: tuple[Any, ...]) -> tuple[()]:
        self._is_followed = True
        if logs:
            self._lists.clear()
            self._unsettled_until = loop_time() + UNSETTLED_S
        return ()
