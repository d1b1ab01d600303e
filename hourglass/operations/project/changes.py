"""Deploys a project's contracts on one chain, and finds those that no longer match its code and settings."""

from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from hourglass.chain.client import EvmChain
from hourglass.chain.local_networks import is_local_network
from hourglass.errors import ConfigError, DefinitionError
from hourglass.extensions.delivery.contracts.trust_policy import policy_of
from hourglass.operations.consumer_lookup import read_consumer
from hourglass.operations.payer import Payer
from hourglass.operations.project.contracts import (
    DeployedProjectContract,
    DeployOptions,
    creation_code,
    deploy_contracts,
    unchanged_addresses,
)
from hourglass.operations.project.forwarder_checks import replacement_advice
from hourglass.operations.project.outlines import Outlines
from hourglass.operations.project.policies import (
    References,
    policy_code,
    read_references,
    with_project_references,
)
from hourglass.operations.project.preflight import check_project
from hourglass.operations.project.resolved import ResolvedProject
from hourglass.operations.project.settings import ProjectConfig, is_forwarder, load_project
from hourglass.project.contract_addresses import (
    ADDRESSES,
    LOCAL_SOURCE_CHAINS,
    PROJECT,
    find_placeholders,
    read_addresses,
    resolved_contract_addresses,
)
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import Address, PhaseIndex
from hourglass.workflow.review.definition_warnings import Finding, Severity


def changed_contracts(
    folder: Path, chain_id: int, references: References, resolved: ResolvedProject | None = None
) -> dict[str, Address]:
    """Return the contracts whose bytecode or constructor arguments have changed since deployment, by name.

    Contracts that cannot be compared, for example because they were never compiled here, are skipped. `resolved` has
    what the network adds to the project, without which a policy is compared with the workflow's present terms.
    """
    if not (folder / PROJECT).is_file():
        return {}
    deployed = read_addresses(folder, chain_id)
    resolved = resolved or ResolvedProject.offline(folder)
    project = resolved.config
    changed = {}
    # Mock contracts (`stand_ins`) exist only on a local chain. Other chains use the real contracts.
    contracts = project.all_contracts if chain_id in LOCAL_SOURCE_CHAINS else project.contracts
    if references.get("source_chain_id", chain_id) != chain_id:
        contracts = project.destination_contracts
    references = with_project_references(project, references, chain_id)
    for name in (*project.policies, *contracts):
        origin = deployed.get(name)
        if contracts is not project.destination_contracts:
            origin = resolved.mock_origins.get(name, origin)
        if name not in deployed or origin is None or name in resolved.adopted:
            continue
        with suppress(ConfigError):
            if name in project.policies:
                contract = "TrustPolicy"
                code = policy_code(resolved.policy(name), references)
            else:
                contract, arguments = resolved.contract(name, contracts[name])
                code = creation_code(folder, contract, arguments, {**references, **deployed})
            if origin not in unchanged_addresses(name, contract, code):
                changed[name] = deployed[name]
    return changed


def changed_contract_message(name: str, address: Address, project: ProjectConfig) -> str:
    """Return a message that explains how to replace a changed contract."""
    if is_forwarder(project.contracts.get(name)) or is_forwarder(project.destination_contracts.get(name)):
        return f"{name} at {address} has other calls or terms than the project now has. {replacement_advice(name)}"
    return (
        f"{name} at {address} was deployed from different code or arguments than the project now has. To replace "
        f"it, delete its address from {ADDRESSES}, run `hourglass deploy contracts`, and register the workflow "
        "again."
    )


async def review_contracts(
    chain: EvmChain, definition: WorkflowDefinition, creator: Address | None, deliveries: Address | None
) -> tuple[Finding, ...]:
    """Return a warning for each project contract that the workflow refers to and that has changed or is missing.

    Raises ConfigError if the workflow has a placeholder address outside a local network.
    """
    # `contract_address` knows only the chain ID, so it cannot reject a missing address in a rehearsal.
    if (missing := find_placeholders(chain.chain_id)) and not await is_local_network(chain):
        raise invalid_config_error(
            f"{ADDRESSES} has no address of {missing[0]!r} on chain {chain.chain_id}: deploy the contract with "
            "`hourglass deploy contracts`, or add its address to the file."
        )
    findings = []
    phases = {consumer.account: index for index, consumer in definition.consumers.items()}
    for folder, contracts in resolved_contract_addresses(chain.chain_id).items():
        changed = {}
        if (folder / PROJECT).is_file():
            resolved = await ResolvedProject.read(
                folder, chain, outlines=Outlines(folder, reuses_imports=True)
            )
            references = await read_references(chain, creator, deliveries)
            changed = changed_contracts(folder, chain.chain_id, references, resolved)
        for name, address in contracts.items():
            if name in changed:
                rule = "changed_contract"
                text = changed_contract_message(name, address, resolved.config)
            elif not await chain.has_code(address):
                rule = "missing_contract"
                text = f"{name} is not at {address} on chain {chain.chain_id}."
            else:
                continue
            findings.append(Finding(Severity.WARNING, rule, text, phases.get(address)))
    return tuple(findings)


async def deploy_project(
    payer: Payer, source: EvmChain, folder: Path, deliveries: Address | None, options: DeployOptions
) -> list[DeployedProjectContract]:
    """Deploy `contracts`, or `destination_contracts` if the payer's chain is not `source`.

    `deliveries` is the contract that calls consumers on the payer's chain. Raises ConfigError or ChainError.
    """
    outlines = Outlines(folder)
    is_source = payer.chain.chain_id == source.chain_id
    project = replace(ResolvedProject.offline(folder, outlines), is_local=True)
    section = project.config.all_contracts if is_source else project.config.destination_contracts
    entries = set(project.config.contracts if is_source else section)
    with suppress(DefinitionError):  # a local network overwrites invalid entries
        entries -= read_addresses(folder, payer.chain.chain_id).keys()
    check_project(project, section, entries, payer.progress.warn)
    deployed = await deploy_contracts(folder, source, payer.sender, deliveries, outlines, options)
    if is_source and project.config.destination_contracts:
        payer.progress.note(
            "→ Run this command with --chain ID for each chain that needs the `destination_contracts`."
        )
    references = await read_references(source, payer.address, deliveries, payer.chain)
    resolved = await ResolvedProject.read(folder, source, payer.chain, outlines)
    for name, address in changed_contracts(folder, payer.chain.chain_id, references, resolved).items():
        payer.progress.warn(changed_contract_message(name, address, resolved.config))
    return deployed


async def find_published_policies(source: Payer, folder: Path, chain: EvmChain) -> dict[str, Address]:
    """Return the policies of the connected feeds on `chain`, by name. Raises ConfigError or ChainError."""
    project = load_project(folder)
    config = source.network.chain
    published = dict[str, Address]()
    if (config.deliveries if chain.chain_id == source.chain.chain_id else config.reports) is None:
        return published
    for feed in project.feeds.values():
        workflow = project.policies[feed.policy].workflow
        if (latest := await source.chain.latest_workflow(source.address, workflow)) is None:
            continue
        others = {*feed.replaces, *map(str, read_addresses(folder, chain.chain_id).values())}
        for index, phase in enumerate(latest.definition.phases):
            if feed.phase is not None and str(feed.phase) not in (phase.name, str(index)):
                continue
            consumer = await read_consumer(source, latest, PhaseIndex(index), chain.chain_id)
            if consumer is None or str(consumer.account) in others:
                continue
            policy = await policy_of(chain, consumer.account)
            if policy is not None and not await policy.began_with_placeholder(workflow):
                published.setdefault(feed.policy, policy.address)
    return published
