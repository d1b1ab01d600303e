"""Assembles an agent and manages its asyncio tasks.

    bus PHASES ──▶ decode ──▶ Duty.handle, ReportSigner ──▶ NodeIO ──▶ chain, handlers, signer, bus

One task receives messages, one task runs per message being handled, and one task writes the journal's heartbeat. Each
kind has its own task group. `agent/message_lanes.py` limits the messages. Duties are accessed only from the event loop.
Old duties are evicted, which is safe because the journal records every signature.

`run` ends when it is cancelled or asked to stop. On a graceful stop, the agent stops receiving, finishes in-flight
messages, and stops the heartbeat last. The caller owns the connections.
"""

import asyncio
from collections import Counter, OrderedDict
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TypedDict

import structlog
from prometheus_client.metrics_core import Metric as Family

from agent.config import AgentConfig
from agent.duty import Duty
from agent.journal.heartbeat import READ_EVERY_POLLS, check_journal_freshness, run_heartbeat
from agent.message_lanes import Ticket, current_ticket
from agent.node_io import Connections, NodeIO
from agent.releases.port import ReleaseRow, Releases, release_row
from agent.reports import ReportSigner
from agent.rules.checks import AggregatorMessage, Identity
from agent.rules.expired_requests import is_expired
from agent.rules.proposal_conflicts import EquivocatingAggregator, ProposalConflicts
from agent.self_check.membership import SetMembership
from agent.self_check.missed_ticks import AgentStream
from agent.self_check.other_agents import DuplicateAgentDetector
from agent.slashing.notices import SlashingNotices
from agent.telemetry import metrics
from agent.ticks.invitations import Invitations
from hourglass.bus.connect_retries import wait_for_streams
from hourglass.bus.port import Delivery, Listeners, MetadataProvider
from hourglass.certificate.slots import ObservationSlot
from hourglass.chain.endpoints.agreement import MAX_HEAD_AGE_S
from hourglass.chain.loop_time import loop_time
from hourglass.errors import DecodeError, HourglassError, SignerError
from hourglass.monitoring.alerts.watch import send_alerts
from hourglass.monitoring.metrics import MetricsExporter, count_by_reason
from hourglass.monitoring.readiness import NodeDependencies, Readiness, ReadinessCheck
from hourglass.monitoring.tracing import NOOP_TRACER, Tracer
from hourglass.monitoring.tracing_setup import open_tracer
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, CurveType, OperatorSetId, Tick
from hourglass.workflow.limits import MAX_TICKS
from messages.node_permissions import agent_access
from messages.subjects import PHASES, STREAMS, agent_consumer_name, check_subject, requests_filter
from messages.types import AnyReportRequest, PhaseRequest, TickCertificate
from messages.wire import decode

MAX_DUTIES = 4_096
"""Maximum number of duties (per-attempt states) in memory. An evicted duty is rebuilt from the journal on the next
request. Duties that hold tick certificates are evicted last, so a flood of requests cannot displace them.
"""
THREADS = 32
"""Size of the thread pool for journal access, signing and pairing checks. Python's default pool can have as few as six
threads on a small machine. One slow remote key could occupy them all and block signing with the other keys.
"""
KEYS_TIMEOUT_S = 1.0
"""Timeout for fetching the signer's public keys. A whole readiness check must finish within 2 s."""

log = structlog.get_logger(__name__)


