"""What an operator signs for another chain: what the contract `Reports` says of a phase's result, plus an expiry.

    ReportRequest ─▶ journal ─▶ verification pipeline ─▶ signature ─▶ answer

No handler has a part in it, and the request is believed in nothing: it only names what to ask the contract. An
aggregator that kept a phase's certificate back gets no report, since the home chain does not hold that result.
"""

import asyncio
from dataclasses import dataclass, field, replace
from typing import Protocol

import structlog

from agent.checks import Identity, Objection, check_address
from agent.signer.port import SignedBefore
from agent.verification.pipeline import PipelineIO, verify
from hourglass.certificate.slots import ObservationSlot
from hourglass.workflow.identifiers import ZERO_ADDRESS
from messages.types import Attestation, Refusal, ReportRequest

MAX_UNDER_WAY = 64
"""Reports that are being signed at once. What is asked for beyond that is asked for again."""

log = structlog.get_logger(__name__)


class ReportIO(PipelineIO, Protocol):
    """What `agent.node_io.NodeIO` does, which says what each of these promises."""

    async def recall(self, slot: ObservationSlot) -> SignedBefore | Objection:
        """What the journal has of this slot."""
        ...

    async def publish(self, answer: Attestation | Refusal) -> None:
        """Send it to the aggregators."""
        ...

    def report(self, slot: ObservationSlot, objection: Objection) -> None:
        """Tell the operator why something was not done."""
        ...


@dataclass(slots=True)
class ReportSigner:
    """One operator's reports. Owned by the event loop."""

    me: Identity
    io: ReportIO
    _under_way: set[ReportRequest] = field(default_factory=set)
    """Whole requests without their senders, so that a forged one cannot hide the real one for its slot."""

    def answer(self, request: ReportRequest, group: asyncio.TaskGroup) -> None:
        """Answer it in a task of the group. Whoever asks again meanwhile gets the same answer."""
        is_wanted = not request.wanted or self.me.operator in request.wanted
        request = replace(request, wanted=(), aggregator=ZERO_ADDRESS)
        if is_wanted and request not in self._under_way and len(self._under_way) < MAX_UNDER_WAY:
            self._under_way.add(request)
            group.create_task(self._answer(request))

    async def _answer(self, request: ReportRequest) -> None:
        try:
            objection = check_address(request.slot, self.me)
            if objection is not None:
                # It never was for this operator: no aggregator waits for a refusal.
                self.io.report(request.slot, objection)
                return
            signed = await self._signed(request)
            if isinstance(signed, Objection):
                self.io.report(request.slot, signed)
                await self.io.publish(signed.refusal(request.slot, request.operator_set, self.me.operator))
            else:
                await self.io.publish(signed)
        except Exception:
            # One report must not take all phases along.
            log.exception("a report failed", report=request.slot.execution_id.hex())
        finally:
            self._under_way.discard(request)

    async def _signed(self, request: ReportRequest) -> Attestation | Objection:
        """Return the journaled signature, or verify the report and sign it."""
        before = await self.io.recall(request.slot)
        if isinstance(before, Objection):
            return before
        if before.attestations:
            return before.attestations[0]
        verified = await verify(request, self.me, self.io)
        if isinstance(verified, Objection):
            return verified
        return await verified.attest(verified.evidence.signable[request.slot.execution_id])
