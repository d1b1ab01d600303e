"""Facts of the chain that nobody may wait long for: read on demand, and cached."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping, Set
from dataclasses import dataclass, field
from typing import Generic, TypeVar

from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError

MAX_REMEMBERED = 16_384
MAX_ASKED = 256
"""Pending requests: an endpoint that does not answer gets no more of them."""

Key = TypeVar("Key")
Value = TypeVar("Value")


@dataclass(slots=True)
class ChainCache(Generic[Key, Value]):
    """One kind of fact."""

    read: Callable[[Key], Awaitable[Value | None]]
    """None: there is none. Raises ChainError."""
    _known: BoundedCache[Key, Value] = field(default_factory=lambda: BoundedCache(MAX_REMEMBERED))
    _asked: dict[Key, asyncio.Task[None]] = field(default_factory=dict)

    async def look_up(self, keys: Iterable[Key], patience_s: float) -> Mapping[Key, Value]:
        """Those that the chain gives in time. What comes later is there the next time."""
        wanted = set(keys)
        self.ask(wanted)
        waited_for = [self._asked[key] for key in wanted if key in self._asked]
        if waited_for:
            # Not cancelled then: otherwise nothing would ever come from a slow endpoint.
            await asyncio.wait(waited_for, timeout=patience_s)
        return {key: self._known[key] for key in wanted if key in self._known}

    def ask(self, keys: Set[Key]) -> None:
        """Read what is not known yet, without waiting for it."""
        for key in keys - self._known.keys() - self._asked.keys():
            if len(self._asked) < MAX_ASKED:
                self._asked[key] = asyncio.create_task(self._read(key), name="lookup")

    def known(self, key: Key | None) -> Value | None:
        """None unless it is there already."""
        return None if key is None else self._known.get(key)

    def know(self, key: Key, value: Value) -> None:
        """Somebody has read it for another reason."""
        self._known[key] = value

    def forget(self, is_gone: Callable[[Key], bool]) -> None:
        """After a reorg. Pending answers about what is gone do not count either."""
        for gone in [key for key in self._known if is_gone(key)]:
            del self._known[gone]
        self._asked = {key: task for key, task in self._asked.items() if not is_gone(key)}

    async def _read(self, key: Key) -> None:
        found: Value | None = None
        try:
            found = await self.read(key)
        except ChainError:
            pass  # The next caller asks again.
        finally:
            is_wanted = self._asked.get(key) is asyncio.current_task()
            if is_wanted:
                del self._asked[key]
        if found is not None and is_wanted:
            self.know(key, found)
