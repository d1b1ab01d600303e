"""The order in which an account sends: certificates, then deliveries, then what strangers have caused."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from enum import IntEnum

from hourglass.chain.calls import Call, Receipt
from hourglass.chain.transactions.pricing import Cause

YIELD_S = 10.0
"""How long a transaction lets those before it go first. Where one is always under way, it would never be sent
otherwise."""
POLL_S = 0.1
MOST_FOR_STRANGERS = 64
"""Free transactions of strangers that are under way at once: each that waits for the account delays all others."""

SendFor = Callable[[Call, Cause], Awaitable[Receipt]]


class Place(IntEnum):
    """Each waits for those before it."""

    CERTIFICATES = 0
    """Certificates, and all else that phases need."""
    DELIVERIES = 1
    """And starts of schedules."""
    STRANGERS = 2
    """All that is for strangers who have not paid."""


async def _creators(_call: Call) -> Cause:
    return Cause.CREATOR


@dataclass(slots=True)
class SendingOrder:
    """One account's."""

    send: SendFor
    cause_of: Callable[[Call], Awaitable[Cause]] = _creators
    _under_way: Counter[Place] = field(default_factory=Counter)
    _queues: dict[Place, asyncio.Lock] = field(
        default_factory=lambda: {place: asyncio.Lock() for place in Place}
    )
    _for_strangers: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(MOST_FOR_STRANGERS))

    async def at_once(self, call: Call) -> Receipt:
        """Send what phases need. Raises ChainError."""
        return await self._send(call, Place.CERTIFICATES)

    async def after_certificates(self, call: Call) -> Receipt:
        """Send what deliveries and schedules need. Raises ChainError."""
        return await self._send(call, Place.DELIVERIES)

    async def _send(self, call: Call, place: Place) -> Receipt:
        cause = await self.cause_of(call)
        if cause is not Cause.STRANGER:
            return await self._send_at(call, cause, place)
        async with self._for_strangers:
            return await self._send_at(call, cause, Place.STRANGERS)

    async def _send_at(self, call: Call, cause: Cause, place: Place) -> Receipt:
        clock = asyncio.get_running_loop().time
        until = clock() + YIELD_S
        # Whoever came first goes first: a later result would keep a consumer from acting on an earlier one.
        async with self._queues[place]:
            while any(self._under_way[earlier] for earlier in Place if earlier < place) and clock() < until:
                await asyncio.sleep(POLL_S)
            self._under_way[place] += 1
        try:
            return await self.send(call, cause)
        finally:
            self._under_way[place] -= 1
