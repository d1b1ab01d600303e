"""Operator tables and `ECDSACertificateVerifier` certificates for operator sets that sign with secp256k1 keys.

A certificate lists the signatures in strictly ascending order of key address, and the verifier sums the signers' stake.
Non-signers need no proof. Verification costs one ecrecover per signer, so these operator sets must be small.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property

from hourglass.certificate.certificates import rejection_error
from hourglass.certificate.digests import ecdsa_certificate_digest
from hourglass.certificate.ecdsa import SIGNATURE_BYTES, recover_signers
from hourglass.certificate.operator_table import Membership
from hourglass.workflow.encoding.abi import decode_leniently
from hourglass.workflow.encoding.abi import encode as abi_encode
from hourglass.workflow.identifiers import (
    Address,
    CurveType,
    Digest,
    MessageHash,
    OperatorSetId,
    ReferenceTimestamp,
    StakeWeight,
)

ECDSA_CERTIFICATE_ABI = "(uint32,bytes32,bytes)"


@dataclass(frozen=True, slots=True)
class EcdsaOperator:
    """An operator in an ECDSA operator table. `weights` has one entry per stake weight type."""

    address: Address
    """The operator's address."""
    key: Address
    """The address of the signing key that the operator registered for this set. It can differ from `address`."""
    weights: tuple[StakeWeight, ...]


@dataclass(frozen=True)
class EcdsaOperatorTable(Membership[EcdsaOperator]):
    """An immutable snapshot of an ECDSA operator set at one reference timestamp.

    Raises ValueError for an invalid table: no members, a duplicate member or key, or rows with different numbers of
    weights.
    """

    operator_set: OperatorSetId
    reference_timestamp: ReferenceTimestamp
    max_staleness_s: int
    """How long the table stays valid, in seconds. 0 means that it never goes stale."""
    operators: tuple[EcdsaOperator, ...]
    domain_separator: bytes
    """The 32-byte EIP-712 domain separator of the verifier for this table's certificates."""

    def __post_init__(self) -> None:
        self.check_members()
        if len(self._index_by_key) != len(self.operators):
            raise ValueError("two operators in the operator table have the same key")

    @property
    def curve(self) -> CurveType:
        """The table's curve, which is always ECDSA."""
        return CurveType.ECDSA

    @cached_property
    def _index_by_key(self) -> dict[Address, int]:
        return {operator.key: index for index, operator in enumerate(self.operators)}

    def operator_for_key(self, key: Address) -> EcdsaOperator | None:
        """The operator with this key; None if it is not in the table."""
        index = self._index_by_key.get(key)
        return None if index is None else self.operators[index]

    def digest(self, message_hash: MessageHash) -> Digest:
        """Return the digest that this table's operators sign for a message hash."""
        return ecdsa_certificate_digest(self.domain_separator, self.reference_timestamp, message_hash)


@dataclass(frozen=True, slots=True)
class EcdsaCertificate:
    """EigenLayer's `ECDSACertificate`: the concatenated signatures of a quorum.

    A certificate lists the signatures in strictly ascending order of key address, and the verifier sums the signers'
    stake. Non-signers need no proof. Verification costs one ecrecover per signer, so these operator sets must be small.
    """

    reference_timestamp: ReferenceTimestamp
    message_hash: MessageHash
    signatures: bytes
    """One 65-byte signature (r ‖ s ‖ v) per signer, in strictly ascending order of key address."""

    @property
    def signature_bytes(self) -> bytes:
        """The concatenated signatures."""
        return self.signatures

    def encode(self) -> bytes:
        """Return the ABI encoding of the certificate."""
        fields = self.reference_timestamp, self.message_hash, self.signatures
        return abi_encode([ECDSA_CERTIFICATE_ABI], [fields])

    @classmethod
    def decode(cls, data: bytes) -> EcdsaCertificate:
        """Decode an ABI-encoded certificate. Raises ValueError."""
        ((timestamp, message_hash, signatures),) = decode_leniently([ECDSA_CERTIFICATE_ABI], data)
        return cls(timestamp, message_hash, signatures)


def certify_ecdsa(
    table: EcdsaOperatorTable, message_hash: MessageHash, signatures: Mapping[Address, bytes]
) -> EcdsaCertificate:
    """Build a certificate from the operators' signatures without verifying them.

    Raises ValueError if there are no signers, and KeyError for a signer that is not in the table.
    """
    if not signatures:
        raise ValueError("a certificate needs at least one signer")
    in_order = sorted(signatures, key=lambda operator: table.operator(operator).key)
    return EcdsaCertificate(
        table.reference_timestamp, message_hash, b"".join(signatures[operator] for operator in in_order)
    )


def verify_ecdsa_certificate(
    certificate: EcdsaCertificate, table: EcdsaOperatorTable
) -> tuple[StakeWeight, ...]:
    """Verify a certificate with the on-chain verifier's checks, in the same order. Return the signed weights.

    Raises RefusedError(CERTIFICATE_REJECTED) with the verifier's error name as the detail.
    """
    if certificate.reference_timestamp != table.reference_timestamp:
        raise rejection_error("ReferenceTimestampDoesNotExist")
    signatures = certificate.signatures
    if not signatures or len(signatures) % SIGNATURE_BYTES:
        raise rejection_error("InvalidSignatureLength")
    keys: list[Address] = []
    for key in recover_signers(table.digest(certificate.message_hash), signatures):
        if key is None:
            raise rejection_error("InvalidSignature")
        if keys and key <= keys[-1]:
            raise rejection_error("SignersNotOrdered")
        keys.append(key)
    signers: list[Address] = []
    for key in keys:
        holder = table.operator_for_key(key)
        if holder is None:
            raise rejection_error("VerificationFailed")
        signers.append(holder.address)
    return table.weight_of(signers)
