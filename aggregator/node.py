"""Builds and runs an aggregator node.

    blocks ─▶ EventDispatcher ─▶ jobs (phases, timeouts, tasks, extensions) ─▶ SendingOrder ─▶ TransactionSender
                                  ▲
    bus ─▶ ResponseRouter ────────┘            NodeReport ─▶ status API, console, metrics, alerts

The node needs no persistent state. It starts near the head block, backfills older events concurrently, and requests
signatures from the agents again. On a graceful stop it accepts no new work and drains its in-flight transactions; other
aggregators or the next run pick up the rest. The caller owns the bus and chain connections.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

import structlog

from aggregator.api.public_streams import serve_public_streams
from aggregator.api.server import serve_status
from aggregator.api.stream_readers import StreamReaders
from aggregator.api.table_routes import TableRoutes
from aggregator.approvals import Approvals
from aggregator.attempt.terms import AttemptContext
from aggregator.config import AggregatorConfig
from aggregator.console.node_data import ConsoleData
from aggregator.console.routes import Console
from aggregator.event_dispatcher import EventDispatcher
from aggregator.evidence.equivocations import EvidenceStore
from aggregator.evidence.round_conflicts import CommittedAt, RoundConflicts
from aggregator.extension import ExtensionFactory, Job, NodeCore
from aggregator.leader_rotation import LeaderRotation
from aggregator.metrics import COMMON, AggregatorMetrics
from aggregator.report_signatures import ReportSignatures
from aggregator.responses import ResponseHandler, ResponseRouter
from aggregator.sending.account_balance import AccountBalance
from aggregator.sending.gas_cover import GasCover
from aggregator.sending.non_signer_proofs import GasCosts, NonSignerProofs
from aggregator.sending.sending_order import SendingOrder
from aggregator.sending.sponsorship import Initiators
from aggregator.session_driver import SessionDependencies
from aggregator.signals import Signal
from aggregator.sources.phases import PhaseSource
from aggregator.sources.tasks import TaskResultSender, TaskSource
from aggregator.status.status_report import NodeParts, NodeReport
from aggregator.status.workflow_names import WorkflowNames
from aggregator.streams.history import RETENTION_S
from aggregator.streams.latest import SequenceNumberReader, Streams
from aggregator.streams.tables import StreamTables
from aggregator.supervision import supervise
from aggregator.tables.outlook import TableOutlook, list_running_needs
from aggregator.work.holds import find_hold, read_latest_table
from aggregator.work.phase_admission import review_forever
from aggregator.work.phases import PhaseWork
from aggregator.work.roll_call import RollCall
from aggregator.work.speculation import SpeculativeExecutor
from aggregator.work.ticking_streams import TickingStreams
from aggregator.work.timeouts import TimeoutWork
from hourglass.bls.signatures import default_backend
from hourglass.bus.connect_retries import wait_for_streams
from hourglass.bus.port import BundleStore, Bus
from hourglass.certificate.evidence import Equivocation
from hourglass.certificate.slots import ContractKind
from hourglass.chain.endpoints.shared_reads import CachedRead
from hourglass.chain.events.past_events import AllEvents
from hourglass.chain.fees.covers import Covers
from hourglass.chain.port import Chain, EventContract
from hourglass.chain.tables.acceptance import TableCheck
from hourglass.chain.tasks.port import TaskMailbox
from hourglass.chain.transactions.account import SigningAccount
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.monitoring.alerts.watch import send_alerts
from hourglass.monitoring.metrics import MetricsExporter
from hourglass.monitoring.readiness import NodeDependencies, Readiness, ReadinessCheck
from hourglass.monitoring.tracing import Tracer
from hourglass.monitoring.tracing_setup import open_tracer
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, BlockNumber, ChainId
from messages.subjects import STREAMS

GAS_COST_TTL_S = 10.0
"""Seconds for which gas prices are cached. The cache is used only where a slightly outdated price is acceptable."""
BALANCE_CHECK_TTL_S = 300.0
"""Seconds for which alerts reuse a passed check of the account's balance. Any spending causes a new check."""
ALLOWLIST_CHECK_TTL_S = 3_600.0
"""Seconds for which alerts reuse a passed check that this node is allowlisted.

Any change to the allowlist causes a new check.
"""

