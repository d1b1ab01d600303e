"""Drives one `PhaseSession`: its inbox, its timers, and the performing of its effects.

One task owns the session. Slow effects run as tasks of the driver's own group and put their outcome into the
inbox, so the session itself never waits.

    bus, chain ──▶ inbox ──▶ session.receive_all ──▶ effects ──▶ perform ─┐
                     ▲                                                    │ outcome
                     └────────────────────────────────────────────────────┘
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Hashable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

import structlog

from aggregator.attempt.events import (
    Accuse,
    AttestationReceived,
    BadSigners,
    CertificateHolds,
    Certify,
    ClockMoved,
    Effect,
    Effects,
    Event,
    NoteProblem,
    ObservationReceived,
    ProposalSigned,
    PublishRequest,
    ReadProofCost,
    RefusalReceived,
    SignProposal,
    SignSeries,
    SubmissionFailed,
    SubmissionMined,
    Submit,
    TellValue,
    WakeAfter,
    Woken,
)
from aggregator.attempt.notes import SessionNotes
from aggregator.attempt.session import PhaseSession
from aggregator.attempt.terms import AttemptTerms
from aggregator.attempt.timings import AnswerTimes, Step, StepTimes
from aggregator.change_signal import ChangeSignal
from aggregator.equivocations import Accusations
from aggregator.metrics import AggregatorMetrics
from aggregator.non_signer_proofs import GasCosts, NonSignerProofs
from aggregator.streams import Streams
from aggregator.tracing import AggregatorSpans, AttemptSpans, Published
from hourglass.bls.curve import Backend
from hourglass.bus.port import Bus
from hourglass.certificate.certificates import Certificate
from hourglass.certificate.certification import AnyCertificate, BadSignatures
from hourglass.certificate.evidence import Equivocation
from hourglass.certificate.slots import ContractKind
from hourglass.chain.calls import (
    Call,
    Receipt,
    SigningAccount,
    SubmitPhaseResult,
    SubmitTaskResult,
)
from hourglass.chain.contract_errors import DECIDED
from hourglass.chain.endpoints.shared_reads import RecentRead
from hourglass.common.logger import RepeatedLines
from hourglass.errors import BusError, ChainError, DecodeError, RefusedError, RevertedError, SignerError
from hourglass.reasons import HOLDS_UP_NODE, Reason
from hourglass.runtime.batch_verifier import SharedChecks
from hourglass.workflow.identifiers import Address, ChainTime
from hourglass.workflow.tick_clock import TickClock
from messages.subjects import subject_of
from messages.types import Proposal, SeriesProposal, digest_of
from messages.wire import encode

MAX_WAITING_BYTES = 1024 * 1024
"""What one operator's answers may hold while they wait for one session: after a restart two for each of 168 ticks come
at once. Whoever floods it crowds out nobody else; what is dropped is asked for again."""
ANSWER_BYTES = 512
"""What an answer counts beside its result: its slot, hashes and signature."""

OVERRULED = DECIDED | {Reason.PHASE_NOT_OPEN}
"""Why the contract takes no more of what its events have open."""

Answer = ObservationReceived | AttestationReceived | RefusalReceived
"""What anybody on the bus may send any number of."""
SEEN_THROUGH = (Submit, Accuse)
"""Effects that are finished even if the session closes meanwhile."""

log = structlog.get_logger(__name__)

SendCall = Callable[[Call], Awaitable[Receipt]]


@dataclass(frozen=True, slots=True)
class Edges:
    """What a driver acts through."""

    bus: Bus
    send: SendCall
    account: SigningAccount
    backend: Backend
    accuse: Callable[[Equivocation], None] = Accusations().keep
    """Keeps evidence that holds. May write a file."""
    metrics: AggregatorMetrics = field(default_factory=AggregatorMetrics)
    changes: ChangeSignal = field(default_factory=ChangeSignal)
    checks: SharedChecks = field(default_factory=SharedChecks)
    spans: AggregatorSpans = field(default_factory=AggregatorSpans)
    proofs: NonSignerProofs = field(default_factory=NonSignerProofs)
    repeated: RepeatedLines = field(default_factory=RepeatedLines)
    """What holds up the whole node, counted for all sessions together."""
    clock: Callable[[], float] = float
    """This machine's; by default there is none, and ticks follow blocks."""
    tick_clock: TickClock = field(default_factory=TickClock)
    streams: Streams | None = None
    """Where streams' values are told; None: nowhere."""


