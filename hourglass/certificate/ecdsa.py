"""secp256k1 signatures in the format of the EVM's ecrecover: 65 bytes r ‖ s ‖ v, with v 27 or 28 and low s (EIP-2)."""

from collections.abc import Iterator
from typing import Protocol

from hourglass.common.keccak import keccak
from hourglass.common.secp256k1 import public_key_of, recovered_key, sign_recoverable
from hourglass.workflow.identifiers import WORD_BYTES, Address, Digest

SIGNATURE_BYTES = 65
V_OFFSET = 27
HALF_ORDER = 0x7FFFFFFFFFFFFFFFFFFFFFFFFFFFFFFF5D576E7357A4501DDFE92F46681B20A0


def sign_digest(secret: bytes, digest: Digest) -> bytes:
    """Return a deterministic (RFC 6979), low-s signature of 65 bytes: r ‖ s ‖ v, with v 27 or 28."""
    signature = sign_recoverable(secret, digest)
    return signature[:-1] + bytes([signature[-1] + V_OFFSET])


def recover_signer(digest: Digest, signature: bytes) -> Address | None:
    """Recover the signer's address. Return None for a signature that is invalid or malleable (high s)."""
    if len(signature) != SIGNATURE_BYTES or signature[-1] not in (V_OFFSET, V_OFFSET + 1):
        return None
    if int.from_bytes(signature[WORD_BYTES : 2 * WORD_BYTES], "big") > HALF_ORDER:
        return None
    recoverable = signature[:-1] + bytes([signature[-1] - V_OFFSET])
    key = recovered_key(recoverable, digest)
    return None if key is None else _public_key_to_address(key)


def recover_signers(digest: Digest, signatures: bytes) -> Iterator[Address | None]:
    """Yield the result of `recover_signer` for each of the concatenated signatures."""
    for start in range(0, len(signatures), SIGNATURE_BYTES):
        yield recover_signer(digest, signatures[start : start + SIGNATURE_BYTES])


def address_of(secret: bytes) -> Address:
    """The address of a secret key."""
    return _public_key_to_address(public_key_of(secret))


def _public_key_to_address(key: bytes) -> Address:
    return Address(keccak(key)[-20:])


class EcdsaSigner(Protocol):
    """Signs with a secp256k1 key, which may be local or held by a remote signer.

    `sign` may block until a request times out, so call it in a thread. Its signatures recover to `address`.
    """

    @property
    def address(self) -> Address:
        """The key's address. Reading it makes no network request."""
        ...

    def sign(self, digest: Digest) -> bytes:
        """Sign a digest from `digests.py`, and return 65 bytes r ‖ s ‖ v with low s and v 27 or 28.

        Raises SignerError(SIGNER_UNREACHABLE | SIGNER_REFUSED | SIGNER_FALSE).
        """
        ...
