"""The aggregator's state machine for one phase attempt: it consumes events and returns effects.

The protocol for an attempt is:

1. Broadcast a request to the operator set, and retry with backoff.
2. If the phase uses observations, wait for a stake quorum of them. The round's leader then broadcasts them as a
   proposal, from which every operator computes the same value.
3. Tally attestations by digest. When one digest has a stake quorum, aggregate and verify its signatures.
4. Submit the certificate. Backup aggregators wait one turn for each node ahead of them in the leader rotation.

A CONTINUOUS phase runs steps 1 to 3 for every tick, then certifies and submits the whole series.

    single result:  SessionOpened ─▶ ResponseCollector ─▶ decision ─▶ Submit
    CONTINUOUS:     a collector per tick ─▶ TickCertificate… ─▶ the series' collector ─▶ decision ─▶ Submit

Safety does not depend on the aggregator, because agents and the contract verify everything; a faulty aggregator affects
only liveness. A `PhaseSession` holds only soft state. After a crash, a new session repeats the request and agents
resend their signatures from their journals.

The session is level-triggered: after each event it derives the outstanding actions from its state, so lost and
duplicate messages need no special handling. It performs no I/O and reads no clock. `now` is event loop time, used for
retries. Deadlines follow chain time and ticks follow the node's clock, both of which arrive in events.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace

from aggregator.attempt.collection import MAX_NAMED_RECIPIENTS, ResponseCollector
from aggregator.attempt.events import (
    AttestationReceived,
    BadSigners,
    CertificateVerified,
    ChainTimeAdvanced,
    ConflictProven,
    Decision,
    DeliveryConfirmed,
    Effect,
    Effects,
    Event,
    ObservationReceived,
    ProofCostRead,
    ProposalSigned,
    ProposedSeries,
    PublishRequest,
    RecordProblem,
    RefusalReceived,
    SessionOpened,
    SubmissionFailed,
    SubmissionMined,
    Submit,
    TicksVerified,
    TimerFired,
    VerifyTicks,
    WakeAfter,
)
from aggregator.attempt.last_answers import LastAnswers
from aggregator.attempt.places import Places
from aggregator.attempt.presence import Presence, StreamPresence
from aggregator.attempt.responses import AgreementMode
from aggregator.attempt.rounds import RoundSchedule
from aggregator.attempt.terms import AttemptContext
from aggregator.attempt.tick_gate import TickGate
from aggregator.attempt.ticks import TickResponses, TickTracker, summarize_responses
from aggregator.timing import DAY_S, TimingConfig
from aggregator.work.retries import min_backoff_s
from hourglass.certificate.slots import ContractKind, tick_of
from hourglass.common.backoff import backoff_s
from hourglass.reasons import Reason
from hourglass.workflow.execution.aggregator_order import preceding_aggregators
from hourglass.workflow.execution.miss_causes import MissCause
from hourglass.workflow.execution.speculation import SPECULATIVE_HANDLER_ROUNDS
from hourglass.workflow.identifiers import Address, ChainTime, CurveType, Round, Tick
from hourglass.workflow.streams.tick_clock import TOLERANCE_S
from messages.types import Attestation, Observation, PhaseRequest, Refusal, TickCertificate

WHOLE_PHASE = Tick(0)
"""The tick number of the slot that represents the whole phase or series."""
NEVER = float("inf")
TIMER_MARGIN_S = 0.001
"""Margin added when waiting for a tick, because a timer can fire slightly early."""
OVERLOAD_GRACE_S = 2.0
"""Further time for a tick's signatures during an overload, whose queues would otherwise waste a slow handler's work."""
MIN_BACKUP_WAIT_DIVISOR = 20
"""A backup waits at least 1/20 of the turns before its own, so that it finds a leader's result in the mempool."""
RECERTIFY_REASONS = frozenset(
    {
        Reason.CALL_REFUSED,
        Reason.FEE_CAPPED,
        Reason.SPEND_CAPPED,
        Reason.THRESHOLD_NOT_MET,
        Reason.TOO_MUCH_GAS,
    }
)
"""The submission errors after which the session tries a different certificate.

These errors mean that the certificate costs too much gas, or that a task's hook contract requires more signers.
"""


