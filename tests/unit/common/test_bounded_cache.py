"""Eviction order and size limit of `BoundedCache`."""

from hourglass.common.bounded_cache import BoundedCache


def filled(keys: str, limit: int = 3) -> BoundedCache[str, int]:
    cache: BoundedCache[str, int] = BoundedCache(limit)
    for value, key in enumerate(keys):
        cache[key] = value
    return cache


def test_insertion_beyond_limit_evicts_oldest() -> None:
    assert list(filled("abcde").items()) == [("c", 2), ("d", 3), ("e", 4)]


def test_reading_and_overwriting_keep_position() -> None:
    cache = filled("abc")
    cache["a"] += 10
    assert list(cache.items()) == [("a", 10), ("b", 1), ("c", 2)]
    cache["d"] = 3
    assert "a" not in cache


def test_put_latest_moves_existing_key_without_evicting() -> None:
    cache = filled("abc")
    cache.put_most_recent("a", 10)
    assert list(cache.items()) == [("b", 1), ("c", 2), ("a", 10)]
    cache.put_most_recent("d", 3)
    assert list(cache) == ["c", "a", "d"]


def test_setdefault_and_update_respect_limit() -> None:
    cache = filled("abc")
    assert cache.setdefault("a", 10) == 0
    assert cache.setdefault("d", 3) == 3
    cache.update(e=4)
    assert list(cache) == ["c", "d", "e"]


def test_get_and_discard_accept_a_missing_key() -> None:
    cache = filled("ab")
    cache.discard("a")
    cache.discard("a")
    assert (cache.get("a"), cache.get("a", 7), cache.get("b", 7)) == (None, 7, 1)


def test_deletion_frees_capacity() -> None:
    cache = filled("abc")
    assert cache.pop("b") == 1
    cache["d"] = 3
    assert cache == {"a": 0, "c": 2, "d": 3}
    assert {"a", "b"} - cache.keys() == {"b"}
