"""An aggregator's wiring: which part gives what to which.

    blocks ─▶ Feed ─▶ work/phases · tasks · timeouts · deliveries · schedules ─▶ SendingOrder ─▶ TransactionSender
                              │        ├─▶ reports ─▶ TransactionSender of each other chain
                              │        └─▶ Streams ─▶ work/stream_feeds ─▶ TransactionSender of each chain
                              ▲ each in its turn, and again if it fails (turns.py)
    bus ─▶ Answers ───────────┘ sessions                          NodeReport ─▶ status API, console, metrics, alerts

Nothing is stored: the feed begins at the newest block and reads the past meanwhile, and each session first asks every
agent again. A node ends by being cancelled, or once it is told to stop: then it takes nothing new, and what it has sent
to the contract is seen through; all else is left to others, or to the next start. Bus and chain belong to the caller.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, Protocol

import structlog

from aggregator.account_balance import AccountBalance
from aggregator.api import serve_status
from aggregator.approvals import Approvals
from aggregator.config import AggregatorConfig
from aggregator.console.node_data import ConsoleData
from aggregator.console.routes import Console
from aggregator.equivocations import Accusations
from aggregator.event_dispatcher import Feed
from aggregator.leader_rotation import DELIVERY, Turns
from aggregator.metrics import COMMON, AggregatorMetrics
from aggregator.non_signer_proofs import GasCosts, NonSignerProofs
from aggregator.responses import Answers
from aggregator.round_conflicts import CommittedAt, RoundConflicts
from aggregator.sending_order import SendingOrder
from aggregator.session_driver import Edges
from aggregator.sources.phases import PhaseSource
from aggregator.sources.tasks import TaskResultSender, TaskSource
from aggregator.sponsorship import Initiators
from aggregator.status_report import NodeReport
from aggregator.streams import Streams
from aggregator.work.base import Work
from aggregator.work.phases import PhaseWork
from aggregator.work.speculation import AheadOfChain
from aggregator.work.timeouts import TimeoutWork
from hourglass.bls.signatures import default_backend
from hourglass.bus.connect_retries import until_streams
from hourglass.bus.port import Bus
from hourglass.certificate.slots import ContractKind
from hourglass.chain.authorization import Authorization
from hourglass.chain.calls import SigningAccount
from hourglass.chain.endpoints.shared_reads import RecentRead
from hourglass.chain.past_events import AllEvents, EventContract
from hourglass.chain.port import Block, Chain
from hourglass.chain.tasks.port import TaskMailbox
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.extensions.delivery.contracts.port import Deliveries
from hourglass.extensions.delivery.contracts.reports_port import RemoteDeliveries, Reports
from hourglass.extensions.delivery.jobs.deliveries import DeliveryWork
from hourglass.extensions.delivery.jobs.manual_reports import ReportsByHand
from hourglass.extensions.delivery.jobs.report_signatures import ReportSignatures
from hourglass.extensions.delivery.jobs.reports import ReportedDeliveries, ReportWork
from hourglass.extensions.delivery.jobs.stream_feeds import StreamFeedWork
from hourglass.extensions.delivery.sponsorship import DeliveryPayers, cause_of_delivery
from hourglass.extensions.schedules.contracts.port import Schedules
from hourglass.extensions.schedules.jobs.payments import PaymentWork
from hourglass.extensions.schedules.jobs.starts import StartWork
from hourglass.extensions.schedules.sponsorship import cause_of_start
from hourglass.monitoring.alerts.watch import telling_alerts
from hourglass.monitoring.metrics import Exposition
from hourglass.monitoring.readiness import NodeDependencies, Readiness, ReadinessCheck
from hourglass.monitoring.tracing_setup import tracing
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, BlockNumber
from messages.subjects import STREAMS

COSTS_LAST_S = 10.0
"""How long what gas costs serves where nothing depends on the very latest."""
ACCOUNT_PASS_S = 300.0
"""How long alerts rely on the account's balance and the gas price, unless the account pays for something."""
LISTED_PASS_S = 3_600.0
"""The same for the list of aggregators, unless `Turns` reads a different one."""