async def run(
    config: AgentConfig,
    connections: Connections,
    ready: Callable[[AgentNode], None] | None = None,
    stopping: asyncio.Event | None = None,
) -> None:
    """Run an agent until cancelled. `ready` is called with the node once it accepts requests.

    Once `stopping` is set, the agent accepts no new requests and returns when all in-flight work is done, with no time
    limit.
    """
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(THREADS))
    chain = connections.chain
    bus = connections.bus
    signer = connections.signer
    identity = Identity(
        signer.operator,
        chain.chain_id,
        chain.state_machine,
        mailbox=None if connections.mailbox is None else connections.mailbox.address,
        reports=None if config.chain.reports is None else Address.parse(config.chain.reports),
        confirmations=config.chain.confirmations,
        deliveries=None if config.chain.deliveries is None else Address.parse(config.chain.deliveries),
        public_keys=signer.public_keys,
        is_committed_to_judge=config.committed_to_judge,
    )
    group = asyncio.TaskGroup()
    async with open_tracer(config.tracing, "agent", str(identity.operator)) as tracer:
        node = AgentNode(identity, connections, group, tracer=tracer, stopping=stopping or asyncio.Event())
        journal = ReadinessCheck("journal", node.check_journal, Reason.JOURNAL_UNAVAILABLE)
        access = agent_access(identity.operator, configured_operator_sets(config))
        dependencies = NodeDependencies(chain, bus, access)
        membership_check = ReadinessCheck("operator sets", node.check_operator_sets, Reason.TABLE_UNAVAILABLE)
        missed_phases_check = ReadinessCheck("phases", node.io.missed_phases.check_ready, Reason.BUSY)
        duplicate_check = ReadinessCheck("bus key", node.other_agents.check_ready, Reason.BUSY)
        workers_check = ReadinessCheck("workers", connections.workers.check_ready, Reason.BUSY)
        own_checks = (journal, duplicate_check, membership_check, missed_phases_check, workers_check)
        readiness = Readiness(
            node.not_ready_reason,
            (*dependencies.checks, *own_checks),
            lambda: [
                *node.io.outdated_peers.warnings(),
                *node.io.missed_ticks.warnings(),
                *node.io.signing.warnings(node.io.missed_ticks.is_running),
                *node.releases.warnings(),
            ],
        )
        exposition = MetricsExporter(metrics.COMMON, config, dependencies, readiness, node.metric_families)
        alert_labels = {"job": "hourglass-agents", "instance": str(identity.operator)}
        async with (
            _serve_api(node, exposition, config) as port,
            send_alerts(config.alerts, exposition, alert_labels, node.alert_cause),
        ):
            await wait_for_streams(bus, STREAMS)
            found_duplicate = await node.other_agents.wait_until_sole_subscriber(
                partial(node.count_subscribers, config)
            )
            # Check journal freshness only now: while this agent waited, another process may have signed with another
            # journal.
            head_age_s = MAX_HEAD_AGE_S if config.chain.quorum > 1 else 0
            await check_journal_freshness(
                chain, signer, 0 if found_duplicate else config.journal_trusted_s, head_age_s
            )
            async with node.journal_heartbeat(READ_EVERY_POLLS * config.chain.poll_interval_s), group:
                await node.serve_requests(config, ready, port)
                log.info("agent stops", operator=str(identity.operator), under_way=node.in_flight)


class AgentStatus(TypedDict):
    """The current status of an operator's agent."""

    agent: str
    """The operator's address."""
    chain_id: int
    state_machine: str
    """The address of the `WorkflowStateMachine` contract."""
    duties: int
    """The number of phase attempts, ticks and tasks in memory."""
    under_way: int
    """The number of messages being handled."""
    refused: dict[str, int]
    """The number of refusals and failures, by reason code."""
    changed_files: list[str]
    """Handler source files that have changed since the running code was loaded."""
    operator_sets: dict[str, str]
    """The operator's status in each operator set. The value `counts` means that the operator's signature counts towards
    the quorum. Any other value is a reason code. Sets that have not been checked yet are omitted.
    """
    releases: list[ReleaseRow]
    """The releases announced by the creators that the operator accepts. Each creator's latest release comes first."""
    streams: list[AgentStream]
    """The running streams that this operator or a quorum serves. Those in which it misses ticks come first."""
    equivocating_aggregators: list[EquivocatingAggregator]
    """The aggregators that keep signing two proposals for one round of a tick, with those signatures."""


