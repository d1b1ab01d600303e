"""Narrows curve-independent types to their BN254 forms, and verifies aggregate signatures."""

from collections.abc import Mapping, Sequence

from hourglass.bls.curve import Backend, G1Point, G2Point
from hourglass.bls.signatures import verify
from hourglass.certificate.certificates import Certificate
from hourglass.certificate.certification import AnyCertificate, AnyTable, Signature
from hourglass.certificate.operator_table import OperatorTable
from hourglass.workflow.identifiers import Address


def certificate_of(certificate: AnyCertificate) -> Certificate:
    assert isinstance(certificate, Certificate)
    return certificate


def table_of(table: AnyTable) -> OperatorTable:
    assert isinstance(table, OperatorTable)
    return table


def points_of(signatures: Mapping[Address, Signature]) -> dict[Address, G1Point]:
    points = {who: signature for who, signature in signatures.items() if isinstance(signature, G1Point)}
    assert len(points) == len(signatures)
    return points


def verify_sum(
    public_keys: Sequence[G2Point], digest: bytes, signatures: Sequence[G1Point], backend: Backend
) -> bool:
    """Return True if the aggregate of these signatures verifies against the aggregate of these keys.

    The individual signatures may still be invalid, because two errors can cancel out.
    """
    return verify(backend.g2_sum(public_keys), digest, backend.g1_sum(signatures), backend)
