"""Deploys a trust policy for a registered workflow."""

from collections.abc import Sequence
from dataclasses import dataclass

from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.account_code import is_contract_account
from hourglass.chain.contracts.create2 import SALT, compute_create2_address
from hourglass.chain.executions.execution_workflow import versions_back_from
from hourglass.common.keccak import keccak
from hourglass.extensions.delivery.contracts.guards import read_deliveries_guard
from hourglass.extensions.delivery.contracts.trust_policy import (
    PolicyAccounts,
    PolicyRules,
    default_overlap_s,
    policy_at,
    policy_creation_code,
)
from hourglass.operations.feeds.bounds import MAX_SECONDS
from hourglass.operations.feeds.earlier_builds import choose_build
from hourglass.operations.feeds.site import DeployedContract, DeploymentSite
from hourglass.operations.payer import Payer
from hourglass.operations.policies.causes import require_safe_starters
from hourglass.settings.usage_errors import invalid_config_error, unknown_name_error
from hourglass.workflow.definition import RegisteredWorkflow, TriggerMode
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, OperatorSetId, PhaseIndex
from hourglass.workflow.release import release_of
from hourglass.workflow.streams.feed_updates import FULL_BPS

MAX_SEARCHED_VERSIONS = 256


@dataclass(frozen=True, slots=True, kw_only=True)
class PolicyTerms:
    """The choices for a new policy. The rules that are left out follow from the version that it trusts first."""

    owner: Address
    delay_s: int
    """The time between a version's proposal and its admission. With 0, the policy admits no new version."""
    release: bytes | None = None
    """The digest of the release whose version the policy trusts first. Default: the given version."""
    operator_sets: Sequence[OperatorSetId] = ()
    threshold: int | None = None
    """The lowest threshold of any phase, in basis points."""
    min_stake: int | None = None
    overlap_s: int | None = None
    proposer: Address | None = None
    """Default: the workflow's creator. With the zero address, only the owner proposes."""
    starters: Sequence[Address] = ()
    allows_trigger_sources: bool = False


async def deploy_trust_policy(
    site: DeploymentSite, workflow: RegisteredWorkflow, terms: PolicyTerms, *, must_trust: bool = False
) -> tuple[DeployedContract, RegisteredWorkflow]:
    """Deploy a policy, and return it with the version that it trusts first. Raises ConfigError or ChainError.

    An identical policy that exists is returned instead. With `must_trust`, that is so only while it has no other
    definition.
    """
    source = site.source.chain
    progress = site.source.progress
    first = (
        workflow if terms.release is None else await _version_with_release(source, workflow, terms.release)
    )
    rules = choose_rules(terms, first)
    check_rules(rules, first)
    await require_safe_starters(source, terms.starters, progress)
    accounts = PolicyAccounts(
        await require_guard(site.target, site.destination_id),
        terms.owner,
        await _choose_proposer(source, first.creator, terms.proposer, site.destination_id)
        if terms.delay_s
        else ZERO_ADDRESS,
        list(terms.starters),
    )
    if accounts.owner == ZERO_ADDRESS:
        raise invalid_config_error(f"--owner {accounts.owner}: name an account that you control.")
    if accounts.owner == first.creator and not await is_contract_account(source, first.creator):
        progress.warn("The owner is the creator's own key, so a thief of that key could override every veto.")
    if not rules.min_stake:
        progress.warn("The policy has no minimum stake. Set `required_stake` on every phase to give it one.")
    code = policy_creation_code(accounts, rules, first.definition)
    if must_trust:
        salt = await _salt_for_trust(site.target.chain, code, first.definition_hash)
    else:
        code = await choose_build(site, first, "TrustPolicy", code)
        salt = SALT
    return await site.deploy("TrustPolicy", code, salt), first


async def _salt_for_trust(chain: EvmChain, code: bytes, definition_hash: bytes) -> bytes:
    """Return the first salt whose address is free, or has a policy that will keep trusting the definition.

    An earlier release's policy has the same code if the author returns to that release, and may be retiring it.
    """
    salt = SALT
    while policy := await policy_at(chain, compute_create2_address(code, salt)):
        state = await policy.state()
        if (state.current, state.pending) == (definition_hash, None):
            break
        salt = bytes(keccak(salt))
    return salt


