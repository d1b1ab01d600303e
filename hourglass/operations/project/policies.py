"""Builds a project's trust policies, and resolves the `$name` references in the arguments of `hourglass.yaml`."""

from collections.abc import Mapping
from contextlib import suppress

from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.account_code import is_contract_account
from hourglass.chain.local_networks import is_local
from hourglass.common.keccak import keccak
from hourglass.errors import RevertedError
from hourglass.extensions.delivery.contracts.guards import read_guard_address
from hourglass.extensions.delivery.contracts.trust_policy import (
    PolicyAccounts,
    PolicyRules,
    default_overlap_s,
    policy_creation_code,
)
from hourglass.operations.project.policy_settings import PolicyConfig
from hourglass.operations.project.settings import ProjectConfig
from hourglass.project.contract_addresses import PROJECT
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import WORD_BYTES, ZERO_ADDRESS, Address, OperatorSetId

References = Mapping[str, Address | int | bytes]
"""The values of `$name` references, by name without the dollar sign."""

MACHINE_VIEWS = {"avs": "avs", "verifier": "verifier", "ecdsa_verifier": "ecdsaVerifier"}
"""The state machine's view for each reference. A verifier has the same address on every chain."""
LOCAL_DELAY_S = 1
"""The shortest delay. With none, the policy would be pinned."""


async def read_references(
    source: EvmChain, creator: Address | None, deliveries: Address | None, destination: EvmChain | None = None
) -> dict[str, Address | int]:
    """Return the references for contracts on the source chain, or on `destination`. Raises ChainError.

    `deliveries` is the Deliveries or RemoteDeliveries contract on that chain, and `$guard` is that contract's guard. A
    reference to something that the network lacks is omitted.
    """
    references = {"creator": creator, "deliveries": deliveries, "state_machine": source.state_machine}
    for name, view in MACHINE_VIEWS.items():
        with suppress(RevertedError):
            (references[name],) = await source.view(source.machine, source.state_machine, view)
    if deliveries is not None:
        references["guard"] = await read_guard_address(destination or source, deliveries)
    addresses = {name: address for name, address in references.items() if address and address != ZERO_ADDRESS}
    return {**addresses, "source_chain_id": source.chain_id}


def _is_local(references: References) -> bool:
    return is_local(references.get("source_chain_id"), references.get("avs"))


def with_project_references(project: ProjectConfig, network: References, chain_id: int) -> References:
    """Add `$owner`, the payload hashes and the policies' stakes to a network's references, for this chain."""
    added: dict[str, Address | int | bytes] = {"no_payload": keccak(b""), "any_payload": bytes(WORD_BYTES)}
    # A feed rejects a minimum of zero.
    added |= {f"{name}.min_stake": policy.min_stake or 1 for name, policy in project.policies.items()}
    if _is_local(network) and isinstance(creator := network.get("creator"), Address):
        added["owner"] = creator
    elif chain_id in project.owners:
        added["owner"] = Address.parse(project.owners[chain_id])
    return {**network, **added}


async def require_separate_owner(chain: EvmChain, owner: object, creator: Address) -> None:
    """Raise ConfigError if the creator's key would own a policy. A multisig may have both roles."""
    if owner == creator and not await is_contract_account(chain, creator):
        raise invalid_config_error(
            f"`owners` names the creator's own key {owner} on chain {chain.chain_id}, so a thief of that key could "
            f"override every veto. Name a multisig or a timelock in {PROJECT}."
        )


def policy_code(config: PolicyConfig, references: References) -> bytes:
    """Return a policy's creation code. Raises ConfigError if the network has no guard, or the chain no owner.

    The policy starts without a real definition. A release's digest covers `addresses.json`, so no release can exist
    before the policy's address is known.
    """
    assert config.operator_sets is not None, "`ResolvedProject.policy` supplies the omitted terms"
    assert config.min_threshold is not None
    guard, owner, creator, avs = (references.get(name) for name in ("guard", "owner", "creator", "avs"))
    if not isinstance(guard, Address):
        raise invalid_config_error(
            "The project has `policies`, but the network's deliveries contract has no guard. The AVS adds one with "
            "`hourglass avs apply`."
        )
    if not isinstance(owner, Address):
        raise invalid_config_error(
            f"The project's policies need an owner on this chain that is not the creator's key. Add a multisig to "
            f'{PROJECT}, as `owners: {{CHAIN_ID: "0x…"}}`.'
        )
    if not isinstance(creator, Address) or not isinstance(avs, Address):
        raise invalid_config_error("A policy needs the workflow's creator, and the state machine's AVS.")
    is_relaxed = _is_local(references)
    if config.min_stake is None and not is_relaxed:
        raise invalid_config_error(
            f"The policy of {config.workflow!r} has no `min_stake`, so operators with little stake could certify its "
            "results. Give the workflow a stake, such as half of the operator set's: `Workflow(…, required_stake=\"100 "
            f'ether")`. If the policy in {PROJECT} lists `operator_sets`, also set its `min_stake` to that amount. To '
            "accept any stake, write `min_stake: 0`."
        )
    delay_s = LOCAL_DELAY_S if is_relaxed else config.delay
    sets = tuple(OperatorSetId(avs, number) for number in config.operator_sets)
    times = delay_s, default_overlap_s(delay_s)
    rules = PolicyRules(
        avs, sets, config.min_threshold, config.min_stake or 0, *times, config.allow_trigger_sources
    )
    # Nobody starts executions from the zero address. Listing it takes the choice of starters from the creator.
    starters = [creator if is_relaxed else ZERO_ADDRESS] if config.list_starters else []
    accounts = PolicyAccounts(guard, owner, creator, starters)
    return policy_creation_code(accounts, rules, config.workflow)
