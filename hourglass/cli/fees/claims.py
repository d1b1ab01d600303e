"""Claims an operator's share of each phase's fee, for one execution."""

from dataclasses import dataclass

from hourglass.certificate.operator_table import OperatorTable
from hourglass.chain.fees.tokens import read_currency
from hourglass.chain.fees.vault import FeeVault
from hourglass.errors import ChainError
from hourglass.operations.payer import Payer
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex

PER_PHASE_ERRORS = frozenset({Reason.TABLE_UNAVAILABLE, Reason.TABLE_MISMATCH, Reason.CALL_REFUSED})
"""The errors that affect the fee claim of only one phase. After such an error, the other phases are still claimed."""


@dataclass(frozen=True, slots=True)
class ClaimResult:
    """The outcome of one phase's claim."""

    claimed: bool
    share: str
    outcome: str


@dataclass(frozen=True, slots=True)
class FeeClaimer:
    """Claims one operator's share of the fees of one execution."""

    payer: Payer
    vault: FeeVault
    execution: ExecutionId
    operator: Address

    async def claim(self, phase: PhaseIndex) -> ClaimResult:
        """Claim the operator's share of one phase's fee. Raises ChainError for errors that affect all phases."""
        try:
            return await self._claim(phase)
        except ChainError as error:
            if error.reason not in PER_PHASE_ERRORS:
                raise
            return ClaimResult(False, "", f"not claimed: {error}")

    async def _claim(self, phase: PhaseIndex) -> ClaimResult:
        pool = await self.vault.reward_pool(self.execution, phase)
        if pool is None:
            return ClaimResult(
                False, "", "not settled: the phase has not completed, or nothing was paid for it"
            )
        table = await self.payer.chain.operator_table(pool.operator_set, pool.reference_timestamp)
        index = table.index_of(self.operator)
        if index is None:
            return ClaimResult(False, "", f"the operator was not in {pool.operator_set} then")
        if isinstance(table, OperatorTable):
            signed = await self.vault.has_signed(self.execution, phase, index)
            call = self.vault.build_claim_call(self.execution, phase, table, index)
        else:
            signers = await self.vault.signers(self.execution, phase)
            signed = table.operators[index].key in signers
            call = self.vault.build_ecdsa_claim_call(self.execution, phase, index, signers)
        if not signed:
            return ClaimResult(False, "", "did not sign")
        currency = await read_currency(self.payer.chain, pool.token)
        share = pool.share_of(table.operators[index].weights[0])
        if await self.vault.has_claimed(self.execution, phase, index):
            return ClaimResult(False, currency.format_amount(share), "claimed before")
        if not share:
            return ClaimResult(False, "", "its share rounds down to nothing")
        await self.payer.send(call)
        return ClaimResult(True, currency.format_amount(share), "claimed")