log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class Contracts:
    """Optional contract clients and chain reads that the node uses in addition to the state machine."""

    mailbox: TaskMailbox | None = None
    initiators: Initiators | None = None
    """The client that reads who started an execution. The node uses the answer to find the execution's sponsor."""
    committed_at: CommittedAt | None = None
    """A function that reads when an operator accepted the rule of the `EquivocationJudge` contract.

    If None, the node collects no evidence of conflicting signatures in different rounds.
    """
    get_execution_number: SequenceNumberReader | None = None
    """A function that reads an execution's sequence number.

    Proofs of stream values need this number. If None, streams still run, but the API serves no proofs.
    """
    table_checks: Mapping[ChainId, TableCheck] = field(default_factory=dict)
    """For each chain, starting with the source chain, a function that reads the facts of an operator table."""
    has_own_tables: bool = False
    """True if the state machine uses the AVS's own verifiers."""
    tables: TableRoutes | None = None
    """Serves copies of operator tables. If None, the API has no such route."""
    covers: Covers | None = None
    """Reads what executions can pay for gas. If None, results are sent whatever the fee vault reimburses."""
    readiness_checks: tuple[ReadinessCheck, ...] = ()
    bundles: BundleStore | None = None
    """Holds releases' bundles. If None, the console shows their calls and events without names."""


async def run(
    config: AggregatorConfig,
    chain: Chain,
    bus: Bus,
    account: SigningAccount,
    ready: Callable[[AggregatorNode], None] | None = None,
    contracts: Contracts = Contracts(),
    stopping: asyncio.Event | None = None,
    extensions: Sequence[ExtensionFactory] = (),
) -> None:
    """Run an aggregator until cancelled. After startup, `ready` is called with the node.

    When `stopping` is set, the node accepts no new work. The function then returns once all pending transactions are
    mined, however long that takes. Even without `extensions`, the node runs phases, tasks, timeouts and streams.
    """
    sender = TransactionSender.from_config(chain, account, config.chain, config.strangers_ether_per_day)
    costs = CachedRead(partial(_gas_costs, chain), GAS_COST_TTL_S)
    async with open_tracer(config.tracing, "aggregator", str(account.address)) as tracer:
        node = _build_node(
            config, chain, bus, sender, costs, tracer, contracts, extensions, stopping or asyncio.Event()
        )
        report = node.report
        approvals = Approvals(node.source)
        dependencies = NodeDependencies(chain, bus)
        balance = AccountBalance(chain, sender)
        funds_check = ReadinessCheck(
            "account",
            partial(balance.check_funds, costs),
            Reason.CHAIN_UNREACHABLE,
            BALANCE_CHECK_TTL_S,
            lambda: sender.spending.spent_wei,
        )
        allowlist_check = ReadinessCheck(
            "listed",
            balance.check_allowlisted,
            Reason.CHAIN_UNREACHABLE,
            ALLOWLIST_CHECK_TTL_S,
            lambda: node.turns.allowlist,
        )
        checks = *dependencies.checks, funds_check, allowlist_check, *contracts.readiness_checks
        readiness = node.readiness = Readiness(node.not_ready_reason, checks, report.warnings)
        names = {} if config.console is None else config.console.names
        exposition = MetricsExporter(
            COMMON, config, dependencies, readiness, partial(report.metric_families, balance, names)
        )
        data = ConsoleData(report, node.source, node.edges.changes, approvals)
        pages = [page for extension in node.extensions for page in extension.console_pages()]
        routes = [route for extension in node.extensions for route in extension.routes()]
        sections = [section for extension in node.extensions for section in extension.console_sections()]
        console = None if config.console is None else Console(data, config.console, pages, sections)
        alert_labels = {"job": "hourglass-aggregators", "instance": str(account.address)}
        public = config.public_streams
        readers = StreamReaders(node.streams, RETENTION_S if public is None else public.retention_s)
        async with (
            serve_status(
                report, approvals, exposition, config.api, console, routes, readers, contracts.tables
            ) as port,
            serve_public_streams(readers, public, contracts.tables) as node.streams_port,
            send_alerts(config.alerts, exposition, alert_labels, report.alert_cause),
            asyncio.TaskGroup() as group,
        ):
            await wait_for_streams(bus, STREAMS)
            await node.run_tasks(group, port, ready)
            log.info("aggregator stops", address=str(account.address))


