"""Operators' BLS keys and signatures: sign, sum, verify, and find the invalid ones among many.

One aggregate needs one pairing check, however many signed.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import cache
from typing import Protocol

from hourglass.bls.curve import (
    G1_GENERATOR,
    G2_GENERATOR,
    SUBGROUP_ORDER,
    Backend,
    G1Point,
    G2Point,
    hash_to_g1,
)
from hourglass.errors import ConfigError
from hourglass.reasons import Reason

ENTROPY_BYTES = 48
"""Sixteen bytes more than the order has, so that the reduction leaves no measurable bias."""


@dataclass(frozen=True, slots=True)
class PublicKey:
    """One key in both groups. The contract proves that they match when it is registered."""

    g1: G1Point
    g2: G2Point

    @property
    def key_data(self) -> bytes:
        """192 bytes, as KeyRegistrar takes it: abi.encode(g1.X, g1.Y, g2.X[0], g2.X[1], g2.Y[0], g2.Y[1])."""
        return self.g1.to_bytes() + self.g2.to_bytes()


class SecretKey:
    """A scalar from 1 to r − 1. It never shows in repr, str, equality messages or pickles."""

    __slots__ = ("_scalar",)

    def __init__(self, scalar: int) -> None:
        """Raises ConfigError(KEY_UNUSABLE) for a scalar out of range."""
        if not 0 < scalar < SUBGROUP_ORDER:
            raise ConfigError(Reason.KEY_UNUSABLE, "A BLS secret is a scalar from 1 to r - 1.")
        self._scalar = scalar

    @classmethod
    def from_entropy(cls, entropy: bytes) -> "SecretKey":
        """A key from 48 bytes of entropy, which the caller supplies."""
        if len(entropy) != ENTROPY_BYTES:
            raise ConfigError(Reason.KEY_UNUSABLE, f"A key needs {ENTROPY_BYTES} bytes of entropy.")
        return cls(int.from_bytes(entropy, "big") % (SUBGROUP_ORDER - 1) + 1)

    @property
    def scalar(self) -> int:
        """The secret itself, for signing and for keystores."""
        return self._scalar

    def public_key(self, backend: Backend) -> PublicKey:
        """The secret's public key, in both groups."""
        return PublicKey(
            backend.g1_combine([G1_GENERATOR], [self._scalar]),
            backend.g2_combine([G2_GENERATOR], [self._scalar]),
        )

    def __repr__(self) -> str:
        return "SecretKey(…)"

    def __reduce__(self) -> str:
        raise TypeError("a secret key cannot be pickled")


COEFFICIENT_BYTES = 16
"""A forger guesses a signature's coefficient, which is odd, with a chance of 2⁻¹²⁷."""


@cache
def default_backend() -> Backend:
    """mcl where its wheel exists and passes its self-test, else py_ecc; `name` says which."""
    try:
        from hourglass.bls.mcl import MclBackend

        return MclBackend()
    except ImportError:
        from hourglass.bls.reference import ReferenceBackend

        return ReferenceBackend()


SLOW_BACKEND_ADVICE = (
    "Run the node on x86-64 Linux with glibc, or on macOS, with mclbn256 installed. In Docker, use "
    "--platform linux/amd64. Operator sets with ECDSA keys are not affected."
)


def slow_backend_warning() -> str | None:
    """Return a warning if `default_backend` is the pure-Python fallback."""
    if default_backend().name == "mcl":
        return None
    return (
        "BN254 signatures use py_ecc, because mclbn256 does not load here (it has no wheel for Linux on Arm). "
        "A verification takes about 0.6 s instead of 1 ms, too slow for streams and busy networks."
    )


def sign(secret: SecretKey, digest: bytes, backend: Backend) -> G1Point:
    """scalar · H(digest). The same digest always gives the same signature."""
    return backend.sign(digest, secret.scalar)


def verify(public_key: G2Point, digest: bytes, signature: G1Point, backend: Backend) -> bool:
    """e(signature, g2) = e(H(digest), public key). Points are checked; the identity signs nothing."""
    if signature.is_identity or public_key.is_identity:
        return False
    return equation_holds(public_key, digest, signature, backend)


def equation_holds(public_key: G2Point, digest: bytes, signature: G1Point, backend: Backend) -> bool:
    """The bare equation, true for identity and identity too. For sums inside a search, never for an answer."""
    return backend.pairing_is_one([(signature, G2_GENERATOR), (-hash_to_g1(digest), public_key)])


