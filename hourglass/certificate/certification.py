"""Curve-independent functions that parse signatures, find invalid ones, and build and verify certificates.

| | BN254 | ECDSA |
|---|---|---|
| signature | a G1 point, 64 bytes | r ‖ s ‖ v, 65 bytes |
| verification | one pairing check for all signers | one ecrecover per signer |
| certificate | the aggregate signature and a witness per non-signer | all signatures, sorted by key address |
"""

from collections.abc import Callable, Container, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import assert_never

from hourglass.bls.curve import Backend, G1Point, G2Point
from hourglass.bls.signatures import find_invalid, verify, verify_all
from hourglass.certificate.certificates import Certificate, certify, verify_certificate
from hourglass.certificate.ecdsa import SIGNATURE_BYTES, recover_signer, recover_signers
from hourglass.certificate.ecdsa_table import (
    EcdsaCertificate,
    EcdsaOperatorTable,
    certify_ecdsa,
    verify_ecdsa_certificate,
)
from hourglass.certificate.operator_table import OperatorTable
from hourglass.errors import PointError
from hourglass.workflow.identifiers import Address, Digest, MessageHash, StakeWeight

AnyTable = OperatorTable | EcdsaOperatorTable
AnyCertificate = Certificate | EcdsaCertificate
Signature = G1Point | bytes
"""A signature as returned by `read_signature`: a point for BN254, or 65 bytes for ECDSA."""

UnverifiedSignatures = tuple[OperatorTable, MessageHash, Mapping[Address, Signature]]
"""Unverified BN254 signatures by operator, with their operator table and message hash."""

Entropy = Callable[[int], bytes]
"""A function that returns the given number of unpredictable bytes."""


@dataclass(frozen=True, slots=True)
class BadSignatures:
    """The operators whose invalid signatures prevent a certificate.

    Certification also fails if the signers' public keys sum to zero. In that case, the list of operators is empty.
    """

    operators: tuple[Address, ...]


def read_signature(table: AnyTable, data: bytes) -> Signature:
    """Parse a signature without verifying it. Raises PointError if its format does not match the table's curve."""
    match table:
        case OperatorTable():
            return G1Point.from_bytes(data)
        case EcdsaOperatorTable():
            if len(data) != SIGNATURE_BYTES:
                raise PointError(f"An ECDSA signature must have {SIGNATURE_BYTES} bytes, got {len(data)}.")
            return data
        case _:
            assert_never(table)


def registered_key(table: AnyTable, member: Address) -> bytes:
    """Return an operator's registered public key. Raises KeyError for an operator that is not in the table.

    For BN254, the result is a 64-byte G1 point. For ECDSA, the result is the key's address.
    """
    match table:
        case OperatorTable():
            return table.operator(member).pubkey_g1.to_bytes()
        case EcdsaOperatorTable():
            return bytes(table.operator(member).key)
        case _:
            assert_never(table)


def certify_or_find_bad_signers(
    table: AnyTable,
    message_hash: MessageHash,
    signatures: Mapping[Address, Signature],
    backend: Backend,
    entropy: Entropy,
) -> AnyCertificate | BadSignatures:
    """Return a certificate with a valid signature, or the operators whose signatures are invalid.

    Raises ValueError if there are no signers, and KeyError for a signer that is not in the table.
    """
    digest = table.digest(message_hash)
    match table:
        case OperatorTable():
            points = {
                operator: signature
                for operator, signature in signatures.items()
                if isinstance(signature, G1Point)
            }
            certificate = certify(table, message_hash, points, backend)
            if verify(certificate.apk, digest, certificate.signature, backend):
                return certificate
            operators = tuple(points)
            bad = find_invalid_signatures(table, digest, tuple(points.items()), backend, entropy)
            return BadSignatures(tuple(operators[index] for index in bad))
        case EcdsaOperatorTable():
            raw = {
                operator: signature
                for operator, signature in signatures.items()
                if isinstance(signature, bytes)
            }
            signers = tuple(raw)
            invalid = find_invalid_signatures(table, digest, tuple(raw.items()), backend, entropy)
            if invalid:
                return BadSignatures(tuple(signers[index] for index in invalid))
            return certify_ecdsa(table, message_hash, raw)
        case _:
            assert_never(table)


