"""Connects production agents and aggregators to the simulated chain, bus and disks, and to the adversary."""

import asyncio
from collections.abc import Callable
from dataclasses import replace
from functools import cache, partial
from types import SimpleNamespace
from typing import Any, cast

from agent import node as agent_node
from agent.config import AgentConfig
from agent.handlers import Handlers
from agent.node_io import Connections
from agent.signer.signer import OperatorKeys, Signer
from aggregator import node as aggregator_node
from aggregator.config import AggregatorConfig
from aggregator.extensions.delivery.extension import DestinationChain
from aggregator.extensions.fees.record_store import MemoryStore
from aggregator.extensions.registry import aggregator_extensions
from hourglass.chain.calls import Call, Receipt
from hourglass.chain.config import ChainConfig
from hourglass.chain.fees.covers import VaultCovers
from hourglass.chain.transactions.account import Account
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.devtools.simulator.adversary.aggregator import ByzantineAggregator
from hourglass.devtools.simulator.adversary.coalition import Outgoing
from hourglass.devtools.simulator.adversary.handovers import HandoverAdversary
from hourglass.devtools.simulator.adversary.operators import ByzantineOperator
from hourglass.devtools.simulator.adversary.ticks import attack_admission
from hourglass.devtools.simulator.crashes import (
    AGENT_CRASH_POINTS,
    AGGREGATOR_CRASH_POINTS,
    CrashableBus,
    CrashableJournal,
    Disk,
    NodeRun,
    OutgoingMessages,
)
from hourglass.devtools.simulator.destination_chain import ByzantineRelayer
from hourglass.devtools.simulator.endpoints import EndpointFaults, NodeEndpoints
from hourglass.devtools.simulator.identities import (
    AVS,
    CHAIN_ID,
    RELAYER,
    STATE_MACHINE,
    bn254_sets,
    operator_sets,
)
from hourglass.devtools.simulator.network import SimulatedNetwork
from hourglass.devtools.simulator.node import CrashableChain, NodeRunner, SimulatedNode
from hourglass.devtools.simulator.node_settings import choose_settings
from hourglass.devtools.simulator.oracle.money import AggregatorRun
from hourglass.devtools.simulator.plan import has_second_endpoint, seeded_random
from hourglass.devtools.simulator.slow_performer import SlowPerformer
from hourglass.devtools.simulator.workflows import all_workflows
from hourglass.extensions.delivery.contracts.reports_port import DeliverReport
from hourglass.testing.fakes.chain.deliveries import MemoryDeliveries
from hourglass.testing.fakes.chain.initiators import MemoryInitiators
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.mailbox import MemoryMailbox
from hourglass.testing.fakes.chain.meters import MemoryMeters
from hourglass.testing.fakes.chain.own_verifier import MemoryVerifier
from hourglass.testing.fakes.chain.renewals import MemoryRenewals
from hourglass.testing.fakes.chain.report_rules import REPORTS
from hourglass.testing.fakes.chain.reports import MemoryReports
from hourglass.testing.fakes.chain.schedules import MemorySchedules
from hourglass.testing.memory_settings import agent_settings, aggregator_settings, memory_chain_settings


def build_agent(
    world: SimulatedNetwork, index: int, keys: OperatorKeys, disk: Disk, is_byzantine: bool
) -> SimulatedNode:
    """Build an operator's node, without starting it. Each restart connects it again, and keeps its disk."""
    name = f"agent {index}"
    is_committed = _is_committed_to_judge(world.seed, index)
    if is_committed:
        world.checker.oracle.committed.add(keys.operator)
    shipped = _agent_config(world.destination_chain is not None, is_committed, world.plan.own_tables)
    config = choose_settings(shipped, world.plan, world.seed, name)
    adversary = None
    if is_byzantine:
        random = seeded_random(world.seed, f"lies of {name}")
        adversary = ByzantineOperator(index, world.coalition, random, partial(world.trace_tactic, name))
    else:
        world.checker.ticks.operator_confirmations[keys.operator] = config.chain.confirmations

    async def live(node: SimulatedNode, life: NodeRun) -> None:
        if keys.operator in world.checker.vault.absentees:
            await asyncio.Event().wait()
        bus = CrashableBus(
            world.hub,
            link=node.link,
            process=life,
            outgoing_hook=_honest_outgoing_hook(world, node, judged=True)
            if adversary is None
            else partial(_tamper_with_response, world, adversary),
            is_withheld=lambda data: (
                world.tick_adversary is not None and world.tick_adversary.is_withheld(name, data)
            ),
        )
        chain = _build_chain_client(world, node, life, config.chain)
        journal = (
            CrashableJournal(disk, life)
            if is_byzantine
            else CrashableJournal(disk, life, world.checker.check_signature)
        )
        signer = Signer(journal, keys)
        performer = SlowPerformer(
            {compiled.definition_hash: compiled.workflow for compiled in all_workflows()}, node
        )
        handlers = Handlers(performer, config.handler_timeout_s)
        world.checker.oracle.attach_values[keys.operator] = handlers.keyed_ticks.attach_values
        connections = Connections(
            chain, bus, signer, handlers, MemoryMailbox(chain), initiators=MemoryInitiators(chain)
        )
        await agent_node.run(config, connections, lambda up: setattr(node, "inner", up))

    node = _build_node(world, name, live, disk, is_byzantine)
    world.checker.oracle.fault_exposure[keys.operator] = node.fault_exposure
    return node


