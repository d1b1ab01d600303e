"""Signs cross-chain reports: a phase's result as the `Reports` contract encodes it, or the next operator table.

    request ─▶ journal ─▶ verification pipeline ─▶ signature ─▶ response

No handler runs, and the request is not trusted: it only identifies the report to read from the contract. An aggregator
that withholds a phase's certificate cannot obtain a report, because the source chain does not have that result.
"""

import asyncio
from dataclasses import dataclass, field, replace
from typing import Protocol

import structlog

from agent.rules.checks import Identity, Rejection, check_chain_and_contract
from agent.signer.port import SigningHistory
from agent.verification.pipeline import PipelineIO, verify
from hourglass.certificate.slots import ObservationSlot
from hourglass.workflow.identifiers import ZERO_ADDRESS
from messages.types import AnyReportRequest, Attestation, Refusal

MAX_IN_FLIGHT = 64
"""Maximum number of reports signed concurrently. Further requests are dropped, and aggregators resend them."""

log = structlog.get_logger(__name__)


class ReportIO(PipelineIO, Protocol):
    """The I/O needed to sign reports. Implemented by `agent.node_io.NodeIO`."""

    async def read_signed_history(self, slot: ObservationSlot) -> SigningHistory | Rejection:
        """Return what the journal holds for this slot."""
        ...

    async def publish(self, response: Attestation | Refusal) -> None:
        """Publish a response to the aggregators."""
        ...

    def log_rejection(self, slot: ObservationSlot, rejection: Rejection) -> None:
        """Record a rejection in the operator's log and metrics."""
        ...


@dataclass(slots=True)
class ReportSigner:
    """Handles one operator's cross-chain report requests. Must be used only from the event loop."""

    identity: Identity
    io: ReportIO
    _in_flight: set[AnyReportRequest] = field(default_factory=set)
    """The requests being handled, with their sender fields cleared. Duplicates are detected by content rather than by
    slot, so a forged request cannot block a valid request for the same slot.
    """

    def handle(self, request: AnyReportRequest, group: asyncio.TaskGroup) -> None:
        """Handle the request in a new task of the group. Duplicates of an in-flight request share its response."""
        is_wanted = not request.wanted or self.identity.operator in request.wanted
        request = replace(request, wanted=(), aggregator=ZERO_ADDRESS)
        if is_wanted and request not in self._in_flight and len(self._in_flight) < MAX_IN_FLIGHT:
            self._in_flight.add(request)
            group.create_task(self._sign_and_publish(request))

    async def _sign_and_publish(self, request: AnyReportRequest) -> None:
        try:
            rejection = check_chain_and_contract(request.slot, self.identity)
            if rejection is not None:
                # The request is for another chain or contract, so no aggregator is waiting for a refusal.
                self.io.log_rejection(request.slot, rejection)
                return
            signed = await self._get_or_sign_report(request)
            if isinstance(signed, Rejection):
                self.io.log_rejection(request.slot, signed)
                await self.io.publish(
                    signed.to_refusal(request.slot, request.operator_set, self.identity.operator)
                )
            else:
                await self.io.publish(signed)
        except Exception:
            # Isolate the failure, so that one report cannot cancel the other tasks in the group.
            log.exception("a report failed", report=request.slot.execution_id.hex())
        finally:
            self._in_flight.discard(request)

    async def _get_or_sign_report(self, request: AnyReportRequest) -> Attestation | Rejection:
        journaled = await self.io.read_signed_history(request.slot)
        if isinstance(journaled, Rejection):
            return journaled
        if journaled.attestations:
            return journaled.attestations[0]
        verified = await verify(request, self.identity, self.io)
        if isinstance(verified, Rejection):
            return verified
        return await verified.attest(verified.snapshot.report_for(request.slot))
