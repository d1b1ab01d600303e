"""Checks pairing equations in G1, which is possible because a simulation knows every secret key.

If each G2 point is s·g₂ for a known s, then Π e(P, s·g₂) = 1 exactly if Σ s·P is the identity. That sum is several
times cheaper than the pairings. An equation with any other G2 point goes to the backend.
"""

from collections.abc import Sequence
from functools import lru_cache

import pytest

from hourglass.bls.curve import G2_GENERATOR, SUBGROUP_ORDER, Backend, G1Point, G2Point

CACHE_SIZE = 1_024


def check_pairings_with_known_keys(patch: pytest.MonkeyPatch, kind: type[Backend]) -> None:
    """Make the backends of this class learn the scalar of each key that they derive, sum or sign with."""
    sign, add, combine, pair = kind.sign, kind.g2_sum, kind.g2_linear_combination, kind.pairing_is_one
    scalar_of, signers = {G2_GENERATOR: 1}, set()

    def learn(result: G2Point, points: Sequence[G2Point], factors: Sequence[int]) -> G2Point:
        if all(point in scalar_of for point in points):
            terms = (scalar_of[point] * factor for point, factor in zip(points, factors, strict=True))
            scalar_of[result] = sum(terms) % SUBGROUP_ORDER
        return result

    def sign_and_learn(backend: Backend, digest: bytes, scalar: int) -> G1Point:
        if scalar not in signers:  # An earlier test may have derived the public key.
            signers.add(scalar)
            backend.g2_linear_combination([G2_GENERATOR], [scalar])
        return sign(backend, digest, scalar)

    @lru_cache(CACHE_SIZE)
    def check(backend: Backend, pairs: tuple[tuple[G1Point, G2Point], ...]) -> bool:
        scalars = [scalar_of.get(key) for _, key in pairs]
        if None in scalars:
            return pair(backend, pairs)
        return backend.g1_linear_combination([point for point, _ in pairs], scalars).is_identity

    patch.setattr(kind, "sign", sign_and_learn)
    patch.setattr(kind, "g2_sum", lambda backend, keys: learn(add(backend, keys), keys, [1] * len(keys)))
    patch.setattr(
        kind,
        "g2_linear_combination",
        lambda backend, keys, factors: learn(combine(backend, keys, factors), keys, factors),
    )
    patch.setattr(kind, "pairing_is_one", lambda backend, pairs: check(backend, tuple(pairs)))
