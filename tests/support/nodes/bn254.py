"""What a test knows and a type does not say: that this set signs on BN254."""

from collections.abc import Mapping, Sequence

from hourglass.bls.curve import Backend, G1Point, G2Point
from hourglass.bls.signatures import verify
from hourglass.certificate.certificates import Certificate
from hourglass.certificate.certification import AnyCertificate, AnyTable, Signature
from hourglass.certificate.operator_table import OperatorTable
from hourglass.workflow.identifiers import Address


def certificate_of(certificate: AnyCertificate) -> Certificate:
    """A BN254 certificate."""
    assert isinstance(certificate, Certificate)
    return certificate


def table_of(table: AnyTable) -> OperatorTable:
    """A BN254 set's table."""
    assert isinstance(table, OperatorTable)
    return table


def points_of(signatures: Mapping[Address, Signature]) -> dict[Address, G1Point]:
    """BN254 signatures."""
    points = {who: one for who, one in signatures.items() if isinstance(one, G1Point)}
    assert len(points) == len(signatures)
    return points


def verify_sum(
    public_keys: Sequence[G2Point], digest: bytes, signatures: Sequence[G1Point], backend: Backend
) -> bool:
    """Do these signatures of one digest, summed, verify against these keys, summed?

    True says nothing about single ones: two bad signatures may cancel, and the sum is valid all the same.
    """
    return verify(backend.g2_sum(public_keys), digest, backend.g1_sum(signatures), backend)
