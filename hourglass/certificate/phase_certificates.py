"""Certificates that the chain may not have taken yet: they tell how the next phases will start."""

from typing import NamedTuple

from hourglass.workflow.identifiers import MessageHash, PhaseIndex, ReferenceTimestamp, Round

WORD = 32


class ClaimedResult(NamedTuple):
    """What a phase's certificate claims, without its signatures."""

    round: Round
    result: bytes
    reference_timestamp: ReferenceTimestamp
    message_hash: MessageHash


class PhaseCertificate(NamedTuple):
    """A phase's result with its quorum's certificate, as `submitPhaseResult` takes both."""

    phase_index: PhaseIndex
    round: Round
    result: bytes
    certificate: bytes
    """The ABI encoding, unchecked."""

    @property
    def claim(self) -> ClaimedResult:
        """What it claims. Table and message are the first two words of either curve's certificate."""
        data = self.certificate
        start = int.from_bytes(data[:WORD], "big")
        timestamp = ReferenceTimestamp(int.from_bytes(data[start : start + WORD], "big"))
        return ClaimedResult(
            self.round, self.result, timestamp, MessageHash(data[start + WORD : start + 2 * WORD])
        )
