"""Converts ticks to the on-chain verifier's format, so that a contract can check them."""

from hourglass.bls.curve import Backend, G1Point
from hourglass.certificate.certificates import Certificate, NonSignerWitness
from hourglass.certificate.certification import AnyCertificate
from hourglass.certificate.ecdsa_table import EcdsaCertificate, EcdsaOperatorTable
from hourglass.certificate.phase_certificates import CertifiedTick, decode_bitmap
from hourglass.certificate.ticks import TickScope


def tick_to_certificate(tick: CertifiedTick, scope: TickScope, backend: Backend) -> AnyCertificate:
    """Convert a tick to an on-chain certificate. Raises ValueError for an invalid bitmap or point."""
    table = scope.table
    indices = decode_bitmap(tick.signers, len(table.operators))
    if not indices:
        raise ValueError("the tick has no signers")
    message_hash = scope.message_hash(tick)
    if isinstance(table, EcdsaOperatorTable):
        return EcdsaCertificate(table.reference_timestamp, message_hash, tick.signature)
    signers = set(indices)
    return Certificate(
        reference_timestamp=table.reference_timestamp,
        message_hash=message_hash,
        signature=G1Point.from_bytes(tick.signature),
        apk=backend.g2_sum([table.operators[index].pubkey_g2 for index in indices]),
        non_signer_witnesses=tuple(
            NonSignerWitness(index, table.proof(index), operator.info)
            for index, operator in enumerate(table.operators)
            if index not in signers
        ),
    )
