"""Submits evidence of double-signing to the `EquivocationJudge`, and commits an operator to its cross-round rule."""

from hourglass.certificate.evidence import Equivocation
from hourglass.chain.calls import Receipt
from hourglass.chain.contracts.equivocation_judge import Judge
from hourglass.operations.payer import Payer
from hourglass.operations.progress import AskConsent
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address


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