@dataclass(slots=True)
class PhaseSession:
    """The aggregator's state machine for one phase attempt. Invalid operator input never makes `receive` raise."""

    terms: AttemptContext
    pace: TimingConfig = field(default_factory=TimingConfig)
    collections: dict[Tick, ResponseCollector] = field(default_factory=dict)
    """The active response collectors, by tick number. The collectors of old ticks are removed."""
    tick_tracker: TickTracker | None = None
    """The tick state of a CONTINUOUS phase, or None for other phase types."""
    places: Places = field(init=False)
    gate: TickGate | None = None
    """The admission of a CONTINUOUS phase's ticks, or None for other phase types."""
    _recovered_ticks: set[Tick] = field(default_factory=set)
    """Ticks that had already ended when this node first requested signatures for them.

    A missing response for one of these ticks does not prove that the operator missed the tick.
    """
    _unproven_forwarders: set[Address] = field(default_factory=set)
    """Operators whose forwarded certificates are being verified, or were invalid. Further ones are ignored."""
    _chain_time: ChainTime = ChainTime(0)
    _tick_time: float = 0.0
    _next_tick_at: float = NEVER
    """The event loop time at which the next tick is due. During the final tick, the time at which that tick ends."""
    _submit_at: float | None = None
    _is_closed: bool = False
    """True once the outcome has been reported after the deadline."""
    _wake_at: float | None = None
    _reverted: int = 0
    """Number of transactions that passed simulation but reverted on-chain, each of which cost gas."""
    _was_submitted: bool = False
    _presence: StreamPresence | None = None
    _last_answers: LastAnswers = field(init=False)

    def __post_init__(self) -> None:
        self._last_answers = LastAnswers(self.terms)
        self.places = Places(self.pace.load.admission)
        if self.terms.plan.ticks:
            self.tick_tracker = TickTracker(self.terms)
            self.gate = TickGate(self.tick_tracker, self.places)
        if self.terms.phase.is_stream and self.terms.phase.consensus_threshold:
            members = self.terms.table.members
            self._presence = StreamPresence(Presence(members), Presence(members))

    def receive(self, event: Event, now: float) -> Effects:
        """Apply one event at event loop time `now`, and return the effects to execute."""
        return self.receive_all((event,), now)

    def receive_all(self, events: Iterable[Event], now: float) -> Effects:
        """Apply a batch of events and return the effects. Consecutive responses share one reconciliation pass."""
        effects: list[Effect] = []
        answered = set[Tick]()
        for event in events:
            match event:
                case AttestationReceived(message) | ObservationReceived(message) | RefusalReceived(message):
                    effects += self._on_response(message, now)
                    answered.add(tick_of(message.slot))
                case ProposalSigned(proposal):
                    collection = self.collections.get(proposal.slot.tick)
                    effects += collection.on_proposal_signed(proposal) if collection else ()
                    self.places.record_proposal(proposal, len(self.terms.aggregators), now)
                case _:
                    effects += self._handle_driver_event(event, now)
                    effects += self._reconcile(now, WHOLE_PHASE)
                    answered.clear()
        for tick in (WHOLE_PHASE,) if WHOLE_PHASE in answered else sorted(answered):
            effects += self._reconcile(now, tick)
        if any(isinstance(effect, PublishRequest) for effect in effects):
            self._last_answers.record_request(now)
        if self.gate is not None and self.gate.may_shed_next(now):
            return tuple(map(_mark_as_paced, effects))
        return tuple(effects)

    def release_places(self, now: float) -> None:
        """Give up all places and claims, because the attempt needs no further work from the operators."""
        if self.gate is not None:
            self.gate.is_closed = True
            self.gate.stop_waiting(now)
        self.places.release_all(now)

    def try_update_chain_time(self, chain_time: ChainTime) -> bool:
        """Try to record a new chain time without running the state machine. Return True on success.

        The result is False if the new time may affect a tick, round or deadline. The caller must then send the event
        `ChainTimeAdvanced`.
        """
        terms = self.terms
        if terms.plan.ticks or terms.plan.observes or chain_time > terms.started.deadline:
            return False
        self._chain_time = max(self._chain_time, chain_time)
        return True

    # ── Responses ─────────────────────────────────────────────────────────────────────────────────────────

    def _on_response(self, message: Observation | Attestation | Refusal, now: float) -> Effects:
        tick = tick_of(message.slot)
        self._last_answers.record(message, now)
        if tick and tick not in self.collections:
            self._open_answered_tick(message, tick, now)
        if tick and not isinstance(message, Refusal):
            self._record_presence(message, tick)
        collection = self.collections.get(tick)
        if collection is None:
            is_shedding = self.gate is not None and (self.gate.is_waiting or self.gate.is_paced(now))
            return () if tick and is_shedding else self._reject_unexpected_response(message)
        collection.timers.record_response(now)
        self.places.record_response(collection, message.operator)
        match message:
            case Attestation():
                effects = collection.add_attestation(message, now, self._round_clock(tick))
                self.places.record_attestation(collection, message, now)
                return effects
            case Observation():
                return collection.add_observation(message)
            case Refusal():
                member = self.terms.table.index_of(message.operator) is not None
                # Accept this only for the series. Otherwise one Byzantine operator could keep missed ticks open
                # forever.
                if member and tick == WHOLE_PHASE and message.reason_code == Reason.TICK_LEFT_OUT.code:
                    self._reopen_missed_ticks(now)
                    return collection.add_refusal(message) + self._verify_forwarded_ticks(message)
                effects = collection.add_refusal(message)
                self.places.record_refusal(collection, message, now)
                return effects

    def _open_answered_tick(
        self, message: Observation | Attestation | Refusal, tick: Tick, now: float
    ) -> None:
        """Open a tick that an agent has begun on schedule, or that another aggregator has admitted."""
        if (gate := self.gate) is None or isinstance(message, Refusal):
            return
        if isinstance(message, Observation):
            if not gate.is_paced(now) and self._is_nearly_due(tick) and gate.try_admit(tick, now):
                self._open_tick(tick, now)
        elif message.operator in self.terms.table.members and gate.follow(tick, now):
            self._open_tick(tick, now)
            self.collections[tick].timers.next_request_at = NEVER

    def _record_presence(self, message: Observation | Attestation, tick: Tick) -> None:
        if self._presence is None or self.tick_tracker is None:
            return
        # Otherwise an operator could be awaited in all future ticks, by naming the last one.
        if tick <= self.tick_tracker.schedule.tick_at(self._tick_time + TOLERANCE_S):
            seen = self._presence.observers if isinstance(message, Observation) else self._presence.signers
            seen.record(message.operator, tick)

    def _reject_unexpected_response(self, message: Observation | Attestation | Refusal) -> Effects:
        """Reject a response for a slot that is not collecting responses.

        This happens when a tick has ended or is not due yet. It also happens while a phase waits for its trigger.
        """
        tick = message.slot.tick
        if self.tick_tracker is None:
            reason = Reason.PHASE_NOT_OPEN if tick == WHOLE_PHASE else Reason.WRONG_TICK
        elif tick == WHOLE_PHASE:
            reason = Reason.SERIES_NOT_OVER
        else:
            reason = (
                Reason.LATE
                if tick <= self.tick_tracker.schedule.tick_at(self._tick_time)
                else Reason.TICK_NOT_DUE
            )
        return (RecordProblem(message.operator, reason),)

    def _is_nearly_due(self, tick: Tick) -> bool:
        """Return True if the tick is due or almost due.

        The margin allows for operators whose clocks run slightly fast.
        """
        if self.tick_tracker is None or not tick or tick in self.collections:
            return False
        open_soon = self.tick_tracker.open_ticks_at(self._tick_time + TOLERANCE_S)
        return bool(open_soon) and tick == open_soon[-1]

    def _reopen_missed_ticks(self, now: float) -> None:
        """Collect signatures again for all ticks that this node had given up on.

        This is called when an operator reports that one of these ticks was in fact certified. Agents then resend their
        stored signatures. The series does not wait for the reopened ticks.
        """
        if self.tick_tracker is None:
            return
        for tick in sorted(self.tick_tracker.abandoned):
            self._open_tick(tick, now)

    def _verify_forwarded_ticks(self, refusal: Refusal) -> Effects:
        """Verify the certificates that a refusal carries. Their signers may never send this node enough signatures."""
        tracker = self.tick_tracker
        if tracker is None or refusal.operator in self._unproven_forwarders:
            return ()
        if not (ticks := tuple(filter(tracker.lacks, refusal.omitted or ()))):
            return ()
        self._unproven_forwarders.add(refusal.operator)
        return (VerifyTicks(refusal.operator, ticks, tracker.scope),)

    def _adopt_ticks(self, event: TicksVerified, now: float) -> None:
        self._unproven_forwarders.discard(event.operator)
        for certified in event.ticks:
            if self.tick_tracker is not None and self.tick_tracker.lacks(certified):
                self.tick_tracker.record(certified)
                if certified.tick in self.collections:
                    self._release_tick(certified.tick, now)

    # ── Outcomes ──────────────────────────────────────────────────────────────────────────────────────

    def _handle_driver_event(self, event: Event, now: float) -> Effects:
        match event:
            case CertificateVerified(slot):
                return self._on_certified(event, slot.tick, now)
            case BadSigners(slot):
                collection = self.collections.get(slot.tick)
                return collection.drop_bad_signers(event) if collection else ()
            case ChainTimeAdvanced(chain_time, tick_time):
                if chain_time > self._chain_time:
                    self._retry_not_due_ticks(now)
                self._chain_time = max(self._chain_time, chain_time)
                self._advance_tick_clock(tick_time, now)
            case SessionOpened() if self.terms.is_declined:
                return (RecordProblem(None, Reason.STREAM_DECLINED),)
            case TicksVerified():
                self._adopt_ticks(event, now)
            case ConflictProven(operator, tick):
                self._on_conflict(operator, tick)
            case DeliveryConfirmed():
                for collection in self.collections.values():
                    collection.timers.request_now(now)
            case ProofCostRead():
                whole = self.collections.get(WHOLE_PHASE)
                if whole is not None:
                    whole.timers.proof_cost = event
            case SubmissionMined():
                self._schedule_resubmission(now)
            case SubmissionFailed(reason, detail):
                return self._on_submission_failed(reason, detail, now)
            case TimerFired(tick_time):
                self._wake_at = None
                self._advance_tick_clock(tick_time, now)
        return ()

    def _on_conflict(self, operator: Address, tick: Tick) -> None:
        if tick in self.collections:
            self.collections[tick].double_signers.add(operator)
        elif self.tick_tracker is not None and tick in self.tick_tracker.responses:
            answers = self.tick_tracker.responses[tick]
            objections = {**answers.rejections, operator: Reason.CONFLICTING}
            self.tick_tracker.responses[tick] = replace(answers, rejections=objections)

    def _advance_tick_clock(self, tick_time: float, now: float) -> None:
        self._tick_time = max(self._tick_time, tick_time, self._chain_time)
        if self.tick_tracker is not None and self.gate is not None and tick_time:
            self.gate.set_clock(self._tick_time, now)
            change = self.tick_tracker.schedule.next_transition_time(self._tick_time)
            self._next_tick_at = NEVER if change is None else now + change - self._tick_time + TIMER_MARGIN_S

    def _retry_not_due_ticks(self, now: float) -> None:
        """Resend the tick requests that agents rejected as too early. Called after each new block.

        Agents of earlier releases accept a request for a tick only after the chain time has reached that tick.
        """
        for tick, collection in self.collections.items():
            if tick != WHOLE_PHASE and Reason.TICK_NOT_DUE in collection.rejections.values():
                collection.timers.request_now(now)

    def _on_certified(self, event: CertificateVerified, tick: Tick, now: float) -> Effects:
        collection = self.collections.get(tick)
        if collection is None:
            return ()
        undecided = collection.decision is None
        effects = collection.on_certified(event)
        decision = collection.decision
        if not undecided or decision is None:
            return effects
        if self.tick_tracker is None or tick == WHOLE_PHASE:
            # Count the time that this node already waited as a backup, during which the leaders could have submitted.
            passed_s = max(0.0, self.terms.delay_s - (now - collection.opened_at))
            if self.tick_tracker is not None or self.pace.sends_privately:
                # No leader could submit a series before its last tick, and a simulation shows no private transaction.
                passed_s = 0.0
            turns_s = self._rotation_position() * self._leader_turn_s
            self._submit_at = now + max(turns_s / MIN_BACKUP_WAIT_DIVISOR, turns_s - passed_s)
            return effects
        certificate = TickCertificate(
            self.terms.slot,
            self.terms.operator_set,
            self.terms.inputs_hash,
            self.tick_tracker.add_certified_tick(decision),
        )
        is_stream = self.tick_tracker.schedule.keeps_latest
        stream_effects = collection.publish_stream_value(decision, now) if is_stream else ()
        return (*effects, PublishRequest(certificate), *stream_effects)

    def _on_submission_failed(self, reason: Reason, detail: str, now: float) -> Effects:
        self._reverted += reason is Reason.TRANSACTION_REVERTED
        self._last_answers.submission_error = reason
        self._schedule_resubmission(now, min_backoff_s(reason))
        whole = self.collections.get(WHOLE_PHASE)
        recovery = (
            ()
            if whole is None or reason not in RECERTIFY_REASONS
            else whole.recertify() or self._request_non_signers(whole)
        )
        return (RecordProblem(None, reason, detail), *recovery)

    def _request_non_signers(self, whole: ResponseCollector) -> Effects:
        """Request signatures from the non-signers again. Each extra signature makes a BN254 certificate cheaper."""
        table = self.terms.table
        if table.curve is not CurveType.BN254 or whole.is_certifying:
            return ()
        signed = whole.tally.counted_signers | whole.tally.late.keys()
        absent = tuple(member.address for member in table.operators if member.address not in signed)
        wanted = absent if len(absent) <= MAX_NAMED_RECIPIENTS else ()
        return (PublishRequest(self.terms.build_request(whole.slot, wanted)),) if absent else ()

    def _schedule_resubmission(self, now: float, least_s: float = 0.0) -> None:
        """Schedule another submission of the result, with backoff, in case a reorg removes the first transaction.

        Normally the node sees the result on-chain and closes the session, which cancels the second submission. If the
        first transaction is still waiting for confirmations, the second submission fails in simulation and costs no
        gas.
        """
        if self.decision is not None and not self.is_past_deadline:
            after_s = backoff_s(self._reverted + 1, self.pace.resubmit_s, DAY_S)
            self._submit_at = now + max(after_s, least_s)

    # ── Reconciliation ────────────────────────────────────────────────────────────────────────────────────

    def _reconcile(self, now: float, answered: Tick) -> Effects:
        """Return the actions that are due in the session's current state.

        If `answered` is a tick number, only that tick is examined. If `answered` is `WHOLE_PHASE`, all slots are
        examined.
        """
        if self.is_past_deadline:
            self.release_places(now)
            return self._close()
        if self.terms.started.waiting or self.terms.is_declined:
            # The phase awaits its trigger, or is an unsponsored stream. Only an on-chain change makes it runnable.
            return ()
        if (decision := self.decision) is not None:
            return self._submit(decision, now)
        if answered != WHOLE_PHASE or (self.tick_tracker is None and self.collections):
            # Reconcile only this tick. After a restart all operators respond for all ticks, and full passes would take
            # minutes.
            collection = self.collections.get(answered)
            if collection is None:
                return ()
            effects = collection.reconcile(now, self._round_clock(answered))
            return effects + self._schedule_wakeup(now, collection.timers.wake_at)
        effects = self._settle_ticks(now)
        series = None if self.tick_tracker is None else self.tick_tracker.completed_series(self._tick_time)
        self._open_collectors(now, series)
        for tick, collection in self.collections.items():
            effects += collection.reconcile(
                now, self._round_clock(tick), series if tick == WHOLE_PHASE else None
            )
        wakes = [collection.timers.wake_at for collection in self.collections.values()]
        next_tick_at = NEVER if self.gate is not None and self.gate.is_waiting else self._next_tick_at
        return effects + self._schedule_wakeup(now, min((next_tick_at, *wakes)))

    def _open_collectors(self, now: float, series: ProposedSeries | None) -> None:
        terms = self.terms
        started_at = self.terms.started_at
        if self.gate is None:
            agreement = AgreementMode.OBSERVATIONS if terms.plan.observes else AgreementMode.HANDLER
            self._open_collector(WHOLE_PHASE, agreement, RoundSchedule(started_at, terms.duration_s), now)
            return
        if series is not None:
            self.gate.stop_waiting(now)
            self._open_collector(
                WHOLE_PHASE, AgreementMode.SERIES, RoundSchedule(started_at, terms.duration_s), now
            )
            return
        for tick in self.gate.admit(self.collections, self._tick_time, now):
            self._open_tick(tick, now)

    def _open_tick(self, tick: Tick, now: float) -> None:
        if self.tick_tracker is not None:
            schedule = self.tick_tracker.schedule
            if tick not in self.collections and self.tick_tracker.is_window_closed(tick, self._tick_time):
                self._recovered_ticks.add(tick)
            rounds = RoundSchedule(schedule.due_time(tick), schedule.interval_s)
            self._open_collector(tick, AgreementMode.OBSERVATIONS, rounds, now)

    def _open_collector(
        self, tick: Tick, agreement: AgreementMode, rounds: RoundSchedule, now: float
    ) -> None:
        if tick not in self.collections:
            slot = self.terms.slot.at_tick(tick)
            presence = self._presence if tick else None
            is_recall = self.tick_tracker is not None and tick in self.tick_tracker.abandoned
            self.collections[tick] = ResponseCollector(
                self.terms, self.pace, slot, agreement, rounds, now, presence, is_recall=is_recall
            )

    def _settle_ticks(self, now: float) -> Effects:
        """Abandon ticks that expired without quorum, and release the collectors of finished ticks."""
        if self.tick_tracker is None or self.gate is None:
            return ()
        effects: Effects = ()
        queued_s = OVERLOAD_GRACE_S if self.pace.load.admission.is_congested(self.terms.owner) else 0.0
        for tick, collection in list(self.collections.items()):
            if tick == WHOLE_PHASE or not self.tick_tracker.is_window_closed(tick, self._tick_time):
                continue
            if collection.lacks_values:
                if now >= collection.opened_at + self.pace.recall_s:
                    self._release_tick(tick, now)
                    effects += (RecordProblem(None, Reason.TICK_VALUES_MISSING, f"Tick {tick}."),)
            elif collection.decision is not None:
                self._release_tick(tick, now)
            elif (
                self.tick_tracker.is_missed(tick, self._tick_time - queued_s, self._chain_time)
                and now >= collection.opened_at + self.pace.recall_s
                and not collection.is_certifying
            ):
                # The `recall_s` wait lets agents resend signatures for a tick that was certified before a restart.
                self._release_tick(tick, now)
                if tick not in self.tick_tracker.abandoned:
                    self.tick_tracker.abandoned.add(tick)
                    effects += (
                        RecordProblem(None, Reason.TICK_MISSED, f"Tick {tick}."),
                        *collection.report_non_responders(),
                    )
        self.gate.skip_ended(self.collections, self._tick_time, now)
        self.tick_tracker.prune(self._tick_time)
        return effects

    def _release_tick(self, tick: Tick, now: float) -> None:
        self.places.release(tick, now)
        responses = self.tick_responses(tick)
        del self.collections[tick]
        self._recovered_ticks.discard(tick)
        if self.tick_tracker is not None and responses is not None:
            self.tick_tracker.responses[tick] = responses

    def _submit(self, decision: Decision, now: float) -> Effects:
        if self._submit_at is None:
            return ()
        if now < self._submit_at:
            return self._schedule_wakeup(now, self._submit_at)
        self._submit_at = None
        is_contested = self._may_have_competing_submission(now)
        self._was_submitted = True
        return (Submit(decision.slot.round, decision.result, decision.certificate, is_contested),)

    def _may_have_competing_submission(self, now: float) -> bool:
        """Return True if another aggregator may already have submitted the result.

        This is ruled out in two cases:

        - This node is the only aggregator.
        - This node leads the phase, is still within its turn, and is submitting for the first time.
        """
        terms = self.terms
        if terms.aggregators == (terms.me,):
            return False
        is_first = bool(terms.aggregators) and not self._rotation_position()
        # Also use local time: chain time stalls while the RPC node is down, but the backups' timers keep running.
        waited_s = max(self._chain_time - terms.started_at, now - self.collections[WHOLE_PHASE].opened_at)
        return self._was_submitted or not is_first or waited_s >= self._leader_turn_s

    def _close(self) -> Effects:
        """Report the attempt's outcome once, after its deadline has passed.

        The on-chain timeout is triggered separately, by `aggregator/work/timeouts.py`.
        """
        if self._is_closed:
            return ()
        self._is_closed = True
        silent = tuple(
            note for collection in self.collections.values() for note in collection.report_non_responders()
        )
        if self.terms.slot.kind is ContractKind.TASK:
            return (RecordProblem(None, Reason.TASK_EXPIRED), *silent)
        if self.decision is None and not self.terms.started.waiting:
            return (RecordProblem(None, Reason.QUORUM_NOT_REACHED), *silent)
        return silent

    def _schedule_wakeup(self, now: float, at: float) -> Effects:
        if at == NEVER or (self._wake_at is not None and self._wake_at <= at):
            return ()
        self._wake_at = at
        return (WakeAfter(max(0.0, at - now)),)

    # ── Views ─────────────────────────────────────────────────────────────────────────────────────────

    @property
    def decision(self) -> Decision | None:
        """The certified result to submit, or None before quorum."""
        whole = self.collections.get(WHOLE_PHASE)
        return None if whole is None else whole.decision

    def find_miss_cause(self, missed_at: float) -> MissCause:
        """Return why the attempt has no result on-chain, given the event loop time at which its deadline passed."""
        return self._last_answers.find_cause(missed_at, self.decision is not None)

    @property
    def is_condition_unmet(self) -> bool:
        """True if the operators that last found the phase's condition false rule out a quorum."""
        return self.decision is None and self._last_answers.is_condition_unmet

    @property
    def is_submitting(self) -> bool:
        """True if the result is certified and is being submitted now, rather than waiting for a turn or a retry."""
        return self.decision is not None and self._submit_at is None

    @property
    def latest_collector(self) -> ResponseCollector | None:
        """The response collector of the whole phase. While ticks are still running, the latest tick's collector."""
        if not self.collections:
            return None
        return self.collections[WHOLE_PHASE if WHOLE_PHASE in self.collections else max(self.collections)]

    def tick_responses(self, tick: Tick) -> TickResponses | None:
        """Return the responses that arrived while the tick was open.

        The result is None if this node was not collecting responses at that time.
        """
        if tick in self.collections and tick not in self._recovered_ticks:
            return summarize_responses(self.collections[tick])
        return None if self.tick_tracker is None else self.tick_tracker.responses.get(tick)

    def signers(self) -> frozenset[Address]:
        """Return the signers of the decided result, including late ones. Before quorum, return all signers."""
        latest = self.latest_collector
        if latest is None:
            return frozenset()
        if latest.decision is None:
            return latest.tally.counted_signers
        late = (operator for operator, reason in latest.rejections.items() if reason is Reason.LATE)
        return frozenset((*latest.tally.signers_of(latest.decision.digest), *late))

    def non_responders(self) -> set[Address]:
        """Return the members that have neither signed nor rejected the whole phase."""
        whole = self.collections.get(WHOLE_PHASE)
        return set() if whole is None else whole.pending_operators()

    def expected_signers(self) -> frozenset[Address]:
        """Return the operators that are expected to sign.

        These are normally all members. A speculative attempt excludes the members that cannot run the phase
        speculatively. An attempt without a result excludes the members whose handlers gave up.
        """
        latest = self.latest_collector
        members = self.terms.table.members
        if latest is not None and latest.decision is None:
            members -= latest.given_up_operators
        if latest is None or not self.terms.is_speculative:
            return members
        unable = {operator for operator, reason in latest.rejections.items() if reason is Reason.NOT_AHEAD}
        return members - unable - (latest.in_other_round - latest.tally.counted_signers - self.signers())

    @property
    def is_speculation_blocked(self) -> bool:
        """True if the session is speculative and too many operators have refused for it to reach quorum."""
        whole = self.collections.get(WHOLE_PHASE)
        return (
            self.terms.is_speculative
            and whole is not None
            and whole.decision is None
            and whole.is_quorum_unreachable
        )

    @property
    def is_speculation_unsupported(self) -> bool:
        """True if too many operators refuse to run this phase speculatively, and may also refuse in other executions.

        The value is False if an operator refused only because it had signed an earlier, wrong forecast.
        """
        return self.is_speculation_blocked and not self.collections[WHOLE_PHASE].signed_stale_forecast

    @property
    def next_speculative_round(self) -> Round | None:
        """The round in which to retry speculative execution, or None if there is no retry.

        Operators sign only once per round. If they used the current round on a wrong forecast, the retry needs a new
        round.
        """
        if not self.is_speculation_blocked or self.is_speculation_unsupported or self.terms.plan.observes:
            return None
        following = Round(self.terms.speculative_round + 1)
        return following if following in SPECULATIVE_HANDLER_ROUNDS else None

    @property
    def chain_time(self) -> ChainTime:
        """The latest chain time that the session has received."""
        return self._chain_time

    def _round_clock(self, tick: Tick) -> float:
        """Return the clock that determines the slot's rounds: tick time for a tick, otherwise chain time."""
        return self._tick_time if tick else self._chain_time

    @property
    def is_past_deadline(self) -> bool:
        """True if the chain time is past the attempt's deadline."""
        return self._chain_time > self.terms.started.deadline

    @property
    def _leader_turn_s(self) -> float:
        return self.terms.leader_turn_s(self.pace, self.terms.started.deadline - self._chain_time)

    def _rotation_position(self) -> int:
        terms = self.terms
        slot = self.terms.slot
        if terms.is_speculative:
            return 0  # The node that certified the preceding phases submits the speculative ones too.
        return len(preceding_aggregators(terms.me, terms.aggregators, slot.execution_id, slot.phase_index))


def _mark_as_paced(effect: Effect) -> Effect:
    if isinstance(effect, PublishRequest) and isinstance(effect.message, PhaseRequest):
        return PublishRequest(replace(effect.message, paced=1))
    return effect
