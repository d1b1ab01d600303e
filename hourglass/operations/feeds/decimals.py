"""Chooses the decimals of a new feed, and finds out whether a deployed feed checks them."""

from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.extensions.delivery.contracts.trust_policy import TrustPolicy
from hourglass.operations.feeds.site import DeploymentSite
from hourglass.operations.policies.meanings import TO_RESCALE, objection_to_meanings
from hourglass.operations.running_executions import versions_newest_first
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.definition import PhaseDefinition, RegisteredWorkflow
from hourglass.workflow.identifiers import Address
from hourglass.workflow.streams.decimals import decimals_of


class _Default(int):
    """A default that can be told from the same number given by the user."""


DEFAULT_DECIMALS: int = _Default(8)
"""The published default of the commands and the client. It applies only to a phase that states no decimals."""


def choose_decimals(given: int | None, phase: PhaseDefinition) -> int:
    """Return the phase's decimals, or else the given ones. Raises ConfigError if they differ, or both are missing."""
    if (stated := decimals_of(phase)) is None:
        if given is None:
            raise invalid_config_error(
                f"{phase.name!r} states no decimals. Give the phase `decimals=`, and return a Decimal."
            )
        return int(given)
    if given is not DEFAULT_DECIMALS and given not in (None, stated):
        raise invalid_config_error(
            f"The feed would have {given} decimals, but {phase.name!r} states {stated}. Omit the feed's `decimals`."
        )
    return stated


async def check_meaning(
    site: DeploymentSite, policy: TrustPolicy, version: RegisteredWorkflow, index: int
) -> None:
    """Raise ConfigError if a new feed would reject the version's values, and warn if it could misread any."""
    source = site.source.chain
    creator = version.creator
    definition = version.definition
    cause = "" if await policy.records_meanings() else "is from an earlier release"
    if not cause and (text := await objection_to_meanings(source, [creator], policy, definition, [index])):
        raise invalid_config_error(f"The feed would reject version {version.version}: {text}.")
    async for earlier in versions_newest_first(source, creator, definition.name):
        is_unstated = None in map(decimals_of, earlier.definition.phases[index : index + 1])
        if not cause and is_unstated and await policy.read_one("isTrusted", earlier.definition_hash):
            cause = f"trusts version {earlier.version}, which states no decimals"
    if cause:
        site.target.progress.warn(
            f"Policy {policy} {cause}, so the feed would misread values of another scale. {TO_RESCALE}"
        )


async def find_unchecking_policy(chain: EvmChain, feed: Address) -> Address | None:
    """Return a guarded feed's policy if the feed would accept values of any scale, or None. Raises ChainError.

    Either contract is then from release 0.7.0 or earlier, or the policy has admitted the stream only without decimals.
    """
    contract = load_contract("GuardedStreamFeed")
    policy: Address | None = await chain.view_or_none(contract, feed, "policy")
    if policy is None or not await chain.view_or_none(contract, feed, "checksMeaning"):
        return policy
    (index,) = await chain.view(contract, feed, "phaseIndex")
    name_hash, has_decimals, _ = await TrustPolicy(chain, policy).read("firstMeaning", index)
    return policy if any(name_hash) and not has_decimals else None
