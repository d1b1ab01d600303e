"""What an operator signs for another chain: what the contract `Reports` says of a phase's result, word for word.

    ReportRequest ─▶ journal ─▶ stake table ─▶ Reports.reportOf, as it was some blocks ago ─▶ signature ─▶ answer

No handler has a part in it, and the request is believed in nothing: it only names what to ask the contract. An
aggregator that kept a phase's certificate back gets no report, since the home chain does not hold that result.
"""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, Protocol

import structlog

from agent.checks import Identity, Objection, check_address, check_membership
from agent.signer.port import SignedBefore, UnsignedAttestation
from hourglass.certificate.digests import report_id
from hourglass.certificate.ecdsa_table import EcdsaOperatorTable
from hourglass.certificate.slots import ObservationSlot
from hourglass.chain.codec import load_contract
from hourglass.chain.decoding import in_words
from hourglass.chain.port import Block, Chain
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    BlockNumber,
    ChainTime,
    InputsHash,
    ReferenceTimestamp,
    Round,
)
from messages.types import Attestation, Refusal, ReportRequest

MAX_UNDER_WAY = 64
"""Reports that are being signed at once. What is asked for beyond that is asked for again."""
NO_INPUTS = InputsHash(bytes(WORD_BYTES))
"""Nothing is computed, so there is nothing to compute from."""
CONSUMER, CERTIFIED = 1, 3
"""Places in the contract's `Report`."""
CONFIRMATIONS, PHASE_STARTED_AT = 3, 9
"""Places in its `Consumer` and its `CertifiedResult`."""

log = structlog.get_logger(__name__)


class ReportIO(Protocol):
    """What `agent.node_io.NodeIO` does, which says what each of these promises."""

    async def recall(self, slot: ObservationSlot) -> SignedBefore | Objection:
        """What the journal has of this slot."""
        ...

    async def attest(self, unsigned: UnsignedAttestation) -> Attestation | Objection:
        """Journal and sign."""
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
    chain: Chain
    _under_way: set[ObservationSlot] = field(default_factory=set)

    def answer(self, request: ReportRequest, group: asyncio.TaskGroup) -> None:
        """Answer it in a task of the group. Whoever asks again meanwhile gets the same answer."""
        is_wanted = not request.wanted or self.me.operator in request.wanted
        if is_wanted and request.slot not in self._under_way and len(self._under_way) < MAX_UNDER_WAY:
            self._under_way.add(request.slot)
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
            self._under_way.discard(request.slot)

    async def _signed(self, request: ReportRequest) -> Attestation | Objection:
        """What was signed before, or else what the chain says now."""
        before = await self.io.recall(request.slot)
        if isinstance(before, Objection):
            return before
        if before.attestations:
            return before.attestations[0]
        try:
            unsigned = await self._read(request)
        except ChainError as error:
            return Objection(error.reason, error.detail)
        return unsigned if isinstance(unsigned, Objection) else await self.io.attest(unsigned)

    async def _read(self, request: ReportRequest) -> UnsignedAttestation | Objection:
        """The report as this operator's own endpoint has it. Raises ChainError."""
        slot, timestamp = request.slot, ReferenceTimestamp(request.slot.attempt)
        table = await self.chain.operator_table(request.operator_set, timestamp)
        objection = check_membership(table, self.me)
        if objection is not None:
            return objection
        found = await self._report(request, self.me.confirmations)
        if isinstance(found, Objection):
            return found
        report, told = found
        wanted = told[CONSUMER][CONFIRMATIONS]
        if wanted > self.me.confirmations:
            # The workflow's creator wants it to be more final than this node needs it.
            found = await self._report(request, wanted)
            if isinstance(found, Objection):
                return found
            report, told = found
        if slot.execution_id != report_id(request.operator_set, told):
            return Objection(
                Reason.RESULT_NOT_FINAL, "It is another report here: the consumer was named anew."
            )
        if len(report) > slot.kind.max_result_bytes:
            return Objection(Reason.RESULT_TOO_LARGE, f"The report has {len(report)} bytes.")
        return UnsignedAttestation(
            slot.in_round(Round(0)),
            request.operator_set,
            NO_INPUTS,
            timestamp,
            report,
            # No report can have been signed before the phase began.
            began=ChainTime(told[CERTIFIED][PHASE_STARTED_AT]),
            ecdsa_domain=table.domain_separator if isinstance(table, EcdsaOperatorTable) else None,
        )

    async def _report(
        self, request: ReportRequest, confirmations: int
    ) -> tuple[bytes, Sequence[Any]] | Objection:
        """What the contract says as of a block on which so many stand, as bytes and in parts. Raises ChainError."""
        contract, reports = load_contract("Reports"), request.slot.state_machine
        which = request.chain_id, request.execution_id, request.phase_index, request.number
        question = contract.call("reportOf", *which, request.result)
        block = await self._block_below(confirmations)
        try:
            report = await self.chain.call_at(reports, question, block)
            (told,) = contract.answer("reportOf", report)
        except RevertedError as error:
            name, fields = contract.error(error.data)
            why = in_words(name, fields) if name else error.detail
            return Objection(Reason.RESULT_NOT_FINAL, f"As of block {block.number}: {why}")
        except ValueError as error:
            return Objection(Reason.CONTRACT_MISSING, f"{reports} is not a Reports contract: {error}.")
        return report, told

    async def _block_below(self, confirmations: int) -> Block:
        """The newest block on which so many others stand."""
        head = await self.chain.head()
        if not confirmations:
            return head
        number = BlockNumber(max(0, head.number - confirmations))
        block = await self.chain.block(number)
        if block is None:
            raise ChainError(Reason.ENDPOINT_LAGS, f"It does not have block {number}.")
        return block
