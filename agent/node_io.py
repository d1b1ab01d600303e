"""An agent's steps from a message to its answer: what a duty asks for is done here, through chain, handlers, signer and
bus. Each step is timed, and told to whoever watches the agent."""

import asyncio
from collections import OrderedDict
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field, replace
from functools import wraps
from typing import Any, Concatenate, ParamSpec, TypeVar

import structlog

from agent.checks import AggregatorMessage, Evidence, Identity, Objection
from agent.condition import Met, judge
from agent.duty import Answer
from agent.event_search import Searched
from agent.handlers import CodeRun, Handlers
from agent.metrics import AgentMetrics
from agent.next_tick import next_tick
from agent.read_point import read_point_of
from agent.refusal_log import RefusalLog
from agent.remote_deliveries import OtherChains, WatchedChains
from agent.self_check.missed_phases import MissedPhases
from agent.signer.port import OperatorSigner, SignedBefore, UnsignedAttestation, UnsignedObservation
from agent.signer.queue import SigningQueue
from agent.slot_reader import SlotReader
from agent.starting_event_checks import StartingEvents
from agent.tracing import AgentSpans
from hourglass.bls.signatures import default_backend
from hourglass.bus.port import Bus
from hourglass.certificate.phase_certificates import ClaimedResult, PhaseCertificate
from hourglass.certificate.slots import ObservationSlot
from hourglass.certificate.ticks import CertifiedTick, TickScope
from hourglass.chain.port import Chain
from hourglass.chain.starting_event import found_on
from hourglass.chain.tasks.port import TaskMailbox
from hourglass.errors import BusError, ChainError, HandlerError, SignerError
from hourglass.reasons import Reason
from hourglass.shared_pairings import SharedChecks
from hourglass.workflow.identifiers import ExecutionId, PhaseIndex, Tick
from hourglass.workflow.starting_event import StartingEvent, event_in, whole_payload
from messages.subjects import subject_of
from messages.types import Attestation, Observation, PhaseRequest, Proposal, TickCertificate
from messages.wire import encode

P = ParamSpec("P")
T = TypeVar("T")
Step = Callable[Concatenate["NodeIO", P], Coroutine[Any, Any, T]]
LookLater = Callable[[PhaseRequest, float], None]
"""Brings the request back to its duty after so many seconds."""

MAX_BUILT_ON = 4_096
"""Results. The chain takes most of them with its next block."""

MAX_STREAMS = 4_096
"""Streams whose values are counted."""

log = structlog.get_logger(__name__)


def step(name: str) -> Callable[[Step[P, T]], Step[P, T]]:
    """Marks a method as the step that metrics and traces call so."""

    def mark(method: Step[P, T]) -> Step[P, T]:
        @wraps(method)
        async def timed(self: "NodeIO", /, *args: P.args, **options: P.kwargs) -> T:
            clock = asyncio.get_running_loop().time
            began = clock()
            outcome = await method(self, *args, **options)
            self.metrics.step_ended(name, clock() - began)
            self.spans.step_ended(name, began, outcome.reason if isinstance(outcome, Objection) else None)
            return outcome

        return timed

    return mark


@dataclass(slots=True)
class Connections:
    """All that an agent works with, and does not own."""

    chain: Chain
    bus: Bus
    signer: OperatorSigner
    handlers: Handlers
    mailbox: TaskMailbox | None = None
    """The contract of plain tasks; None: the agent takes only phases."""
    others: OtherChains = field(default_factory=WatchedChains)