@dataclass(slots=True)
class Driver:
    """One session and its inbox. `run` is its only task; `put`, `Opened` first, and `close` are for the node."""

    session: PhaseSession
    edges: Edges
    steps: StepTimes
    spans: AttemptSpans = field(default_factory=AttemptSpans)
    answers: AnswerTimes = field(init=False)
    dropped: int = 0
    transaction: Receipt | None = None
    opened_by: ChainTime | None = None
    """The chain's clock when it was opened, after an outage perhaps."""
    closed_at: float | None = None
    """Loop time."""
    overruled_at: float | None = None
    """Loop time at which the contract first said that this is over, unless it has taken something since."""
    read_again: int = 0
    """How often events were read again for its sake, and did not say so."""
    remarks: SessionNotes = field(default_factory=SessionNotes)
    repeated: RepeatedLines = field(default_factory=RepeatedLines)
    _inbox: list[Event] = field(default_factory=list)
    _closes: bool = False
    _news: asyncio.Future[None] | None = None
    """What `run` waits for while the inbox is empty."""
    _waiting: dict[Address | None, int] = field(default_factory=dict)
    """Bytes of each operator's answers in the inbox, by the name in the messages. None: of all others together."""
    _timer: asyncio.TimerHandle | None = None
    _on_their_way: set[Published] = field(default_factory=set)
    """Messages that the bus has not taken yet."""

    def __post_init__(self) -> None:
        self.answers = AnswerTimes(self.session.terms.table)

    @property
    def gas_used(self) -> int | None:
        """Gas of this session's own transaction, once mined."""
        return None if self.transaction is None else self.transaction.gas_used

    @property
    def open_s(self) -> float:
        """Seconds for which it has been worked, or was until the chain had closed it."""
        now = asyncio.get_running_loop().time()
        until = now if self.closed_at is None else self.closed_at
        return until - self.steps.at.get(Step.OPENED, until)

    @property
    def over_s(self) -> float:
        """Seconds since the chain has closed it; 0 while it is worked."""
        return 0.0 if self.closed_at is None else asyncio.get_running_loop().time() - self.closed_at

    @property
    def is_waiting(self) -> bool:
        """Does it still need answers?"""
        return self.session.decision is None and self.closed_at is None

    @property
    def waiting(self) -> int:
        """Events in its inbox."""
        return len(self._inbox)

    def put(self, event: Event) -> None:
        """Hand over one fact. An answer is dropped, and counted, if its operator has too many in the inbox."""
        # Outcomes of the session's own effects are few, and nobody repeats them: they always have room.
        if not isinstance(event, Answer) or self._has_room(event):
            self._inbox.append(event)
            self._tell()

    def tell_time(self, chain_time: ChainTime) -> None:
        """The chain's clock has moved."""
        if not self.session.notes(chain_time):
            self.put(ClockMoved(chain_time, self._tick_time(chain_time)))

    def _has_room(self, answer: Answer) -> bool:
        sender = answer.message.operator
        who = sender if sender in self.session.terms.table.members else None
        waiting = self._waiting.get(who, 0) + _size(answer)
        if waiting > MAX_WAITING_BYTES:
            self.dropped += 1
            self._log(who, Reason.INBOX_FULL, f"{self.dropped} dropped so far.")
            return False
        self._waiting[who] = waiting
        return True

    def close(self) -> None:
        """End `run` once everything before this has been received."""
        self._closes = True
        self._tell()

    def _tell(self) -> None:
        if self._news is not None and not self._news.done():
            self._news.set_result(None)

    async def run(self) -> None:
        """Receive until closed, then see transactions through; whatever else is under way is cancelled."""
        loop = asyncio.get_running_loop()
        async with asyncio.TaskGroup() as group:
            # What is cancelled when the session closes.
            tasks: set[asyncio.Task[None]] = set()
            while self._inbox or not self._closes:
                if not self._inbox:
                    self._news = loop.create_future()
                    await self._news
                    continue
                events, self._inbox = self._inbox, []
                self._waiting.clear()
                for effect in self._receive(events, loop.time()):
                    work = self._perform(effect)
                    if work is None:
                        continue
                    task = group.create_task(work)
                    if not isinstance(effect, SEEN_THROUGH):
                        tasks.add(task)
                        task.add_done_callback(tasks.discard)
            self.closed_at = loop.time()
            if self.session.decision is not None:
                self.edges.proofs.note_absent(self.session.terms, self.session.decision)
            if self._timer is not None:
                self._timer.cancel()
            for task in tasks:
                task.cancel()

    def _receive(self, events: Sequence[Event], now: float) -> Effects:
        """One step of the session, timed and announced to whoever watches."""
        had_quorum = Step.QUORUM in self.steps.at
        for event in events:
            self.steps.note(event, now)
            if isinstance(event, Answer):
                self.answers.heard(event, now)
        was_decided = self.session.decision is not None
        effects = self.session.receive_all(events, now)
        if not was_decided and self.session.decision is not None:
            self.edges.proofs.note_silent(self.session.terms, self.session.silent())
        for effect in effects:
            self.steps.note(effect, now)
        if not had_quorum:
            self._note_load()
        if self.session.is_hopeless:
            self.close()
        self.edges.changes.tell(self.session.terms.slot.execution_id)
        return effects

    def _note_load(self) -> None:
        """Until the quorum: later answers say nothing of how busy operators are."""
        load, terms = self.session.pace.load, self.session.terms
        if Step.ASKED in self.steps.at and not self.answers.at:
            load.unanswered.add(id(self))
        else:
            load.unanswered.discard(id(self))
        if Step.QUORUM in self.steps.at and not terms.awaits_condition:
            load.quorums_s.extend(self.steps.answered_s)

    def _wake_after(self, seconds: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = asyncio.get_running_loop().call_later(seconds, self._wake)

    def _wake(self) -> None:
        self.put(Woken(self._tick_time(self.session.chain_time)))

    def _tick_time(self, newest: ChainTime) -> float:
        """0 for a phase without ticks."""
        edges = self.edges
        return 0.0 if self.session.ticking is None else edges.tick_clock.now(edges.clock(), newest)

    def _perform(self, effect: Effect) -> Coroutine[Any, Any, None] | None:
        """What is slow needs a task, which may be cancelled as the session closes. The rest is done at once: None."""
        match effect:
            case WakeAfter(seconds):
                self._wake_after(seconds)
            case NoteProblem(operator, reason, detail):
                self._log(operator, reason, detail)
            case PublishRequest(message):
                return self._publish(message)
            case TellValue(decision) if self.edges.streams is not None:
                return self.edges.streams.publish(self.session.terms, decision)
            case SignProposal() | SignSeries():
                return self._propose(effect)
            case Certify():
                return self._certify(effect)
            case ReadProofCost():
                return self._take_proof_cost()
            case Submit():
                return self._submit(effect)
            case Accuse(evidence):
                return asyncio.to_thread(self._accuse, evidence)
        return None

    async def _publish(self, message: Published) -> None:
        """Asked again while the bus is slow, the same question waits once."""
        if message in self._on_their_way:
            return
        self._on_their_way.add(message)
        try:
            publish = partial(self.edges.bus.publish, str(subject_of(message)), encode(message))
            await self.spans.publishing(message, publish)
        except (BusError, DecodeError) as error:
            self._log(operator=None, reason=error.reason, detail=error.detail)
        finally:
            self._on_their_way.discard(message)

    async def _propose(self, effect: SignProposal | SignSeries) -> None:
        """The key may be a server's, which may not answer: then the round goes by without our proposal."""
        try:
            self.put(ProposalSigned(await asyncio.to_thread(self._sign, effect)))
        except SignerError as error:
            self._log(operator=None, reason=error.reason, detail=error.detail)

    def _sign(self, effect: SignProposal | SignSeries) -> Proposal | SeriesProposal:
        """Blocks until the key has answered, so it has a thread."""
        terms = self.session.terms
        about = effect.slot, terms.operator_set, terms.inputs_hash
        unsigned: Proposal | SeriesProposal
        if isinstance(effect, SignSeries):
            unsigned = SeriesProposal(*about, effect.ticks, effect.certified, terms.me, signature=b"")
        else:
            unsigned = Proposal(
                *about, effect.observations, terms.me, signature=b"", certified=terms.certified
            )
        return replace(unsigned, signature=self.edges.account.sign(digest_of(unsigned)))

    async def _certify(self, effect: Certify) -> None:
        self.put(await self.spans.certifying(effect.slot, partial(self._make_certificate, effect)))

    async def _make_certificate(self, effect: Certify) -> CertificateHolds | BadSigners:
        """One pairing if all is well; blame only if it fails."""
        table, backend = self.session.terms.table, self.edges.backend
        made = await self.edges.checks.certify(table, effect.message_hash, effect.signatures, backend)
        if isinstance(made, BadSignatures):
            return BadSigners(effect.slot, effect.digest, made.operators)
        return CertificateHolds(effect.slot, effect.digest, made, tuple(effect.signatures))

    async def _submit(self, effect: Submit) -> None:
        terms = self.session.terms
        slot, certificate = terms.slot, effect.certificate
        call: Call
        if slot.kind is ContractKind.TASK:
            # The mailbox has its own way to leave proofs out: `TaskResultSender`.
            call = SubmitTaskResult(slot.state_machine, slot.execution_id, effect.result, certificate)
        else:
            call = SubmitPhaseResult(
                slot.execution_id,
                slot.phase_index,
                effect.round,
                effect.result,
                await self.edges.proofs.shortened(terms, certificate),
                effect.is_contested,
                like=_like(terms, certificate),
            )
        with suppress(ChainError):  # the session has heard of it
            await self.send(call)

    def _take_proof_cost(self) -> Coroutine[Any, Any, None] | None:
        """At once if it was read lately."""
        costs = self.edges.proofs.costs
        if costs is None:
            return None
        if (known := costs.known) is None:
            return self._read_proof_cost(costs)
        self.put(self.edges.proofs.cost(self.session.terms, *known))
        return None

    async def _read_proof_cost(self, costs: RecentRead[GasCosts]) -> None:
        """If the chain does not say, the session goes on without."""
        try:
            self.put(self.edges.proofs.cost(self.session.terms, *await costs.read()))
        except ChainError as error:
            self._log(operator=None, reason=error.reason, detail=error.detail)

    def _accuse(self, evidence: Equivocation) -> None:
        """Blocks for a pairing or two, and a file."""
        try:
            evidence.check(self.edges.backend)
        except RefusedError:
            # Somebody speaks in the operator's name: its signature will be dropped where it is counted.
            return
        self.edges.accuse(evidence)

    async def send(self, call: Call) -> None:
        """Send a transaction for this phase or task, and tell the session how that went. Raises ChainError."""
        try:
            self.transaction = await self.spans.sending(self.edges.send, call)
        except ChainError as error:
            is_foretold = isinstance(error, RevertedError) and error.is_foretold
            if error.reason in OVERRULED and not is_foretold and self.overruled_at is None:
                self.overruled_at = asyncio.get_running_loop().time()
            self.edges.proofs.doubt(self.session.terms)
            self.put(SubmissionFailed(error.reason, error.detail))
            raise
        self.overruled_at = None
        self.steps.mark(Step.MINED, asyncio.get_running_loop().time())
        self.put(SubmissionMined())

    def _log(self, operator: Address | None, reason: Reason, detail: str) -> None:
        slot = self.session.terms.slot
        self.edges.metrics.noted[reason] += 1
        self.remarks.note(operator, reason, detail)
        of_node = operator is None and reason in HOLDS_UP_NODE
        times = (self.edges.repeated if of_node else self.repeated).times((reason, operator))
        if not times:
            return
        tell = partial(log.warning, advice=reason.advice) if of_node else log.info
        tell(
            reason.summary,
            reason=reason.code,
            operator=None if operator is None else str(operator),
            detail=detail,
            execution=slot.execution_id.hex(),
            phase=slot.phase_index,
            times=times,
        )


def _size(answer: Answer) -> int:
    match answer:
        case AttestationReceived(message):
            return ANSWER_BYTES + len(message.result)
        case ObservationReceived(message):
            return ANSWER_BYTES + len(message.observation.value)
        case RefusalReceived(message):
            return ANSWER_BYTES + len(message.detail)


def _like(terms: AttemptTerms, certificate: AnyCertificate) -> Hashable:
    """The verifier takes gas for each operator that is new to it, and searches for each signer of an ECDSA set."""
    if terms.like is None or not isinstance(certificate, Certificate):
        return None
    return terms.like, certificate.absent
