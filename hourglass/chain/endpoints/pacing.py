"""Repeats a rate-limited request, and slows down the connection's other requests until the limit is gone.

Providers document neither their burst sizes nor who else uses an API key, so the rate is found as in TCP's congestion
control: it halves after a refusal and then grows again. A connection that meets no limit never waits.
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import partial
from math import inf
from random import Random
from typing import Any

from hourglass.chain.endpoints.advice import RpcWrapper
from hourglass.chain.endpoints.rpc import RateLimitedError, RpcConnection, RpcRefusedError
from hourglass.chain.loop_time import loop_time
from hourglass.common.backoff import Backoff
from hourglass.common.logger import Logger

FIRST_BACKOFF_S = 0.25
MAX_BACKOFF_S = 4.0
FIRST_RATE = 8.0
"""Requests per second. The first halving starts from the last second's responses, but from at least this rate."""
MIN_RATE = 0.5
"""Requests per second. At this rate, six nodes that share a key use half of the smallest common plan, which serves
about six calls a second.
"""
DOUBLING_S = 5.0
"""The time in which the rate doubles."""
PACED_FOR_S = 60.0
"""The time without a refusal after which requests no longer wait."""

_max_wait_s: ContextVar[float] = ContextVar("max_wait_s", default=inf)

log = Logger()


@contextmanager
def limit_rate_limit_waits(seconds: float) -> Iterator[None]:
    """Let each request in the block wait at most this long, for callers with a short timeout or another source."""
    token = _max_wait_s.set(min(seconds, _max_wait_s.get()))
    try:
        yield
    finally:
        _max_wait_s.reset(token)


@dataclass(slots=True)
class Pacer:
    """The request rate of one connection.

    A request waits at most `max_wait_s` for its turn and its retries. Once the endpoint has served nothing for that
    long, requests fail without waiting, so that callers report the limit or use another source.
    """

    max_wait_s: float
    _refusal: str = ""
    """The endpoint's words in its last refusal."""
    _refused_since: float = inf
    """The time of the first refusal after the last response. It is forgotten if the connection falls idle."""
    _refused_at: float = -inf
    _rate: float = inf
    _slowed_at: float = -inf
    _next_at: float = -inf
    _served_at: deque[float] = field(default_factory=deque)
    """The times of the last second's responses."""
    _queue: asyncio.Lock = field(default_factory=asyncio.Lock)

    async def run(self, method: str, send: Callable[[], Awaitable[Any]]) -> Any:
        """Send a request at its turn, and repeat it while it is rate-limited. Raises what `send` raises."""
        began = loop_time()
        if began > self._refused_at + self.max_wait_s:
            self._refused_since = inf
        deadline = min(began, self._refused_since) + min(self.max_wait_s, _max_wait_s.get())
        backoff = Backoff(FIRST_BACKOFF_S, MAX_BACKOFF_S)
        while True:
            sent_at = loop_time()
            # A transaction must not wait behind reads, and there are too few to use up a plan.
            if method != "eth_sendRawTransaction" and sent_at < self._slowed_at + PACED_FOR_S:
                await self._wait_for_turn(deadline)
                sent_at = loop_time()
            try:
                response = await send()
            except RateLimitedError as error:
                self._refused_since = min(self._refused_since, loop_time())
                self._refused_at = loop_time()
                # Concurrent requests count once. So does a request that is refused again and again, as one that costs
                # more than a plan's burst would otherwise stall all others.
                if backoff.failures == 0 and sent_at > self._slowed_at:
                    self._slow_down(error)
                wait_s = max(error.retry_after_s, _jittered(backoff.next_delay_s()))
                if loop_time() + wait_s > deadline:
                    raise
            except RpcRefusedError:
                self._refused_since = inf
                raise
            else:
                self._refused_since = inf
                served_at = loop_time()
                self._served_at.append(served_at)
                self._forget_old_responses(served_at)
                return response
            await asyncio.sleep(wait_s)

    async def _wait_for_turn(self, deadline: float) -> None:
        try:
            async with asyncio.timeout_at(deadline), self._queue:
                while (wait_s := self._next_at - loop_time()) > 0:
                    await asyncio.sleep(wait_s)
                self._next_at = loop_time() + _jittered(1 / self._current_rate())
        except TimeoutError:
            raise RateLimitedError(
                f"Too many requests are waiting after this refusal: {self._refusal}"
            ) from None

    def _current_rate(self) -> float:
        elapsed_s = loop_time() - self._slowed_at
        return inf if elapsed_s >= PACED_FOR_S else self._rate * 2 ** (elapsed_s / DOUBLING_S)

    def _slow_down(self, error: RateLimitedError) -> None:
        if (rate := self._current_rate()) == inf:
            log.warning("requests to the endpoint are paced", reason=error.reason.code, detail=error.detail)
        self._forget_old_responses(loop_time())
        self._rate = max(MIN_RATE, min(rate, max(FIRST_RATE, len(self._served_at))) / 2)
        self._refusal = error.detail
        self._slowed_at = loop_time()
        self._next_at = max(self._next_at, loop_time() + min(error.retry_after_s, MAX_BACKOFF_S))

    def _forget_old_responses(self, now: float) -> None:
        while self._served_at and self._served_at[0] < now - 1:
            self._served_at.popleft()


def _jittered(seconds: float) -> float:
    # The clock is the seed: it differs between nodes, and a simulation on virtual time stays reproducible.
    return seconds * Random(loop_time()).uniform(0.5, 1.5)


@dataclass(frozen=True, slots=True)
class PacedRpc(RpcWrapper):
    """Wraps the connection to a single endpoint in a `Pacer`."""

    rpc: RpcConnection
    pacer: Pacer

    async def request(self, method: str, *parameters: Any) -> Any:
        """Send a JSON-RPC request and return its result. Raises the same errors as `RpcConnection.request`."""
        return await self.pacer.run(method, partial(self.rpc.request, method, *parameters))