def _tamper_with_response(
    world: SimulatedNetwork, operator: ByzantineOperator, subject: str, data: bytes
) -> Outgoing:
    racing = (
        None if world.tick_adversary is None else world.tick_adversary.tamper_with_response(subject, data)
    )
    return operator.tamper_with_message(subject, data) if racing is None else racing


def build_aggregator(
    world: SimulatedNetwork, index: int, submitter: Account, is_byzantine: bool
) -> SimulatedNode:
    """Build an aggregator's node, without starting it. A Byzantine aggregator becomes the network's attacker."""
    name = f"aggregator {index}"
    config = choose_settings(_aggregator_config(), world.plan, world.seed, name)
    adversary = caller = None
    fee_records = MemoryStore()
    if is_byzantine:
        random = seeded_random(world.seed, f"lies of {name}")
        if world.destination_chain is not None:
            caller = ByzantineRelayer(
                world.destination_chain, seeded_random(world.seed, f"reports of {name}")
            )
        adversary = world.attacker = ByzantineAggregator(
            submitter,
            RELAYER,
            world.coalition,
            world.hub,
            random,
            partial(world.trace_tactic, name),
            lambda: world.now,
            report_request=(lambda _: None) if caller is None else caller.build_report_request,
        )
        world.handover_attacker = _build_handover_attacker(world, name, withholds=adversary.withholds)
    else:
        world.checker.ticks.aggregator_confirmations[submitter.address] = config.chain.confirmations

    if world.own_tables is not None:
        for ledger in world.own_tables.destinations:
            random = seeded_random(world.seed, f"wire of {name} to {ledger.home.chain_id}")
            world.own_tables.endpoint_faults[name, ledger.home.chain_id] = EndpointFaults(random)

    async def live(node: SimulatedNode, life: NodeRun) -> None:
        honest_hook = _honest_outgoing_hook(world, node, judged=False)
        hook = honest_hook if adversary is None else adversary.tamper_with_message
        bus = CrashableBus(world.hub, link=node.link, process=life, outgoing_hook=hook)
        chain = _build_chain_client(
            world, node, life, config.chain, None if adversary is None else adversary.tamper_with_call
        )
        certified = AggregatorRun(submitter.address, world.now)
        if adversary is None:
            world.checker.stream_fees.runs.append(certified)

        def ready(up: aggregator_node.AggregatorNode) -> None:
            node.inner = up
            up.streams.decided.connect(
                lambda terms, decision: certified.record_tick(
                    decision.slot,
                    terms.started_at,
                    terms.started.reference_timestamp,
                    decision.result,
                    frozenset(decision.signers),
                )
            )

        async with asyncio.TaskGroup() as group:
            if adversary is not None:
                group.create_task(adversary.attack_forever())
                if world.handover_attacker is not None:
                    group.create_task(world.handover_attacker.attack_forever())
            deliveries = MemoryDeliveries(chain)
            other_chains = []
            if world.own_tables is not None:
                other_chains = [
                    _connect_destination(world, ledger, node, life, submitter, config.chain, caller)
                    for ledger in world.own_tables.destinations
                ]
            elif world.destination_chain is not None:
                send = (caller or world.destination_chain).send
                sender = SimpleNamespace(chain=world.destination_chain, account=submitter, send=send)
                other_chains.append(DestinationChain(world.destination_chain, cast("Any", sender)))
            extensions = aggregator_extensions(
                deliveries=deliveries,
                reports=MemoryReports(chain) if other_chains else None,
                other_chains=other_chains,
                schedules=MemorySchedules(chain) if world.services or world.workloads else None,
                renewals=MemoryRenewals(chain) if world.paid_streams else None,
                meters=MemoryMeters(chain) if world.paid_streams else None,
                fee_records=fee_records,
                verifiers=MemoryVerifier(chain).open_all if world.own_tables else None,
            )
            contracts = aggregator_node.Contracts(
                mailbox=MemoryMailbox(chain), get_execution_number=deliveries.get_execution_number
            )
            if world.paid_streams or world.keeper or world.watch:
                contracts = replace(contracts, initiators=MemoryInitiators(chain))
            if world.paid_streams is not None:
                checks = world.paid_streams.table_checks(chain)
                contracts = replace(contracts, table_checks=checks, covers=VaultCovers(chain))
            try:
                await aggregator_node.run(
                    config, chain, bus, submitter, ready, contracts, extensions=extensions
                )
            finally:
                certified.ended_at = world.now

    return _build_node(world, name, live, Disk(), is_byzantine)


