"""Proposes a definition to one trust policy, and changes who may propose and who may start."""

from dataclasses import dataclass

from hourglass.certificate.digests import definition_hash
from hourglass.common.keccak import keccak
from hourglass.extensions.delivery.contracts.trust_policy import TrustPolicy
from hourglass.operations.payer import ConnectSource, Payer
from hourglass.operations.policies.causes import require_safe_starters
from hourglass.operations.policies.objections import objection_to_proposal
from hourglass.operations.timelocked import OwnerStep, send_as_owner
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import Address


@dataclass(frozen=True, slots=True)
class Proposed:
    """A definition that was proposed to a policy, now or earlier."""

    digest: bytes
    admitted_at: int | None = None
    """The time from which the policy trusts the definition, while the proposal is pending."""
    delayed: OwnerStep | None = None
    """The timelock operation that will make the proposal, if it is not executed yet."""


async def propose_definition(
    payer: Payer,
    policy: TrustPolicy,
    definition: WorkflowDefinition,
    creator: Address,
    connect_source: ConnectSource,
    *,
    allows_interval_change: bool = False,
) -> Proposed:
    """Propose a definition as the policy's proposer or owner, unless it is current or pending.

    Raises ConfigError if the policy cannot take the definition, or if its consumers would misread it.
    Raises ChainError.
    """
    if await policy.read_one("workflowNameHash") != keccak(definition.name.encode()):
        raise invalid_config_error(f"Policy {policy} belongs to another workflow than {definition.name!r}.")
    state = await policy.state()
    digest = definition_hash(definition)
    if digest in (state.current, state.pending):
        payer.progress.note("The definition has already been proposed. Nothing was sent.")
    elif not state.rules.delay_s:
        raise invalid_config_error(f"Policy {policy} takes no proposal: {state.obstacle_for(payer.address)}.")
    else:
        source = await connect_source()
        creators = (creator, state.proposer)
        sender = state.owner if state.obstacle_for(payer.address) else payer.address
        if objection := await objection_to_proposal(
            source, creators, policy, state, sender, definition, allows_interval_change=allows_interval_change
        ):
            raise invalid_config_error(f"The definition was not proposed to {policy}: {objection}.")
        step = await send_as_owner(payer, sender, [policy.build_propose_call(definition)])
        if not step.is_done:
            return Proposed(digest, delayed=step)
        state = await policy.state()
    return Proposed(digest, state.admitted_at if state.pending == digest else None)


async def set_proposer(payer: Payer, policy: TrustPolicy, proposer: Address) -> OwnerStep:
    """Set the proposer and lift the block of a veto, as the policy's owner. Raises ConfigError or ChainError."""
    state = await policy.state()
    is_needed = state.is_blocked or state.proposer != proposer
    calls = [policy.build_call("allowProposals", str(proposer))] if is_needed else []
    return await send_as_owner(payer, state.owner, calls)


async def set_policy_starter(
    payer: Payer, policy: TrustPolicy, starter: Address, connect_source: ConnectSource, *, allowed: bool
) -> OwnerStep:
    """List or remove a starter, which is an account on the source chain, as the policy's owner.

    Raises ConfigError, also if a new starter passes on the results of every version of a workflow, or ChainError.
    """
    if allowed:
        await require_safe_starters(await connect_source(), [starter], payer.progress)
    is_listing = await policy.read_one("listsStarters")
    if not is_listing:
        payer.progress.warn("This policy's consumers will accept only the starters that it lists.")
    is_needed = not is_listing or await policy.read_one("isStarter", starter) != allowed
    calls = [policy.build_call("allowStarter", str(starter), allowed)] if is_needed else []
    return await send_as_owner(payer, await policy.read_one("owner"), calls)
