"""Extracts the certificate that completed a phase from the transaction's calldata.

No event contains the certificate, but calldata stays on chain. A submission may be wrapped by another contract, a smart
account or a batch, so the call is searched for within the data. A certificate is accepted only if it verifies.
"""

from collections.abc import Iterator

from hourglass.bls.curve import Backend
from hourglass.certificate.certification import (
    AnyCertificate,
    AnyTable,
    decode_certificate,
    verify_certificate_for_curve,
)
from hourglass.chain.encoding.codec import SELECTOR_BYTES, load_contract
from hourglass.errors import RefusedError
from hourglass.workflow.execution.events import PhaseCompleted
from hourglass.workflow.identifiers import WORD_BYTES, MessageHash, ReferenceTimestamp

SUBMIT = "submitPhaseResult"
FIELDS_OFFSET = WORD_BYTES.to_bytes(WORD_BYTES)
"""The first word of a certificate's standard encoding."""
MAX_TIMESTAMP = 2**32 - 1


def extract_certificate(
    data: bytes,
    completed: PhaseCompleted,
    expected: MessageHash,
    table: AnyTable,
    backend: Backend,
) -> AnyCertificate | None:
    """Find the certificate that completed the phase in the transaction's calldata.

    Returns None if the calldata contains no valid certificate that signs `expected`.
    """
    machine = load_contract("WorkflowStateMachine")
    head = machine.encode_call(
        SUBMIT, completed.execution_id, completed.phase_index, completed.round, b"", b""
    )
    start = data.find(head[: SELECTOR_BYTES + 3 * WORD_BYTES])
    if start < 0:
        return None
    try:
        *_, encoded = machine.decode_arguments(SUBMIT, data[start:])
        return decode_verified_certificate(encoded, expected, table, backend)
    except ValueError:
        return None


def find_certificates(data: bytes, message_hash: MessageHash) -> Iterator[tuple[ReferenceTimestamp, bytes]]:
    """Yield everything in the data that starts like a certificate of this message, with its table's timestamp.

    A certificate's own offset is no guide. Feeds and deliveries ignore it, and the state machine follows it to any
    place in the calldata.
    """
    start = WORD_BYTES - 1
    while (start := data.find(message_hash, start + 1)) >= 0:
        fields = data[start - WORD_BYTES :]
        if (timestamp := int.from_bytes(fields[:WORD_BYTES])) <= MAX_TIMESTAMP:
            yield ReferenceTimestamp(timestamp), FIELDS_OFFSET + fields


def decode_verified_certificate(
    encoded: bytes, expected: MessageHash, table: AnyTable, backend: Backend
) -> AnyCertificate | None:
    """Decode a certificate and verify it locally. Returns None if it is invalid or does not sign `expected`."""
    try:
        certificate = decode_certificate(table, encoded)
        # The on-chain verifier may have cached any operator, so require no non-signer proofs.
        verify_certificate_for_curve(certificate, table, backend, stored=range(len(table.operators)))
    except RefusedError, ValueError:
        return None
    return certificate if certificate.message_hash == expected else None
