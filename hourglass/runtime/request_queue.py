"""Groups the requests that tasks make in the same iteration of the event loop."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from typing import Generic, TypeVar

K = TypeVar("K")
T = TypeVar("T")


@dataclass(slots=True)
class _Group(Generic[K, T]):
    requests: list[K] = field(default_factory=list)
    has_begun: bool = False
    waiters: int = 0
    task: "asyncio.Task[Sequence[T]]" = field(init=False)


@dataclass(slots=True)
class RequestQueue(Generic[K, T]):
    """Passes up to `max_size` concurrent requests to `send`, which returns one response for each."""

    send: Callable[[list[K]], Awaitable[Sequence[T]]]
    max_size: int
    _group: _Group[K, T] | None = None

    async def submit(self, request: K) -> T:
        """Return the request's response. A group is cancelled only when all its callers have been cancelled."""
        group = self._group
        if group is None or group.has_begun or not group.waiters or len(group.requests) == self.max_size:
            group = self._group = _Group()
            # The task's first step follows those of the tasks that are ready now, such as the rest of a `gather`.
            group.task = asyncio.create_task(self._send(group))
        position = len(group.requests)
        group.requests.append(request)
        group.waiters += 1
        try:
            return (await asyncio.shield(group.task))[position]
        finally:
            group.waiters -= 1
            if not group.waiters:
                group.task.cancel()

    async def _send(self, group: _Group[K, T]) -> Sequence[T]:
        group.has_begun = True
        return await self.send(group.requests)
