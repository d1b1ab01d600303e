"""The native BN254 backend, which uses the mcl library from the `mclbn256` wheel.

When it loads, the backend checks a known pairing equation to confirm that the library uses alt_bn128.

The backend calls the library through ctypes, which releases the GIL during long calls. The wheel's own Python classes
are forty times slower, because they convert numbers through decimal strings.
"""

import ctypes
from collections.abc import Sequence
from functools import lru_cache

from hourglass.bls.curve import (
    COORDINATE_BYTES,
    G1_IDENTITY,
    G2_IDENTITY,
    G1Point,
    G2Point,
    run_self_test,
)
from hourglass.bls.mcl_library import (
    FP_BYTES,
    LIBRARY,
    add_g1,
    add_g2,
    decode_element,
    encode_element,
    map_to_g1,
    normalize_g1,
    normalize_g2,
    set_scalar,
)

G1_STRUCT = 3 * FP_BYTES
G2_STRUCT = 6 * FP_BYTES
GT_STRUCT = 12 * FP_BYTES
ONE = encode_element(1)
STRUCT_CACHE_SIZE = 8_192
"""Number of points cached in mcl's struct format: enough for several maximum-size operator sets, about 3 MB."""

Buffer = ctypes.Array[ctypes.c_char]


class MclBackend:
    """The mcl backend. Points are (X, Y, Z) structs in Montgomery form; Z is 1 if affine, 0 for the identity."""

    name = "mcl"

    def __init__(self) -> None:
        """Test the mcl library, and raise ImportError if the test fails."""
        self._library = LIBRARY
        # Cache conversions: keys recur often, and so do signatures during a search for invalid ones.
        self._struct_g1 = lru_cache(STRUCT_CACHE_SIZE)(self._encode_g1_struct)
        self._struct_g2 = lru_cache(STRUCT_CACHE_SIZE)(self._encode_g2_struct)
        run_self_test(self)

    def g1_sum(self, points: Sequence[G1Point]) -> G1Point:
        """Return the sum of G1 points. Takes about 4 µs per point."""
        total = ctypes.create_string_buffer(G1_STRUCT)
        packed = self._pack_g1(points)
        address = ctypes.addressof(packed)
        for offset in range(0, len(points) * G1_STRUCT, G1_STRUCT):
            add_g1(total, total, address + offset)
        return self._unpack_g1(total)

    def g2_sum(self, points: Sequence[G2Point]) -> G2Point:
        """Return the sum of G2 points. Takes about 6 µs per point."""
        total = ctypes.create_string_buffer(G2_STRUCT)
        packed = self._pack_g2(points)
        address = ctypes.addressof(packed)
        for offset in range(0, len(points) * G2_STRUCT, G2_STRUCT):
            add_g2(total, total, address + offset)
        return self._unpack_g2(total)

    def g1_linear_combination(self, points: Sequence[G1Point], scalars: Sequence[int]) -> G1Point:
        """Return Σ scalar · point in G1, using one multi-scalar multiplication."""
        total = ctypes.create_string_buffer(G1_STRUCT)
        if points:
            self._library.mclBnG1_mulVec(
                total, self._pack_g1(points), self._pack_scalars(scalars), ctypes.c_size_t(len(points))
            )
        return self._unpack_g1(total)

    def sign(self, digest: bytes, scalar: int) -> G1Point:
        """Sign the digest. Hashing and multiplying inside mcl is 20% faster than converting the point in Python."""
        point = ctypes.create_string_buffer(G1_STRUCT)
        map_to_g1(point, encode_element(int.from_bytes(digest, "big")))
        self._library.mclBnG1_mul(point, point, self._pack_scalars([scalar]))
        return self._unpack_g1(point)

    def g2_linear_combination(self, points: Sequence[G2Point], scalars: Sequence[int]) -> G2Point:
        """Return Σ scalar · point in G2, using one multi-scalar multiplication."""
        total = ctypes.create_string_buffer(G2_STRUCT)
        if points:
            self._library.mclBnG2_mulVec(
                total, self._pack_g2(points), self._pack_scalars(scalars), ctypes.c_size_t(len(points))
            )
        return self._unpack_g2(total)

    def g2_in_subgroup(self, point: G2Point) -> bool:
        """Return True if the point is in the order-r subgroup. Takes about 0.15 ms."""
        return bool(self._library.mclBnG2_isValidOrder(self._pack_g2([point])))

    def pairing_is_one(self, pairs: Sequence[tuple[G1Point, G2Point]]) -> bool:
        """Return True if the product of the pairings is 1. Takes about 0.4 ms for two pairs."""
        value = ctypes.create_string_buffer(GT_STRUCT)
        # mcl's Miller loop does not expect the identity; its pairing with anything is 1.
        factors = [(a, b) for a, b in pairs if not (a.is_identity or b.is_identity)]
        if not factors:
            return True
        self._library.mclBn_millerLoopVec(
            value,
            self._pack_g1([a for a, _ in factors]),
            self._pack_g2([b for _, b in factors]),
            ctypes.c_size_t(len(factors)),
        )
        self._library.mclBn_finalExp(value, value)
        return bool(self._library.mclBnGT_isOne(value))

    # ── Structs ───────────────────────────────────────────────────────────────────────────────────────

    def _pack_g1(self, points: Sequence[G1Point]) -> Buffer:
        structs = b"".join(map(self._struct_g1, points))
        return ctypes.create_string_buffer(structs, max(len(structs), 1))

    def _pack_g2(self, points: Sequence[G2Point]) -> Buffer:
        structs = b"".join(map(self._struct_g2, points))
        return ctypes.create_string_buffer(structs, max(len(structs), 1))

    def _encode_g1_struct(self, point: G1Point) -> bytes:
        if point.is_identity:
            return bytes(G1_STRUCT)
        return encode_element(point.x) + encode_element(point.y) + ONE

    def _encode_g2_struct(self, point: G2Point) -> bytes:
        if point.is_identity:
            return bytes(G2_STRUCT)
        words = point.x_real, point.x_imaginary, point.y_real, point.y_imaginary
        return b"".join(map(encode_element, words)) + ONE + bytes(FP_BYTES)

    def _pack_scalars(self, scalars: Sequence[int]) -> Buffer:
        packed = ctypes.create_string_buffer(max(1, len(scalars)) * FP_BYTES)
        address = ctypes.addressof(packed)
        for index, scalar in enumerate(scalars):
            set_scalar(
                address + index * FP_BYTES, scalar.to_bytes(COORDINATE_BYTES, "little"), COORDINATE_BYTES
            )
        return packed

    def _unpack_g1(self, struct: Buffer) -> G1Point:
        normalize_g1(struct, struct)
        raw = struct.raw
        if not any(raw[2 * FP_BYTES :]):
            return G1_IDENTITY
        return G1Point(decode_element(raw, 0), decode_element(raw, 1))

    def _unpack_g2(self, struct: Buffer) -> G2Point:
        normalize_g2(struct, struct)
        raw = struct.raw
        if not any(raw[4 * FP_BYTES :]):
            return G2_IDENTITY
        return G2Point(*(decode_element(raw, index) for index in (1, 0, 3, 2)))