def _build_node(
    config: AggregatorConfig,
    chain: Chain,
    bus: Bus,
    sender: TransactionSender,
    costs: CachedRead[GasCosts],
    tracer: Tracer,
    contracts: Contracts,
    factories: Sequence[ExtensionFactory],
    stopping: asyncio.Event,
) -> AggregatorNode:
    """Build the node: first its core components, then the extensions, and last the event and response dispatchers."""
    forecast: Signal[[AttemptContext]] = Signal()
    conflict_proven: Signal[[Equivocation]] = Signal()
    missed_events: Signal[[]] = Signal()

    account = sender.account
    metrics = AggregatorMetrics()
    turns = LeaderRotation(account.address, config.pace.to_timing_config(bool(config.chain.send_rpc_url)))
    accusations = EvidenceStore(config.evidence)
    source = PhaseSource(chain, turns, initiators=contracts.initiators)
    send = metrics.instrument_send(sender.send)
    cover = None if contracts.covers is None else GasCover(contracts.covers, sender, send)
    order = SendingOrder(send if cover is None else cover.send, source.causes.classify_sponsor)
    speculation = SpeculativeExecutor(source, order.send_urgent, forecast.emit)
    streams = Streams(chain, contracts.get_execution_number, StreamTables(contracts.table_checks))
    edges = SessionDependencies(
        bus,
        speculation.submit,
        account,
        default_backend(),
        accusations.add,
        metrics,
        tracer=tracer,
        proofs=NonSignerProofs(costs, chain.stored_non_signers, contracts.has_own_tables),
        clock=chain.clock,
        streams=streams,
    )
    conflicts = None
    if contracts.committed_at is not None:
        conflicts = RoundConflicts(
            contracts.committed_at, edges.backend, accusations.add, conflict_proven.emit
        )
    roll_call = RollCall(bus, partial(read_latest_table, chain, contracts.table_checks.get(chain.chain_id)))
    phases = PhaseWork(
        name="workflows",
        turns=turns,
        stopping=stopping,
        source=source,
        edges=edges,
        speculation=speculation,
        request_resync=missed_events.emit,
        compare_rounds=None if conflicts is None else conflicts.add,
        on_probe_answered=roll_call.record,
    )
    timeouts = TimeoutWork(
        turns=turns,
        stopping=stopping,
        phases=phases,
        send=order.send_urgent,
        initiator_of=source.initiator_of,
        find_hold=partial(find_hold, source, roll_call.read_latest_table),
        roll_call=roll_call,
    )
    jobs: list[Job] = [phases, timeouts]
    sessions = {ContractKind.PHASE: phases}
    mailbox = None if config.tasks is None else contracts.mailbox
    if mailbox is not None and config.tasks is not None:
        tasks = TaskSource(chain, mailbox, turns, frozenset(map(Address.parse, config.tasks.avss)))
        task_edges = replace(edges, send=TaskResultSender(mailbox, order.send_urgent).send)
        sessions[ContractKind.TASK] = PhaseWork(
            name="tasks", turns=turns, stopping=stopping, source=tasks, edges=task_edges
        )
        jobs.append(sessions[ContractKind.TASK])

    running_needs = partial(list_running_needs, sessions.values(), source, streams.tables)
    outlook = TableOutlook(contracts.table_checks, [running_needs])
    reports = ReportSignatures(bus, edges.backend, edges.checks, lambda: turns.pace)
    core = NodeCore(
        config=config,
        chain=chain,
        sender=sender,
        order=order,
        turns=turns,
        edges=edges,
        reports=reports,
        source=source,
        phases=phases,
        speculation=speculation,
        streams=streams,
        ticking=TickingStreams(phases.drivers),
        outlook=outlook,
        missed_events=missed_events,
        stopping=stopping,
    )
    extensions = [factory(core) for factory in factories]
    followed: list[EventContract[Any]] = []
    handlers: dict[ContractKind, ResponseHandler] = {ContractKind.REPORT: reports.receive}
    for extension in extensions:
        jobs += extension.jobs()
        followed += extension.contracts()
        source.causes.register(extension.classify_sponsor)
        metrics.register_calls(extension.transaction_labels())
    if mailbox is not None:
        # Any position is correct. This one keeps the order of requests in the simulator's recorded traces.
        followed.insert(1, mailbox)

    feed = EventDispatcher(
        AllEvents(chain, tuple(followed), source.on_new_block),
        partial(_first_block, chain, mailbox),
        config.chain.poll_interval_s,
        config.chain.confirmations,
        subscribers=jobs if cover is None else [cover, *jobs],
    )
    forecast.connect(phases.open_speculative_attempt)
    conflict_proven.connect(phases.add_conflict_to_status)
    missed_events.connect(feed.request_resync)
    projects = {} if config.console is None else config.console.projects
    return AggregatorNode(
        names=WorkflowNames(contracts.bundles, projects, chain.chain_id, edges.changes.notify),
        turns=turns,
        edges=edges,
        source=source,
        streams=streams,
        outlook=outlook,
        phases=phases,
        tasks=sessions.get(ContractKind.TASK),
        answers=ResponseRouter(bus, account.address, metrics, sessions, handlers, reports.list_tables),
        feed=feed,
        accusations=accusations,
        conflicts=conflicts,
        cover=cover,
        jobs=jobs,
        extensions=extensions,
        stopping=stopping,
    )


