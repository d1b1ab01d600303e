"""The chain on which a contract is deployed, and the outcome of a deployment."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass

from hourglass.chain.contracts.create2 import SALT
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.local_networks import is_local_network
from hourglass.extensions.delivery.contracts.client import EvmDeliveries
from hourglass.extensions.delivery.contracts.consumers import require_deliveries
from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote_deliveries
from hourglass.operations.feeds.unguarded_consumers import warn_if_unguarded
from hourglass.operations.payer import Payer
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address


@dataclass(frozen=True, slots=True)
class DeployedContract:
    """A contract that was deployed, or an identical contract that already existed."""

    contract: str
    """The contract's name, such as "GuardedPriceFeed"."""
    address: Address
    """The contract's address."""
    chain_id: int
    """The ID of the contract's chain."""
    gas_used: int
    """The gas that the deployment used, or 0 if the contract already existed."""


@dataclass(frozen=True, slots=True)
class DeploymentSite:
    """One account on the source chain, and on the chain where it deploys."""

    source: Payer
    target: Payer
    """The same as `source`, unless the account deploys on a destination chain."""

    @property
    def destination_id(self) -> int | None:
        """The destination chain's ID, or None if the account deploys on the source chain."""
        return None if self.target is self.source else self.target.chain.chain_id

    async def deliveries(self) -> EvmDeliveries:
        """Return the contract that calls consumers on the target chain. Raises ConfigError if there is none."""
        chain = self.target.chain
        if self.destination_id is None:
            return await require_deliveries(chain, self.target.network.chain)
        return EvmDeliveries(chain, chain.state_machine)

    async def deploy(self, name: str, code: bytes, salt: bytes = SALT) -> DeployedContract:
        """Deploy a contract on the target chain, unless it already exists. Raises ConfigError or ChainError."""
        if not await is_local_network(self.source.chain):
            warn_if_unguarded(self.target.progress, self.target.chain.chain_id, name, load_contract(name))
        address, gas_used = await self.target.deploy(name, code, salt)
        return DeployedContract(name, address, self.target.chain.chain_id, gas_used)


@asynccontextmanager
async def open_site(payer: Payer, chain_id: int | None) -> AsyncIterator[DeploymentSite]:
    """Connect to the chain with this ID. None selects the source chain. Raises ConfigError or ChainError."""
    if chain_id in (None, payer.chain.chain_id):
        yield DeploymentSite(payer, payer)
        return
    config = next((other for other in payer.network.chains if other.chain_id == chain_id), None)
    if config is None:
        raise invalid_config_error(f"The network file has no chain {chain_id} in `chains`.")
    async with open_remote_deliveries(config.to_chain_config(), monotonic=True) as remote:
        await remote.read_config()
        yield DeploymentSite(payer, payer.on_destination(remote.chain, config))