def _build_handover_attacker(
    world: SimulatedNetwork, name: str, *, withholds: bool
) -> HandoverAdversary | None:
    if world.own_tables is None or world.destination_chain is None:
        return None
    return HandoverAdversary(
        world.own_tables,
        world.coalition,
        world.hub,
        world.destination_chain,
        RELAYER,
        seeded_random(world.seed, f"handovers of {name}"),
        partial(world.trace_tactic, name),
        world.checker.counts.handover_attacks,
        withholds,
    )


def _connect_destination(
    world: SimulatedNetwork,
    ledger: Ledger,
    node: SimulatedNode,
    life: NodeRun,
    submitter: Account,
    config: ChainConfig,
    relayer: ByzantineRelayer | None,
) -> DestinationChain:
    """Connect an aggregator to a chain that has handed-over tables. Only the first such chain has consumers."""
    remote = world.destination_chain
    assert remote is not None
    assert world.own_tables is not None
    chain_id = ledger.home.chain_id
    if chain_id != remote.chain_id:
        remote = replace(remote, chain_id=chain_id, own_ledger=ledger, failure_rate=0.0, delivered={})
    faults = world.own_tables.endpoint_faults[node.name, chain_id]
    attacker = world.handover_attacker if node.is_byzantine else None
    chain = CrashableChain(
        ledger,
        endpoints=NodeEndpoints([faults], ledger, config, node.fault_exposure),
        process=life,
        own_clock=lambda: world.now + node.clock_ahead_s,
        call_hook=None if attacker is None else attacker.tamper_with_call,
    )
    transactions = TransactionSender.from_config(chain, submitter, config)
    deliver = (relayer or remote).send

    async def send(call: Call, *cause: Any) -> Receipt:
        return await (deliver(call) if isinstance(call, DeliverReport) else transactions.send(call, *cause))

    return DestinationChain(remote, cast("Any", SimpleNamespace(chain=chain, account=submitter, send=send)))


def _build_chain_client(
    world: SimulatedNetwork,
    node: SimulatedNode,
    life: NodeRun,
    config: ChainConfig,
    submits: Callable[[Call], Call] | None = None,
) -> CrashableChain:
    def clock() -> float:
        if node.clock_ahead_s:
            node.fault_exposure.wrong_clock_at = asyncio.get_running_loop().time()
        return world.now + node.clock_ahead_s

    return CrashableChain(
        world.ledger,
        endpoints=NodeEndpoints(node.all_endpoint_faults, world.ledger, config, node.fault_exposure),
        process=life,
        own_clock=clock,
        call_hook=submits,
    )


def _build_node(
    world: SimulatedNetwork, name: str, live: NodeRunner, disk: Disk, is_byzantine: bool
) -> SimulatedNode:
    fallback = EndpointFaults(seeded_random(world.seed, f"fallback of {name}"))
    return SimulatedNode(
        name,
        live,
        EndpointFaults(seeded_random(world.seed, f"wire of {name}")),
        world.trace,
        world.checker.report_violation,
        AGENT_CRASH_POINTS if name.startswith("agent") else AGGREGATOR_CRASH_POINTS,
        fallback_faults=fallback if has_second_endpoint(world.plan, world.seed, name) else None,
        disk=disk,
        is_byzantine=is_byzantine,
    )


def _honest_outgoing_hook(world: SimulatedNetwork, node: SimulatedNode, judged: bool) -> OutgoingMessages:
    def says(subject: str, data: bytes) -> list[tuple[str, bytes]]:
        world.trace.record(node.name, subject, data)
        if judged:
            world.checker.check_message(data)
        else:
            world.checker.record_aggregator_message(data)
        if world.coalition.operators or world.attacker is not None or world.watch is not None:
            world.coalition.record_message(data)
        if world.attacker is not None and not judged:
            world.attacker.front_run(subject, data)
        if world.handover_attacker is not None and not judged:
            world.handover_attacker.record_message(data)
        if world.tick_adversary is not None and judged:
            world.tick_adversary.on_honest_message(data)
        if world.is_overloaded:
            attack_admission(world.coalition, world.hub, data)
        return [(subject, data)]

    return says


def _is_committed_to_judge(seed: int, index: int) -> bool:
    """Return True if this simulated operator enables the `committed_to_judge` setting. The setting is enabled for two
    thirds of the simulated operators.
    """
    return (seed + index) % 3 != 0


@cache
def _agent_config(reports: bool, is_committed: bool, has_own_tables: bool = False) -> AgentConfig:
    chain = memory_chain_settings(CHAIN_ID, STATE_MACHINE)
    sets = sorted({*operator_sets(), *bn254_sets(has_own_tables)})
    settings = agent_settings(chain | ({"reports": str(REPORTS)} if reports else {}), sets)
    return settings.model_copy(update={"committed_to_judge": is_committed})


@cache
def _aggregator_config() -> AggregatorConfig:
    chain = memory_chain_settings(CHAIN_ID, STATE_MACHINE)
    return aggregator_settings(chain, tasks={"avss": [str(AVS)]})
