"""Lets the many reads behind one report share responses, and a budget of log queries."""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

from hourglass.chain.loop_time import loop_time

MAX_QUERIES = 40
"""The log queries after which optional searches stop, on an endpoint with narrow ranges."""
SHARED_S = 12.0
SHARED_METHODS = frozenset({"eth_call", "eth_getBlockByNumber", "eth_getCode", "eth_maxPriorityFeePerGas"})


@dataclass(slots=True)
class Reading:
    """A series of reads that sends no transaction."""

    queries: int = 0
    responses: dict[str, tuple[float, Any]] = field(default_factory=dict)
    scans: dict[str, list[tuple[int, int, Any]]] = field(default_factory=dict)
    """The logs of unsettled blocks, which no later reading may reuse."""


current_reading: ContextVar[Reading | None] = ContextVar("current_reading", default=None)


@contextmanager
def one_reading() -> Iterator[None]:
    """Make the block's reads one `Reading`, or part of the enclosing one."""
    token = current_reading.set(current_reading.get() or Reading())
    try:
        yield
    finally:
        current_reading.reset(token)


async def share_response(send: Callable[[], Awaitable[Any]], method: str, *identity: object) -> Any:
    """Call `send`, unless the current reading has just had a response to the same request."""
    if (reading := current_reading.get()) is None or method not in SHARED_METHODS:
        return await send()
    expires_at, response = reading.responses.get(key := repr((method, identity)), (0.0, None))
    if response is None or loop_time() > expires_at:
        response = await send()
        reading.responses[key] = loop_time() + SHARED_S, response
    return response


@contextmanager
def further_budget() -> Iterator[None]:
    """Give the block's searches a budget of their own, if the reading's other searches could leave them none."""
    reading = current_reading.get() or Reading()
    spent = reading.queries
    reading.queries = 0
    try:
        yield
    finally:
        reading.queries += spent


async def within_budget[T](ranges: AsyncIterator[T]) -> AsyncIterator[T]:
    """Yield a search's ranges, and end early if the reading's budget is spent. The caller must check the coverage."""
    reading = current_reading.get() or Reading()
    allowed = max(reading.queries, MAX_QUERIES)
    async for part in ranges:
        yield part
        if reading.queries > allowed:
            return