def certify_batch(
    signed: Sequence[UnverifiedSignatures], backend: Backend, entropy: bytes
) -> tuple[Certificate, ...] | None:
    """Build and batch-verify several BN254 certificates. Return None if any signature is invalid.

    `entropy` is passed to `verify_all`. Raises ValueError if an entry has no signers, and KeyError for a signer that is
    not in its table.
    """
    certificates = []
    for table, message_hash, signatures in signed:
        points = {
            operator: signature
            for operator, signature in signatures.items()
            if isinstance(signature, G1Point)
        }
        certificates.append((table.digest(message_hash), certify(table, message_hash, points, backend)))
    if len(certificates) == 1:
        digest, certificate = certificates[0]
        are_valid = verify(certificate.apk, digest, certificate.signature, backend)
    else:
        are_valid = verify_all(
            [(certificate.apk, digest, certificate.signature) for digest, certificate in certificates],
            backend,
            entropy,
        )
    return tuple(certificate for _, certificate in certificates) if are_valid else None


def find_invalid_signatures(
    table: AnyTable,
    digest: Digest,
    signatures: Sequence[tuple[Address, Signature]],
    backend: Backend,
    entropy: Entropy,
) -> tuple[int, ...]:
    """Return the indices of the signatures that are invalid for their operator and this digest.

    An operator may appear more than once. Raises KeyError for a signer that is not in the table.
    """
    match table:
        case OperatorTable():
            entries = [
                (table.operator(operator).pubkey_g2, signature)
                for operator, signature in signatures
                if isinstance(signature, G1Point)
            ]
            return find_invalid(backend, digest, entries, entropy)
        case EcdsaOperatorTable():
            return tuple(
                index
                for index, (operator, signature) in enumerate(signatures)
                if not isinstance(signature, bytes)
                or recover_signer(digest, signature) != table.operator(operator).key
            )
        case _:
            assert_never(table)


def verify_certificate_for_curve(
    certificate: AnyCertificate, table: AnyTable, backend: Backend, stored: Container[int] = ()
) -> tuple[StakeWeight, ...]:
    """Verify a BN254 or ECDSA certificate, and return the stake weights that signed it.

    `stored` holds the indices of the non-signers that the on-chain verifier has cached. Raises
    RefusedError(CERTIFICATE_REJECTED) with the verifier's error name as the detail.
    """
    match table, certificate:
        case OperatorTable(), Certificate():
            return verify_certificate(certificate, table, backend, stored)
        case EcdsaOperatorTable(), EcdsaCertificate():
            return verify_ecdsa_certificate(certificate, table)
        case _:
            raise TypeError(
                f"a {type(certificate).__name__} does not match the table's curve {table.curve.name}"
            )


def signers_of(certificate: AnyCertificate, table: AnyTable) -> frozenset[Address]:
    """Return the operators that signed a certificate, which must have passed `verify_certificate_for_curve`."""
    match table, certificate:
        case OperatorTable(), Certificate():
            non_signers = certificate.non_signer_indices
            return frozenset(
                operator.address for index, operator in enumerate(table.operators) if index not in non_signers
            )
        case EcdsaOperatorTable(), EcdsaCertificate():
            keys = set(recover_signers(table.digest(certificate.message_hash), certificate.signatures))
            return frozenset(operator.address for operator in table.operators if operator.key in keys)
        case _:
            raise TypeError(
                f"a {type(certificate).__name__} does not match the table's curve {table.curve.name}"
            )


def decode_certificate(table: AnyTable, data: bytes) -> AnyCertificate:
    """Decode an ABI-encoded certificate for the table's curve. Raises ValueError."""
    return Certificate.decode(data) if isinstance(table, OperatorTable) else EcdsaCertificate.decode(data)


def is_canonical_certificate(data: bytes) -> bool:
    """Return True if the data is the standard ABI encoding of a certificate of either curve.

    Check this before passing on untrusted bytes. The decoders accept padding, which costs the sender gas, and moved
    offsets, which feeds reject.
    """
    for kind in (Certificate, EcdsaCertificate):
        with suppress(ValueError):
            if kind.decode(data).encode() == data:
                return True
    return False


def set_key_of(table: AnyTable, operator: Address) -> G2Point | Address | None:
    """Return the operator's key in the table, or None if the operator is not a member."""
    if table.index_of(operator) is None:
        return None
    if isinstance(table, OperatorTable):
        return table.operator(operator).pubkey_g2
    return table.operator(operator).key
