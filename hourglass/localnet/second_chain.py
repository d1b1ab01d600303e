"""Starts a second local chain, to which results can be delivered.

The chain gets a copy of the first chain's operator tables. On real networks, EigenLayer transports these tables.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

from hourglass.chain.config import OtherChainConfig, WatchedChainConfig
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.quorum_limits import DEFAULT_TABLE_AGE_S, default_min_stake
from hourglass.chain.reading.view_calls import ContractCalls
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import Deployment, DeploymentScript, OperatorSetRef
from hourglass.workflow.identifiers import Address, ChainId

THRESHOLD = 6_667
"""The share of stake that must sign a cross-chain report: two thirds, in basis points."""


@dataclass(frozen=True, slots=True)
class SecondChain:
    """A local destination chain and the contracts that carry cross-chain reports to it."""

    anvil: Anvil
    reports: Address
    """The address of the `Reports` contract on the source chain."""
    deliveries: Address
    """The address of the `RemoteDeliveries` contract on the destination chain."""
    guard: Address | None = None
    """The address of the `Guard` on the destination chain."""

    def settings(self) -> dict[str, Any]:
        """Return the `chains` entry with which aggregators and CLI commands connect to the destination chain."""
        config = OtherChainConfig(
            chain_id=self.anvil.chain_id,
            rpc_url=self.anvil.rpc_url,
            deliveries=str(self.deliveries),
            guard=str(self.guard) if self.guard else None,
            # Local ether is worth nothing.
            budget_ether_per_day=100.0,
        )
        return config.model_dump(mode="json", exclude_defaults=True)

    def agent_settings(self) -> dict[str, Any]:
        """Return the agents' `chains` setting for the destination chain. Agents send no transactions there, so the
        setting has no gas budget.
        """
        config = self.settings()
        return {name: value for name, value in config.items() if name in WatchedChainConfig.model_fields}


@asynccontextmanager
async def start_destination_chain(
    first: Anvil, deployment: Deployment, operator_set: OperatorSetRef, is_ecdsa: bool
) -> AsyncIterator[SecondChain]:
    """Start a destination chain from a copy of the source chain's state, and deploy the cross-chain contracts.

    Copied contracts have the same address on both chains. The destination chain accepts reports signed by
    `operator_set`.
    """
    script = await DeploymentScript.for_account(first, deployment.admin)
    reports = script.deploy("Reports", str(deployment.state_machine), str(deployment.deliveries))
    await script.run()
    async with Anvil.start(chain_id=first.chain_id + 1) as anvil:
        await anvil.copy_from(first)
        avs, number = deployment.operator_set_id(operator_set)
        verifier = deployment.ecdsa_table if is_ecdsa else deployment.operator_table
        verifier_arguments = str(verifier), is_ecdsa, (str(avs), number), THRESHOLD
        script = await DeploymentScript.for_account(anvil, deployment.admin)
        limits = await _default_min_stake(anvil, verifier, (avs, number)), DEFAULT_TABLE_AGE_S
        deliveries = script.deploy(
            "GuardedRemoteDeliveries",
            first.chain_id,
            str(reports),
            *verifier_arguments,
            limits,
            deployment.guard,
        )
        await script.run()
        yield SecondChain(anvil, reports, deliveries, deployment.guard)


async def _default_min_stake(anvil: Anvil, verifier: Address, operator_set: tuple[Address, int]) -> int:
    table = load_contract("OperatorTable")
    calls = ContractCalls(anvil.rpc, ChainId(anvil.chain_id), verifier, table)
    (timestamp,) = await calls.read("latestReferenceTimestamp", operator_set)
    (totals,) = await calls.read("getTotalStakeWeights", operator_set, timestamp)
    return default_min_stake(totals[0])
