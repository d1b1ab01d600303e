"""Reads a cross-chain report from the `Reports` contract, and checks that its result has enough confirmations.

The report is read at the latest block. If the workflow's creator replaces a consumer or revokes an account's right to
start executions, the change therefore applies immediately. Finality is checked from the result's event, so no archive
node is needed.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from agent.rules.checks import Rejection, ReportSnapshot
from hourglass.certificate.report_expiry import signable_reports
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.encoding.decoding import format_contract_error
from hourglass.chain.executions.report_finality import is_completed_by_block, last_final_block
from hourglass.chain.executions.resuming import objection_on_destination
from hourglass.chain.executions.retries import find_retried
from hourglass.chain.port import Chain, PhaseView
from hourglass.common.keccak import keccak
from hourglass.errors import RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, BlockNumber, ReferenceTimestamp
from messages.types import ReportRequest

CONSUMER = 1
"""The position of `consumer` in the contract's `Report`."""
CERTIFIED = 3
"""The position of `certified` in `Report`."""
ACCOUNT = 0
"""The position of `account` in the contract's `Consumer`."""
CONFIRMATIONS = 3
"""The position of `confirmations` in `Consumer`."""
PHASE_STARTED_AT = 9
"""The position of `phaseStartedAt` in the contract's `CertifiedResult`."""
PAYLOAD = 10
"""The position of `payload` in `CertifiedResult`."""
RESULT = 11
"""The position of `result` in `CertifiedResult`."""


@dataclass(frozen=True, slots=True)
class ReportReader:
    """Reads reports through the operator's own endpoint."""

    chain: Chain
    confirmations: int
    """The operator's minimum number of confirmations. A workflow's creator can require more."""

    async def read(self, request: ReportRequest) -> ReportSnapshot | Rejection:
        """Return the report that the request points to. Raises ChainError."""
        table = await self.chain.operator_table(
            request.operator_set, ReferenceTimestamp(request.slot.attempt)
        )
        # Read before the report, so that its lifetime counts from a time at which the creator had not changed it.
        view = await self.chain.phase(request.execution_id, request.phase_index)
        if view is None:
            return Rejection(Reason.RESULT_NOT_FINAL, "The chain has no such execution or phase.")
        fetched = await self._fetch_report(request)
        if isinstance(fetched, Rejection):
            return fetched
        report, fields = fetched
        # An operator does not know the destination chains when it signs a retry's phase.
        if retried := await find_retried(self.chain, fields[CERTIFIED][PAYLOAD]):
            reports = request.slot.state_machine
            if objection := await objection_on_destination(
                self.chain, retried[::-1], reports, request.chain_id
            ):
                return Rejection(Reason.START_UNAUTHORIZED, objection.detail)
        required = fields[CONSUMER][CONFIRMATIONS]
        if required or self.confirmations:
            if rejection := await self._check_finality(request, view, required):
                return rejection
            # The first read may have come from a fork that was reorged out before the finality check.
            if await self._fetch_report(request) != fetched:
                return Rejection(Reason.RESULT_NOT_FINAL, "The report changed while it was being read.")
        return ReportSnapshot(
            table,
            signable_reports(
                request.operator_set, report, fields, view.as_of, _definition_behind(view, fields)
            ),
            request.execution_id,
            fields[CERTIFIED][PAYLOAD],
            (view.block, view.as_of),
            (request.chain_id, Address(fields[CONSUMER][ACCOUNT])),
        )

    async def _fetch_report(self, request: ReportRequest) -> tuple[bytes, Sequence[Any]] | Rejection:
        """Return the report at the latest block, encoded and decoded. Raises ChainError."""
        contract = load_contract("Reports")
        reports = request.slot.state_machine
        report_key = request.chain_id, request.execution_id, request.phase_index, request.number
        try:
            report = await self.chain.call_latest(
                reports, contract.encode_call("reportOf", *report_key, request.result)
            )
            (fields,) = contract.decode_result("reportOf", report)
        except RevertedError as error:
            name, fields = contract.decode_error(error.data)
            return Rejection(
                Reason.RESULT_NOT_FINAL, format_contract_error(name, fields) if name else error.detail
            )
        except ValueError as error:
            return Rejection(Reason.CONTRACT_MISSING, f"{reports} is not a Reports contract: {error}.")
        return report, fields

    async def _check_finality(
        self, request: ReportRequest, view: PhaseView, required: int
    ) -> Rejection | None:
        """Check that the result has as many confirmations as the workflow's creator and this operator each require.

        Raises ChainError.
        """
        last = min(
            await last_final_block(self.chain, required, view.block),
            BlockNumber(view.block - self.confirmations),
        )
        if await is_completed_by_block(
            self.chain, request.execution_id, request.phase_index, view, request.result, last
        ):
            return None
        return Rejection(
            Reason.RESULT_NOT_FINAL, f"The result is not in the final blocks, which end at {last}."
        )


def _definition_behind(view: PhaseView, report: Sequence[Any]) -> bytes | None:
    """Return the definition hash in `view` if that same read shows the report's result, and None otherwise.

    The view and the report are two reads. Across a reorg, the same workflow and execution IDs can belong to another
    definition, whose result must not be signed under this hash.
    """
    certified = report[CERTIFIED]
    is_same = (view.result_hash, view.started_at) == (keccak(certified[RESULT]), certified[PHASE_STARTED_AT])
    return view.definition_hash if is_same else None
