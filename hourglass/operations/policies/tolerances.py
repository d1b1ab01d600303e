"""Detects a definition that drops or widens a tolerance of the definition that a policy trusts."""

from collections.abc import Iterable

from hourglass.chain.client import EvmChain
from hourglass.extensions.delivery.contracts.trust_policy import PolicyState, TrustPolicy
from hourglass.operations.policies.registered_definitions import find_registered
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import Address
from hourglass.workflow.streams.phase_tolerance import forgery_takes_threshold, tolerance_of


async def objection_to_tolerances(
    source: EvmChain,
    creators: Iterable[Address],
    policy: TrustPolicy,
    state: PolicyState,
    proposer: Address,
    definition: WorkflowDefinition,
) -> str:
    """Return the reason why only the policy's owner may propose the definition, or "". Raises ChainError.

    Only a policy of 0.6.0 needs this check, which binds just a proposer that uses these commands. Later policies revert
    such a proposal themselves.

    The comparison is with the policy's current definition, as one of `creators` has registered it.
    """
    if proposer == state.owner or state.current is None or await policy.required_tolerances() is not None:
        return ""
    for creator in dict.fromkeys(creators):
        trusted = await find_registered(source, creator, definition.name, {state.current})
        if trusted is not None and (weakening := describe_weakening(trusted, definition)):
            return (
                f"{weakening}. Keep the tolerance, or let the policy's owner {state.owner} run "
                "`hourglass policy propose`"
            )
    return ""


def describe_weakening(trusted: WorkflowDefinition, proposed: WorkflowDefinition) -> str:
    """Return how the proposed definition weakens the tolerances of the trusted one, or "".

    Phases are matched by name. A new or renamed phase that observes needs a tolerance if any trusted phase has one.
    It may replace a phase that was removed, so it must also be as strict as one of the removed tolerances.
    """
    before = {phase.name: phase for phase in trusted.phases}
    if not any(map(tolerance_of, trusted.phases)):
        return ""
    names = {phase.name for phase in proposed.phases}
    removed = [*filter(None, (tolerance_of(phase) for phase in trusted.phases if phase.name not in names))]
    for phase in proposed.phases:
        earlier = before.get(phase.name)
        if not forgery_takes_threshold(phase) and (earlier is None or forgery_takes_threshold(earlier)):
            return f"phase {phase.name!r} has no tolerance, unlike the trusted definition"
        old = None if earlier is None else tolerance_of(earlier)
        new = tolerance_of(phase)
        if old is not None and new is not None and not new.is_as_strict_as(old):
            return f"it changes the tolerance of phase {phase.name!r} from {old} to {new}"
        if old is None and new is not None and removed and not any(map(new.is_as_strict_as, removed)):
            return f"phase {phase.name!r} has the tolerance {new}, but a removed phase had {removed[0]}"
    return ""
