"""Runs the checks that precede every proposal to a trust policy, beyond those of the contract."""

from collections.abc import Sequence

from hourglass.chain.client import EvmChain
from hourglass.extensions.delivery.contracts.trust_policy import PolicyState, TrustPolicy
from hourglass.operations.policies.intervals import objection_to_intervals
from hourglass.operations.policies.meanings import objection_to_meanings
from hourglass.operations.policies.tolerances import objection_to_tolerances
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import Address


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
