"""Finds the policies that `release publish` has deployed for a project's feeds, which no file lists."""

from pathlib import Path

from hourglass.chain.client import EvmChain
from hourglass.extensions.delivery.contracts.trust_policy import policy_of
from hourglass.operations.consumer_lookup import read_consumer
from hourglass.operations.payer import Payer
from hourglass.operations.project.settings import load_project
from hourglass.project.contract_addresses import read_addresses
from hourglass.workflow.identifiers import Address, PhaseIndex


async def find_published_policies(source: Payer, folder: Path, chain: EvmChain) -> dict[str, Address]:
    """Return the policies of the connected feeds on `chain`, by name. Raises ConfigError or ChainError."""
    project, config, found = load_project(folder), source.network.chain, dict[str, Address]()
    if (config.deliveries if chain.chain_id == source.chain.chain_id else config.reports) is None:
        return found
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
                found.setdefault(feed.policy, policy.address)
    return found
