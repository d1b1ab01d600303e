"""Detects a definition that gives the number of a stream that a policy has trusted to another stream.

A guarded feed accepts one phase number of every definition that its policy trusts, and anyone can deploy a feed or
submit values to it. The creator therefore cannot know or disconnect all feeds. Only withholding the definition from
the policy protects their readers.
"""

from collections.abc import Iterable, Sequence

from hourglass.chain.client import EvmChain
from hourglass.extensions.delivery.contracts.trust_policy import PolicyState, TrustPolicy
from hourglass.operations.project.policies import LOCAL_DELAY_S
from hourglass.operations.running_executions import recent_versions
from hourglass.project.contract_addresses import LOCAL_CHAIN
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import Address
from hourglass.workflow.series import stream_format_of


async def objection_to_stream_names(
    source: EvmChain,
    creators: Iterable[Address],
    policy: TrustPolicy,
    state: PolicyState,
    definition: WorkflowDefinition,
) -> str:
    """Return the reason why the policy's feeds would accept another stream's values, or "". Raises ChainError.

    The comparison is with the recent versions that one of `creators` has registered.
    """
    # `hourglass dev` deploys such a policy, and the author is still choosing the names.
    is_for_development = source.chain_id == LOCAL_CHAIN and state.rules.delay_s == LOCAL_DELAY_S
    if is_for_development or not _stream_names(definition):
        return ""
    for creator in dict.fromkeys(creators):
        trusted = await _trusted_so_far(source, creator, definition.name, policy)
        if change := describe_renamed_stream(trusted, definition):
            return change
    return ""


def describe_renamed_stream(earlier: Sequence[WorkflowDefinition], proposed: WorkflowDefinition) -> str:
    """Return how a definition gives an earlier stream's number to another one, or "". `earlier` is oldest first."""
    before = {index: name for each in earlier for index, name in _stream_names(each).items()}
    for index, name in _stream_names(proposed).items():
        if (old := before.get(index, name)) != name:
            return (
                f"the policy's feeds read phase number {index}, which was {old!r} and would be {name!r}. If the values "
                f'mean the same, give the phase `name="{old}"`. Otherwise, keep {old!r} in that place and add the new '
                "phase at the end, or deploy a new policy and replace all its consumers"
            )
    return ""


def _stream_names(definition: WorkflowDefinition) -> dict[int, str]:
    """Return the names of the streams whose values a guarded feed can verify, by phase index."""
    return {
        index: phase.name
        for index, phase in enumerate(definition.phases)
        if phase.is_stream and stream_format_of(phase.metadata).definition_bytes
    }


async def _trusted_so_far(
    source: EvmChain, creator: Address, name: str, policy: TrustPolicy
) -> list[WorkflowDefinition]:
    """Return the recent definitions from the policy's first to the newest that it trusts, oldest first."""
    if (latest := await source.latest_workflow(creator, name)) is None:
        return []
    versions, first = await recent_versions(source, latest), await policy.read_one("firstDefinition")
    start = next((at for at, version in enumerate(versions) if version.definition_hash == first), None)
    definitions = [version.definition for version in versions]
    for end in range(len(versions), start or 0, -1):
        if await policy.read_one("isTrusted", versions[end - 1].definition_hash):
            return definitions[start:end]
    # Either the guardian has revoked the versions, or a project's policy has not admitted any yet.
    return [] if start is None else definitions[start:]
