"""The pure-Python reference backend, based on py_ecc. It is portable but slow (0.6 s per verification)."""

import sys
from collections.abc import Sequence
from typing import Any

from hourglass.bls.curve import G1_IDENTITY, G2_IDENTITY, SUBGROUP_ORDER, G1Point, G2Point, hash_to_g1


def _import_py_ecc() -> Any:
    """Import py_ecc without changing Python's recursion limit.

    py_ecc raises the limit to 100,000 on import. With such a high limit, deeply nested JSON from an attacker would
    overflow the stack and crash the interpreter. The old limit is therefore restored.
    """
    limit = sys.getrecursionlimit()
    from py_ecc import optimized_bn128

    sys.setrecursionlimit(limit)
    return optimized_bn128


bn128 = _import_py_ecc()
"""The py_ecc curve module, typed as Any because py_ecc does not declare all of its exports."""


class ReferenceBackend:
    """Curve arithmetic with py_ecc's `optimized_bn128`, which uses projective points and puts real parts first."""

    name = "py_ecc"

    def g1_sum(self, points: Sequence[G1Point]) -> G1Point:
        """Return the sum of G1 points."""
        total = bn128.Z1
        for point in points:
            total = bn128.add(total, _to_py_ecc_g1(point))
        return _from_py_ecc_g1(total)

    def g2_sum(self, points: Sequence[G2Point]) -> G2Point:
        """Return the sum of G2 points."""
        total = bn128.Z2
        for point in points:
            total = bn128.add(total, _to_py_ecc_g2(point))
        return _from_py_ecc_g2(total)

    def g1_linear_combination(self, points: Sequence[G1Point], scalars: Sequence[int]) -> G1Point:
        """Return Σ scalar · point in G1, using one multiplication per point."""
        total = bn128.Z1
        for point, scalar in zip(points, scalars, strict=True):
            total = bn128.add(total, bn128.multiply(_to_py_ecc_g1(point), scalar))
        return _from_py_ecc_g1(total)

    def sign(self, digest: bytes, scalar: int) -> G1Point:
        """Hash the digest to G1 and multiply the point by the secret scalar."""
        return self.g1_linear_combination([hash_to_g1(digest)], [scalar])

    def g2_linear_combination(self, points: Sequence[G2Point], scalars: Sequence[int]) -> G2Point:
        """Return Σ scalar · point in G2, using one multiplication per point."""
        total = bn128.Z2
        for point, scalar in zip(points, scalars, strict=True):
            total = bn128.add(total, bn128.multiply(_to_py_ecc_g2(point), scalar))
        return _from_py_ecc_g2(total)

    def g2_in_subgroup(self, point: G2Point) -> bool:
        """Return True if r · point is the identity."""
        return bool(bn128.is_inf(bn128.multiply(_to_py_ecc_g2(point), SUBGROUP_ORDER)))

    def pairing_is_one(self, pairs: Sequence[tuple[G1Point, G2Point]]) -> bool:
        """Return True if the product of the pairings is 1, using a single final exponentiation."""
        product = bn128.FQ12.one()
        for a, b in pairs:
            product *= bn128.pairing(_to_py_ecc_g2(b), _to_py_ecc_g1(a), final_exponentiate=False)
        return bool(bn128.final_exponentiate(product) == bn128.FQ12.one())


def _to_py_ecc_g1(point: G1Point) -> Any:
    if point.is_identity:
        return bn128.Z1
    return (bn128.FQ(point.x), bn128.FQ(point.y), bn128.FQ.one())


def _to_py_ecc_g2(point: G2Point) -> Any:
    if point.is_identity:
        return bn128.Z2
    return (
        bn128.FQ2([point.x_real, point.x_imaginary]),
        bn128.FQ2([point.y_real, point.y_imaginary]),
        bn128.FQ2.one(),
    )


def _from_py_ecc_g1(point: Any) -> G1Point:
    if bn128.is_inf(point):
        return G1_IDENTITY
    x, y = bn128.normalize(point)
    return G1Point(int(x), int(y))


def _from_py_ecc_g2(point: Any) -> G2Point:
    if bn128.is_inf(point):
        return G2_IDENTITY
    x, y = bn128.normalize(point)
    (x_real, x_imaginary) = x.coeffs
    (y_real, y_imaginary) = y.coeffs
    return G2Point(int(x_imaginary), int(x_real), int(y_imaginary), int(y_real))
