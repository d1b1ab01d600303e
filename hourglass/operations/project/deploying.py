"""Deploys a project's contracts on one of a network's chains, and warns about those that have changed."""

from pathlib import Path

from hourglass.chain.client import EvmChain
from hourglass.operations.payer import Payer
from hourglass.operations.project.changes import changed_contract_message, changed_contracts
from hourglass.operations.project.contracts import (
    DeployedProjectContract,
    DeployOptions,
    deploy_contracts,
    deploy_destination_contracts,
)
from hourglass.operations.project.outlines import Outlines
from hourglass.operations.project.references import read_references
from hourglass.operations.project.resolved import ResolvedProject
from hourglass.operations.project.settings import load_project
from hourglass.workflow.identifiers import Address


async def deploy_project(
    payer: Payer, source: EvmChain, folder: Path, deliveries: Address | None, options: DeployOptions
) -> list[DeployedProjectContract]:
    """Deploy `contracts`, or `destination_contracts` if the payer's chain is not `source`.

    `deliveries` is the contract that calls consumers on the payer's chain. Raises ConfigError or ChainError.
    """
    outlines, is_source = Outlines(folder), payer.chain.chain_id == source.chain_id
    if is_source:
        deploying = deploy_contracts(folder, payer.chain, payer.sender, deliveries, outlines, options)
    else:
        assert deliveries is not None, "a destination chain's settings name its contract"
        deploying = deploy_destination_contracts(folder, source, payer.sender, deliveries, outlines, options)
    label = f"{'Planning' if options.is_dry_run else 'Deploying'} the project's contracts"
    deployed = await payer.progress.during(label, deploying)
    if is_source and load_project(folder).destination_contracts:
        payer.progress.note(
            "→ Run this command with --chain ID for each chain that needs the `destination_contracts`."
        )
    references = await read_references(source, payer.address, deliveries, payer.chain)
    resolved = await ResolvedProject.read(folder, source, payer.chain, outlines)
    for name, address in changed_contracts(folder, payer.chain.chain_id, references, resolved).items():
        payer.progress.note(f"! {changed_contract_message(name, address, resolved.config)}")
    return deployed
