"""Sends the transactions of slashing: accusations, vetoes, executions, and a judge's evidence and commitments."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Self

from hourglass.avs.slashing.signed_values import SignedValue
from hourglass.avs.slashing.slashed_set import SlashedSet, no_terms_error, slash_state
from hourglass.avs.slashing.slasher import Slash, SlasherTerms
from hourglass.certificate.evidence import Equivocation
from hourglass.chain.calls import CallContract, Receipt
from hourglass.chain.contracts.equivocation_judge import Judge
from hourglass.chain.contracts.slashing import Stage
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import RefusedError, RevertedError
from hourglass.operations.payer import Payer
from hourglass.operations.progress import AskConsent
from hourglass.operations.safe_mode import is_for_safe
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address


@dataclass(frozen=True, slots=True)
class Accusation:
    """An arbiter's ruling that a signed value was false."""

    slashed: SlashedSet
    signed: SignedValue
    terms: SlasherTerms
    """The current slasher's terms."""
    description: str

    @classmethod
    def prepare(cls, slashed: SlashedSet, signed: SignedValue, description: str) -> Self:
        """Raise RefusedError if nobody can be slashed for the value, and ConfigError if the slasher has no terms."""
        if excuse := signed.excuse:
            raise RefusedError(
                Reason.EVIDENCE_VOID, f"Nobody can be slashed for this value, because {excuse}."
            )
        if slashed.exposure.terms is None:
            raise no_terms_error(slashed.key, slashed.exposure)
        return cls(slashed, signed, slashed.exposure.terms, description)

    async def submit(self, payer: Payer, confirm: AskConsent) -> list[Address]:
        """Accuse each signer that is not accused yet, and return those signers.

        Raises ConfigError unless the payer is an arbiter, RefusedError if the evidence is too old, or ChainError.
        """
        slashed = self.slashed
        signed = self.signed
        exposure = self.slashed.exposure
        if exposure.powers:
            slashed.require_role(payer.address, "arbiter", exposure.powers.arbiters)
        known, now = await slashed.read()
        # The offence is dated by its table, because a signer's stake may have begun to leave at that time.
        timestamp = signed.table.reference_timestamp
        if now + self.terms.veto_window_s > (expiry := timestamp + self.terms.evidence_lifetime_s):
            detail = f"The evidence expires at {format_timestamp(expiry)}, before a veto window would end."
            raise RefusedError(Reason.EVIDENCE_VOID, detail)
        taken = {slash.id for slash in known if slash.slasher == exposure.slasher.address}
        if accused := [operator for operator in signed.signers if signed.ruling_id(operator) not in taken]:
            confirm(f"Was the value false? This accuses {', '.join(map(str, accused))}.")
        for operator in accused:
            arguments = slashed.key, operator, signed.ruling_id(operator), timestamp, self.description
            await payer.send(exposure.slasher.call("slash", *arguments), "Accusing a signer")
        return accused


@dataclass(frozen=True, slots=True)
class FailedStep:
    """A step of `execute_due_slashes` that failed."""

    step: str
    error: str


async def veto_slashes(
    payer: Payer, slashed: SlashedSet, wanted: Sequence[Slash], now: int, confirm: AskConsent
) -> list[Slash]:
    """Veto those of the wanted slashes that the payer may veto, and return them. `now` is the chain's time.

    Raises ConfigError if the payer may veto none of them. Raises ChainError.
    """
    # The current and the pending slasher may have different vetoers, and an ID may be used in both.
    account = payer.address
    exposures = {exposure.slasher.address: exposure for exposure in slashed.exposures}
    chosen = []
    vetoers = set[Address]()
    for slash in wanted:
        powers = exposures[slash.slasher].powers
        vetoers.update(powers.vetoers if powers else [account])
        if powers is None or account in powers.vetoers:
            chosen.append(slash)
    slashed.require_role(account, "vetoer", tuple(sorted(vetoers)))
    remaining = [slash for slash in chosen if slash.stage is not Stage.VETOED]
    # An ID whose window has closed in one slasher must not block its veto in the other.
    vetoable = [slash for slash in remaining if slash_state(slash, now) == "pending"]
    vetoable_ids = {slash.id for slash in vetoable}
    remaining = vetoable + [slash for slash in remaining if slash.id not in vetoable_ids]
    if is_for_safe() and len({slash.slasher for slash in remaining}) > 1:
        # A batch reverts as a whole, so the pending slasher could undo the vetoes in the current one.
        remaining = [slash for slash in remaining if slash.slasher == remaining[0].slasher]
        payer.progress.warn("This batch covers one of two slashers. Execute it, then run the command again.")
    if remaining:
        confirm(f"Veto {len(remaining)} slashes? Their evidence cannot be used again.")
    for slash in remaining:
        await payer.send(exposures[slash.slasher].slasher.call("veto", slash.id), "Vetoing")
    return remaining


async def execute_due_slashes(payer: Payer, slashed: SlashedSet) -> list[FailedStep]:
    """Execute the due slashes, and make the due payouts. Return the steps that failed. Raises ChainError."""
    slasher = slashed.exposure.slasher
    rejections = []

    async def send(call: CallContract, label: str) -> None:
        try:
            await payer.send(call, label)
        except RevertedError as error:
            rejections.append(FailedStep(label, str(error)))

    slashes, now = await slashed.read()
    if (slasher.address, "slashes") in slashed.unreadable:
        rejections.append(FailedStep("Reading the slashes", f"{slasher.address} cannot be read."))
    for slash in slashes:
        if slash.slasher == slasher.address and slash.is_pending(now) and slash.executable_at <= now:
            await send(slasher.call("execute", slash.id), f"Slashing {slash.operator}")
    for payout in await slashed.payouts():
        if payout.is_due:
            await send(payout.call, f"Releasing the stake of slash {payout.number}")
    return rejections


async def submit_evidence(payer: Payer, judge: Address, evidence: Equivocation) -> Receipt | None:
    """Submit verified evidence, so that the judge proposes a slash. Return None if the offence was judged before.

    Raises HourglassError if the judge cannot take the evidence, or if a request fails.
    """
    contract = Judge(payer.chain, judge)
    if evidence.second_round is not None:
        await require_cross_round_support(contract)
    if await contract.has_judged(evidence):
        return None
    call = contract.build_judge_call(evidence)
    await contract.check_key_owner(evidence)
    return await payer.send(call, "Submitting the evidence")


async def commit_operator(payer: Payer, judge: Address, operator: Address, confirm: AskConsent) -> int | None:
    """Opt an operator in to slashing for conflicts across rounds, and return the time of its commitment.

    Raises ConfigError unless the payer is the operator and the judge supports it. Raises ChainError.
    """
    if payer.address != operator:
        raise invalid_config_error(
            f"The account is {payer.address}, but the agent's operator is {operator}: give its key with --key."
        )
    contract = Judge(payer.chain, judge)
    await require_cross_round_support(contract)
    if (committed_at := await contract.committed_at(operator)) is not None:
        return committed_at
    confirm(f"Do all agents of {operator} run with `committed_to_judge`? The commitment cannot be undone.")
    await payer.send(contract.build_commit_call(), "Committing")
    return await contract.committed_at(operator)


async def require_cross_round_support(contract: Judge) -> None:
    """Raise ConfigError if the judge cannot judge conflicts across rounds."""
    if not await contract.supports_cross_round_evidence():
        raise invalid_config_error(
            f"The judge at {contract.address} is from an earlier release and does not support cross-round evidence: "
            "ask the AVS to deploy a new EquivocationJudge."
        )
