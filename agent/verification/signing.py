"""Passes verified values to the operator's signer without blocking the event loop."""

from collections.abc import Callable
from dataclasses import dataclass, field

import structlog

from agent.journal.heartbeat import HEARTBEAT_INTERVAL_S
from agent.rules.checks import Rejection
from agent.signer.port import OperatorSigner
from agent.signer.queue import SigningQueue
from agent.signer.unsigned import Deferral, UnsignedAttestation, UnsignedObservation
from agent.telemetry.metrics import AgentMetrics
from agent.telemetry.timed_steps import timed_step
from agent.telemetry.tracing import AgentSpans
from hourglass.certificate.slots import ObservationSlot
from hourglass.chain.loop_time import loop_time
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import HourglassError, SignerError
from hourglass.reasons import Reason
from messages.types import Attestation, Observation

MAX_DEFERRALS = 4_096
"""Maximum number of deferrals whose outcome is cached. Matches the node's limit on duties."""
RECHECK_S = 60.0
"""Seconds after which a deferral is requested again. A remote signer may have restarted or been upgraded."""
MAX_WARNINGS = 20

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class NodeSigning:
    """The `SigningIO` of a running agent. The signer's slashing protection can still reject a value."""

    signer: OperatorSigner
    queue: SigningQueue
    metrics: AgentMetrics
    spans: AgentSpans
    _deferrals: BoundedCache[Deferral, tuple[float, Rejection | None]] = field(
        default_factory=lambda: BoundedCache(MAX_DEFERRALS)
    )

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

    async def defer(self, deferral: Deferral) -> Rejection | None:
        """Journal a deferral. Return a rejection only if the journal does not cover its scope."""
        cached = self._deferrals.get(deferral)
        if cached is not None and loop_time() < cached[0]:
            return cached[1]
        rejection = None
        recheck_s = RECHECK_S
        try:
            await self.queue.submit(self.signer, self.signer.defer, deferral)
        except SignerError as error:
            if error.reason is Reason.SIGNER_UNREACHABLE:
                recheck_s = HEARTBEAT_INTERVAL_S
            if error.reason is Reason.BELOW_WATERMARK:
                rejection = Rejection(error.reason, error.detail)
            elif cached is None:
                log.warning(
                    "the signer recorded no deferral, so a restart may cost this attempt",
                    reason=error.reason.code,
                    execution=deferral.slot.execution_id.hex(),
                )
        self._deferrals.put_most_recent(deferral, (loop_time() + recheck_s, rejection))
        return rejection

    def warnings(self, is_streaming: Callable[[ObservationSlot], bool]) -> list[HourglassError]:
        """Return up to `MAX_WARNINGS` warnings: an outdated signer, and waiting work that may be refused."""
        warnings = []
        if not self.signer.dates_conflicts:
            detail = (
                "The standalone signer is of release 0.7.0 or earlier, so after a downtime it refuses the results "
                "of running streams and waiting phases, including alarms. Upgrade the signer."
            )
            warnings.append(HourglassError(Reason.BELOW_WATERMARK, detail))
        for deferral, (recheck_at, rejection) in self._deferrals.items():
            slot = deferral.slot
            if slot.tick:
                continue  # a tick that the journal does not cover only makes its series wait
            if rejection and (loop_time() < recheck_at + RECHECK_S or is_streaming(slot)):
                work = (
                    f"may refuse the first attempt of the phases after phase {slot.phase_index}"
                    if deferral.is_speculation
                    else f"cannot sign attempt {slot.attempt} of phase {slot.phase_index}"
                )
                detail = f"Execution 0x{slot.execution_id.hex()}: this operator {work}."
                warnings.append(HourglassError(rejection.reason, detail))
        return warnings[:MAX_WARNINGS]
