"""A curve backend that caches pairings: the simulated contract checks each certificate when it is estimated and again
when it is mined, and two aggregators may submit the same one."""

from collections.abc import Sequence
from functools import lru_cache

from hourglass.bls.curve import Backend, G1Point, G2Point, hash_to_g1

MAX_REMEMBERED = 1_024


class CachingBackend:
    """A `Backend` that caches the inner one's pairings, and passes the rest on to it."""

    def __init__(self, inner: Backend) -> None:
        self.inner, self.name = inner, inner.name
        self.g1_sum, self.g1_combine = inner.g1_sum, inner.g1_combine
        self.g2_sum, self.g2_combine = inner.g2_sum, inner.g2_combine
        self._in_subgroup = lru_cache(MAX_REMEMBERED)(inner.g2_in_subgroup)
        self._paired: dict[tuple[tuple[G1Point, G2Point], ...], bool] = {}

    def sign(self, digest: bytes, scalar: int) -> G1Point:
        """All operators are in this process, and sign the same digest: it is hashed once."""
        return self.inner.g1_combine([hash_to_g1(digest)], [scalar])

    def g2_in_subgroup(self, point: G2Point) -> bool:
        """The inner one's answer, computed once for each set of signers."""
        return self._in_subgroup(point)

    def pairing_is_one(self, pairs: Sequence[tuple[G1Point, G2Point]]) -> bool:
        """The inner one's answer, computed once."""
        asked = tuple(pairs)
        if asked not in self._paired:
            if len(self._paired) >= MAX_REMEMBERED:
                self._paired.clear()
            self._paired[asked] = self.inner.pairing_is_one(asked)
        return self._paired[asked]
