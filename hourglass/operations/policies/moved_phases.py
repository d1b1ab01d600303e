"""Detects a definition that gives the phase number of a policy's consumer to another phase.

A guarded consumer accepts one phase number of every definition that its policy trusts, and anyone can submit values to
a feed. Disconnecting or replacing the feed therefore does not protect its readers. Only withholding the definition from
the policy does.
"""

from hourglass.chain.codec import load_contract
from hourglass.extensions.delivery.contracts.trust_policy import TrustPolicy, policy_of
from hourglass.operations.consumer_lookup import read_consumer
from hourglass.operations.payer import Payer
from hourglass.operations.policies.finding import consumers_in
from hourglass.operations.running_executions import recent_versions
from hourglass.workflow.definition import RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.identifiers import Address, PhaseIndex


async def objection_to_moved_phases(
    creator: Payer, policy: TrustPolicy, definition: WorkflowDefinition
) -> str:
    """Return the reason why one of the policy's consumers would accept another phase's values, or "".

    A phase may be renamed while its consumer stays connected. Consumers that no recent version had are not found.
    Raises ConfigError or ChainError.
    """
    if (latest := await creator.chain.latest_workflow(creator.address, definition.name)) is None:
        return ""
    versions = await recent_versions(creator.chain, latest)
    names = [phase.name for phase in definition.phases]
    connected = {consumer.account for consumer in consumers_in(definition)}
    for index, name in enumerate(names):
        having = [version for version in versions if index < len(version.definition.phases)]
        if all(version.definition.phases[index].name == name for version in having):
            continue
        for consumer, old in (await _last_phase_names(creator, policy, having, PhaseIndex(index))).items():
            is_renamed = consumer in connected and old not in names
            if old != name and not is_renamed and await _accepts(consumer, policy, index):
                return (
                    f"its consumer {consumer} reads phase number {index}, which was {old!r} and would be {name!r}. "
                    f"Keep {old!r} in that place, or deploy a new policy and replace all its consumers"
                )
    return ""


async def _last_phase_names(
    creator: Payer, policy: TrustPolicy, versions: list[RegisteredWorkflow], index: PhaseIndex
) -> dict[Address, str]:
    """Return the consumers of a phase number on the policy's chain, each with the name that it last read."""
    return {
        consumer.account: version.definition.phases[index].name
        for version in versions
        if (consumer := await read_consumer(creator, version, index, policy.chain.chain_id))
    }


async def _accepts(consumer: Address, policy: TrustPolicy, index: int) -> bool:
    """Return True if a consumer follows the policy, and is bound to this phase number."""
    own = await policy_of(policy.chain, consumer)
    if own is None or own.address != policy.address:
        return False
    bound: int | None = await policy.chain.view_or_none(
        load_contract("GuardedStreamFeed"), consumer, "phaseIndex"
    )
    return bound == index
