"""Signs the ticks of a `watch` in place of the operators of `chain_under_test`."""

from dataclasses import replace

from support.chain.backends import MEMBERS

from hourglass.bls.signatures import default_backend, sign
from hourglass.certificate.certificates import certify
from hourglass.certificate.digests import certificate_digest
from hourglass.certificate.operator_table import OperatorTable
from hourglass.certificate.stream_proofs import StreamProof, StreamSource
from hourglass.workflow.streams.latest import StreamFormat, StreamValue


def prove_tick(
    source: StreamSource,
    table: OperatorTable,
    definition: bytes,
    time: int,
    value: bytes,
    *,
    version: int = 1,
    number: int = 1,
    signers: slice = slice(None),
) -> StreamProof:
    """Return the proof of a value in the execution with this number, which the workflow's creator has started."""
    signed = StreamValue(time, 1, value, definition, StreamFormat.WITH_DEFINITION)
    proof = StreamProof(version, number, source.creator, 1, 1, 0, signed, b"")
    message, backend = proof.message_hash(source), default_backend()
    digest = certificate_digest(table.reference_timestamp, message)
    members = MEMBERS[source.operator_set][signers]
    signatures = {member.operator: sign(member.key, digest, backend) for member in members}
    return replace(proof, certificate=certify(table, message, signatures, backend).encode())
