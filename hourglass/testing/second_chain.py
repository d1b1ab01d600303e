"""A second local chain, with the operator tables of the first: as EigenLayer brings the same tables to every chain."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

from hourglass.chain.destination_config import OtherChainConfig, WatchedChainConfig
from hourglass.testing.anvil import Anvil
from hourglass.testing.deployment import Deployment, DeploymentScript, SetName
from hourglass.workflow.identifiers import Address

THRESHOLD = 6_667
"""Two thirds of the stake, in basis points."""


@dataclass(frozen=True, slots=True)
class SecondChain:
    """The chain, and what connects it with the first."""

    anvil: Anvil
    reports: Address
    """`Reports`, on the first chain."""
    deliveries: Address
    """`RemoteDeliveries`, on this one."""

    def settings(self) -> dict[str, Any]:
        """How aggregators and commands reach it."""
        named = OtherChainConfig(
            chain_id=self.anvil.chain_id,
            rpc_url=self.anvil.rpc_url,
            deliveries=str(self.deliveries),
            # Local ether is worth nothing.
            budget_ether_per_day=100.0,
        )
        return named.model_dump(mode="json", exclude_defaults=True)

    def watched(self) -> dict[str, Any]:
        """How agents do, which pay nothing."""
        named = self.settings()
        return {name: value for name, value in named.items() if name in WatchedChainConfig.model_fields}


@asynccontextmanager
async def second_chain(
    first: Anvil, deployment: Deployment, operator_set: SetName, is_ecdsa: bool
) -> AsyncIterator[SecondChain]:
    """Start it, with all that the first one holds now, and deploy what brings results there.

    Contracts that are on both have the same address. `operator_set`: whose signatures count on the second chain.
    """
    script = await DeploymentScript.by(first, deployment.admin)
    reports = script.deploy("Reports", str(deployment.state_machine), str(deployment.deliveries))
    await script.run()
    async with Anvil.start(chain_id=first.chain_id + 1) as anvil:
        await anvil.request("anvil_loadState", await first.request("anvil_dumpState"))
        avs, number = deployment.identified(operator_set)
        verifier = deployment.ecdsa_table if is_ecdsa else deployment.operator_table
        believed = str(verifier), is_ecdsa, (str(avs), number), THRESHOLD
        script = await DeploymentScript.by(anvil, deployment.admin)
        deliveries = script.deploy("RemoteDeliveries", first.chain_id, str(reports), *believed)
        await script.run()
        yield SecondChain(anvil, reports, deliveries)
