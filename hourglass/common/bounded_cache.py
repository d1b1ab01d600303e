"""A mapping with a size limit, for state that untrusted input could otherwise grow without bound."""

from collections import OrderedDict
from collections.abc import Iterator, KeysView, MutableMapping
from typing import overload


class BoundedCache[K, V](MutableMapping[K, V]):
    """A mapping that evicts its oldest entry when an insertion exceeds `limit`.

    Iteration runs from the oldest entry to the newest. Reading or overwriting an entry does not change its position. To
    make an entry the newest, use `put_most_recent`.
    """

    __slots__ = ("_entries", "limit")

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self._entries: OrderedDict[K, V] = OrderedDict()

    def put_most_recent(self, key: K, value: V) -> None:
        """Store the value and make it the last entry to be evicted, even if the key is already present."""
        self._entries.pop(key, None)
        self[key] = value

    @overload
    def get(self, key: K, /) -> V | None: ...
    @overload
    def get(self, key: K, default: V, /) -> V: ...
    @overload
    def get[D](self, key: K, default: D, /) -> V | D: ...
    def get(self, key: K, default: object = None, /) -> object:
        """Return the key's value, or the default. The inherited method raises and catches KeyError for each miss."""
        return self._entries.get(key, default)

    def discard(self, key: K) -> None:
        """Remove the key if it is present."""
        self._entries.pop(key, None)

    def __setitem__(self, key: K, value: V) -> None:
        self._entries[key] = value
        if len(self._entries) > self.limit:
            self._entries.popitem(last=False)

    def __getitem__(self, key: K) -> V:
        return self._entries[key]

    def __delitem__(self, key: K) -> None:
        del self._entries[key]

    def __contains__(self, key: object) -> bool:
        return key in self._entries

    def __iter__(self) -> Iterator[K]:
        return iter(self._entries)

    def __len__(self) -> int:
        return len(self._entries)

    def __repr__(self) -> str:
        return f"BoundedCache(limit={self.limit}, entries={dict(self._entries)!r})"

    def keys(self) -> KeysView[K]:
        """Return a view of the keys, with the set operations of a `dict` view."""
        return self._entries.keys()
