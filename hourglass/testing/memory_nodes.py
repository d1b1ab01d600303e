"""Starts and stops the nodes of an in-memory network as asyncio tasks."""

import asyncio
from collections.abc import Sequence

from agent import node as agent_node
from agent.egress.egress import Egress
from agent.node_io import Connections
from agent.signer.signer import Signer
from aggregator import node as aggregator_node
from aggregator.extensions.registry import aggregator_extensions
from hourglass.certificate.digests import definition_hash
from hourglass.chain.transactions.account import Account
from hourglass.testing.direct_performer import DirectPerformer
from hourglass.testing.failing_handlers import Listener, ReportingHandlers
from hourglass.testing.fakes.bus import MemoryBus
from hourglass.testing.fakes.chain.deliveries import MemoryDeliveries
from hourglass.testing.fakes.chain.initiators import MemoryInitiators
from hourglass.testing.fakes.chain.mailbox import MemoryMailbox
from hourglass.testing.memory_settings import agent_settings, aggregator_settings, memory_chain_settings
from hourglass.testing.network_state import NetworkState
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.identifiers import OperatorSetId

POLL_S = 0.01
FAST_TIMING_CONFIG = {
    "solicit_s": 0.2,
    "turn_s": 0.2,
    "gather_s": 0.02,
    "gather_any_s": 0.1,
    "grace_s": 0.02,
    "recall_s": 0.6,
    "resubmit_s": 0.1,
    "redeliver_s": 0.1,
}


def start_agent(
    network: NetworkState,
    sets: Sequence[OperatorSetId],
    signer: Signer,
    workflow: Workflow,
    tasks: bool,
    egress: Egress | None = None,
    listeners: list[Listener] | None = None,
) -> asyncio.Task[None]:
    """Start an operator's agent, which serves this workflow."""
    config = agent_settings(
        _chain_settings(network), sets, api={"port": 0}, tracing=_tracing_settings(network)
    )
    workflow_hash = b"" if workflow.has_only_tasks else definition_hash(workflow.compile())
    performer = DirectPerformer({workflow_hash: workflow}, egress=egress)
    handlers = ReportingHandlers(
        performer, config.handler_timeout_s, listeners=[] if listeners is None else listeners
    )
    bus = MemoryBus(network.hub)
    mailbox = MemoryMailbox(network.chain) if tasks else None

    def on_ready(node: agent_node.AgentNode) -> None:
        network.agent_nodes[node.identity.operator] = node

    connections = Connections(
        network.chain, bus, signer, handlers, mailbox, initiators=MemoryInitiators(network.chain)
    )
    connections.other_chains = network.other_chains
    return asyncio.create_task(agent_node.run(config, connections, on_ready))


def start_aggregator(network: NetworkState, account: Account, tasks: bool) -> asyncio.Task[None]:
    """Start an aggregator that pays from this account."""
    names = {
        str(operator): f"operator-{number}" for number, operator in enumerate(network.operators, start=1)
    }
    config = aggregator_settings(
        _chain_settings(network),
        api={"port": 0},
        console={"names": names},
        pace=FAST_TIMING_CONFIG,
        tasks={"avss": [str(network.ledger.home.avs)]} if tasks else None,
        tracing=_tracing_settings(network),
    )
    bus = MemoryBus(network.hub)
    mailbox = MemoryMailbox(network.chain) if tasks else None
    on_ready = network.aggregator_nodes.append
    # Skip the delivery extension if the network has no consumer contracts.
    deliveries = MemoryDeliveries(network.chain) if network.ledger.code else None
    contracts = aggregator_node.Contracts(
        mailbox=mailbox, get_execution_number=None if deliveries is None else deliveries.get_execution_number
    )
    extensions = aggregator_extensions(deliveries=deliveries)
    return asyncio.create_task(
        aggregator_node.run(config, network.chain, bus, account, on_ready, contracts, extensions=extensions)
    )


async def stop_nodes(network: NetworkState) -> None:
    """Cancel all node tasks, and re-raise the first exception with which a node failed."""
    tasks = [*network.aggregators, *network.agents]
    for task in tasks:
        task.cancel()
    for outcome in await asyncio.gather(*tasks, return_exceptions=True):
        if isinstance(outcome, Exception):
            raise outcome


def _chain_settings(network: NetworkState) -> dict[str, object]:
    # The chain mines a block only for a transaction, so no confirmation would follow it.
    own = {"poll_interval_s": POLL_S, "confirmations": 0}
    return memory_chain_settings(network.chain.chain_id, network.chain.state_machine) | own


def _tracing_settings(network: NetworkState) -> dict[str, object] | None:
    return None if network.collector is None else {"endpoint": network.collector}