@dataclass(slots=True, kw_only=True)
class AggregatorNode(NodeParts):
    """A running aggregator. Use it only from the event loop."""

    conflicts: RoundConflicts | None
    """The detector of equivocation across rounds, or None if no judge contract is configured."""
    jobs: Sequence[Job]
    """All background jobs: the built-in jobs, followed by the extensions' jobs."""
    stopping: asyncio.Event
    port: int | None = field(default=None, init=False)
    """The status API's port, while it is served."""
    streams_port: int | None = field(default=None, init=False)
    """The port of `public_streams`, while it is served."""

    @property
    def report(self) -> NodeReport:
        """The node's read-only view for the status API, console and metrics."""
        return NodeReport(self)

    async def run_tasks(
        self, group: asyncio.TaskGroup, port: int | None, ready: Callable[[AggregatorNode], None] | None
    ) -> None:
        """Run the node's tasks until `stopping` is set. Work that was started in `group` keeps running until it
        finishes.
        """
        self.port = port
        async with asyncio.TaskGroup() as main_group:
            chain = self.feed.events.chain
            self.main_tasks = (
                main_group.create_task(self.feed.run(), name="events"),
                main_group.create_task(
                    self.turns.poll_allowlist(chain.aggregators, self._on_allowlist_read), name="aggregators"
                ),
                main_group.create_task(self.answers.receive_all(), name="answers"),
                main_group.create_task(review_forever(self.turns.pace.load.admission), name="admission"),
                *(main_group.create_task(job.run(group), name=job.name) for job in self.jobs),
            )
            advisory = {}
            if (streams := self.edges.streams) is not None and streams.tables.checks:
                advisory = {"stream tables": streams.tables.run, "table outlook": self.outlook.run}
            if self.conflicts is not None:
                advisory["conflicts"] = self.conflicts.run
            self.main_tasks += tuple(
                main_group.create_task(supervise(name, task), name=name) for name, task in advisory.items()
            )
            log.info(
                "aggregator up",
                address=str(self.turns.me),
                api_port=self.port,
                streams_port=self.streams_port,
            )
            if ready is not None:
                ready(self)
            await self.stopping.wait()
            tasks = self.main_tasks
            self.main_tasks = ()
            for task in tasks:
                task.cancel()
        for work in self.sessions:
            work.close_all()

    def _on_allowlist_read(self) -> None:
        for work in self.sessions:
            work.on_allowlist_read()

    def not_ready_reason(self) -> Reason | None:
        """Return the reason why the node is not ready (starting or stopping), or None."""
        if self.stopping.is_set():
            return Reason.STOPPING
        return Reason.STARTING if self.head is None else None


async def _first_block(chain: Chain, mailbox: TaskMailbox | None) -> BlockNumber:
    """Return the earliest block whose events the node needs.

    If the node serves tasks, this block can be older than the state machine, because the TaskMailbox may be older.
    """
    first = await chain.start_block()
    return first if mailbox is None else min(first, await mailbox.start_block())


async def _gas_costs(chain: Chain) -> GasCosts:
    return await chain.fees(), await chain.new_storage_slot_gas()