log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class OtherChain:
    """Where results take effect too."""

    deliveries: RemoteDeliveries
    sender: TransactionSender
    """Has an account and a budget of its own there."""


class Sponsors(Initiators, DeliveryPayers, Protocol):
    """Reads who pays for executions and deliveries."""


@dataclass(frozen=True, slots=True)
class Contracts:
    """What an aggregator may serve beside the state machine."""

    mailbox: TaskMailbox | None = None
    deliveries: Deliveries | None = None
    schedules: Schedules | None = None
    initiators: Sponsors | None = None
    """Tells who answers for an execution."""
    reports: Reports | None = None
    """What other chains are told by; None: nothing."""
    other_chains: tuple[OtherChain, ...] = ()
    committed_at: CommittedAt | None = None
    """Reads commitments from the judge; None: no evidence across rounds is collected."""
    schedule_creations: EventContract | None = None
    """Followed so that `schedules` need not poll its lists."""


async def run(
    config: AggregatorConfig,
    chain: Chain,
    bus: Bus,
    account: SigningAccount,
    ready: Callable[["AggregatorNode"], None] | None = None,
    contracts: Contracts = Contracts(),
    stopping: asyncio.Event | None = None,
) -> None:
    """Be an aggregator until cancelled. `ready` gets the node once everything is up.

    Once `stopping` is set, it takes nothing new and returns when its transactions are mined, however long that takes.
    """
    sender = TransactionSender.from_config(chain, account, config.chain, config.strangers_ether_per_day)
    costs = RecentRead(partial(_gas_costs, chain), COSTS_LAST_S)
    node = _wired(config, chain, bus, sender, costs, contracts, stopping or asyncio.Event())
    source, report = node.phases.source, node.report
    assert isinstance(source, PhaseSource)
    surroundings, balance = NodeDependencies(chain, bus), AccountBalance(chain, sender)
    pays = ReadinessCheck(
        "account",
        partial(balance.ask, costs),
        Reason.CHAIN_UNREACHABLE,
        ACCOUNT_PASS_S,
        lambda: sender.spending.spent_wei,
    )
    listed = ReadinessCheck(
        "listed", balance.ask_listed, Reason.CHAIN_UNREACHABLE, LISTED_PASS_S, lambda: node.turns.listed
    )
    readiness = Readiness(node.obstacle, (*surroundings.checks, pays, listed))
    own = partial(report.families, balance)
    exposition = Exposition(COMMON, config, surroundings, readiness, own)
    approvals = Approvals(source)
    data = ConsoleData(report, source, node.edges.changes, approvals)
    console = None if config.console is None else Console(data, config.console)
    told_as = {"job": "hourglass-aggregators", "instance": str(account.address)}
    async with (
        tracing(config.tracing, "aggregator", str(account.address)) as node.edges.spans.tracer,
        serve_status(
            report,
            approvals,
            exposition,
            config.api,
            console,
            ReportsByHand(node.reports),
            node.edges.streams,
        ) as node.port,
        telling_alerts(config.alerts, exposition, told_as, report.cause_of),
        asyncio.TaskGroup() as group,
    ):
        await until_streams(bus, STREAMS)
        await node.work(group, ready)
        log.info("aggregator stops", address=str(account.address))