@dataclass(slots=True)
class NodeIO:
    """An `OperatorIO` for all duties of one agent."""

    me: Identity
    connections: Connections
    look_later: LookLater
    reader: SlotReader = field(init=False)
    metrics: AgentMetrics = field(default_factory=AgentMetrics)
    refusals: RefusalLog = field(default_factory=RefusalLog)
    missed: MissedPhases = field(init=False)
    spans: AgentSpans = field(init=False)
    _publishing: set[bytes] = field(default_factory=set)
    """Answers that the bus has not taken yet, encoded."""
    _built_on: OrderedDict[tuple[ExecutionId, PhaseIndex], ClaimedResult] = field(default_factory=OrderedDict)
    """The latest results on which later phases were worked."""
    _counts: OrderedDict[ObservationSlot, int] = field(default_factory=OrderedDict)
    """How many values the latest streams have had."""
    _searched: Searched = field(init=False)
    _starting_events: StartingEvents = field(init=False)
    _signing: SigningQueue = field(default_factory=SigningQueue)
    _checks: SharedChecks = field(default_factory=SharedChecks)

    def __post_init__(self) -> None:
        self.reader = SlotReader(self.connections.chain, self.connections.mailbox)
        self.missed = MissedPhases(self.connections.chain)
        self.spans = AgentSpans(self.me.operator)
        self._searched = Searched(self.connections.others)
        self._starting_events = StartingEvents(self.reader.chain, self.me.confirmations)

    @step("recall")
    async def recall(self, slot: ObservationSlot) -> SignedBefore | Objection:
        """What the journal has. It is not asked if it says at once that it has nothing."""
        signer = self.connections.signer
        try:
            if not signer.may_recall(slot):
                return SignedBefore(None, ())
            return await self._signing.ask(signer, signer.recall, slot)
        except SignerError as error:
            return Objection(error.reason, error.detail)

    @step("check")
    async def look(self, slot: ObservationSlot, message: AggregatorMessage) -> Evidence | Objection:
        """What the chain says, also of the event for which the execution was started."""
        try:
            with self._signing.expecting():
                if isinstance(message, PhaseRequest | Proposal) and message.certified is not None:
                    return await self.reader.read_ahead(slot, message.certified)
                follows_tick = isinstance(message, Proposal | TickCertificate)
                evidence = await self.reader.read(slot, follows_tick)
            event = event_in(message.payload) if isinstance(message, PhaseRequest) else None
            if event is None:
                return evidence
            seen = await self._look_for(event, evidence, slot.execution_id)
        except ChainError as error:
            return Objection(error.reason, error.detail)
        if isinstance(seen, Objection):
            return seen
        return replace(evidence, payload=whole_payload(seen)) if event.is_by_hash else evidence

    async def _look_for(
        self, event: StartingEvent, evidence: Evidence, execution_id: ExecutionId
    ) -> StartingEvent | Objection:
        """The event for which the execution was started, with all its data. Raises ChainError.

        An objection if it has not happened, not as finally as this node wants it, or before the schedule that started
        the execution.
        """
        found = await found_on(self.reader.chain, event)
        if found is None:
            where = f"log {event.index} of transaction 0x{event.transaction_hash.hex()}"
            whose = "" if event.is_by_hash else f" of {event.emitter}"
            return Objection(Reason.EVENT_UNSEEN, f"It would be {where}{whose}.")
        whole, block = found
        seen, confirmations = evidence.view.block, self.me.confirmations
        if seen < block + confirmations:
            detail = f"It stands in block {block}, and {confirmations} must stand on that."
            return Objection(Reason.EVENT_UNSEEN, detail)
        return await self._starting_events.check(execution_id, event, block, seen) or whole

    @step("condition")
    async def judge(self, request: PhaseRequest, evidence: Evidence) -> Met | Objection:
        """Whether the phase's condition holds."""
        try:
            code = CodeRun(request, evidence, self.me.operator)
            return await judge(code, self.reader.chain, self.connections.handlers, self.me, self._searched)
        except (HandlerError, ChainError) as error:
            return Objection(error.reason, error.detail)

    def look_again_later(self, request: PhaseRequest, evidence: Evidence) -> bool:
        """Whether the phase's author says how often its condition is looked at."""
        after_s = self.connections.handlers.look_every_s(request, evidence)
        if after_s is not None:
            self.look_later(request, after_s)
        return after_s is not None

    @step("handler")
    async def work(self, request: PhaseRequest, evidence: Evidence, met: Met) -> bytes | Objection:
        """What the phase's handler returns."""
        chain, me = self.reader.chain, self.me
        if request.slot.tick and (following := next_tick(request, evidence)) is not None:
            self.look_later(*following)
        try:
            with self._signing.expecting():
                point = None
                if not evidence.is_ahead:
                    point = await read_point_of(
                        request.slot, evidence, chain, met.held_since, me.confirmations
                    )
                count = self._counts.get(request.slot.at_tick(Tick(0)), 0)
                return await self.connections.handlers.run(
                    CodeRun(request, evidence, me.operator, point, met.awaited, count)
                )
        except (HandlerError, ChainError) as error:
            return Objection(error.reason, error.detail)

    @step("reduce")
    async def reduce(self, proposal: Proposal, evidence: Evidence) -> bytes | Objection:
        """What the phase's reducer returns."""
        try:
            return await self.connections.handlers.reduce(proposal, evidence)
        except HandlerError as error:
            return Objection(error.reason, error.detail)

    @step("ticks")
    async def verify(self, ticks: tuple[CertifiedTick, ...], scope: TickScope) -> bool:
        """Whether the ticks' signatures hold."""
        return await self._checks.are_signed(ticks, scope, default_backend())

    @step("sign")
    async def observe(self, unsigned: UnsignedObservation) -> Observation | Objection:
        """The signed observation. The signer alone decides whether to sign."""
        signer = self.connections.signer
        try:
            return await self._signing.ask(signer, signer.observe, unsigned)
        except SignerError as error:
            return Objection(error.reason, error.detail)

    @step("sign")
    async def attest(self, unsigned: UnsignedAttestation) -> Attestation | Objection:
        """The signed result. The signer alone decides whether to sign."""
        signer = self.connections.signer
        try:
            attestation = await self._signing.ask(signer, signer.attest, unsigned)
        except SignerError as error:
            return Objection(error.reason, error.detail)
        slot = unsigned.slot
        # Ticks may come by the second: the metrics tell of those.
        if slot.tick == 0:
            log.info("signed", execution=slot.execution_id.hex(), phase=slot.phase_index)
        return attestation

    def build_on(self, execution: ExecutionId, certified: tuple[PhaseCertificate, ...]) -> None:
        """A restart forgets it: then a forecast may fail, which costs the time until the next block."""
        for one in certified:
            self._built_on[execution, one.phase_index] = one.claim
        while len(self._built_on) > MAX_BUILT_ON:
            self._built_on.popitem(last=False)

    def built_on(self, slot: ObservationSlot) -> ClaimedResult | None:
        """What `build_on` was told last."""
        return self._built_on.get((slot.execution_id, slot.phase_index))

    def count_on(self, series: ObservationSlot, count: int) -> None:
        """A restart forgets it, until the next certificate comes: the others' counts decide meanwhile."""
        self._counts[series] = count
        self._counts.move_to_end(series)
        while len(self._counts) > MAX_STREAMS:
            self._counts.popitem(last=False)

    @step("publish")
    async def publish(self, answer: Answer) -> None:
        """Each answer is on its way once: a bus that is slow would get slower by every aggregator that asks again."""
        data = encode(answer)
        if data not in self._publishing:
            self._publishing.add(data)
            subject = str(subject_of(answer))
            try:
                with self.spans.publishing(answer) as traceparent:
                    await self.connections.bus.publish(subject, data, traceparent)
            except BusError as error:
                self.refusals.note(error.reason, error.detail, subject=subject)
            finally:
                self._publishing.discard(data)
        self.metrics.answered(answer)
        self.missed.answered(answer)

    def report(self, slot: ObservationSlot, objection: Objection) -> None:
        """Count it, and tell the log."""
        self.refusals.note(objection.reason, objection.detail, slot=slot)
