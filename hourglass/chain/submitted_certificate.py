"""Extracts the certificate that completed a phase from the transaction's calldata.

No event contains the certificate, but calldata stays on chain. A submission may be wrapped by another contract, a smart
account or a batch, so the call is searched for within the data. A certificate is accepted only if it verifies.
"""

from hourglass.bls.curve import Backend
from hourglass.certificate.certification import (
    AnyCertificate,
    AnyTable,
    decode_certificate,
    verify_certificate_for_curve,
)
from hourglass.chain.codec import SELECTOR_BYTES, load_contract
from hourglass.errors import RefusedError
from hourglass.workflow.events import PhaseCompleted
from hourglass.workflow.identifiers import WORD_BYTES, MessageHash

SUBMIT = "submitPhaseResult"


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


def decode_verified_certificate(
    encoded: bytes, expected: MessageHash, table: AnyTable, backend: Backend
) -> AnyCertificate | None:
    """Decode a certificate and verify it locally. Returns None if it is invalid or does not sign `expected`."""
    try:
        certificate = decode_certificate(table, encoded)
        # The on-chain verifier may have cached any operator, so require no non-signer proofs.
        verify_certificate_for_curve(certificate, table, backend, stored=range(len(table.operators)))
    except (RefusedError, ValueError):
        return None
    return certificate if certificate.message_hash == expected else None
