"""Passes verified values to the operator's signer without blocking the event loop."""

from dataclasses import dataclass

import structlog

from agent.checks import Rejection
from agent.metrics import AgentMetrics
from agent.signer.port import OperatorSigner
from agent.signer.queue import SigningQueue
from agent.signer.unsigned import UnsignedAttestation, UnsignedObservation
from agent.timed_steps import timed_step
from agent.tracing import AgentSpans
from hourglass.errors import SignerError
from messages.types import Attestation, Observation

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class NodeSigning:
    """The `SigningIO` of a running agent. The signer's slashing protection can still reject a value."""

    signer: OperatorSigner
    queue: SigningQueue
    metrics: AgentMetrics
    spans: AgentSpans

    @timed_step("sign")
    async def observe(self, unsigned: UnsignedObservation) -> Observation | Rejection:
        """Journal and sign an observation."""
        try:
            return await self.queue.submit(self.signer, self.signer.observe, unsigned)
        except SignerError as error:
            return Rejection(error.reason, error.detail)

    @timed_step("sign")
    async def attest(self, unsigned: UnsignedAttestation) -> Attestation | Rejection:
        """Journal and sign a result."""
        try:
            attestation = await self.queue.submit(self.signer, self.signer.attest, unsigned)
        except SignerError as error:
            return Rejection(error.reason, error.detail)
        slot = unsigned.slot
        # Ticks can come every second, so only the metrics count them.
        if slot.tick == 0:
            log.info("signed", execution=slot.execution_id.hex(), phase=slot.phase_index)
        return attestation
