"""Phase certificates that may not be mined yet. Speculative execution uses them to predict the next phases."""

from typing import NamedTuple

from hourglass.workflow.identifiers import MessageHash, PhaseIndex, ReferenceTimestamp, Round

WORD = 32


class ClaimedResult(NamedTuple):
    """The result that a phase certificate attests to, without the signatures."""

    round: Round
    result: bytes
    reference_timestamp: ReferenceTimestamp
    message_hash: MessageHash


class PhaseCertificate(NamedTuple):
    """A phase's result and quorum certificate, as passed to `submitPhaseResult`."""

    phase_index: PhaseIndex
    round: Round
    result: bytes
    certificate: bytes
    """The ABI-encoded certificate, not yet verified."""

    @property
    def claimed_result(self) -> ClaimedResult:
        """The result that the certificate claims, read without verification.

        Both BN254 and ECDSA certificates start with the reference timestamp and the message hash.
        """
        data = self.certificate
        start = int.from_bytes(data[:WORD], "big")
        timestamp = ReferenceTimestamp(int.from_bytes(data[start : start + WORD], "big"))
        return ClaimedResult(
            self.round, self.result, timestamp, MessageHash(data[start + WORD : start + 2 * WORD])
        )
