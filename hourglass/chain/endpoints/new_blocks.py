"""Wakes chain watchers when a `newHeads` subscription or the receipt of an own transaction reveals a new block.

A notification only wakes the watcher, which then reads the chain from the active endpoint. A missed, repeated or false
notification therefore costs only time or a request.
"""

import asyncio
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import aclosing
from dataclasses import dataclass, field
from itertools import cycle

from hourglass.chain.endpoints.followed_state import FollowedState
from hourglass.chain.loop_time import loop_time
from hourglass.common.backoff import Backoff
from hourglass.common.logger import Logger
from hourglass.errors import ChainError
from hourglass.workflow.identifiers import BlockNumber

FALLBACK_POLL_S = 30.0
"""Polling interval while a subscription is active, as a fallback for missed notifications."""
MIN_REPOLL_DELAY_S = 0.05
"""Minimum delay before the next read if the active endpoint does not have the announced block yet."""
STALL_TIMEOUT_S = 10.0
"""A subscription is renewed after it has lagged behind the chain for this many seconds."""
INITIAL_BACKOFF_S = 1.0
"""The first backoff before resubscribing. It doubles after each failure."""
MAX_BACKOFF_S = 30.0
"""The longest backoff before resubscribing."""

log = Logger()

Subscription = Callable[[], AsyncGenerator[BlockNumber]]
"""A function that yields the number of each new block, and raises ChainError when the subscription breaks."""


@dataclass(slots=True)
class HeadNotifier:
    """New-block notifications from the first working subscription. Without a subscription, watchers poll.

    The first call to `wait` subscribes, and `close` unsubscribes.
    """

    subscriptions: Sequence[Subscription] = ()
    count: int = 0
    """Number of notifications received so far."""
    newest: BlockNumber | None = None
    """The last announced block; None without a subscription."""
    followed: FollowedState = field(default_factory=FollowedState)
    """The watcher's state. Only an aggregator, which has one watcher, connects it to the chain's readers."""
    _notified_at: float = 0.0
    _behind_since: float | None = None
    _receipt_block: BlockNumber | None = None
    """The highest block of a receipt, until a watcher has polled for it."""
    _waiting: dict[asyncio.Event, BlockNumber] = field(default_factory=dict)
    """The event that wakes each waiting watcher, and the latest block that the watcher has seen."""
    _listening: asyncio.Task[None] | None = None
    _timeout: asyncio.Timeout | None = None

    async def wait(
        self, count: int, seen: BlockNumber, poll_interval_s: float, poll_at: float | None = None
    ) -> None:
        """Wait until a block newer than `seen` is likely to exist.

        Read `self.count` before reading the block `seen`, and pass that value as `count`. If there is no subscription,
        `poll_at` sets the time of the next poll.
        """
        if self.subscriptions and self._listening is None:
            self._listening = asyncio.create_task(self._listen())
        now = loop_time()
        self._renew_if_stalled(seen, now)
        receipt_block = self._receipt_block
        self._receipt_block = None
        if self.count != count or (receipt_block is not None and receipt_block > seen):
            return
        if self.newest is None or self.newest < seen:
            # Align poll times, so that watchers share one request.
            until = poll_at or (now // poll_interval_s + 1) * poll_interval_s
        elif self.newest == seen:
            until = now + max(FALLBACK_POLL_S, poll_interval_s)
        else:
            until = now + min(poll_interval_s, max(MIN_REPOLL_DELAY_S, now - self._notified_at))
        woken = asyncio.Event()
        timer = asyncio.get_running_loop().call_at(until, woken.set)
        self._waiting[woken] = seen
        try:
            await woken.wait()
        finally:
            timer.cancel()
            del self._waiting[woken]

    def record_receipt(self, block: BlockNumber) -> None:
        """Make the watchers that have not seen a receipt's block poll now, instead of at their next interval.

        An own transaction usually starts the next phase. Each receipt costs a watcher at most one poll, even if the
        endpoint does not have the block yet. If no watcher waits, only the next one to wait polls early.
        """
        if (head := self.followed.head) is not None and head.number < block:
            self.followed.until = 0.0
        behind = [woken for woken, seen in self._waiting.items() if seen < block]
        for woken in behind:
            woken.set()
        if not behind:
            self._receipt_block = max(block, self._receipt_block or block)

    async def close(self) -> None:
        """Cancel the subscription to new blocks."""
        if self._listening is not None:
            self._listening.cancel()
            await asyncio.gather(self._listening, return_exceptions=True)

    def _renew_if_stalled(self, seen: BlockNumber, now: float) -> None:
        """Renew the subscription if it has stalled.

        Some endpoints keep the connection open but drop the subscription.
        """
        if self.newest is None or seen <= self.newest:
            self._behind_since = None
        elif self._behind_since is None:
            self._behind_since = now
        # A timeout that has expired cannot be rescheduled, and closing the connection can take seconds.
        elif now - self._behind_since > STALL_TIMEOUT_S and self._timeout and not self._timeout.expired():
            self._timeout.reschedule(now)

    async def _listen(self) -> None:
        backoff = Backoff(INITIAL_BACKOFF_S, MAX_BACKOFF_S)
        has_warned = False
        for subscribe in cycle(self.subscriptions):
            detail = "The endpoint has ended the subscription."
            try:
                async with asyncio.timeout(None) as self._timeout, aclosing(subscribe()) as blocks:
                    async for number in blocks:
                        if self.newest is None:
                            log.info("new blocks are announced", block=number)
                        backoff.reset()
                        has_warned = False
                        self._notify(number)
            except TimeoutError:
                detail = "The subscription sends no notifications although there are new blocks."
            except Exception as error:
                # Log any failure: polling continues in the meantime.
                detail = error.detail if isinstance(error, ChainError) else repr(error)
            if not has_warned:
                log.warning("polling for new blocks until they are announced again", detail=detail)
            has_warned = True
            self._timeout = None
            if self.newest is not None:
                self._notify(None)
            await asyncio.sleep(backoff.next_delay_s())

    def _notify(self, newest: BlockNumber | None) -> None:
        self.newest = newest
        self._notified_at = loop_time()
        self.count += 1
        for woken in self._waiting:
            woken.set()
