"""Deploys a project's contracts on a local network."""

from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig, OtherChainConfig
from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote_deliveries
from hourglass.operations.payer import ReportingSender
from hourglass.operations.progress import Progress
from hourglass.operations.project.contracts import DeployedProjectContract, deploy_contracts
from hourglass.operations.project.outlines import Outlines
from hourglass.operations.project.policies import References, read_references
from hourglass.operations.project.resolved import ResolvedProject
from hourglass.operations.project.settings import load_project

if TYPE_CHECKING:
    from hourglass.localnet.deployment import Deployment
    from hourglass.localnet.development_chain import DevelopmentChain
    from hourglass.localnet.local_network import LocalNetwork

POLL_S = 0.05


async def deploy_locally(
    folder: Path, network: LocalNetwork, outlines: Outlines | None = None, progress: Progress | None = None
) -> list[DeployedProjectContract]:
    """Deploy the project's contracts on a local network. The network's nodes do not have to be running yet.

    If the network has a second chain, the destination contracts and the feeds' policies are deployed there.
    """
    deployment = network.deployment
    config = local_chain_config(network.anvil, network.deployment)
    project = load_project(folder)
    outlines = outlines or Outlines(folder)
    async with EvmChain.connect(config) as chain:
        sender = ReportingSender.from_config(chain, deployment.admin, config)
        sender.progress = progress = progress or Progress()
        deployed = await deploy_contracts(folder, chain, sender, deployment.deliveries, outlines)
        if network.second is None or not (project.destination_contracts or project.feeds):
            return deployed
        config = OtherChainConfig(**network.second.settings()).to_chain_config()
        async with open_remote_deliveries(config) as remote:
            sender = ReportingSender.from_config(remote.chain, deployment.admin, config)
            sender.progress = progress
            others = await deploy_contracts(folder, chain, sender, remote.address, outlines)
    return deployed + [replace(other, name=f"{other.name} on chain {config.chain_id}") for other in others]


def local_chain_config(anvil: DevelopmentChain, deployment: Deployment) -> ChainConfig:
    """Return the settings with which to connect to a local network's source chain."""
    return ChainConfig(
        rpc_url=anvil.rpc_url,
        chain_id=anvil.chain_id,
        state_machine=str(deployment.state_machine),
        poll_interval_s=POLL_S,
    )


async def resolve_locally(
    folder: Path, anvil: DevelopmentChain, deployment: Deployment, outlines: Outlines | None
) -> ResolvedProject:
    """Return the project for a local network's source chain. Raises ConfigError or ChainError."""
    async with EvmChain.connect(local_chain_config(anvil, deployment)) as chain:
        return await ResolvedProject.read(folder, chain, outlines=outlines)


async def read_local_references(anvil: DevelopmentChain, deployment: Deployment) -> References:
    """Return the values of the `$name` references on a local network's source chain. Raises ChainError."""
    async with EvmChain.connect(local_chain_config(anvil, deployment)) as chain:
        return await read_references(chain, deployment.admin.address, deployment.deliveries)
