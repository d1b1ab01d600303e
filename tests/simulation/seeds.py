"""Orders a search for seeds in which something rare happens."""

from collections.abc import Iterable


def last_good_first(seeds: Iterable[int], *last_good: int) -> list[int]:
    """Return all seeds, beginning with those that ended the search before.

    A change of the nodes' timing can outdate `last_good`. The search then takes longer, and its outcome is the same.
    """
    return sorted(seeds, key=lambda seed: seed not in last_good)
