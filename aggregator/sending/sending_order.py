"""Prioritizes an account's transactions: certificates first, then deliveries and timeouts, then unsponsored work."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from enum import IntEnum

from hourglass.chain.calls import Call, CheckPhaseTimeout, Receipt
from hourglass.chain.transactions.pricing import TransactionCause

MAX_YIELD_S = 10.0
"""Maximum time that a transaction waits for higher-priority transactions. The limit prevents starvation."""
POLL_S = 0.1
MAX_UNSPONSORED_IN_FLIGHT = 64
"""Maximum number of pending transactions for unsponsored executions that paid no fee.

An account's transactions are mined in order. Each of these transactions can therefore delay more important transactions
that are sent later.
"""

SendFor = Callable[[Call, TransactionCause], Awaitable[Receipt]]


class Priority(IntEnum):
    """Transaction priority. Lower values are sent first."""

    CERTIFICATES = 0
    """Certificates and the other calls that open phases need to make progress."""
    DELIVERIES = 1
    """Deliveries to consumer contracts, and scheduled starts."""
    TIMEOUTS = 2
    """Missed deadlines. They can be reported at any time, whereas a result that waits can miss its own."""
    STRANGERS = 3
    """All calls for unsponsored executions that paid no fee."""


async def _classify_as_sponsored(_call: Call) -> TransactionCause:
    return TransactionCause.CREATOR


@dataclass(slots=True)
class SendingOrder:
    """The priority queue for one account's transactions."""

    send: SendFor
    cause_of: Callable[[Call], Awaitable[TransactionCause]] = _classify_as_sponsored
    _in_flight: Counter[Priority] = field(default_factory=Counter)
    _queues: dict[Priority, asyncio.Lock] = field(
        default_factory=lambda: {priority: asyncio.Lock() for priority in Priority}
    )
    _unsponsored_slots: asyncio.Semaphore = field(
        default_factory=lambda: asyncio.Semaphore(MAX_UNSPONSORED_IN_FLIGHT)
    )

    async def send_urgent(self, call: Call) -> Receipt:
        """Send a call that a phase needs in order to make progress. Raises ChainError.

        The call gets the highest priority, unless it is a timeout, or its execution is unsponsored and paid no fee.
        """
        is_timeout = isinstance(call, CheckPhaseTimeout)
        return await self._send(call, Priority.TIMEOUTS if is_timeout else Priority.CERTIFICATES)

    async def send_deferred(self, call: Call) -> Receipt:
        """Send a delivery or a scheduled start. The call first waits for pending certificate submissions. Raises
        ChainError.
        """
        return await self._send(call, Priority.DELIVERIES)

    async def _send(self, call: Call, priority: Priority) -> Receipt:
        cause = await self.cause_of(call)
        if cause is not TransactionCause.STRANGER:
            return await self._send_with_priority(call, cause, priority)
        async with self._unsponsored_slots:
            return await self._send_with_priority(call, cause, Priority.STRANGERS)

    async def _send_with_priority(self, call: Call, cause: TransactionCause, priority: Priority) -> Receipt:
        clock = asyncio.get_running_loop().time
        until = clock() + MAX_YIELD_S
        # Keep FIFO order: delivering a later result first would make the consumer reject the earlier one.
        async with self._queues[priority]:
            while (
                any(self._in_flight[higher] for higher in Priority if higher < priority) and clock() < until
            ):
                await asyncio.sleep(POLL_S)
            self._in_flight[priority] += 1
        try:
            return await self.send(call, cause)
        finally:
            self._in_flight[priority] -= 1
