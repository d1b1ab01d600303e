"""BN254 point types, point validation, hash-to-curve, and the interface for arithmetic backends.

BN254 (alt_bn128) is y² = x³ + 3 over F_p, with G2 over F_p² where i² = −1. Coordinates are integers, and the identity
is (0, 0), as in the EVM precompiles (EIP-196, EIP-197).
"""

from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass
from functools import cache, lru_cache
from typing import Protocol

from hourglass.errors import PointError

FIELD_MODULUS = 21888242871839275222246405745257275088696311157297823662689037894645226208583
"""The prime p of the base field."""
SUBGROUP_ORDER = 21888242871839275222246405745257275088548364400416034343698204186575808495617
"""The prime order r of the groups G1 and G2."""
COORDINATE_BYTES = 32
G1_BYTES = 2 * COORDINATE_BYTES
G2_BYTES = 4 * COORDINATE_BYTES
CURVE_B = 3


@dataclass(frozen=True, slots=True)
class G1Point:
    """A G1 point: a signature or a public key. The constructor does not validate; `from_bytes` and `check` do."""

    x: int
    y: int

    @property
    def is_identity(self) -> bool:
        """True if this is the point at infinity."""
        return self.x == 0 and self.y == 0

    def to_bytes(self) -> bytes:
        """Serialize the point as 64 bytes: X ‖ Y, big-endian."""
        return self.x.to_bytes(COORDINATE_BYTES, "big") + self.y.to_bytes(COORDINATE_BYTES, "big")

    @classmethod
    def from_bytes(cls, data: bytes) -> G1Point:
        """Parse an untrusted point. Raises PointError for a wrong length or any condition that `check` rejects."""
        if len(data) != G1_BYTES:
            raise PointError(f"A G1 point must have {G1_BYTES} bytes, got {len(data)}.")
        return cls(
            int.from_bytes(data[:COORDINATE_BYTES], "big"), int.from_bytes(data[COORDINATE_BYTES:], "big")
        ).check()

    def check(self) -> G1Point:
        """Validate the point and return it. Raises PointError if it is out of range, off the curve or the identity.

        G1 has cofactor 1, so no subgroup check is needed.
        """
        x = self.x
        y = self.y
        if not (0 <= x < FIELD_MODULUS and 0 <= y < FIELD_MODULUS):
            raise PointError("A coordinate of the point is out of range: it is not below the field modulus.")
        if x == 0 and y == 0:
            raise PointError("The point is the identity (the point at infinity), which is not allowed.")
        if (y * y - x * x * x - CURVE_B) % FIELD_MODULUS:
            raise PointError("The point is not on the curve.")
        return self

    def __neg__(self) -> G1Point:
        return G1Point(self.x, -self.y % FIELD_MODULUS)


@dataclass(frozen=True, slots=True)
class G2Point:
    """A public key in G2. Imaginary parts come first, matching EigenLayer's `X[2], Y[2]` layout."""

    x_imaginary: int
    x_real: int
    y_imaginary: int
    y_real: int

    @property
    def is_identity(self) -> bool:
        """True if this is the point at infinity."""
        return not any((self.x_imaginary, self.x_real, self.y_imaginary, self.y_real))

    @property
    def words(self) -> tuple[int, int, int, int]:
        """The four coordinates in ABI order: X[0], X[1], Y[0], Y[1]."""
        return (self.x_imaginary, self.x_real, self.y_imaginary, self.y_real)

    def to_bytes(self) -> bytes:
        """Serialize the point as 128 big-endian bytes, X[0] ‖ X[1] ‖ Y[0] ‖ Y[1], as gnark and EigenLayer do."""
        return b"".join(word.to_bytes(COORDINATE_BYTES, "big") for word in self.words)

    @classmethod
    def from_bytes(cls, data: bytes, backend: Backend) -> G2Point:
        """Parse an untrusted point. Raises PointError for a wrong length or any condition that `check` rejects."""
        if len(data) != G2_BYTES:
            raise PointError(f"A G2 point must have {G2_BYTES} bytes, got {len(data)}.")
        words = [
            int.from_bytes(data[start : start + COORDINATE_BYTES], "big")
            for start in range(0, G2_BYTES, COORDINATE_BYTES)
        ]
        return cls(*words).check(backend)

    def check(self, backend: Backend) -> G2Point:
        """Validate the point and return it. Raises PointError if it is the identity or lies outside the subgroup of
        order r.
        """
        if not all(0 <= word < FIELD_MODULUS for word in self.words):
            raise PointError("A coordinate of the point is out of range: it is not below the field modulus.")
        if self.is_identity:
            raise PointError("The point is the identity (the point at infinity), which is not allowed.")
        if not self._is_on_twist():
            raise PointError("The point is not on the curve.")
        if not backend.g2_in_subgroup(self):
            raise PointError("The point is not in the subgroup.")
        return self

    def _is_on_twist(self) -> bool:
        """Check the twist equation y² = x³ + 3 / (9 + i), with both sides multiplied by 9 + i."""
        x = (self.x_real, self.x_imaginary)
        left = _multiply_fp2(
            (9, 1), _multiply_fp2((self.y_real, self.y_imaginary), (self.y_real, self.y_imaginary))
        )
        cubed = _multiply_fp2((9, 1), _multiply_fp2(x, _multiply_fp2(x, x)))
        return left == ((cubed[0] + CURVE_B) % FIELD_MODULUS, cubed[1])

    def __neg__(self) -> G2Point:
        return G2Point(
            self.x_imaginary, self.x_real, -self.y_imaginary % FIELD_MODULUS, -self.y_real % FIELD_MODULUS
        )


