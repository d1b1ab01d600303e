"""The checks that precede every proposal to a trust policy, beyond those of the contract."""

from collections.abc import Iterable, Sequence

from hourglass.certificate.digests import workflow_id
from hourglass.chain.client import EvmChain
from hourglass.extensions.delivery.contracts.trust_policy import PolicyState, TrustPolicy
from hourglass.operations.policies.meanings import objection_to_meanings
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import Address
from hourglass.workflow.streams.phase_tolerance import forgery_takes_threshold, tolerance_of
from hourglass.workflow.streams.series import keyed_plan_of


async def objection_to_proposal(
    source: EvmChain,
    creators: Sequence[Address],
    policy: TrustPolicy,
    state: PolicyState,
    proposer: Address,
    definition: WorkflowDefinition,
    *,
    allows_interval_change: bool = False,
) -> str:
    """Return the reason why the definition would harm the policy's consumers, or "". Raises ChainError."""
    objection = await objection_to_meanings(source, creators, policy, definition)
    if not objection and not allows_interval_change:
        objection = await objection_to_intervals(source, creators, policy, definition)
    return objection or await objection_to_tolerances(source, creators, policy, state, proposer, definition)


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
        old, new = None if earlier is None else tolerance_of(earlier), tolerance_of(phase)
        if old is not None and new is not None and not new.is_as_strict_as(old):
            return f"it changes the tolerance of phase {phase.name!r} from {old} to {new}"
        if old is None and new is not None and removed and not any(map(new.is_as_strict_as, removed)):
            return f"phase {phase.name!r} has the tolerance {new}, but a removed phase had {removed[0]}"
    return ""


async def objection_to_intervals(
    source: EvmChain, creators: Iterable[Address], policy: TrustPolicy, definition: WorkflowDefinition
) -> str:
    """Return the reason why the definition would break the policy's keyed feeds, or "". Raises ChainError.

    A KeyedFeed keeps the interval that it was deployed with, and its `parsePriceFeedUpdatesUnique` reverts for the
    proofs of a definition with another one. This check tells the creator before consumers notice.

    The comparison is with the policy's current definition, or else its first, as one of `creators` has registered it.
    """
    if not (intervals := _keyed_intervals(definition)):
        return ""
    hashes = {await policy.read_one("current"), await policy.read_one("firstDefinition")}
    for creator in dict.fromkeys(creators):
        trusted = await find_registered(source, creator, definition.name, hashes)
        for index, before_s in ({} if trusted is None else _keyed_intervals(trusted)).items():
            if intervals.get(index, before_s) != before_s:
                return (
                    f"it changes the interval of {definition.phases[index].name!r} from {before_s} s to "
                    f"{intervals[index]} s, which breaks `parsePriceFeedUpdatesUnique` in the policy's keyed feeds. "
                    "Keep the interval, or deploy a new policy and feed. If no consumer calls that function, run "
                    "`hourglass policy propose --allow-interval-change`"
                )
    return ""


def _keyed_intervals(definition: WorkflowDefinition) -> dict[int, int]:
    """Return each keyed stream's interval by phase index, which is what a feed pins."""
    plans = enumerate(map(keyed_plan_of, definition.phases))
    return {index: plan.interval_s for index, plan in plans if plan is not None}


async def find_registered(
    chain: EvmChain, creator: Address, name: str, hashes: set[bytes]
) -> WorkflowDefinition | None:
    """Return the definition of the newest version that has one of these hashes."""
    latest = await chain.latest_workflow(creator, name)
    for version in range(0 if latest is None else latest.version, 0, -1):
        found = await chain.workflow(workflow_id(chain.chain_id, chain.state_machine, creator, name, version))
        if found is not None and found.definition_hash in hashes:
            return found.definition
    return None
