"""BLS keys and signatures: signing, verification, batch verification, and finding invalid signatures in a batch.

An aggregate signature needs one pairing check, regardless of the number of signers.
"""

import shlex
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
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
from hourglass.bls.selection import select_backend
from hourglass.common.mcl_wasm_package import install_command, search_prefixes
from hourglass.errors import ConfigError
from hourglass.reasons import Reason

ENTROPY_BYTES = 48
"""The number of random bytes from which a key is derived. The 16 bytes beyond the key size make the bias of the modular
reduction negligible.
"""


@dataclass(frozen=True, slots=True)
class PublicKey:
    """A BLS public key in G1 and G2. The contract verifies at registration that both points match."""

    g1: G1Point
    g2: G2Point

    @property
    def key_data(self) -> bytes:
        """The 192-byte `KeyRegistrar` encoding: abi.encode(g1.X, g1.Y, g2.X[0], g2.X[1], g2.Y[0], g2.Y[1])."""
        return self.g1.to_bytes() + self.g2.to_bytes()


class SecretKey:
    """A BLS secret key: a scalar from 1 to r − 1. The scalar is hidden from `repr` and `str`, and cannot be pickled."""

    __slots__ = ("_scalar",)

    def __init__(self, scalar: int) -> None:
        """Create a key from its scalar. Raises ConfigError(KEY_UNUSABLE) if the scalar is out of range."""
        if not 0 < scalar < SUBGROUP_ORDER:
            raise ConfigError(
                Reason.KEY_UNUSABLE,
                "A BLS secret key must be a scalar from 1 to r - 1, where r is the BN254 group order.",
            )
        self._scalar = scalar

    @classmethod
    def from_entropy(cls, entropy: bytes) -> SecretKey:
        """Derive a key from 48 bytes of entropy supplied by the caller."""
        if len(entropy) != ENTROPY_BYTES:
            raise ConfigError(Reason.KEY_UNUSABLE, f"A key needs {ENTROPY_BYTES} bytes of entropy.")
        return cls(int.from_bytes(entropy, "big") % (SUBGROUP_ORDER - 1) + 1)

    @property
    def scalar(self) -> int:
        """The secret scalar, for signing and for writing keystores."""
        return self._scalar

    def public_key(self, backend: Backend) -> PublicKey:
        """Derive the public key in both G1 and G2."""
        return PublicKey(
            backend.g1_linear_combination([G1_GENERATOR], [self._scalar]),
            backend.g2_linear_combination([G2_GENERATOR], [self._scalar]),
        )

    def __repr__(self) -> str:
        return "SecretKey(…)"

    def __reduce__(self) -> str:
        raise TypeError("a secret key cannot be pickled")


COEFFICIENT_BYTES = 16
"""The size of each random coefficient in batch verification. Coefficients are always odd, so a forger guesses one with
probability 2⁻¹²⁷.
"""


def default_backend() -> Backend:
    """Return the fastest backend that is installed and passes its self-test."""
    return select_backend().backend


SLOW_BACKEND_ADVICE = (
    f"Install mcl's WebAssembly build with `{shlex.join(install_command(search_prefixes()[0]))}`, and restart the "
    "node. Under systemd, that build needs MemoryDenyWriteExecute=no, which deploy/systemd/webassembly.conf sets. "
    "Operator sets with ECDSA keys are not affected."
)


def slow_backend_warning() -> str | None:
    """Return a warning if `default_backend` is the pure-Python fallback."""
    selection = select_backend()
    if selection.backend.name != "py_ecc":
        return None
    return (
        "BN254 signatures use py_ecc, which verifies hundreds of times more slowly than mcl. That is too slow for "
        f"streams and busy networks. {selection.failures}"
    )


def sign(secret: SecretKey, digest: bytes, backend: Backend) -> G1Point:
    """Return the deterministic BLS signature scalar · H(digest)."""
    return backend.sign(digest, secret.scalar)


def verify(public_key: G2Point, digest: bytes, signature: G1Point, backend: Backend) -> bool:
    """Check e(signature, g2) = e(H(digest), public key). Points must be validated; the identity never verifies."""
    if signature.is_identity or public_key.is_identity:
        return False
    return pairing_equation_holds(public_key, digest, signature, backend)


def pairing_equation_holds(public_key: G2Point, digest: bytes, signature: G1Point, backend: Backend) -> bool:
    """Check the BLS pairing equation, accepting the identity point. Use this only for partial sums; use `verify` to
    accept a signature.
    """
    return backend.pairing_is_one([(signature, G2_GENERATOR), (-hash_to_g1(digest), public_key)])


