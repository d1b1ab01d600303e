"""Reads a report for another chain from the contract `Reports`, at a block that is final enough."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from agent.checks import Objection, ReportEvidence
from hourglass.certificate.digests import report_id
from hourglass.chain.codec import load_contract
from hourglass.chain.decoding import in_words
from hourglass.chain.port import Block, Chain
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import BlockNumber, ChainTime, ReferenceTimestamp
from messages.types import ReportRequest

CONSUMER, CERTIFIED = 1, 3
"""Field positions in the contract's `Report`."""
CONFIRMATIONS, PHASE_STARTED_AT, PAYLOAD = 3, 9, 10
"""Field positions in its `Consumer` and its `CertifiedResult`."""


@dataclass(frozen=True, slots=True)
class ReportReader:
    """Reads reports through the operator's own endpoint."""

    chain: Chain
    confirmations: int
    """The operator's own minimum. A workflow's creator can require more."""

    async def read(self, request: ReportRequest) -> ReportEvidence | Objection:
        """Return the report that the request points to. Raises ChainError."""
        table = await self.chain.operator_table(
            request.operator_set, ReferenceTimestamp(request.slot.attempt)
        )
        head = await self.chain.head()
        found = await self._report(request, head, self.confirmations)
        if isinstance(found, Objection):
            return found
        report, fields = found
        required = fields[CONSUMER][CONFIRMATIONS]
        if required > self.confirmations:
            found = await self._report(request, head, required)
            if isinstance(found, Objection):
                return found
            report, fields = found
        return ReportEvidence(
            table,
            report,
            report_id(request.operator_set, fields),
            request.execution_id,
            fields[CERTIFIED][PAYLOAD],
            began=ChainTime(fields[CERTIFIED][PHASE_STARTED_AT]),
            head=head,
        )

    async def _report(
        self, request: ReportRequest, head: Block, confirmations: int
    ) -> tuple[bytes, Sequence[Any]] | Objection:
        """Return the report at a block with this many confirmations, encoded and decoded. Raises ChainError."""
        contract, reports = load_contract("Reports"), request.slot.state_machine
        which = request.chain_id, request.execution_id, request.phase_index, request.number
        question = contract.call("reportOf", *which, request.result)
        block = await self._block_below(head, confirmations)
        try:
            report = await self.chain.call_at(reports, question, block)
            (fields,) = contract.answer("reportOf", report)
        except RevertedError as error:
            name, fields = contract.error(error.data)
            why = in_words(name, fields) if name else error.detail
            return Objection(Reason.RESULT_NOT_FINAL, f"As of block {block.number}: {why}")
        except ValueError as error:
            return Objection(Reason.CONTRACT_MISSING, f"{reports} is not a Reports contract: {error}.")
        return report, fields

    async def _block_below(self, head: Block, confirmations: int) -> Block:
        """Return the latest block with this many confirmations."""
        if not confirmations:
            return head
        number = BlockNumber(max(0, head.number - confirmations))
        block = await self.chain.block(number)
        if block is None:
            raise ChainError(Reason.ENDPOINT_LAGS, f"It does not have block {number}.")
        return block
