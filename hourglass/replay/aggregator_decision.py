"""Replays the aggregator's side of a phase attempt, by feeding the recorded responses to a `PhaseSession`.

Responses are delivered in order, at their recorded times. The chain's time is inferred from the aggregators' messages.
For example, a request for a tick shows that the tick was due.

A response may arrive before the session is ready for it. The replay delivers such a response again when the session
asks, as a real agent would. Small differences in timing therefore do not affect the outcome.
"""

from collections import deque
from dataclasses import dataclass, field

from aggregator.attempt.events import (
    AttestationReceived,
    BadSigners,
    CertificateVerified,
    Certify,
    ChainTimeAdvanced,
    Effect,
    Event,
    ObservationReceived,
    PublishRequest,
    RefusalReceived,
    SessionOpened,
    Submit,
    TimerFired,
    WakeAfter,
)
from aggregator.attempt.session import PhaseSession
from aggregator.attempt.terms import AttemptContext
from hourglass.bls.curve import Backend
from hourglass.certificate.certification import BadSignatures, Entropy, certify_or_find_bad_signers
from hourglass.certificate.slots import Slot
from hourglass.replay.attempts import RecordedAttempt
from hourglass.workflow.execution.aggregator_order import round_timeout_s
from hourglass.workflow.identifiers import ChainTime, Round, StakeWeight
from hourglass.workflow.streams.series import tick_schedule_of
from messages.types import Attestation, Observation, PhaseRequest, Refusal
from messages.wire import Message

SECOND_MS = 1_000
NEVER = float("inf")
AgentResponse = Observation | Attestation
MAX_WAKES = 64
"""The maximum number of times in a row that the replay fires the session's timer without delivering a new response."""


@dataclass(frozen=True, slots=True)
class ReplayedDecision:
    """The result that the replayed session submitted."""

    round: Round
    result: bytes
    stake: StakeWeight
    """The total stake of the signers. If the operator table holds several kinds of stake weight, the first kind is
    used.
    """
    after_s: float
    """Seconds from the attempt's first message to the decision."""


def replay_decision(attempt: RecordedAttempt, backend: Backend, entropy: Entropy) -> ReplayedDecision | None:
    """Return the result that an aggregator would submit given the recorded responses, or None without a quorum."""
    replay = _SessionReplay(attempt, PhaseSession(attempt.terms), backend, entropy)
    replay.run()
    return replay.decided


@dataclass(slots=True)
class _SessionReplay:
    attempt: RecordedAttempt
    session: PhaseSession
    backend: Backend
    entropy: Entropy
    decided: ReplayedDecision | None = None
    _responses: dict[AgentResponse, None] = field(default_factory=dict)
    """The responses delivered so far, without duplicates. They are delivered again when the session repeats a request.
    """
    _started_at: float = 0.0
    _wake_at: float = NEVER

    def run(self) -> None:
        """Deliver the recorded messages until the session decides or the messages run out."""
        messages = self.attempt.messages
        if not messages:
            return
        now = self._started_at = messages[0].at_ms / SECOND_MS
        self._receive(ChainTimeAdvanced(self.attempt.terms.started_at), now)
        self._receive(SessionOpened(), now)
        for recorded in messages:
            self._run_timers(now, recorded.at_ms / SECOND_MS)
            now = recorded.at_ms / SECOND_MS
            self._deliver(recorded.message, now)
            if self.decided is not None:
                return
        self._receive(ChainTimeAdvanced(self._clamp_to_deadline(self.attempt.ended_at)), now)
        self._run_timers(now, NEVER)

    def _run_timers(self, now: float, until: float) -> None:
        """Fire the session's timers up to the time `until`, stopping early if the session decides."""
        for _ in range(MAX_WAKES):
            if self._wake_at == NEVER or self._wake_at > until or self.decided is not None:
                return
            now = max(now, self._wake_at)
            self._wake_at = NEVER
            self._receive(TimerFired(), now)

    def _deliver(self, message: Message, now: float) -> None:
        match message:
            case Observation() | Attestation():
                self._responses[message] = None
                self._receive(_to_session_event(message), now)
            case Refusal():
                self._receive(RefusalReceived(message), now)
            case _:
                self._receive(
                    ChainTimeAdvanced(
                        self._clamp_to_deadline(_earliest_chain_time(message, self.attempt.terms))
                    ),
                    now,
                )

    def _clamp_to_deadline(self, at: ChainTime | None) -> ChainTime:
        """Clamp a chain time to the attempt's deadline. None maps to the deadline."""
        deadline = self.attempt.terms.started.deadline
        return deadline if at is None else min(at, deadline)

    def _receive(self, event: Event, now: float) -> None:
        effects = deque(self.session.receive(event, now))
        while effects:
            for outcome in self._perform_effect(effects.popleft(), now):
                effects.extend(self.session.receive(outcome, now))

    def _perform_effect(self, effect: Effect, now: float) -> tuple[Event, ...]:
        """Carry out an action that the session requested. Unlike in a real aggregator, no message or transaction is
        sent.
        """
        match effect:
            case PublishRequest(PhaseRequest() as request):
                return tuple(
                    _to_session_event(response)
                    for response in self._responses
                    if _is_response_to(response, request)
                )
            case Certify():
                return (self._certify(effect),)
            case Submit(round, result):
                self._submit(round, result, now)
            case WakeAfter(seconds):
                self._wake_at = now + seconds
            case _:
                pass
        return ()

    def _certify(self, effect: Certify) -> Event:
        table = self.attempt.terms.table
        certified = certify_or_find_bad_signers(
            table, effect.message_hash, effect.signatures, self.backend, self.entropy
        )
        if isinstance(certified, BadSignatures):
            return BadSigners(effect.slot, effect.digest, certified.operators)
        return CertificateVerified(effect.slot, effect.digest, certified, tuple(effect.signatures))

    def _submit(self, round: Round, result: bytes, now: float) -> None:
        decision = self.session.decision
        assert decision is not None, "a session submits its decision"
        stake = self.attempt.terms.table.weight_of(decision.signers)[0]
        self.decided = ReplayedDecision(round, result, stake, now - self._started_at)


def _to_session_event(response: AgentResponse) -> Event:
    match response:
        case Observation():
            return ObservationReceived(response)
        case Attestation():
            return AttestationReceived(response)


def _is_response_to(response: AgentResponse, request: PhaseRequest) -> bool:
    """Return True if an agent would resend this response when it receives the request."""
    slot = response.slot.observation_slot if isinstance(response, Attestation) else response.slot
    is_requested = not request.wanted or response.operator in request.wanted
    return is_requested and slot == request.slot


def _earliest_chain_time(message: Message, terms: AttemptContext) -> ChainTime:
    """Return the earliest chain time at which an honest aggregator would send this message."""
    slot = message.slot
    began = terms.started_at
    length_s = terms.duration_s
    if slot.tick and terms.plan.ticks:
        schedule = tick_schedule_of(terms.phase.metadata, terms.started_at, terms.started.deadline)
        began = schedule.due_time(slot.tick)
        length_s = schedule.interval_s
    rounds = slot.round if isinstance(slot, Slot) and not terms.is_speculative else 0
    return ChainTime(began + rounds * round_timeout_s(length_s))
