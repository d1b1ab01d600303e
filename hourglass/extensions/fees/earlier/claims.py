"""Finds an operator's shares in one execution or in all."""

from collections.abc import Iterable
from dataclasses import dataclass, replace

from hourglass.chain.executions.execution_workflow import fetch_execution_workflow
from hourglass.errors import ChainError
from hourglass.extensions.fees.earlier.meter import StreamMeter
from hourglass.extensions.fees.earlier.shares import PER_SHARE_ERRORS, UNSETTLED, PhaseShares, Share
from hourglass.extensions.fees.earlier.stream_bills import StreamBill
from hourglass.extensions.fees.earlier.vault import EarlierVault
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


async def find_unclaimed(vault: EarlierVault, operator: Address, first: BlockNumber) -> list[Claim]:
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