def _wired(
    config: AggregatorConfig,
    chain: Chain,
    bus: Bus,
    sender: TransactionSender,
    costs: RecentRead[GasCosts],
    contracts: Contracts,
    stopping: asyncio.Event,
) -> "AggregatorNode":
    """The kinds of work that the settings name, with all that they share."""
    account, pace, metrics = sender.account, config.pace.pace(), AggregatorMetrics()
    turns, accusations = Turns(account.address, pace), Accusations(config.evidence)
    source = PhaseSource(chain, turns, initiators=contracts.initiators)
    causes = source.causes
    causes.register(partial(cause_of_delivery, causes, contracts.initiators))
    order = SendingOrder(metrics.counting(sender.send), causes.cause_of)
    ahead = AheadOfChain(source, order.at_once)
    streams = Streams(chain, None if contracts.deliveries is None else contracts.deliveries.number_of)
    edges = Edges(
        bus,
        ahead.submit,
        account,
        default_backend(),
        accusations.keep,
        metrics,
        proofs=NonSignerProofs(costs, chain.stored_non_signers),
        clock=chain.clock,
        streams=streams,
    )
    shared: Any = {"turns": turns, "stopping": stopping}
    phases = PhaseWork(name=source.name, source=source, edges=edges, ahead=ahead, **shared)
    ahead.open = phases.open_ahead
    answers = Answers(bus, account.address, metrics, {ContractKind.PHASE: phases})
    mailbox = None if config.tasks is None else contracts.mailbox
    reports = contracts.reports if contracts.other_chains else None
    followed = contracts.deliveries, mailbox, reports, contracts.schedule_creations
    others = tuple(contract for contract in followed if contract is not None)
    feed = Feed(
        AllEvents(chain, others, source.new_block),
        partial(_first_block, chain, mailbox),
        config.chain.poll_interval_s,
        config.chain.confirmations,
    )
    phases.read_again = feed.read_again
    node = AggregatorNode(turns, edges, phases, answers, feed, accusations, stopping)
    if contracts.committed_at is not None:
        node.conflicts = RoundConflicts(
            contracts.committed_at, edges.backend, accusations.keep, phases.show_conflict
        )
        phases.compare_rounds = node.conflicts.add
    node.works = [phases, TimeoutWork(phases=phases, send=order.at_once, **shared)]
    if mailbox is not None and config.tasks is not None:
        avss = frozenset(map(Address.parse, config.tasks.avss))
        tasks = TaskSource(chain, mailbox, turns, avss)
        its = replace(edges, send=TaskResultSender(mailbox, order.at_once).send)
        node.tasks = PhaseWork(name=tasks.name, source=tasks, edges=its, **shared)
        node.works.append(node.tasks)
        answers.sessions[ContractKind.TASK] = node.tasks
    delivering: Any = shared | {
        "waits": replace(DELIVERY, first_s=pace.redeliver_s),
        "delivered": phases.result_arrived,
        "read_again": feed.read_again,
        "is_stream": source.is_stream,
    }
    if contracts.deliveries is not None:
        node.deliveries = DeliveryWork(
            deliveries=contracts.deliveries, send=order.after_certificates, **delivering
        )
        node.works.append(node.deliveries)
        ahead.deliver = partial(node.deliveries.deliver_with, order.at_once)
    if contracts.deliveries is not None and reports is not None:
        answers.reports = ReportSignatures(bus, edges.backend, edges.checks, lambda: turns.pace)
        node.reports = tuple(
            ReportWork(
                name=f"deliveries on chain {one.deliveries.chain_id}",
                chain_id=one.deliveries.chain_id,
                deliveries=ReportedDeliveries(
                    chain, contracts.deliveries, reports, one.deliveries, answers.reports
                ),
                send=SendingOrder(one.sender.send, causes.cause_of).after_certificates,
                **delivering,
            )
            for one in contracts.other_chains
        )
        node.works += node.reports
    if node.deliveries is not None:
        senders = sender, *(one.sender for one in contracts.other_chains)
        each_chain = zip((node.deliveries, *node.reports), senders, strict=False)
        node.stream_feeds = tuple(_stream_feeds(config, *one) for one in each_chain)
        node.works += node.stream_feeds
        streams.listeners += [work.certified for work in node.stream_feeds]
    if contracts.schedules is not None:
        starting: Any = {"schedules": contracts.schedules, "send": order.after_certificates, **shared}
        payments = PaymentWork(**starting)
        node.schedules = StartWork(
            payments=payments,
            authorization=Authorization(chain, contracts.initiators),
            poll_interval_s=feed.poll_interval_s,
            **starting,
        )
        node.works += [payments, node.schedules]
        causes.register(partial(cause_of_start, causes.authorization, node.schedules.known))
    feed.followers = node.works
    return node


