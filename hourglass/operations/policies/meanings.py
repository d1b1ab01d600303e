"""Detects a definition that gives a phase number another meaning than a policy's feeds have.

Anyone can deploy a feed, so the creator cannot know them all. Feeds reject such a definition's values. If the policy is
from release 0.7.0 or earlier they would serve them, and only withholding the definition protects their readers.
"""

from collections.abc import Iterable, Sequence

from hourglass.certificate.digests import definition_hash
from hourglass.chain.client import EvmChain
from hourglass.chain.local_networks import is_local_network
from hourglass.common.keccak import keccak
from hourglass.extensions.delivery.contracts.trust_policy import TrustPolicy
from hourglass.operations.running_executions import versions_newest_first
from hourglass.workflow.definition import PhaseDefinition, RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.identifiers import Address
from hourglass.workflow.streams.decimals import decimals_of
from hourglass.workflow.streams.series import stream_format_of

TO_RESCALE = "To change them, use `decimals=`, new feeds, and a new policy that trusts no earlier version."


def has_meaning(phase: PhaseDefinition) -> bool:
    """Return True if the phase states decimals, or if anyone can submit its values to a guarded feed."""
    is_relayed = phase.is_stream and bool(stream_format_of(phase.metadata).definition_bytes)
    return is_relayed or decimals_of(phase) is not None


def describe_rename(index: int, old: str, new: str) -> str:
    """Return the objection to another name at a phase number."""
    return (
        f"the policy's feeds read phase number {index}, which was {old!r} and would be {new!r}. If the values mean "
        f'the same, give the phase `name="{old}"`. Otherwise, keep {old!r} in that place and add the new phase at '
        "the end, or deploy a new policy and replace all its consumers"
    )


async def objection_to_meanings(
    source: EvmChain,
    creators: Iterable[Address],
    policy: TrustPolicy,
    definition: WorkflowDefinition,
    indices: Sequence[int] = (),
) -> str:
    """Return why the policy's feeds would reject or misread the definition's values, or "". Raises ChainError.

    `indices` chooses the phases to check. The default is every phase that `has_meaning`.
    """
    indices = indices or [index for index, phase in enumerate(definition.phases) if has_meaning(phase)]
    if not indices:
        return ""
    versions = [
        version
        for creator in dict.fromkeys(creators)
        async for version in versions_newest_first(source, creator, definition.name)
    ]
    if not await policy.records_meanings():
        return describe_changed_meaning(await _trusted_so_far(policy, versions), definition)
    for index in indices:
        if objection := await _predict_rejection(policy, versions, definition, index):
            return objection + (
                ". With `hourglass dev`, restart it" if await is_local_network(source) else ""
            )
    return ""


async def _predict_rejection(
    policy: TrustPolicy, versions: Sequence[RegisteredWorkflow], definition: WorkflowDefinition, index: int
) -> str:
    phase = definition.phases[index]
    digest = definition_hash(definition)
    name_hash, has_decimals, decimals = await policy.read("firstMeaning", index)
    if any(name_hash) and not keccak(phase.name.encode()).startswith(name_hash):
        names = (declared.name for version in versions for declared in version.definition.phases)
        old = next((name for name in names if keccak(name.encode()).startswith(name_hash)), "ITS_FIRST_NAME")
        return describe_rename(index, old, phase.name)
    if not has_decimals or decimals_of(phase) is not None:
        return ""
    # The contract exempts a definition that it admitted before the decimals were stated.
    if phase.is_stream:
        is_rollback = bool(await policy.read_one("streamInterval", digest, index))
    else:
        is_rollback = definition in await _trusted_so_far(policy, versions)
    if is_rollback and await policy.read_one("hasMeaning", digest, index, decimals):
        return ""
    return (
        f"{phase.name!r} no longer states its `decimals`, so every feed would reject its values. State them"
    )


def describe_changed_meaning(earlier: Sequence[WorkflowDefinition], proposed: WorkflowDefinition) -> str:
    """Return how a definition changes a meaning that the policy cannot check, or "". `earlier` is oldest first."""
    for index, phase in enumerate(proposed.phases):
        before = [old for prior in earlier for old in prior.phases[index : index + 1] if has_meaning(old)]
        if before and has_meaning(phase) and before[-1].name != phase.name:
            return describe_rename(index, before[-1].name, phase.name)
        stated = [n for old in before if old.name == phase.name and (n := decimals_of(old)) is not None]
        is_rollback = decimals_of(phase) is None and proposed in earlier
        if stated and decimals_of(phase) != stated[-1] and not is_rollback:
            return (
                f"the policy is from an earlier release, so its feeds would misread {phase.name!r} without "
                f"`decimals={stated[-1]}`. Restore that, or deploy a new policy and replace all its consumers"
            )
    return ""


async def _trusted_so_far(
    policy: TrustPolicy, versions: Sequence[RegisteredWorkflow]
) -> list[WorkflowDefinition]:
    """Return the definitions from the policy's first to the newest that it trusts. `versions` is newest first."""
    first = await policy.read_one("firstDefinition")
    definitions = [version.definition for version in versions[::-1]]
    start = next((at for at, known in enumerate(definitions) if definition_hash(known) == first), None)
    for end in range(len(definitions), start or 0, -1):
        if await policy.read_one("isTrusted", definition_hash(definitions[end - 1])):
            return definitions[start:end]
    # Either the guardian has revoked the versions, or a project's policy has not admitted any yet.
    return [] if start is None else definitions[start:]
