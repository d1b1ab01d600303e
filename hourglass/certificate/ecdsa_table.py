"""Operator sets that sign with secp256k1 keys: their tables, and certificates as `ECDSACertificateVerifier` takes them.

A certificate lists the signers' signatures in strictly rising order of key address, and the verifier sums their stake.
Non-signers need no proof. It costs an ecrecover per signer on-chain, so such sets are small.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property

from hourglass.certificate.digests import ecdsa_certificate_digest
from hourglass.certificate.ecdsa import SIGNATURE_BYTES, recover_signers
from hourglass.certificate.operator_table import CurveType, Membership
from hourglass.errors import RefusedError
from hourglass.reasons import Reason
from hourglass.workflow.abi import decode_loosely
from hourglass.workflow.abi import encode as abi_encode
from hourglass.workflow.identifiers import (
    Address,
    Digest,
    MessageHash,
    OperatorSetId,
    ReferenceTimestamp,
    StakeWeight,
)

ECDSA_CERTIFICATE_ABI = "(uint32,bytes32,bytes)"


@dataclass(frozen=True, slots=True)
class EcdsaOperator:
    """One row of a table. `weights` has one column per kind of stake."""

    address: Address
    """The operator."""
    key: Address
    """The address of the key that it registered for this set; often not the operator's own address."""
    weights: tuple[StakeWeight, ...]


@dataclass(frozen=True)
class EcdsaOperatorTable(Membership[EcdsaOperator]):
    """One operator set's members, as of one reference timestamp. Immutable.

    Raises ValueError for an invalid table: no members, a repeated member or key, or rows with different numbers of
    weights.
    """

    operator_set: OperatorSetId
    reference_timestamp: ReferenceTimestamp
    max_staleness_s: int
    """0: tables never go stale."""
    operators: tuple[EcdsaOperator, ...]
    domain_separator: bytes
    """32 bytes, of the verifier that takes this table's certificates."""

    def __post_init__(self) -> None:
        self.check_members()
        if len(self._by_key) != len(self.operators):
            raise ValueError("a key is in the table twice")

    @property
    def curve(self) -> CurveType:
        """ECDSA."""
        return CurveType.ECDSA

    @cached_property
    def _by_key(self) -> dict[Address, int]:
        return {operator.key: index for index, operator in enumerate(self.operators)}

    def holder_of(self, key: Address) -> EcdsaOperator | None:
        """The operator with this key; None if it is not in the table."""
        index = self._by_key.get(key)
        return None if index is None else self.operators[index]

    def digest(self, message_hash: MessageHash) -> Digest:
        """What operators of this table sign for this message."""
        return ecdsa_certificate_digest(self.domain_separator, self.reference_timestamp, message_hash)


@dataclass(frozen=True, slots=True)
class EcdsaCertificate:
    """`ECDSACertificate`."""

    reference_timestamp: ReferenceTimestamp
    message_hash: MessageHash
    signatures: bytes
    """65 bytes r ‖ s ‖ v for each signer, in strictly rising order of their keys' addresses."""

    @property
    def signature_bytes(self) -> bytes:
        """The signatures alone."""
        return self.signatures

    def encode(self) -> bytes:
        """abi.encode(certificate)."""
        fields = self.reference_timestamp, self.message_hash, self.signatures
        return abi_encode([ECDSA_CERTIFICATE_ABI], [fields])

    @classmethod
    def decode(cls, data: bytes) -> "EcdsaCertificate":
        """A certificate from its ABI encoding. Raises ValueError."""
        ((timestamp, message_hash, signatures),) = decode_loosely([ECDSA_CERTIFICATE_ABI], data)
        return cls(timestamp, message_hash, signatures)


def certify_ecdsa(
    table: EcdsaOperatorTable, message_hash: MessageHash, signatures: Mapping[Address, bytes]
) -> EcdsaCertificate:
    """The certificate of these operators. It checks no signature.

    Raises ValueError without signers, KeyError for a signer outside the table.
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
    """The signed weights, if the verifier would accept; its checks in its order.

    Raises RefusedError(CERTIFICATE_REJECTED) whose detail is the verifier's error name.
    """
    if certificate.reference_timestamp != table.reference_timestamp:
        raise _rejected("ReferenceTimestampDoesNotExist")
    signatures = certificate.signatures
    if not signatures or len(signatures) % SIGNATURE_BYTES:
        raise _rejected("InvalidSignatureLength")
    keys: list[Address] = []
    for key in recover_signers(table.digest(certificate.message_hash), signatures):
        if key is None:
            raise _rejected("InvalidSignature")
        if keys and key <= keys[-1]:
            raise _rejected("SignersNotOrdered")
        keys.append(key)
    signers: list[Address] = []
    for key in keys:
        holder = table.holder_of(key)
        if holder is None:
            raise _rejected("VerificationFailed")
        signers.append(holder.address)
    return table.weight_of(signers)


def _rejected(error: str) -> RefusedError:
    return RefusedError(Reason.CERTIFICATE_REJECTED, error)