def _stream_feeds(
    config: AggregatorConfig, beside: DeliveryWork, sender: TransactionSender
) -> StreamFeedWork:
    """The feeds on one chain. They are named like other consumers there, and share their place in the sending order."""
    return StreamFeedWork(
        name=f"feeds on chain {sender.chain.chain_id}",
        turns=beside.turns,
        stopping=beside.stopping,
        chain=sender.chain,
        consumer_of=beside.deliveries.consumer_of,
        send=beside.send,
        sender=sender.account.address,
        creators=frozenset(map(Address.parse, config.feeds_of)),
    )


@dataclass(slots=True)
class AggregatorNode:
    """The parts of a node. Every one is owned by the event loop."""

    turns: Turns
    edges: Edges
    phases: PhaseWork
    answers: Answers
    feed: Feed
    accusations: Accusations
    stopping: asyncio.Event = field(default_factory=asyncio.Event)
    works: list[Work[Any]] = field(default_factory=list)
    """Every kind of work that is done. A kind is added here, and nowhere else."""
    tasks: PhaseWork | None = None
    """None where no mailbox is served, as for the next two and their contracts."""
    deliveries: DeliveryWork | None = None
    schedules: StartWork | None = None
    reports: tuple[ReportWork, ...] = ()
    """One for each other chain."""
    stream_feeds: tuple[StreamFeedWork, ...] = ()
    """One for each chain."""
    conflicts: RoundConflicts | None = None
    """None without a judge."""
    port: int | None = None
    """The status API's port, while it is served."""
    main_tasks: tuple[asyncio.Task[None], ...] = ()
    """While it works."""

    @property
    def report(self) -> NodeReport:
        """What it tells of itself."""
        return NodeReport(self)

    @property
    def head(self) -> Block | None:
        """The newest block whose events were read."""
        return None if self.feed.head is None else self.feed.head.block

    @property
    def sessions(self) -> tuple[PhaseWork, ...]:
        """The kinds of work that operators sign for."""
        return (self.phases,) if self.tasks is None else (self.phases, self.tasks)

    async def work(
        self, group: asyncio.TaskGroup, ready: Callable[["AggregatorNode"], None] | None = None
    ) -> None:
        """Until told to stop. `group`: of what is seen through after that."""
        async with asyncio.TaskGroup() as own:
            chain = self.feed.events.chain
            self.main_tasks = (
                own.create_task(self.feed.run(), name="events"),
                own.create_task(
                    self.turns.follow_list(chain.aggregators, self._relisted), name="aggregators"
                ),
                own.create_task(self.answers.receive_all(), name="answers"),
                *(own.create_task(work.run(group), name=work.name) for work in self.works),
            )
            if self.conflicts is not None:
                self.main_tasks += (own.create_task(self.conflicts.run(), name="conflicts"),)
            log.info("aggregator up", address=str(self.turns.me), api_port=self.port)
            if ready is not None:
                ready(self)
            await self.stopping.wait()
            tasks, self.main_tasks = self.main_tasks, ()
            for task in tasks:
                task.cancel()
        for work in self.sessions:
            work.let_go()

    def _relisted(self) -> None:
        for work in self.sessions:
            work.relisted()

    def obstacle(self) -> Reason | None:
        """What keeps it from its work, as far as it knows itself."""
        if self.stopping.is_set():
            return Reason.STOPPING
        return Reason.STARTING if self.head is None else None


async def _first_block(chain: Chain, mailbox: TaskMailbox | None) -> BlockNumber:
    """A mailbox may be older than the state machine, with tasks that are still open."""
    first = await chain.start_block()
    return first if mailbox is None else min(first, await mailbox.start_block())


async def _gas_costs(chain: Chain) -> GasCosts:
    return await chain.fees(), await chain.new_slot_gas()
