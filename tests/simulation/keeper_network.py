"""A keeper on production nodes: five operators on virtual time, with network delays and blocks of 12 s."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from simulation.console_visitor import open_memory_sources
from simulation.unequal_network import AVS, ROUND_TRIPS_S, SET

from agent import node as agent_node
from agent.handlers import Handlers
from agent.node_io import Connections
from agent.signer.signer import OperatorKeys, Signer
from aggregator import node as aggregator_node
from aggregator.extensions.registry import aggregator_extensions
from aggregator.status.stream_report import stream_metrics
from hourglass import Context, Found, Workflow, found
from hourglass.bls.signatures import default_backend
from hourglass.certificate.digests import definition_hash
from hourglass.chain.calls import ExecuteWorkflow, RegisterWorkflow
from hourglass.chain.transactions.account import Account
from hourglass.devtools.bench.distant_network import BLOCK_S, Distances, DistantNetwork, DistantNode
from hourglass.devtools.bench.long_chain import LongLedger
from hourglass.devtools.bench.memory import AcceptAllBackend
from hourglass.devtools.simulator.consumers import set_consumer_call
from hourglass.extensions.schedules.contracts.calls import build_create_call
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.localnet.node_files import new_account, operator_keys
from hourglass.monitoring.alerts.alert_group import AlertGroup
from hourglass.monitoring.alerts.expressions import MetricHistory
from hourglass.monitoring.alerts.rules import RULES
from hourglass.monitoring.alerts.watch import EVALUATION_INTERVAL_S
from hourglass.testing.consumers import deploy_forwarders
from hourglass.testing.contract_answers import build_mock_contracts
from hourglass.testing.direct_performer import DirectPerformer
from hourglass.testing.fakes.chain.consumers import MemoryConsumer
from hourglass.testing.fakes.chain.deliveries import MemoryDeliveries
from hourglass.testing.fakes.chain.initiators import MemoryInitiators
from hourglass.testing.fakes.chain.renewals import MemoryRenewals
from hourglass.testing.fakes.chain.rules import StateMachineSettings
from hourglass.testing.fakes.chain.schedule_state import SCHEDULES
from hourglass.testing.fakes.chain.schedules import MemorySchedules
from hourglass.testing.fakes.journal import MemoryJournal
from hourglass.testing.memory_settings import (
    agent_settings,
    aggregator_settings,
    memory_chain_settings,
    operator_table_rows,
)
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.execution.aggregator_order import round_leader
from hourglass.workflow.execution.state import ExecutionState
from hourglass.workflow.identifiers import Address, ChainId, Round
from hourglass.workflow.streams.alarms import is_alarm
from hourglass.workflow.streams.latest import StreamValue
from messages.subjects import PHASES, RESPONSES, subject_of
from messages.types import TickCertificate, proposal_signing_digest
from messages.wire import decode, encode

POOL, CONSUMER = Address(b"\xc0" * 20), Address(b"\xc1" * 20)
QUORUM: dict[str, Any] = {"operator_set": 1, "threshold": "66.67%"}
ALARM_S = 36
"""The loop time of the block in which positions become unhealthy."""


def now() -> float:
    return asyncio.get_running_loop().time()


def unhealthy() -> list[int]:
    return [7, 9] if now() >= ALARM_S else []


def keeper(
    observe: Callable[[], list[int]] = unhealthy,
    rereads: bool = False,
    is_scheduled: bool = False,
    **options: Any,
) -> Workflow:
    workflow = Workflow("keeper")

    @workflow.continuous(**QUORUM, **{"interval": "12s", "until": True, **options})
    async def scan(ctx: Context) -> list[int]:
        return observe()

    @workflow.conditional(**QUORUM, when=found(scan), deliver_to=CONSUMER)
    async def liquidate(ctx: Context) -> list[int]:
        if rereads:
            await ctx.chain.call(POOL, "paused()(bool)")
        return ctx.result(scan).value

    if is_scheduled:
        workflow.every("12s")
    return workflow


@dataclass(repr=False)  # a failed assertion would print the whole chain
class Run:
    network: DistantNetwork
    workflow: Workflow
    rogue: Account
    """An aggregator's account that no node uses."""
    confirmations: int | None
    """None for those of a joined agent."""
    is_committed: bool = False
    signers: list[tuple[MemoryJournal, OperatorKeys]] = field(default_factory=list)
    bus: Any = None
    """The honest aggregator's connection."""
    alerts: dict[str, float] = field(default_factory=dict)
    node: aggregator_node.AggregatorNode = field(init=False)

    @property
    def executions(self) -> list[ExecutionState]:
        return list(self.network.ledger.latest_block.state.executions.values())

    @property
    def statuses(self) -> list[str]:
        first = self.executions[0]
        return [first.status.name, *(first.phase(phase.index).status.name for phase in self.workflow.phases)]

    @property
    def result(self) -> Found[Any] | None:
        stream = self.workflow.phases[0]
        completed = self.executions[0].phase(stream.index).completed
        return None if completed is None else stream.result_type.decode(completed.result)

    def times(self, name: str) -> list[int]:
        """Return the loop times of the blocks with this event, once for each event."""
        ledger = self.network.ledger
        return [
            round(block.header.timestamp - self.network.epoch)
            for block in ledger.stored_blocks(0, ledger.head.number)
            for logged in (*block.events, *block.deliveries)
            if type(logged.event).__name__ == name
        ]

    def messages(self, kind: type) -> list[Any]:
        streams = self.network.hub.streams
        stored = (*streams[PHASES.name].messages, *streams[RESPONSES.name].messages)
        return [message for entry in stored if isinstance(message := decode(entry.data), kind)]

    @property
    def tick_times(self) -> list[int]:
        """The loop times of the certified ticks of all executions."""
        return sorted(round(time - self.network.epoch) for time in self.network.latencies_ms)

    async def record_alerts(self, until_s: float) -> None:
        """Evaluate the aggregator's stream alerts until this loop time, and record when each first fired."""
        metrics, groups = MetricHistory(), [AlertGroup(rule, {}) for rule in RULES]
        while now() < until_s:
            await asyncio.sleep(EVALUATION_INTERVAL_S)
            metrics.update(list(stream_metrics(self.node.report.streams())), self.network.now)
            for group in groups:
                group.evaluate(metrics, self.node.report.alert_cause)
                if any(alert.is_firing for alert in group.alerts.values()):
                    self.alerts.setdefault(group.rule.name, now())

    def start_aggregator(self) -> None:
        network = self.network
        chain, self.bus = network._endpoint(), network._bus(0.03)
        deliveries = MemoryDeliveries(chain)
        running = aggregator_node.run(
            aggregator_settings(memory_chain_settings(chain.chain_id, chain.state_machine)),
            chain,
            self.bus,
            network.submitter,
            self._follow,
            aggregator_node.Contracts(
                initiators=MemoryInitiators(chain), get_execution_number=deliveries.get_execution_number
            ),
            extensions=aggregator_extensions(
                deliveries=deliveries,
                schedules=MemorySchedules(chain),
                renewals=MemoryRenewals(chain),
                services=partial(open_memory_sources, chain),
            ),
        )
        network.aggregator = DistantNode(chain, asyncio.create_task(running))

    def _follow(self, node: aggregator_node.AggregatorNode) -> None:
        self.node = node
        self.network._follow(node)

    def start_agent(self, keys: OperatorKeys, served: Workflow, round_trip_s: float) -> None:
        journal = MemoryJournal(last_heartbeat=self.network.ledger.head.timestamp)
        self.signers.append((journal, keys))
        self.network.agents.append(self._run_agent(Signer(journal, keys), served, round_trip_s))

    async def reboot(self, operator: int, down_s: float, keeps_disk: bool) -> None:
        await self.network.agents[operator].stop()
        await asyncio.sleep(down_s)
        if not keeps_disk:
            self.signers[operator] = MemoryJournal(), self.signers[operator][1]
        signer = Signer(*self.signers[operator], self.network.agents[operator].chain.clock)
        self.network.agents[operator] = self._run_agent(signer, self.workflow, ROUND_TRIPS_S[operator])

    def _run_agent(self, signer: Signer, served: Workflow, round_trip_s: float) -> DistantNode:
        network = self.network
        chain = network._endpoint()
        settings = memory_chain_settings(chain.chain_id, chain.state_machine)
        if self.confirmations is not None:
            settings["confirmations"] = self.confirmations
        config = agent_settings(settings, [SET], committed_to_judge=self.is_committed)
        performer = DirectPerformer({definition_hash(served.compile()): served})
        connections = Connections(
            chain,
            network._bus(round_trip_s),
            signer,
            Handlers(performer, config.handler_timeout_s),
            initiators=MemoryInitiators(chain),
        )
        return DistantNode(chain, asyncio.create_task(agent_node.run(config, connections)))

    async def first_alarm(self) -> TickCertificate:
        await asyncio.sleep(ALARM_S - now())
        while True:
            await asyncio.sleep(0.02)
            for message in self.messages(TickCertificate):
                if is_alarm(StreamValue.decode(message.certified.value).value):
                    return message

    async def send_as_rogue(self, proposal: Any) -> None:
        signed = replace(proposal, signature=self.rogue.sign(proposal_signing_digest(proposal, until=True)))
        await self.network._bus(0.03).publish(str(subject_of(signed)), encode(signed))

    def round_of_rogue(self, slot: Any, first: int) -> Round:
        listed = self.network.ledger.latest_block.state.aggregators
        return next(
            number
            for number in map(Round, (first, first + 1))
            if round_leader(listed, slot.execution_id, slot.phase_index, number, slot.tick)
            == self.rogue.address
        )