@dataclass(slots=True)
class AgentNode:
    """Routes each message to the duty for its slot. Must be used only from the event loop."""

    identity: Identity
    connections: Connections
    group: asyncio.TaskGroup
    tracer: Tracer = NOOP_TRACER
    duties: OrderedDict[ObservationSlot, Duty] = field(default_factory=OrderedDict)
    """The duties in memory whose slot is known to exist, according to the chain or the journal."""
    io: NodeIO = field(init=False)
    reports: ReportSigner = field(init=False)
    slashing: SlashingNotices = field(init=False)
    membership: SetMembership = field(default_factory=SetMembership)
    other_agents: DuplicateAgentDetector = field(default_factory=DuplicateAgentDetector)
    stopping: asyncio.Event = field(default_factory=asyncio.Event)
    port: int | None = field(default=None, init=False)
    """The status API's port, while it is served."""
    main_tasks: tuple[asyncio.Task[None], ...] = ()
    """The task that receives requests. Empty while the agent is starting or stopping."""
    invitations: Invitations = field(default_factory=Invitations)
    signer_keys: Mapping[tuple[OperatorSetId, CurveType], bytes] = field(default_factory=dict)
    """The public keys that the signer last reported."""
    journal_failure: SignerError | None = None
    """The error from the latest journal heartbeat, or None if it succeeded."""
    _unconfirmed: dict[ObservationSlot, Duty] = field(default_factory=dict)
    """Duties whose slot is not yet known to exist on-chain or in the journal. Each is kept only while one of its
    messages is being handled.
    """
    _task_counts: Counter[ObservationSlot] = field(default_factory=Counter)
    _timers: dict[ObservationSlot, asyncio.TimerHandle] = field(default_factory=dict)
    """Timers for the next condition poll or the next tick, by slot."""

    def __post_init__(self) -> None:
        self.io = NodeIO(self.identity, self.connections, self._schedule_duty_timer, self.tracer)
        self.reports = ReportSigner(self.identity, self.io)
        self.slashing = SlashingNotices(str(self.identity.operator))

    @property
    def in_flight(self) -> int:
        """The number of messages that are being handled or wait for their lanes."""
        return self.io.lanes.in_flight

    async def serve_requests(
        self, config: AgentConfig, ready: Callable[[AgentNode], None] | None, port: int | None = None
    ) -> None:
        """Subscribe to requests and handle them until `stopping` is set."""
        self.port = port
        sets = configured_operator_sets(config)
        async with (
            self.connections.bus.subscribe(*self._consumer_settings(config)) as deliveries,
            asyncio.TaskGroup() as group,
        ):
            self.main_tasks = (group.create_task(self._receive_all(deliveries), name="requests"),)
            log.info(
                "agent up",
                operator=str(self.identity.operator),
                sets=[str(operator_set) for operator_set in sets],
            )
            if ready is not None:
                ready(self)
            try:
                await self.stopping.wait()
            finally:
                while self._timers:
                    self._timers.popitem()[1].cancel()
            tasks = self.main_tasks
            self.main_tasks = ()
            for task in tasks:
                task.cancel()
            self.io.lanes.drop_waiting()

    async def count_subscribers(self, config: AgentConfig) -> Listeners:
        """Return the number of processes subscribed to this operator's requests. Raises BusError."""
        return await self.connections.bus.count_listeners(*self._consumer_settings(config))

    def _consumer_settings(self, config: AgentConfig) -> tuple[str, str, tuple[str, ...], MetadataProvider]:
        durable = agent_consumer_name(self.identity.operator)
        subjects = requests_filter(configured_operator_sets(config))
        return PHASES.name, durable, subjects, self.connections.handlers.bus_metadata

    async def _receive_all(self, deliveries: AsyncIterator[Delivery]) -> None:
        async for delivery in deliveries:
            await self.receive(delivery)

    @asynccontextmanager
    async def journal_heartbeat(self, read_every_s: float) -> AsyncIterator[None]:
        """Write journal heartbeats while the context is open. Keep the context open until the graceful shutdown has
        finished.
        """
        async with asyncio.TaskGroup() as group:
            heartbeat = group.create_task(self._run_heartbeat(read_every_s), name="journal")
            try:
                yield
            finally:
                heartbeat.cancel()

    async def _run_heartbeat(self, read_every_s: float) -> None:
        async for failure in run_heartbeat(self.connections.chain, self.connections.signer, read_every_s):
            self.journal_failure = failure

    async def receive(self, delivery: Delivery) -> None:
        """Decode a message from the bus, pass it to its duty and acknowledge it."""
        refusals = self.io.refusals
        try:
            message = decode(delivery.data)
            check_subject(message, delivery.subject)
        except DecodeError as error:
            refusals.record(error.reason, error.detail, subject=delivery.subject)
        else:
            if is_expired(message, delivery.backlog_age_s):
                self.io.missed_phases.record_message(message.slot)
            elif isinstance(message, AggregatorMessage):
                self.io.metrics.record_message(message)
                self.io.spans.start_message_span(message, delivery.traceparent)
                self.io.missed_phases.record_message(message.slot)
                if isinstance(message, PhaseRequest):
                    self.io.outdated_peers.record_request(message)
                    if message.slot.tick:
                        self.invitations.record(message, loop_time())
                        self.io.missed_ticks.paced_at = self.invitations.paced_at
                await self._dispatch(message, len(delivery.data))
            elif isinstance(message, AnyReportRequest):
                self.io.metrics.record_message(message)
                self.reports.handle(message, self.group)
            else:
                refusals.record(
                    Reason.UNKNOWN_MESSAGE, "The message is not a request.", subject=delivery.subject
                )
        # Acknowledge before the work is done. Aggregators resend unanswered requests, and safety depends on the
        # journal, not on redelivery by the bus.
        await delivery.ack()

    async def _dispatch(self, message: AggregatorMessage, size: int = 0) -> None:
        """Handle a message of `size` bytes in a new task, once the intake has room."""
        if self.io.lanes.is_intake_full:
            await self.io.lanes.wait_for_intake()
        duty = self.get_or_create_duty(message.slot.observation_slot)
        self._start_duty_task(duty, partial(duty.handle, message), size, isinstance(message, TickCertificate))

    def get_or_create_duty(self, slot: ObservationSlot) -> Duty:
        """Return the slot's duty, creating it if needed.

        A new duty does not evict another duty until the chain or the journal shows that its slot exists.
        """
        duty = self.duties.get(slot) or self._unconfirmed.get(slot)
        if duty is None:
            duty = self._unconfirmed[slot] = Duty(self.identity, self.io, slot, self._confirm_duty)
        return duty

    def _confirm_duty(self, duty: Duty) -> None:
        slot = duty.slot
        if self._unconfirmed.get(slot) is not duty:
            return
        self.duties[slot] = self._unconfirmed.pop(slot)
        if slot.tick > MAX_TICKS:
            # A stream can tick every second for a week. Evict old ticks; the journal holds the recent signatures.
            self._evict_duty(slot.at_tick(Tick(slot.tick - MAX_TICKS)))
        if len(self.duties) > MAX_DUTIES:
            self._evict_duty(self._next_to_evict(slot))

    def _next_to_evict(self, added: ObservationSlot) -> ObservationSlot:
        """Return the oldest duty without tick certificates, or else the oldest duty.

        Skipped duties move to the end, so that hundreds of streams are not examined again for each new tick.
        """
        for _ in range(len(self.duties)):
            slot, duty = next(iter(self.duties.items()))
            if not duty.has_certified_ticks and slot != added:
                return slot
            self.duties.move_to_end(slot)
        return next(iter(self.duties))

    def _evict_duty(self, slot: ObservationSlot) -> None:
        self.duties.pop(slot, None)
        self._unconfirmed.pop(slot, None)
        self.io.reader.evict_slot(slot)
        if (timer := self._timers.pop(slot, None)) is not None:
            timer.cancel()

    def _start_duty_task(
        self, duty: Duty, work: Callable[[], Awaitable[None]], size: int = 0, follows_tick: bool = False
    ) -> None:
        ticket = self.io.lanes.issue(size, follows_tick or duty.slot.tick > 0)
        self._task_counts[duty.slot] += 1
        self.group.create_task(self._run_duty_task(duty, work, ticket))

    async def _run_duty_task(self, duty: Duty, work: Callable[[], Awaitable[None]], ticket: Ticket) -> None:
        current_ticket.set(ticket)
        try:
            await work()
            if duty.slot.tick and ticket.lane is not None:
                # The response is already published, so the tick does not wait for this read. The read can wait for the
                # creator's budget, so it must not hold a place in the intake.
                await self.io.refresh_stream(duty.slot)
        except Exception:
            # Isolate the failure from other phases. The duty is recreated on the next request.
            log.exception(
                "a duty failed", execution=duty.slot.execution_id.hex(), phase=duty.slot.phase_index
            )
            self._evict_duty(duty.slot)
        finally:
            self.io.lanes.retire(ticket)
            self._task_counts[duty.slot] -= 1
            if not self._task_counts[duty.slot]:
                del self._task_counts[duty.slot]
                self._unconfirmed.pop(duty.slot, None)

    def _schedule_duty_timer(self, request: PhaseRequest, after_s: float) -> None:
        """Schedule a condition poll or a tick. Uses a timer, not a task, so that shutdown does not wait for it."""

        def look() -> None:
            self._timers.pop(request.slot, None)
            if request.slot.tick:
                self._begin_tick(request)
            elif (duty := self.duties.get(request.slot)) is not None:
                self._start_duty_task(duty, partial(duty.poll_condition, request))

        if (earlier := self._timers.pop(request.slot, None)) is not None:
            earlier.cancel()
        if not self.stopping.is_set():
            self._timers[request.slot] = asyncio.get_running_loop().call_later(after_s, look)

    def _begin_tick(self, request: PhaseRequest) -> None:
        """Start a scheduled tick, unless the series has ended, the agent is busy, or the aggregators may shed it.

        Skipping a tick here is harmless, because aggregators also send a request for each tick.
        """
        if request.aggregator == ZERO_ADDRESS and not self.invitations.may_begin(request.slot, loop_time()):
            return
        series = self.duties.get(request.slot.at_tick(Tick(0)))
        if not self.io.lanes.is_intake_full and not (series is not None and series.has_stopped):
            duty = self.get_or_create_duty(request.slot)
            self._start_duty_task(duty, partial(duty.begin_tick, request))

    # ── Status and readiness ──────────────────────────────────────────────────────────────────────────

    async def status(self) -> AgentStatus:
        """Return the node's status as JSON-serializable data."""
        return {
            "agent": str(self.identity.operator),
            "chain_id": self.identity.chain_id,
            "state_machine": str(self.identity.state_machine),
            "duties": len(self.duties),
            "under_way": self.in_flight,
            "refused": {reason.code: count for reason, count in self.refusal_counts.items()},
            "changed_files": list(self.connections.handlers.files.changed),
            "operator_sets": self.membership.status(),
            "releases": [release_row(report) for report in self.releases.reports()],
            "streams": self.streams,
            "equivocating_aggregators": self.conflicts.status(),
        }

    def metric_families(self) -> Iterator[Family]:
        """Yield the current values of the agent-specific metrics."""
        yield from self.io.metrics.event_families()
        yield count_by_reason(metrics.REFUSALS, self.refusal_counts)
        yield metrics.DUTIES.with_value(len(self.duties))
        yield metrics.IN_FLIGHT.with_value(self.in_flight)
        sets = self.membership.sets.items()
        yield metrics.SET_MEMBERSHIP.with_samples(
            {(str(operator_set),): float(rejection is None) for operator_set, rejection in sets}
        )
        yield from metrics.release_families(self.releases)
        yield from metrics.sandbox_families(self.releases, self.connections.handlers.files.quotas)
        yield from metrics.stream_families(self.streams)
        named = self.conflicts.named_at.items()
        yield metrics.EQUIVOCATIONS.with_samples({(str(aggregator),): at for aggregator, at in named})
        yield from self.slashing.metric_families()

    @property
    def conflicts(self) -> ProposalConflicts:
        """The aggregators' conflicting proposals."""
        return self.io.conflicts

    @property
    def streams(self) -> list[AgentStream]:
        """The operator's part in each running stream."""
        return self.io.missed_ticks.streams()

    def alert_cause(self, label: str, value: str) -> HourglassError | None:
        """Return the error behind an alert with this label, if it is known."""
        return self.membership.alert_cause(label, value) or self.io.missed_ticks.alert_cause(label, value)

    @property
    def releases(self) -> Releases:
        """The releases of the accepted creators."""
        return self.connections.handlers.releases

    @property
    def refusal_counts(self) -> Mapping[Reason, int]:
        """The number of rejections and failures, by reason."""
        return self.io.refusals.counts

    def not_ready_reason(self) -> Reason | None:
        """Return the reason why the node is not ready (stopping, starting or busy), or None."""
        if self.stopping.is_set():
            return Reason.STOPPING
        if not self.main_tasks:
            return Reason.STARTING
        return Reason.BUSY if self.io.lanes.is_busy else None

    async def identity_with_keys(self) -> Identity:
        """Return the agent's identity with the signer's current public keys."""
        # An unreachable signer is reported by the journal's check.
        with suppress(SignerError, TimeoutError):
            async with asyncio.timeout(KEYS_TIMEOUT_S):
                self.signer_keys = await asyncio.to_thread(self.connections.signer.fetch_keys)
        return replace(self.identity, public_keys=self.signer_keys)

    async def check_operator_sets(self) -> None:
        """Raise HourglassError if the operator's signature counts in none of its operator sets."""
        self.membership.evaluate(await self.identity_with_keys())
        await self.membership.check_ready()

    async def check_journal(self) -> None:
        """Raise SignerError if the latest journal heartbeat failed."""
        if self.journal_failure is not None:
            raise self.journal_failure


def configured_operator_sets(config: AgentConfig) -> tuple[OperatorSetId, ...]:
    """Return the operator sets listed in the configuration."""
    return tuple(
        OperatorSetId(Address.parse(operator_set.avs), operator_set.number)
        for operator_set in config.operator_sets
    )


def _serve_api(
    node: AgentNode, exposition: MetricsExporter, config: AgentConfig
) -> AbstractAsyncContextManager[int | None]:
    """Serve the status API, and yield its port. An agent without the API does not import the web server."""
    if config.api is None:
        return nullcontext()
    from agent.releases.reporting import release_routes
    from hourglass.monitoring.status_server import serve_status_api

    return serve_status_api(node, exposition, config.api, release_routes(node.releases))
