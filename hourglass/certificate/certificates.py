"""Builds, encodes and verifies certificates for EigenLayer's `BN254CertificateVerifier`.

The BN254 verifier counts every operator as a signer unless a witness proves that it is a non-signer. It subtracts the
non-signers' keys from the set's aggregate key and checks one pairing. A missing witness therefore fails the pairing
check instead of lowering the signed weight.

The verifier caches each proven non-signer per table (`isNonsignerCached`). For a cached operator it reads only the
witness's index.
"""

from collections.abc import Container, Mapping
from dataclasses import dataclass, replace

from hourglass.bls.curve import G1_GENERATOR, G2_GENERATOR, Backend, G1Point, G2Point
from hourglass.bls.signatures import verify
from hourglass.certificate.digests import certificate_digest
from hourglass.certificate.operator_table import OperatorInfo, OperatorTable, root_from_proof
from hourglass.errors import PointError, RefusedError
from hourglass.reasons import Reason
from hourglass.workflow.encoding.abi import decode_leniently
from hourglass.workflow.encoding.abi import encode as abi_encode
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    Address,
    MessageHash,
    ReferenceTimestamp,
    StakeWeight,
)

CERTIFICATE_ABI = (
    "(uint32,bytes32,(uint256,uint256),(uint256[2],uint256[2]),"
    "(uint32,bytes,((uint256,uint256),uint256[]))[])"
)


@dataclass(frozen=True, slots=True)
class NonSignerWitness:
    """A Merkle proof that a non-signer is in the operator table, with the non-signer's key and stake weights.

    This is EigenLayer's `BN254OperatorInfoWitness`.
    """

    operator_index: int
    operator_info_proof: bytes
    operator_info: OperatorInfo


CACHED_OPERATOR_INFO = OperatorInfo(G1Point(0, 0), ())
"""Placeholder operator data for a non-signer that the on-chain verifier has already stored."""


@dataclass(frozen=True, slots=True)
class Certificate:
    """EigenLayer's `BN254Certificate`. Witnesses must be in strictly ascending order of operator index."""

    reference_timestamp: ReferenceTimestamp
    message_hash: MessageHash
    signature: G1Point
    apk: G2Point
    non_signer_witnesses: tuple[NonSignerWitness, ...]

    @property
    def signature_bytes(self) -> bytes:
        """The 64-byte aggregate signature."""
        return self.signature.to_bytes()

    @property
    def non_signer_indices(self) -> frozenset[int]:
        """The indices of the operators that did not sign."""
        return frozenset(witness.operator_index for witness in self.non_signer_witnesses)

    def without_stored_proofs(self, stored: Container[int]) -> Certificate:
        """Return a smaller copy of the certificate. The copy omits the proofs of non-signers that the verifier has
        stored.
        """
        witnesses = tuple(
            NonSignerWitness(witness.operator_index, b"", CACHED_OPERATOR_INFO)
            if witness.operator_index in stored
            else witness
            for witness in self.non_signer_witnesses
        )
        return replace(self, non_signer_witnesses=witnesses)

    def encode(self) -> bytes:
        """Return the ABI encoding of the certificate."""
        return bytes(abi_encode([CERTIFICATE_ABI], [self.as_tuple()]))

    def as_tuple(self) -> tuple[object, ...]:
        """Return the certificate's fields as an ABI tuple."""
        apk = self.apk.words
        return (
            self.reference_timestamp,
            self.message_hash,
            (self.signature.x, self.signature.y),
            (apk[:2], apk[2:]),
            [
                (
                    witness.operator_index,
                    witness.operator_info_proof,
                    (
                        (witness.operator_info.pubkey.x, witness.operator_info.pubkey.y),
                        witness.operator_info.weights,
                    ),
                )
                for witness in self.non_signer_witnesses
            ],
        )

    @classmethod
    def decode(cls, data: bytes) -> Certificate:
        """Decode an ABI-encoded certificate without validating its points. Raises ValueError."""
        ((timestamp, message_hash, signature, (x, y), witnesses),) = decode_leniently([CERTIFICATE_ABI], data)
        return cls(
            timestamp,
            message_hash,
            G1Point(*signature),
            G2Point(*x, *y),
            tuple(
                NonSignerWitness(index, proof, OperatorInfo(G1Point(*key), tuple(weights)))
                for index, proof, (key, weights) in witnesses
            ),
        )


