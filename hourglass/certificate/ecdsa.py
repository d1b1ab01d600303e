"""secp256k1 signatures as the EVM's ecrecover takes them: 65 bytes r ‖ s ‖ v, v 27 or 28, low s (EIP-2).

libsecp256k1 computes them where `coincurve` has a wheel, which is missing for Python 3.14. Otherwise eth-keys does the
same in pure Python, in milliseconds instead of microseconds. An installed `coincurve` is used on any Python.
"""

from collections.abc import Iterator
from functools import lru_cache
from typing import Protocol

from hourglass.certificate.digests import SignedObservation, observation_digest
from hourglass.certificate.slots import ObservationSlot
from hourglass.common.keccak import keccak
from hourglass.workflow.identifiers import WORD_BYTES, Address, Digest, InputsHash, OperatorSetId

try:
    from coincurve import PrivateKey, PublicKey
except ImportError:
    from eth_keys.backends.native.main import NativeECCBackend
    from eth_keys.datatypes import PrivateKey as PlainPrivateKey
    from eth_keys.datatypes import Signature

    _PLAIN = NativeECCBackend()

    def sign_recoverable(secret: bytes, digest: bytes) -> bytes:
        """65 bytes r ‖ s ‖ v, v 0 or 1; deterministic (RFC 6979), low s."""
        return _PLAIN.ecdsa_sign(digest, PlainPrivateKey(secret, _PLAIN)).to_bytes()

    def recovered_key(signature: bytes, digest: bytes) -> bytes | None:
        """The signer's public key, 64 bytes; None if there is none."""
        try:
            return _PLAIN.ecdsa_recover(digest, Signature(signature, backend=_PLAIN)).to_bytes()
        except Exception:  # eth-keys has an error of its own for each kind of invalid signature
            return None

    def public_key_of(secret: bytes) -> bytes:
        """The secret's public key, 64 bytes."""
        return _PLAIN.private_key_to_public_key(PlainPrivateKey(secret, _PLAIN)).to_bytes()

else:

    @lru_cache(16)
    def _key(secret: bytes) -> PrivateKey:
        """Creating a key takes twice as long as signing with it."""
        return PrivateKey(secret)

    def sign_recoverable(secret: bytes, digest: bytes) -> bytes:
        """65 bytes r ‖ s ‖ v, v 0 or 1; deterministic (RFC 6979), low s."""
        return _key(bytes(secret)).sign_recoverable(digest, hasher=None)

    def recovered_key(signature: bytes, digest: bytes) -> bytes | None:
        """The signer's public key, 64 bytes; None if there is none."""
        try:
            key = PublicKey.from_signature_and_message(signature, digest, hasher=None)
        except Exception:  # no point has this r or s; some releases of coincurve raise just Exception
            return None
        return key.format(compressed=False)[1:]

    def public_key_of(secret: bytes) -> bytes:
        """The secret's public key, 64 bytes."""
        return PublicKey.from_secret(secret).format(compressed=False)[1:]


SIGNATURE_BYTES = 65
V_OFFSET = 27
HALF_ORDER = 0x7FFFFFFFFFFFFFFFFFFFFFFFFFFFFFFF5D576E7357A4501DDFE92F46681B20A0


def sign_digest(secret: bytes, digest: Digest) -> bytes:
    """65 bytes; deterministic (RFC 6979), low s."""
    signature = sign_recoverable(secret, digest)
    return signature[:-1] + bytes([signature[-1] + V_OFFSET])


def recover_signer(digest: Digest, signature: bytes) -> Address | None:
    """The signer's address; None for a signature that ecrecover, or a careful contract, would refuse."""
    if len(signature) != SIGNATURE_BYTES or signature[-1] not in (V_OFFSET, V_OFFSET + 1):
        return None
    if int.from_bytes(signature[WORD_BYTES : 2 * WORD_BYTES], "big") > HALF_ORDER:
        return None
    recoverable = signature[:-1] + bytes([signature[-1] - V_OFFSET])
    key = recovered_key(recoverable, digest)
    return None if key is None else _address(key)


def recover_signers(digest: Digest, signatures: bytes) -> Iterator[Address | None]:
    """`recover_signer` of each of these concatenated signatures."""
    for start in range(0, len(signatures), SIGNATURE_BYTES):
        yield recover_signer(digest, signatures[start : start + SIGNATURE_BYTES])


def address_of(secret: bytes) -> Address:
    """The address of a secret key."""
    return _address(public_key_of(secret))


def is_authentic(
    observation: SignedObservation, slot: ObservationSlot, operator_set: OperatorSetId, inputs: InputsHash
) -> bool:
    """Did this operator itself observe this value, in this very slot and for these inputs?"""
    digest = observation_digest(slot, operator_set, inputs, observation.value)
    return recover_signer(digest, observation.signature) == observation.operator


def _address(key: bytes) -> Address:
    return Address(keccak(key)[-20:])


class EcdsaSigner(Protocol):
    """One secp256k1 key, wherever it is kept.

    `sign` may block for the time limit of a request: call it in a thread. Its signatures recover to `address`.
    """

    @property
    def address(self) -> Address:
        """The key's address; known without a request."""
        ...

    def sign(self, digest: Digest) -> bytes:
        """65 bytes r ‖ s ‖ v, low s, v 27 or 28, of a digest as `digests.py` makes them.

        Raises SignerError(SIGNER_UNREACHABLE | SIGNER_REFUSED | SIGNER_FALSE).
        """
        ...