def choose_rules(terms: PolicyTerms, first: RegisteredWorkflow) -> PolicyRules:
    """Return the rules, with those that the terms leave out taken from the first version."""
    phases = first.definition.phases
    used = (first.operator_set(PhaseIndex(index)) for index in range(len(phases)))
    return PolicyRules(
        first.avs,
        tuple(dict.fromkeys(terms.operator_sets or used)),
        min(phase.consensus_threshold for phase in phases) if terms.threshold is None else terms.threshold,
        min(phase.required_stake for phase in phases) if terms.min_stake is None else terms.min_stake,
        terms.delay_s,
        terms.overlap_s or min(default_overlap_s(terms.delay_s), MAX_SECONDS),
        terms.allows_trigger_sources,
    )


def check_rules(rules: PolicyRules, first: RegisteredWorkflow) -> None:
    """Raise ConfigError if the constructor would revert. The CREATE2 factory would hide its reason."""
    if not 1 <= rules.min_threshold <= FULL_BPS:
        raise invalid_config_error(
            f"The policy's threshold would be {rules.min_threshold / 100:g} %: it and every phase need a threshold of "
            "0.01% to 100%."
        )
    for index, phase in enumerate(first.definition.phases):
        operator_set = first.operator_set(PhaseIndex(index))
        has_sources = phase.options.trigger_mode is TriggerMode.SOURCE
        for is_broken, text in (
            (operator_set not in rules.operator_sets, f"uses {operator_set}, which --operator-set omits"),
            (
                phase.consensus_threshold < rules.min_threshold,
                f"has a threshold of {phase.consensus_threshold / 100:g} %, below --threshold",
            ),
            (
                phase.required_stake < rules.min_stake,
                f"has a `required_stake` of {phase.required_stake}, below --min-stake",
            ),
            (has_sources and not rules.allows_trigger_sources, "needs --allow-trigger-sources"),
        ):
            if is_broken:
                raise invalid_config_error(
                    f"Phase {phase.name!r} of version {first.version} {text}. Change the option or the workflow."
                )


async def _version_with_release(
    chain: EvmChain, latest: RegisteredWorkflow, digest: bytes
) -> RegisteredWorkflow:
    """Return the only definition up to `latest` that names the release. Raises ConfigError.

    Anybody with the creator's key can register other phases under the same digest, so a conflict is not guessed at.
    """
    name = latest.definition.name
    by_hash = dict[bytes, RegisteredWorkflow]()
    async for version in versions_back_from(chain, latest, MAX_SEARCHED_VERSIONS):
        if release_of(version.definition) == digest:
            by_hash.setdefault(version.definition_hash, version)
    if not by_hash:
        raise unknown_name_error(
            f"No recent version of {name!r} runs release 0x{digest.hex()}: see `hourglass release list`."
        )
    if len(by_hash) > 1:
        *_, oldest = by_hash.values()
        raise invalid_config_error(
            f"Different definitions of {name!r} name release 0x{digest.hex()}, and operators serve only one of them. "
            f"To trust the oldest, pass its ID as WORKFLOW: 0x{oldest.workflow_id.hex()}."
        )
    return next(iter(by_hash.values()))


async def require_guard(payer: Payer, on_chain: int | None) -> Address:
    """Return the guard of the deliveries contract on the payer's chain. Raises ConfigError if it has none."""
    config = payer.network.chain
    deliveries = config.deliveries if on_chain is None else config.state_machine
    if (guard := await read_deliveries_guard(payer.chain, deliveries)) is None:
        raise invalid_config_error(
            f"The network's deliveries contract on chain {payer.chain.chain_id} has no guard, which a policy needs. "
            "The AVS adds one with `hourglass avs apply`."
        )
    return guard


async def _choose_proposer(
    source: EvmChain, creator: Address, given: Address | None, on_chain: int | None
) -> Address:
    if given is not None:
        return given
    if on_chain is not None and await is_contract_account(source, creator):
        raise invalid_config_error(
            f"The workflow's creator {creator} is a contract, and someone else may control that address on chain "
            f"{on_chain}. Pass an account that you control there with --proposer."
        )
    return creator
