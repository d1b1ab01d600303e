"""A BLS backend that caches pairing checks to speed up the simulation.

The same certificate is often verified several times: during gas estimation, when it is mined, and when a second
aggregator submits it.
"""

from collections.abc import Sequence
from functools import lru_cache

from hourglass.bls.curve import Backend, G1Point, G2Point, hash_to_g1

MAX_CACHE_ENTRIES = 1_024


class CachingBackend:
    """A `Backend` wrapper that caches pairing and subgroup checks and delegates all other operations."""

    def __init__(self, inner: Backend) -> None:
        self.inner = inner
        self.name = inner.name
        self.g1_sum = inner.g1_sum
        self.g1_linear_combination = inner.g1_linear_combination
        self.g2_sum = inner.g2_sum
        self.g2_linear_combination = inner.g2_linear_combination
        self._in_subgroup = lru_cache(MAX_CACHE_ENTRIES)(inner.g2_in_subgroup)
        self._is_one = lru_cache(MAX_CACHE_ENTRIES)(inner.pairing_is_one)

    def sign(self, digest: bytes, scalar: int) -> G1Point:
        """Sign a digest. Its curve point is cached, because all simulated operators sign the same digest."""
        return self.inner.g1_linear_combination([hash_to_g1(digest)], [scalar])

    def g2_in_subgroup(self, point: G2Point) -> bool:
        """Return the cached result of the G2 subgroup check."""
        return self._in_subgroup(point)

    def pairing_is_one(self, pairs: Sequence[tuple[G1Point, G2Point]]) -> bool:
        """Return the cached result of the pairing check."""
        return self._is_one(tuple(pairs))