def certify(
    table: OperatorTable, message_hash: MessageHash, signatures: Mapping[Address, G1Point], backend: Backend
) -> Certificate:
    """Aggregate the signatures into a certificate, without verifying them or checking the threshold.

    Raises ValueError if there are no signers, and KeyError for a signer that is not in the table.
    """
    if not signatures:
        raise ValueError("a certificate needs at least one signer")
    signers = {table.operator(address).address for address in signatures}
    non_signers = [index for index, operator in enumerate(table.operators) if operator.address not in signers]
    if len(non_signers) <= len(signers):
        keys = [table.aggregate_g2, *(-table.operators[index].pubkey_g2 for index in non_signers)]
    else:
        keys = [table.operator(address).pubkey_g2 for address in signatures]
    return Certificate(
        reference_timestamp=table.reference_timestamp,
        message_hash=message_hash,
        signature=backend.g1_sum(list(signatures.values())),
        apk=backend.g2_sum(keys) if non_signers else table.aggregate_g2,
        non_signer_witnesses=tuple(
            NonSignerWitness(index, table.proof(index), table.operators[index].info) for index in non_signers
        ),
    )


def verify_certificate(
    certificate: Certificate, table: OperatorTable, backend: Backend, stored: Container[int] = ()
) -> tuple[StakeWeight, ...]:
    """Verify an untrusted certificate, and return the stake weights that signed it.

    The checks and their order match the on-chain verifier. `stored` holds the indices of the non-signers that the
    verifier has cached. Raises RefusedError(CERTIFICATE_REJECTED) with the verifier's error name as the detail.
    """
    _check_witnesses(certificate, table, stored)
    _check_points(certificate, backend)
    # Use the table's rows: cached witnesses carry no info, and the rest were just verified against the table.
    non_signers = [
        table.operators[witness.operator_index].info for witness in certificate.non_signer_witnesses
    ]
    signed = tuple(
        StakeWeight(total - sum(info.weights[column] for info in non_signers))
        for column, total in enumerate(table.total_weights)
    )
    signer_key = backend.g1_sum([table.aggregate_g1, *(-info.pubkey for info in non_signers)])
    digest = certificate_digest(certificate.reference_timestamp, certificate.message_hash)
    if signer_key.is_identity and certificate.apk.is_identity and certificate.signature.is_identity:
        # With no signers, both sides of the pairing equation are trivial: the verifier accepts a weight of 0.
        return signed
    if not (
        verify(certificate.apk, digest, certificate.signature, backend)
        and is_same_key(signer_key, certificate.apk, backend)
    ):
        raise rejection_error("VerificationFailed")
    return signed


def _check_witnesses(certificate: Certificate, table: OperatorTable, stored: Container[int]) -> None:
    if certificate.reference_timestamp != table.reference_timestamp:
        raise rejection_error("ReferenceTimestampDoesNotExist")
    previous = -1
    for witness in certificate.non_signer_witnesses:
        if witness.operator_index <= previous:
            raise rejection_error("NonSignerIndicesNotSorted")
        previous = witness.operator_index
        if witness.operator_index >= len(table.operators):
            raise rejection_error("InvalidOperatorIndex")
        if witness.operator_index in stored:
            continue
        if len(witness.operator_info_proof) % WORD_BYTES:
            raise rejection_error("InvalidProofLength")
        leaf = witness.operator_info.leaf()
        expected_length = len(table.proof(witness.operator_index))
        if (
            len(witness.operator_info_proof) != expected_length
            or root_from_proof(leaf, witness.operator_index, witness.operator_info_proof) != table.root
        ):
            raise rejection_error("VerificationFailed")


def _check_points(certificate: Certificate, backend: Backend) -> None:
    """Validate the curve points of the signature and the aggregate key. The point at infinity is accepted here."""
    if not certificate.signature.is_identity:
        try:
            certificate.signature.check()
        except PointError as error:
            raise rejection_error("InvalidPoint") from error
    if not certificate.apk.is_identity:
        try:
            certificate.apk.check(backend)
        except PointError as error:
            raise rejection_error("VerificationFailed") from error


def is_same_key(g1: G1Point, g2: G2Point, backend: Backend) -> bool:
    """Return True if the G1 and G2 public keys belong to the same secret key.

    The on-chain verifier makes this check as part of the pairing that verifies the signature.
    """
    return backend.pairing_is_one([(g1, G2_GENERATOR), (-G1_GENERATOR, g2)])


def rejection_error(error: str) -> RefusedError:
    """Return the error for a certificate that the verifier contract would reject with the named error."""
    return RefusedError(Reason.CERTIFICATE_REJECTED, error)
