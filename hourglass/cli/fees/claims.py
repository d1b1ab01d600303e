"""Claims an operator's share of each phase's fee, for one execution."""

from dataclasses import dataclass

from hourglass.certificate.operator_table import OperatorTable
from hourglass.chain.fees.tokens import currency_of
from hourglass.chain.fees.vault import FeeVault
from hourglass.cli.common.sending import Payer
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex

OF_ONE_PHASE = frozenset({Reason.TABLE_UNAVAILABLE, Reason.TABLE_MISMATCH, Reason.CALL_REFUSED})
"""Error reasons that affect only one phase's claim, so the remaining phases are still claimed."""


@dataclass(frozen=True, slots=True)
class Claim:
    """The outcome of one phase's claim."""

    claimed: bool
    share: str
    outcome: str


@dataclass(frozen=True, slots=True)
class Claims:
    """One operator's claims for one execution."""

    payer: Payer
    vault: FeeVault
    execution: ExecutionId
    operator: Address

    async def claim(self, phase: PhaseIndex) -> Claim:
        """Claim the operator's share of one phase's fee. Raises ChainError for errors that affect all phases."""
        try:
            return await self._claim(phase)
        except ChainError as error:
            if error.reason not in OF_ONE_PHASE:
                raise
            return Claim(False, "", f"not claimed: {error}")

    async def _claim(self, phase: PhaseIndex) -> Claim:
        pool = await self.vault.pool(self.execution, phase)
        if pool is None:
            return Claim(False, "", "not settled: the phase has not completed, or nothing was paid for it")
        table = await self.payer.chain.operator_table(pool.operator_set, pool.reference_timestamp)
        index = table.index_of(self.operator)
        if index is None:
            return Claim(False, "", f"the operator was not in {pool.operator_set} then")
        if isinstance(table, OperatorTable):
            signed = await self.vault.signed(self.execution, phase, index)
            call = self.vault.claim(self.execution, phase, table, index)
        else:
            signers = await self.vault.signers(self.execution, phase)
            signed = table.operators[index].key in signers
            call = self.vault.claim_as_signer(self.execution, phase, index, signers)
        if not signed:
            return Claim(False, "", "did not sign")
        currency = await currency_of(self.payer.chain, pool.token)
        share = pool.share_of(table.operators[index].weights[0])
        if await self.vault.has_claimed(self.execution, phase, index):
            return Claim(False, currency.shown(share), "claimed before")
        if not share:
            return Claim(False, "", "its share rounds down to nothing")
        await self.payer.send(call)
        return Claim(True, currency.shown(share), "claimed")