def verify_all(entries: Sequence[tuple[G2Point, bytes, G1Point]], backend: Backend, entropy: bytes) -> bool:
    """Verify many (key, digest, signature) entries at once. The check needs one pairing per distinct key.

    Each entry is multiplied by a random coefficient, so that the errors of two invalid signatures cannot cancel out.
    `entropy` must hold `COEFFICIENT_BYTES` unpredictable bytes per entry.
    """
    if len(entropy) < len(entries) * COEFFICIENT_BYTES:
        raise ValueError("not enough entropy: batch verification needs COEFFICIENT_BYTES bytes per signature")
    if any(key.is_identity or signature.is_identity for key, _, signature in entries):
        return False
    if not entries:
        return True
    # An odd coefficient is never zero.
    coefficients = [
        int.from_bytes(entropy[index * COEFFICIENT_BYTES : (index + 1) * COEFFICIENT_BYTES], "big") | 1
        for index in range(len(entries))
    ]
    by_key: dict[G2Point, tuple[list[G1Point], list[int]]] = {}
    for (key, digest, _), coefficient in zip(entries, coefficients, strict=True):
        points, scalars = by_key.setdefault(key, ([], []))
        points.append(hash_to_g1(digest))
        scalars.append(coefficient)
    left = backend.g1_linear_combination([signature for _, _, signature in entries], coefficients)
    right = [
        (-backend.g1_linear_combination(points, scalars), key) for key, (points, scalars) in by_key.items()
    ]
    return backend.pairing_is_one([(left, G2_GENERATOR), *right])


class BlsSigner(Protocol):
    """Signs with an operator's BLS key, which may be local or held by a remote signer.

    `sign` may block until a request times out, so call it in a thread. Signatures from a remote signer are verified
    against `public_key` before they are returned.
    """

    @property
    def public_key(self) -> PublicKey:
        """The public key in G1 and G2. Reading it makes no network request."""
        ...

    def sign(self, digest: bytes) -> G1Point:
        """Sign a 32-byte digest. Raises SignerError(SIGNER_UNREACHABLE | SIGNER_REFUSED | SIGNER_FALSE)."""
        ...


@dataclass(frozen=True, slots=True)
class LocalBlsSigner:
    """A BLS signer whose secret key is held in this process."""

    secret: SecretKey = field(repr=False)
    backend: Backend
    public_key: PublicKey = field(init=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "public_key", self.secret.public_key(self.backend))

    def sign(self, digest: bytes) -> G1Point:
        """Sign the digest with the local key. Never raises SignerError."""
        return sign(self.secret, digest, self.backend)


Entry = tuple[G2Point, G1Point]
"""A public key and its signature."""


@dataclass(frozen=True, slots=True)
class _Batch:
    backend: Backend
    digest: bytes
    entries: Sequence[Entry]
    coefficients: Sequence[int] | None

    def is_valid(self, indices: Sequence[int]) -> bool:
        keys = [self.entries[index][0] for index in indices]
        signatures = [self.entries[index][1] for index in indices]
        if len(indices) == 1:
            return verify(keys[0], self.digest, signatures[0], self.backend)
        if self.coefficients is None:
            key = self.backend.g2_sum(keys)
            signature = self.backend.g1_sum(signatures)
        else:
            scalars = [self.coefficients[index] for index in indices]
            key = self.backend.g2_linear_combination(keys, scalars)
            signature = self.backend.g1_linear_combination(signatures, scalars)
        return pairing_equation_holds(key, self.digest, signature, self.backend)

    def find_invalid(self, indices: Sequence[int]) -> list[int]:
        if not indices or self.is_valid(indices):
            return []
        return self._bisect_invalid(indices)

    def _bisect_invalid(self, indices: Sequence[int]) -> list[int]:
        if len(indices) == 1:
            return list(indices)
        middle = len(indices) // 2
        left = indices[:middle]
        right = indices[middle:]
        invalid = self.find_invalid(left)
        # If the left half verifies, the right half must contain an invalid signature, so skip its aggregate check.
        return invalid + (self.find_invalid(right) if invalid else self._bisect_invalid(right))


def find_invalid(
    backend: Backend, digest: bytes, entries: Sequence[Entry], entropy: Callable[[int], bytes]
) -> tuple[int, ...]:
    """Return the indices of all entries with an invalid signature. `entropy(n)` must return n unpredictable bytes.

    The search starts with plain bisection. A group of entries is accepted if its aggregate signature verifies. Any
    other group is split in half.

    Two colluding signers can evade this search by sending σ+X and σ−X, whose errors cancel. The accepted entries are
    therefore checked again with random coefficients. Errors then cancel only with probability 2⁻¹²⁸. If this check
    fails, a slower bisection with coefficients finds the colluders.

    Colluders may also hold keys that sum to zero (k and r − k). The aggregate key of such a pair is the identity.
    `verify` rejects the identity, which could cause a valid signature to be reported as invalid. Groups are therefore
    checked with `pairing_equation_holds`, which accepts the identity.
    """
    all_indices = range(len(entries))
    plain = _Batch(backend, digest, entries, None)
    bad = set(plain.find_invalid(all_indices))
    rest = [index for index in all_indices if index not in bad]
    coefficients = [1 + int.from_bytes(entropy(COEFFICIENT_BYTES), "big") for _ in all_indices]
    bad.update(_Batch(backend, digest, entries, coefficients).find_invalid(rest))
    return tuple(sorted(bad))
