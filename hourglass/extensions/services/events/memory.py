"""The cache that one service's account keeps between readings, and a reading's budget for single events."""

from collections.abc import Awaitable, Callable, Hashable
from dataclasses import dataclass, field
from typing import Any

from hourglass.chain.reading.scan_cache import recall_fact, remember_fact
from hourglass.extensions.services.events.searches import LogSearch, Trail
from hourglass.extensions.services.sources import Window
from hourglass.workflow.encoding.log_filters import Emitters, TopicFilter

MAX_LOOKUPS = 100
"""The most lookups of one reading. Each serves one event, and takes a few requests."""


class LookupsSpentError(Exception):
    """Raised instead of a lookup that would exceed the reading's limit."""


@dataclass(slots=True)
class _Generations[T]:
    """A cache that forgets what a whole reading has not used."""

    _used: dict[Hashable, T] = field(default_factory=dict)
    _earlier: dict[Hashable, T] = field(default_factory=dict)

    def get(self, key: Hashable) -> T | None:
        if key in self._earlier:
            self._used[key] = self._earlier.pop(key)
        return self._used.get(key)

    def put(self, key: Hashable, value: T) -> T:
        self._earlier.pop(key, None)
        self._used[key] = value
        return value

    def values(self) -> list[T]:
        return [*self._used.values(), *self._earlier.values()]

    def advance(self) -> None:
        self._earlier = self._used
        self._used = {}


@dataclass(slots=True)
class AccountMemory:
    """The caches of one service. Losing them costs only requests."""

    lookups_left: int = 0
    _values: _Generations[Any] = field(default_factory=_Generations)

    def begin_reading(self) -> None:
        """Renew the limit of lookups."""
        self.lookups_left = MAX_LOOKUPS

    def end_reading(self) -> None:
        """Forget what the reading has not used."""
        self._values.advance()

    def count_items(self) -> int:
        """Return a measure of the memory in use."""
        return sum(len(value) if isinstance(value, LogSearch) else 1 for value in self._values.values())

    def get(self, *key: Hashable) -> Any:
        """Return a value that this reading or the previous one has used, or None."""
        return self._values.get(key)

    def put[T](self, value: T, *key: Hashable) -> T:
        """Keep a value, and return it."""
        self._values.put(key, value)
        return value

    def search(self, emitter: Emitters, topics: TopicFilter, *variant: Hashable) -> LogSearch[Any]:
        """Return the search for a query. `variant` distinguishes the searches that keep different items."""
        known: LogSearch[Any] | None = self.get(LogSearch, emitter, topics, variant)
        if known is None:
            return self.put(LogSearch(emitter, topics), LogSearch, emitter, topics, variant)
        return known

    def trail(self, first: int, *key: Hashable) -> Trail[Any]:
        """Return a trail, which begins at block `first` if it is new."""
        known: Trail[Any] | None = self.get(Trail, key)
        return known or self.put(Trail(first), Trail, key)

    def spend(self, lookups: int = 1) -> None:
        """Count lookups against the reading's limit. Raises LookupsSpentError."""
        if self.lookups_left <= 0:
            raise LookupsSpentError
        self.lookups_left -= lookups

    def recall(self, window: Window, subject: str) -> Any:
        """Return a fact that `remember` has kept, in this process or in a command's cache on disk, or None."""
        known = self.get(subject)
        if known is None and (known := recall_fact(window.chain, subject)) is not None:
            self.put(known, subject)
        return known

    def remember[T](self, window: Window, subject: str, fact: T) -> T:
        """Keep a JSON value, also in a command's cache on disk, and return it."""
        remember_fact(window.chain, subject, fact)
        return self.put(fact, subject)

    async def look_up[T](self, window: Window, subject: str, read: Callable[[], Awaitable[T]]) -> T:
        """Return a JSON value that cannot change, which is read once. Raises LookupsSpentError or ChainError."""
        known: T | None = self.recall(window, subject)
        if known is not None:
            return known
        self.spend()
        return self.remember(window, subject, await read())
