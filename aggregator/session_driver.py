"""Runs one `PhaseSession`: feeds it events from an inbox, manages its timer, and executes its effects.

A single task owns the session. Slow effects run as separate tasks and post their outcomes to the inbox, so the session
never blocks.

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
"""Inbox quota per operator and session. After a restart, an operator may resend two responses for each of 168 ticks at
once. A flooding operator fills only its own quota, and dropped responses are requested again.
"""
ANSWER_BYTES = 512
"""The size charged per response in addition to its value, for the slot, hashes and signature."""

OVERRULED = DECIDED | {Reason.PHASE_NOT_OPEN}
"""Revert reasons which mean that the contract has already closed the attempt."""

Answer = ObservationReceived | AttestationReceived | RefusalReceived
"""The events that originate on the bus, and whose volume is therefore untrusted."""
SEEN_THROUGH = (Submit, Accuse)
"""Effects that run to completion even if the session closes."""

log = structlog.get_logger(__name__)

SendCall = Callable[[Call], Awaitable[Receipt]]


@dataclass(frozen=True, slots=True)
class Edges:
    """The I/O dependencies through which session drivers execute effects."""

    bus: Bus
    send: SendCall
    account: SigningAccount
    backend: Backend
    accuse: Callable[[Equivocation], None] = Accusations().keep
    """Stores verified equivocation evidence. May write a file."""
    metrics: AggregatorMetrics = field(default_factory=AggregatorMetrics)
    changes: ChangeSignal = field(default_factory=ChangeSignal)
    checks: SharedChecks = field(default_factory=SharedChecks)
    spans: AggregatorSpans = field(default_factory=AggregatorSpans)
    proofs: NonSignerProofs = field(default_factory=NonSignerProofs)
    repeated: RepeatedLines = field(default_factory=RepeatedLines)
    """Suppresses repeated log lines for node-wide problems, across all sessions."""
    clock: Callable[[], float] = float
    """The local wall clock. The default always returns 0, which makes ticks follow block timestamps."""
    tick_clock: TickClock = field(default_factory=TickClock)
    streams: Streams | None = None
    """Receives certified stream values, or None to discard them."""


@dataclass(slots=True)
class Driver:
    """Runs one session. The node starts `run`, sends events with `put` (`Opened` first), and ends it with `close`."""

    session: PhaseSession
    edges: Edges
    steps: StepTimes
    spans: AttemptSpans = field(default_factory=AttemptSpans)
    answers: AnswerTimes = field(init=False)
    dropped: int = 0
    transaction: Receipt | None = None
    opened_by: ChainTime | None = None
    """The chain time at which this node opened the session, which can be late after an outage."""
    closed_at: float | None = None
    """The event loop time at which the session closed, or None while it is open."""
    overruled_at: float | None = None
    """Event loop time of the first revert that reported the attempt as closed. A successful transaction clears it."""
    read_again: int = 0
    """The number of history rereads triggered by this session's missing closing event."""
    remarks: SessionNotes = field(default_factory=SessionNotes)
    repeated: RepeatedLines = field(default_factory=RepeatedLines)
    _inbox: list[Event] = field(default_factory=list)
    _closes: bool = False
    _news: asyncio.Future[None] | None = None
    """The future that `run` awaits while the inbox is empty."""
    _waiting: dict[Address | None, int] = field(default_factory=dict)
    """Queued bytes per operator, by the address claimed in each message. Non-members share the key None."""
    _timer: asyncio.TimerHandle | None = None
    _on_their_way: set[Published] = field(default_factory=set)
    """Messages whose publication the bus has not acknowledged yet."""

    def __post_init__(self) -> None:
        self.answers = AnswerTimes(self.session.terms.table)

    @property
    def gas_used(self) -> int | None:
        """The gas used by this session's transaction, or None until it is mined."""
        return None if self.transaction is None else self.transaction.gas_used

    @property
    def open_s(self) -> float:
        """Seconds for which the session has been open, or was open before it closed."""
        now = asyncio.get_running_loop().time()
        until = now if self.closed_at is None else self.closed_at
        return until - self.steps.at.get(Step.OPENED, until)

    @property
    def over_s(self) -> float:
        """Seconds since the session closed, or 0 while it is open."""
        return 0.0 if self.closed_at is None else asyncio.get_running_loop().time() - self.closed_at

    @property
    def is_waiting(self) -> bool:
        """True while the session is open and has no certified result."""
        return self.session.decision is None and self.closed_at is None

    @property
    def waiting(self) -> int:
        """The number of events in the inbox."""
        return len(self._inbox)

    def put(self, event: Event) -> None:
        """Queue an event. A response is dropped and counted if its operator's inbox quota is full."""
        # Internal events are few and are never resent, so they bypass the quota.
        if not isinstance(event, Answer) or self._has_room(event):
            self._inbox.append(event)
            self._tell()

    def tell_time(self, chain_time: ChainTime) -> None:
        """Pass a new chain time to the session, queuing an event only if the session must act on it."""
        if not self.session.notes(chain_time):
            self.put(ClockMoved(chain_time, self._tick_time(chain_time)))

    def _has_room(self, response: Answer) -> bool:
        sender = response.message.operator
        quota_key = sender if sender in self.session.terms.table.members else None
        waiting = self._waiting.get(quota_key, 0) + _size(response)
        if waiting > MAX_WAITING_BYTES:
            self.dropped += 1
            self._log(quota_key, Reason.INBOX_FULL, f"{self.dropped} responses dropped so far.")
            return False
        self._waiting[quota_key] = waiting
        return True

    def close(self) -> None:
        """Make `run` return after it has processed the queued events."""
        self._closes = True
        self._tell()

    def _tell(self) -> None:
        if self._news is not None and not self._news.done():
            self._news.set_result(None)

    async def run(self) -> None:
        """Process events until closed. Then finish submissions and evidence checks, and cancel all other effects."""
        loop = asyncio.get_running_loop()
        async with asyncio.TaskGroup() as group:
            # The effect tasks to cancel when the session closes.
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
        """Apply a batch of events to the session, record timings, and notify watchers."""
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
        """Update the shared operator load estimate. It is called only until quorum, as later responses add nothing."""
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
        """Return the current tick time, or 0 for a phase without ticks."""
        edges = self.edges
        return 0.0 if self.session.ticking is None else edges.tick_clock.now(edges.clock(), newest)

    def _perform(self, effect: Effect) -> Coroutine[Any, Any, None] | None:
        """Execute a fast effect and return None, or return a coroutine for a slow effect to run as a task."""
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
        """Publish a message, unless an identical one is still in flight on a slow bus."""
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
        """Sign a proposal and queue it. If the signer fails, as a remote one may, this node skips the round."""
        try:
            self.put(ProposalSigned(await asyncio.to_thread(self._sign, effect)))
        except SignerError as error:
            self._log(operator=None, reason=error.reason, detail=error.detail)

    def _sign(self, effect: SignProposal | SignSeries) -> Proposal | SeriesProposal:
        """Build and sign a proposal. This blocks on the signer, so run it in a thread."""
        terms = self.session.terms
        common_fields = effect.slot, terms.operator_set, terms.inputs_hash
        unsigned: Proposal | SeriesProposal
        if isinstance(effect, SignSeries):
            unsigned = SeriesProposal(*common_fields, effect.ticks, effect.certified, terms.me, signature=b"")
        else:
            unsigned = Proposal(
                *common_fields, effect.observations, terms.me, signature=b"", certified=terms.certified
            )
        return replace(unsigned, signature=self.edges.account.sign(digest_of(unsigned)))

    async def _certify(self, effect: Certify) -> None:
        self.put(await self.spans.certifying(effect.slot, partial(self._make_certificate, effect)))

    async def _make_certificate(self, effect: Certify) -> CertificateHolds | BadSigners:
        """Verify the aggregate signature, and identify the invalid signers only if that fails."""
        table, backend = self.session.terms.table, self.edges.backend
        certificate = await self.edges.checks.certify(table, effect.message_hash, effect.signatures, backend)
        if isinstance(certificate, BadSignatures):
            return BadSigners(effect.slot, effect.digest, certificate.operators)
        return CertificateHolds(effect.slot, effect.digest, certificate, tuple(effect.signatures))

    async def _submit(self, effect: Submit) -> None:
        terms = self.session.terms
        slot, certificate = terms.slot, effect.certificate
        call: Call
        if slot.kind is ContractKind.TASK:
            # `TaskResultSender` removes unnecessary non-signer proofs for tasks.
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
        with suppress(ChainError):  # `send` has already reported the failure to the session
            await self.send(call)

    def _take_proof_cost(self) -> Coroutine[Any, Any, None] | None:
        """Queue the cached proof cost, or return a coroutine that reads it from the chain."""
        costs = self.edges.proofs.costs
        if costs is None:
            return None
        if (known := costs.known) is None:
            return self._read_proof_cost(costs)
        self.put(self.edges.proofs.cost(self.session.terms, *known))
        return None

    async def _read_proof_cost(self, costs: RecentRead[GasCosts]) -> None:
        """Read gas prices and queue the proof cost. On failure, the session keeps its default grace period."""
        try:
            self.put(self.edges.proofs.cost(self.session.terms, *await costs.read()))
        except ChainError as error:
            self._log(operator=None, reason=error.reason, detail=error.detail)

    def _accuse(self, evidence: Equivocation) -> None:
        """Verify and store equivocation evidence. This blocks on pairings and file I/O, so run it in a thread."""
        try:
            evidence.check(self.edges.backend)
        except RefusedError:
            # A signature is invalid, possibly from an impostor. The tally drops it when it is verified there.
            return
        self.edges.accuse(evidence)

    async def send(self, call: Call) -> None:
        """Send a transaction for this phase or task, and report the outcome to the session. Raises ChainError."""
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
        is_node_wide = operator is None and reason in HOLDS_UP_NODE
        times = (self.edges.repeated if is_node_wide else self.repeated).times((reason, operator))
        if not times:
            return
        log_method = partial(log.warning, advice=reason.advice) if is_node_wide else log.info
        log_method(
            reason.summary,
            reason=reason.code,
            operator=None if operator is None else str(operator),
            detail=detail,
            execution=slot.execution_id.hex(),
            phase=slot.phase_index,
            times=times,
        )


def _size(response: Answer) -> int:
    match response:
        case AttestationReceived(message):
            return ANSWER_BYTES + len(message.result)
        case ObservationReceived(message):
            return ANSWER_BYTES + len(message.observation.value)
        case RefusalReceived(message):
            return ANSWER_BYTES + len(message.detail)


def _like(terms: AttemptTerms, certificate: AnyCertificate) -> Hashable:
    """Return the gas estimate cache key for a submission, or None if its gas cannot be reused.

    The key includes the non-signers, which each cost gas. ECDSA certificates have no key, because their cost depends on
    the search for each signer.
    """
    if terms.like is None or not isinstance(certificate, Certificate):
        return None
    return terms.like, certificate.absent