def verify_all(entries: Sequence[tuple[G2Point, bytes, G1Point]], backend: Backend, entropy: bytes) -> bool:
    """Is every signature valid for its key and digest? One product of pairings, with a pairing for each key.

    `entropy`: `COEFFICIENT_BYTES` for each entry, which the signers cannot predict. Without them errors could cancel.
    """
    if len(entropy) < len(entries) * COEFFICIENT_BYTES:
        raise ValueError("each signature needs its own entropy")
    if any(key.is_identity or signature.is_identity for key, _, signature in entries):
        return False
    if not entries:
        return True
    # An odd coefficient is never zero.
    coefficients = [
        int.from_bytes(entropy[place * COEFFICIENT_BYTES : (place + 1) * COEFFICIENT_BYTES], "big") | 1
        for place in range(len(entries))
    ]
    by_key: dict[G2Point, tuple[list[G1Point], list[int]]] = {}
    for (key, digest, _), coefficient in zip(entries, coefficients, strict=True):
        points, scalars = by_key.setdefault(key, ([], []))
        points.append(hash_to_g1(digest))
        scalars.append(coefficient)
    left = backend.g1_combine([signature for _, _, signature in entries], coefficients)
    right = [(-backend.g1_combine(points, scalars), key) for key, (points, scalars) in by_key.items()]
    return backend.pairing_is_one([(left, G2_GENERATOR), *right])


class BlsSigner(Protocol):
    """One operator's BLS key, wherever it is kept.

    `sign` may block for the time limit of a request: call it in a thread. Its result has been verified against
    `public_key`, unless the secret is in this process.
    """

    @property
    def public_key(self) -> PublicKey:
        """The key in both groups; known without a request."""
        ...

    def sign(self, digest: bytes) -> G1Point:
        """scalar · H(digest), of 32 bytes. Raises SignerError(SIGNER_UNREACHABLE | SIGNER_REFUSED | SIGNER_FALSE)."""
        ...


@dataclass(frozen=True, slots=True)
class LocalBlsSigner:
    """Signs with a secret that this process holds."""

    secret: SecretKey = field(repr=False)
    backend: Backend
    public_key: PublicKey = field(init=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "public_key", self.secret.public_key(self.backend))

    def sign(self, digest: bytes) -> G1Point:
        """Sign at once; never refused."""
        return sign(self.secret, digest, self.backend)


Entry = tuple[G2Point, G1Point]
"""A public key and its signature."""


@dataclass(frozen=True, slots=True)
class _Batch:
    backend: Backend
    digest: bytes
    entries: Sequence[Entry]
    coefficients: Sequence[int] | None

    def holds(self, indices: Sequence[int]) -> bool:
        keys = [self.entries[index][0] for index in indices]
        signatures = [self.entries[index][1] for index in indices]
        if len(indices) == 1:
            return verify(keys[0], self.digest, signatures[0], self.backend)
        if self.coefficients is None:
            key, signature = self.backend.g2_sum(keys), self.backend.g1_sum(signatures)
        else:
            scalars = [self.coefficients[index] for index in indices]
            key = self.backend.g2_combine(keys, scalars)
            signature = self.backend.g1_combine(signatures, scalars)
        return equation_holds(key, self.digest, signature, self.backend)

    def invalid(self, indices: Sequence[int]) -> list[int]:
        if not indices or self.holds(indices):
            return []
        return self._invalid_among_failing(indices)

    def _invalid_among_failing(self, indices: Sequence[int]) -> list[int]:
        if len(indices) == 1:
            return list(indices)
        middle = len(indices) // 2
        left, right = indices[:middle], indices[middle:]
        found = self.invalid(left)
        # If the left half holds, the fault is in the right half, which then needs no check.
        return found + (self.invalid(right) if found else self._invalid_among_failing(right))


def find_invalid(
    backend: Backend, digest: bytes, entries: Sequence[Entry], entropy: Callable[[int], bytes]
) -> tuple[int, ...]:
    """Indices of all entries whose signature is invalid. `entropy(n)` gives n unpredictable bytes.

    Plain bisection finds ordinary bad signatures with a few pairings each: a set whose sum verifies is set aside, a set
    whose sum does not is halved. Colluders whose errors cancel (σ+X and σ−X) can fool it. The rest is therefore checked
    once more with random coefficients, under which errors cancel with probability 2⁻¹²⁸. The slower weighted bisection
    runs only if that check fails, which takes collusion.

    Colluders may also hold keys that sum to zero (k and r − k). A batch of only them has the identity as its key, and
    as its valid signature. Batches are therefore judged by the bare equation, under which a batch's error is exactly
    the sum of its members' errors. Otherwise a valid signature would be named.
    """
    everything = range(len(entries))
    plain = _Batch(backend, digest, entries, None)
    bad = set(plain.invalid(everything))
    rest = [index for index in everything if index not in bad]
    coefficients = [1 + int.from_bytes(entropy(COEFFICIENT_BYTES), "big") for _ in everything]
    bad.update(_Batch(backend, digest, entries, coefficients).invalid(rest))
    return tuple(sorted(bad))
