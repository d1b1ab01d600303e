"""Finds an operator's shares in one execution or in all, and claims them together."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from hourglass.chain.client import EvmChain
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.fees.vault import FeeVault
from hourglass.errors import ChainError
from hourglass.extensions.fees.earlier.meter import StreamMeter
from hourglass.operations.arguments import fetch_execution_workflow
from hourglass.operations.pay.batches import batch_claims
from hourglass.operations.pay.shares import PER_SHARE_ERRORS, UNSETTLED, PhaseShares, Share
from hourglass.operations.pay.stream_bills import StreamBill
from hourglass.operations.payer import Payer
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId, PhaseIndex

BATCHED_CLAIM_GAS = 60_000
"""About the gas of one claim in a batch. A share that is worth less waits for a lower gas price."""


@dataclass(frozen=True, slots=True)
class Claim:
    """A share, and the phase that earned it."""

    execution: ExecutionId
    phase: PhaseIndex
    name: str
    share: Share

    def as_row(self) -> dict[str, object]:
        """Return the display fields of a claim that `collect` has returned."""
        outcome = {"claimed": self.share.call is not None, "share": self.share.amount}
        return {"phase": self.phase, "name": self.name, **outcome, "outcome": self.share.outcome}


async def read_claims(
    shares: PhaseShares, phases: Iterable[PhaseIndex], bill: StreamBill | None
) -> list[Claim]:
    """Return the operator's share of each phase, followed by its shares of that phase's ticks."""
    return await _add_names(shares, await _read_unnamed(shares, phases, bill))


async def _read_unnamed(
    shares: PhaseShares, phases: Iterable[PhaseIndex], bill: StreamBill | None
) -> list[Claim]:
    claims = []
    for index in phases:
        found = [await shares.read(index)]
        if bill is not None:
            streams = (stream for stream in bill.streams if stream.id.phase == index)
            found += [await bill.read_share(stream, shares.operator) for stream in streams]
        if found[1:] and found[0] == UNSETTLED:
            found[0] = Share(
                "not settled: no fee for the final result. The stream's ticks are paid separately"
            )
        claims += [Claim(shares.execution, index, "", share) for share in found]
    return claims


async def _add_names(shares: PhaseShares, claims: Iterable[Claim]) -> list[Claim]:
    definition = (await fetch_execution_workflow(shares.vault.chain, shares.execution)).definition
    return [replace(claim, name=definition.phases[claim.phase].name) for claim in claims]


async def find_unclaimed(vault: FeeVault, operator: Address, first: BlockNumber) -> list[Claim]:
    """Return the operator's unclaimed shares of the phases and ticks that were settled from block `first` on."""
    last, meter = (await vault.chain.head()).number, await StreamMeter.of_vault(vault)
    streams = set() if meter is None else await meter.unclaimed_streams(operator, first, last)
    phases: dict[ExecutionId, list[PhaseIndex]] = {}
    for execution, phase in sorted(await vault.unclaimed_phases(operator, first, last) | streams):
        phases.setdefault(execution, []).append(phase)
    streaming, claims = {execution for execution, _ in streams}, []
    for execution, indices in phases.items():
        try:
            bill = await StreamBill.find(vault, execution) if execution in streaming else None
        except ChainError as error:
            if error.reason not in PER_SHARE_ERRORS:
                raise
            claims.append(Claim(execution, indices[0], "", Share("").declined(error)))
            bill = None
        shares = PhaseShares(vault, execution, operator)
        found = await _read_unnamed(shares, indices, bill)
        # Anyone can settle a phase of a workflow that cannot be decoded, but this operator has not signed it.
        claims += await _add_names(shares, found) if any(claim.share.call for claim in found) else found
    return [claim for claim in claims if claim.share.call or claim.share.is_declined]


def decline_unprofitable(claims: Iterable[Claim], gas_price_wei: int) -> list[Claim]:
    """Decline the shares in ether that are worth less than the gas for claiming them."""
    return [
        replace(claim, share=claim.share.declined("it is worth less than its gas"))
        if claim.share.wei is not None and claim.share.wei < BATCHED_CLAIM_GAS * gas_price_wei
        else claim
        for claim in claims
    ]


async def read_gas_price_wei(chain: EvmChain) -> int:
    """Return what a unit of gas costs now. Raises ChainError."""
    fees = await chain.fees()
    return fees.base_fee_wei + fees.priority_fee_wei


async def collect(payer: Payer, claims: Sequence[Claim], gas_price_wei: int) -> list[Claim]:
    """Send the claims together. Return them, with those declined that would have reverted the batch.

    Warns if the gas costs more than the claims pay. Shares in a token have no price in ether, so they get no warning.
    """
    checked = [replace(claim, share=await _simulate(payer, claim.share)) for claim in claims]
    calls, gas = await batch_claims(payer, [claim.share.call for claim in checked if claim.share.call])
    amounts = [claim.share.wei for claim in checked if claim.share.call]
    if calls and None not in amounts:
        gas += sum([await payer.chain.estimate_gas(call, payer.address) for call in calls])
        if (cost := gas * gas_price_wei) > (pay := sum(filter(None, amounts))):
            payer.progress.note(
                f"! Claiming {ETHER.format_amount(pay)} costs about {ETHER.format_amount(cost)} in gas. Shares never "
                "expire: claim less often, and without naming an execution, so that many share one transaction."
            )
    for call in calls:
        await payer.send(call, "Claiming")
    return checked


async def _simulate(payer: Payer, share: Share) -> Share:
    try:
        if share.call is not None:
            await payer.chain.estimate_gas(share.call, payer.address)
    except ChainError as error:
        if error.reason not in PER_SHARE_ERRORS:
            raise
        return share.declined(error)
    return share