def _multiply_fp2(a: tuple[int, int], b: tuple[int, int]) -> tuple[int, int]:
    """Multiply two elements of F_p², each given as (real, imaginary)."""
    return (
        (a[0] * b[0] - a[1] * b[1]) % FIELD_MODULUS,
        (a[0] * b[1] + a[1] * b[0]) % FIELD_MODULUS,
    )


G1_IDENTITY = G1Point(0, 0)
G1_GENERATOR = G1Point(1, 2)
G2_IDENTITY = G2Point(0, 0, 0, 0)
G2_GENERATOR = G2Point(
    11559732032986387107991004021392285783925812861821192530917403151452391805634,
    10857046999023057135944570762232829481370756359578518086990519993285655852781,
    4082367875863433681332203403145435568316851327593401208105741076214120093531,
    8495653923123431417604973247489272438418190587263600148770280649306958101930,
)


class Backend(Hashable, Protocol):
    """Curve arithmetic. Arguments must be validated points or the identity; otherwise the result is undefined."""

    @property
    def name(self) -> str:
        """The backend's name, for logs and benchmarks."""
        ...

    def g1_sum(self, points: Sequence[G1Point]) -> G1Point:
        """Return the sum of G1 points, or the identity for an empty sequence."""
        ...

    def g2_sum(self, points: Sequence[G2Point]) -> G2Point:
        """Return the sum of G2 points, or the identity for an empty sequence."""
        ...

    def g1_linear_combination(self, points: Sequence[G1Point], scalars: Sequence[int]) -> G1Point:
        """Return the linear combination Σ scalar · point in G1."""
        ...

    def sign(self, digest: bytes, scalar: int) -> G1Point:
        """Return the signature scalar · H(digest), where H is `hash_to_g1`."""
        ...

    def g2_linear_combination(self, points: Sequence[G2Point], scalars: Sequence[int]) -> G2Point:
        """Return the linear combination Σ scalar · point in G2."""
        ...

    def g2_in_subgroup(self, point: G2Point) -> bool:
        """Return True if the point, which must be on the curve, is in the order-r subgroup."""
        ...

    def pairing_is_one(self, pairs: Sequence[tuple[G1Point, G2Point]]) -> bool:
        """Return True if the product of the pairings is 1, like the EVM precompile 0x08."""
        ...


SMALLER_ROOT = 0x80
LARGER_ROOT = 0xC0
"""The flag bits that say which of the two possible y coordinates a compressed point has. The flags use the top two
bits, because x needs only 254 bits.
"""


def compress_point(point: G1Point) -> bytes:
    """Compress a point to its x coordinate in big-endian form. The top two bits say which of the two y values applies.
    The point must not be the identity.
    """
    data = bytearray(point.x.to_bytes(COORDINATE_BYTES, "big"))
    data[0] |= LARGER_ROOT if point.y > FIELD_MODULUS // 2 else SMALLER_ROOT
    return bytes(data)


SQUARE_ROOT_EXPONENT = (FIELD_MODULUS + 1) // 4
"""The exponent that computes a square root modulo p. It works because p ≡ 3 mod 4."""
HASH_CACHE_SIZE = 256
"""Size of the `hash_to_g1` cache. A search for invalid signatures hashes one digest many times, at 0.3 ms each."""


@lru_cache(HASH_CACHE_SIZE)
def hash_to_g1(digest: bytes) -> G1Point:
    """Map a 32-byte digest to G1 by try-and-increment, matching EigenLayer's `BN254.hashToG1`.

    The function is not constant-time. This is safe, because the digest is public. A digest needs two iterations on
    average. Do not substitute an RFC 9380 hash-to-curve function: the contracts would reject the signatures.
    """
    x = int.from_bytes(digest, "big") % FIELD_MODULUS
    square_root = _select_square_root()
    while (y := square_root((x * x * x + CURVE_B) % FIELD_MODULUS)) is None:
        x = (x + 1) % FIELD_MODULUS
    return G1Point(x, y)


def count_hash_iterations(digest: bytes) -> int:
    """Return how many values of x `hash_to_g1` tries. A verifier contract pays about 5,000 gas for each."""
    return (hash_to_g1(digest).x - int.from_bytes(digest, "big")) % FIELD_MODULUS + 1


def python_square_root(number: int) -> int | None:
    """Return a square root in the base field, or None if there is none. This is the pure-Python version."""
    root = pow(number, SQUARE_ROOT_EXPONENT, FIELD_MODULUS)
    return root if root * root % FIELD_MODULUS == number else None


@cache
def _select_square_root() -> Callable[[int], int | None]:
    """Return mcl's square root function if available (four times faster), otherwise the pure-Python version."""
    try:
        from hourglass.bls.mcl_library import square_root
    except ImportError:
        return python_square_root
    return square_root


def run_self_test(backend: Backend) -> None:
    """Raise ImportError unless the backend rejects a false pairing equation of alt_bn128, and accepts a true one."""
    doubled = backend.g1_sum([G1_GENERATOR, G1_GENERATOR])
    holds = backend.pairing_is_one([(doubled, G2_GENERATOR), (-G1_GENERATOR, G2_GENERATOR)])
    if holds or not backend.pairing_is_one(
        [(doubled, G2_GENERATOR), (-G1_GENERATOR, backend.g2_linear_combination([G2_GENERATOR], [2]))]
    ):
        raise ImportError("the library fails its self-test for alt_bn128")
