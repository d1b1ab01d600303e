"""Detects a definition that changes the interval of a keyed stream that a policy trusts."""

from collections.abc import Iterable

from hourglass.chain.client import EvmChain
from hourglass.extensions.delivery.contracts.trust_policy import TrustPolicy
from hourglass.operations.policies.registered_definitions import find_registered
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import Address
from hourglass.workflow.streams.series import keyed_plan_of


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
