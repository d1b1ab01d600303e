"""An operator's share of a fee, and its share of each phase of one execution."""

from dataclasses import dataclass, replace

from hourglass.certificate.operator_table import OperatorTable
from hourglass.chain.calls import CallContract
from hourglass.chain.fees.tokens import read_currency
from hourglass.errors import ChainError
from hourglass.extensions.fees.earlier.vault import EarlierVault
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex

PER_SHARE_ERRORS = frozenset({Reason.TABLE_UNAVAILABLE, Reason.TABLE_MISMATCH, Reason.CALL_REFUSED})
"""The errors that affect only one share. After such an error, the other shares are still claimed."""


@dataclass(frozen=True, slots=True)
class Share:
    """An operator's share of a phase's fee or of a stream's ticks."""

    outcome: str
    """Why there is nothing to claim, or what to report once `call` has been sent."""
    amount: str = ""
    call: CallContract | None = None
    wei: int | None = None
    """The amount, if it is in ether."""
    is_declined: bool = False

    def declined(self, reason: object) -> Share:
        """Return the share without its claim."""
        return replace(self, outcome=f"not claimed: {reason}", call=None, is_declined=True)


UNSETTLED = Share("not settled: the phase has not completed, or nothing was paid for it")


@dataclass(frozen=True, slots=True)
class PhaseShares:
    """Reads one operator's shares of the phase fees of one execution."""

    vault: EarlierVault
    execution: ExecutionId
    operator: Address

    async def read(self, phase: PhaseIndex) -> Share:
        """Return the operator's share of one phase's fee. Raises ChainError for errors that affect all phases."""
        try:
            return await self._read(phase)
        except ChainError as error:
            if error.reason not in PER_SHARE_ERRORS:
                raise
            return Share("").declined(error)

    async def _read(self, phase: PhaseIndex) -> Share:
        pool = await self.vault.reward_pool(self.execution, phase)
        if pool is None:
            return UNSETTLED
        table = await self.vault.chain.operator_table(pool.operator_set, pool.reference_timestamp)
        index = table.index_of(self.operator)
        if index is None:
            return Share(f"the operator was not in {pool.operator_set} then")
        if isinstance(table, OperatorTable):
            signed = await self.vault.has_signed(self.execution, phase, index)
            call = self.vault.build_claim_call(self.execution, phase, table, index)
        else:
            signers = await self.vault.signers(self.execution, phase)
            signed = table.operators[index].key in signers
            call = self.vault.build_ecdsa_claim_call(self.execution, phase, index, signers)
        if not signed:
            return Share("did not sign")
        currency = await read_currency(self.vault.chain, pool.token)
        share = pool.share_of(table.operators[index].weights[0])
        if await self.vault.has_claimed(self.execution, phase, index):
            return Share("claimed before", currency.format_amount(share))
        if not share:
            return Share("its share rounds down to nothing")
        return Share("claimed", currency.format_amount(share), call, None if pool.token else share)