def simulate(
    served: Workflow | Sequence[Workflow],
    seconds: int,
    script: Callable[[Run], Awaitable[None]] | None = None,
    *,
    stakes: Sequence[int] = (20,) * 5,
    lists_rogue: bool = False,
    confirmations: int | None = None,
    is_committed: bool = False,
    lags: Sequence[int] = (),
) -> Run:
    """Run the last operator's workflow, and `script` beside it. Without a schedule, one execution starts."""
    workflows = [served] * len(stakes) if isinstance(served, Workflow) else served

    async def main() -> Run:
        admin, honest, rogue = new_account(), new_account(), new_account()
        keys = [operator_keys(new_account(), [SET], ()) for _ in stakes]
        backend = AcceptAllBackend(default_backend())
        settings = StateMachineSettings(ChainId(31_337), Address(b"\xaa" * 20), AVS, admin.address, backend)
        ledger = LongLedger(settings, (honest.address, rogue.address)[: 1 + lists_rogue], auto_mine=False)
        ledger.publish_table(SET, operator_table_rows(SET, stakes, keys))
        _deploy(ledger, workflows[-1], admin)
        network = DistantNetwork(ledger, Distances(), admin, honest, ledger.head.timestamp - now(), {})
        run = Run(network, workflows[-1], rogue, confirmations, is_committed)
        run.start_aggregator()
        for own, code, round_trip_s in zip(keys, workflows, ROUND_TRIPS_S, strict=True):
            run.start_agent(own, code, round_trip_s)
        for agent, lag in zip(network.agents, lags, strict=False):
            agent.chain.lag = lag
        mining = asyncio.create_task(network.mine())
        try:
            await asyncio.gather(asyncio.sleep(seconds), *([script(run)] if script else []))
        finally:
            mining.cancel()
            stops = (node.stop() for node in (*network.agents, network.aggregator))
            await asyncio.gather(mining, *stops, return_exceptions=True)
        return run

    return run_simulated(main, 0)


def _deploy(ledger: LongLedger, workflow: Workflow, admin: Account) -> None:
    ledger.contracts = build_mock_contracts({POOL: {"paused()(bool)": False}})
    ledger.code[CONSUMER] = MemoryConsumer()
    deploy_forwarders(ledger, admin.address, workflow.compile())
    ledger.send(RegisterWorkflow(workflow.compile()), admin)
    for _ in range(200):  # aggregators measure the block time
        ledger.mine(BLOCK_S)
    (workflow_id,) = ledger.latest_block.state.workflows
    for index, consumer in workflow.compile().consumers.items():
        ledger.send(set_consumer_call(workflow_id, index, consumer), admin)
    for schedule in workflow.schedules:
        limits, time = SpendingLimits(2**63, 2**63, schedule.runs), ledger.head.timestamp
        ledger.send(
            build_create_call(SCHEDULES, admin.address, workflow.name, schedule, limits, time, 2**63), admin
        )
    if workflow.schedules:
        ledger.mine(BLOCK_S)  # aggregators list the schedules only every 30 s
    else:
        ledger.send(ExecuteWorkflow(workflow_id, b""), admin)
