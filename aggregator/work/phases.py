"""Runs one session for each phase attempt or TaskMailbox task that is open on-chain.

After every block, the running sessions are reconciled with the set of open attempts: missing sessions are started and
obsolete ones are closed. The same loop therefore recovers from lost events, reorgs and restarts. A backup aggregator
delays its session until the nodes ahead of it in the leader rotation have had their turns.
"""

import asyncio
from collections import Counter, OrderedDict
from collections.abc import Callable, Coroutine, Iterable, Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import takewhile
from typing import Any

import structlog

from aggregator.admission.control import NOTICE_S, RECENTLY_SHED_S
from aggregator.attempt.events import ConflictProven, DeliveryConfirmed, SessionOpened
from aggregator.attempt.session import WHOLE_PHASE, PhaseSession
from aggregator.attempt.terms import AttemptContext
from aggregator.attempt.timings import StepTimes
from aggregator.leader_rotation import FailoverTracker
from aggregator.read_retries import retry_forever
from aggregator.session_driver import ResponseEvent, SessionDependencies, SessionDriver
from aggregator.sources.phases import PhaseSource
from aggregator.sources.port import OpenWork, WorkSource
from aggregator.tracing import AttemptSpans
from aggregator.work.base import Work
from aggregator.work.phase_admission import PhaseTicket
from aggregator.work.retries import RetryState
from aggregator.work.retry_policies import SESSION_RETRY_POLICY
from aggregator.work.speculation import SpeculativeExecutor
from hourglass.certificate.evidence import Equivocation
from hourglass.certificate.slots import PROBE_ATTEMPT, ObservationSlot
from hourglass.chain.events.past_events import BackfillBatch
from hourglass.chain.events.watcher import HeadAdvanced
from hourglass.common.bounded_cache import BoundedCache
from hourglass.reasons import Reason
from hourglass.workflow.execution.events import PhaseCompleted
from hourglass.workflow.identifiers import Address, BlockNumber, ChainTime, ExecutionId, OperatorSetId, Tick
from messages.types import Attestation, Observation, Refusal

MAX_GIVEN_UP = MAX_SHED = 4_096
"""Maximum remembered shed attempts, and executions with a `PermanentError`."""
MAX_CLOSED_SESSIONS = 256
"""Maximum closed sessions kept for the status API and for late responses."""
CLOSED_SESSION_TTL_S = 7 * 86_400
"""Seconds for which a closed session is kept. Operator statistics come from these sessions, so they cover a week."""
MISSING_EVENT_TIMEOUT_S = 60.0
"""Seconds to wait for an attempt's end event after the contract has reported the attempt as closed.

After that time, the node assumes that the RPC endpoint omitted the event.
"""
RESYNC_BACKOFF_S = 600.0
"""Initial delay between two rereads of the chain's history for one attempt. The delay doubles after each reread."""
MAX_STEP_BACK_S = 60
"""Maximum seconds by which the chain time may move backward. A larger step restarts all sessions.

A reorg, or a switch to a lagging RPC endpoint, can move the chain time backward.
"""

log = structlog.get_logger(__name__)


@dataclass(slots=True, eq=False)
class OpenAttempt:
    """A phase attempt or task that accepts a result, or is waiting for its trigger."""

    work: OpenWork
    progress: RetryState
    predecessors: tuple[Address, ...] = ()
    """The aggregators that precede this node in the leader rotation."""
    left_s: float = 0.0
    """The seconds that remained until the deadline when this node first saw the attempt."""
    driver: SessionDriver | None = None
    """The session's driver, or None before the session starts."""
    reading: asyncio.Task[Any] | None = None
    """The task that reads the attempt's parameters from the chain before the session starts."""
    ticket: PhaseTicket | None = None
    """The attempt's passage through admission control, from its turn until its session ends."""
    terms: AttemptContext | None = None
    """The predicted parameters of a speculative attempt, or None for a regular attempt. See `speculation.py`."""
    needs_restart: bool = False
    """True if the session must be restarted, because it was opened with data that is now outdated."""
    is_discarded: bool = False
    """True if this speculative attempt was discarded, because the prediction behind it proved wrong."""

    def matches(self, work: OpenWork | None, now: ChainTime) -> bool:
        """Return True if the on-chain attempt `work` is the same attempt as this one.

        A speculative attempt can match only while its certificate is being submitted. The comparison then ignores the
        deadline, which was only predicted, until the session would give up at it. If a speculative attempt does not
        match, the phase is opened again as a regular attempt.
        """
        if work is None or self.terms is None:
            # This runs for every open attempt after every block, and the event is nearly always the same object.
            return work is not None and (
                work.started is self.work.started or work.started == self.work.started
            )
        is_in_time = now <= self.work.started.deadline
        is_on_its_way = is_in_time and self.driver is not None and self.driver.session.is_submitting
        return (
            is_on_its_way and replace(work.started, deadline=self.work.started.deadline) == self.work.started
        )

    def is_delayed(self, now: float) -> bool:
        """Return True if the attempt waits for a place, or is a series that sheds ticks. Streams have a monitor."""
        if self.driver is None:
            return self.ticket is not None and self.ticket.is_waiting and now > self.progress.since + NOTICE_S
        if (gate := self.driver.session.gate) is None or gate.ticks.schedule.keeps_latest:
            return False
        return now < gate.shed_at + RECENTLY_SHED_S

    def end(self) -> None:
        """Stop the session, because the attempt has closed or was replaced by a trigger or a reorg."""
        if self.driver is not None:
            self.driver.close()
        elif self.reading is not None:
            self.reading.cancel()


def _has_given_up(session: PhaseSession) -> bool:
    collector = session.latest_collector
    return collector is not None and not session.terms.phase.is_stream and collector.has_given_up


@dataclass(eq=False, kw_only=True)
class PhaseWork(Work[OpenAttempt]):
    """The job that runs all sessions for one work source. Use it only from the event loop."""

    source: WorkSource
    edges: SessionDependencies
    speculation: SpeculativeExecutor | None = None
    """The speculative executor, which runs phases before they start on-chain."""
    request_resync: Callable[[], None] = lambda: None
    """Callback that rereads the chain's history when events appear to be missing."""
    compare_rounds: Callable[[Attestation, AttemptContext], None] | None = None
    """A callback that checks each attestation for conflicts with the operator's attestations in other rounds."""
    on_probe_answered: Callable[[Observation | Attestation | Refusal], None] = lambda _: None
    attempts: dict[ObservationSlot, OpenAttempt] = field(default_factory=dict)
    """All open attempts, keyed by the slot of the whole phase."""
    drivers: dict[ObservationSlot, SessionDriver] = field(default_factory=dict)
    closed_sessions: OrderedDict[ObservationSlot, SessionDriver] = field(default_factory=OrderedDict)
    chain_time: ChainTime | None = None
    """The chain time at the head block, or None before the first block."""
    failover: FailoverTracker = field(default_factory=FailoverTracker)
    shed: BoundedCache[ObservationSlot, str] = field(default_factory=lambda: BoundedCache(MAX_SHED))
    """The attempts whose time ran out while they waited, each with the sentence that named the limiting nodes."""
    _remembered_by_set: Counter[OperatorSetId] = field(default_factory=Counter)
    _given_up: BoundedCache[ExecutionId, set[int]] = field(default_factory=lambda: BoundedCache(MAX_GIVEN_UP))

    # ── Reconciliation with the chain ─────────────────────────────────────────────────────────────────────

    async def reset_from_block(self, first: BlockNumber) -> None:
        """Reset the source before events are replayed from block `first`."""
        await self.source.reset_from_block(first)

    def add(self, logged: Any) -> None:
        """Apply a chain event. If the event completes a phase, also record that the submitting aggregator is active."""
        self.source.add(logged)
        if isinstance(logged.event, PhaseCompleted):
            self.failover.record_submission(logged.event.submitter, self.now)

    def add_backfilled(self, earlier: BackfillBatch[Any]) -> None:
        """Apply backfilled events, which may reveal more open attempts."""
        self.source.add_backfilled(earlier)
        if earlier.events:
            self._on_attempts_found()

    def background_pollers(self) -> Iterable[Coroutine[Any, Any, None]]:
        """Return the tasks that find running streams before the backfill reaches their start."""
        source = self.source
        if not isinstance(source, PhaseSource):
            return ()
        return source.follow_hints(self._on_attempts_found), source.collect_stored_hints(self.edges.bus)

    def _on_attempts_found(self) -> None:
        if self.chain_time is not None:
            self._reconcile(self.chain_time)

    def rewind(self, first_removed: BlockNumber) -> None:
        """Undo the events that a reorg removed. Restart each session whose start event was removed.

        The regular check after each block cannot replace this restart. On the new fork, an attempt may have a different
        start time but an identical start event.
        """
        self.source.rewind(first_removed)
        if self.chain_time is not None:
            still_open = {work.started for work in self.source.list_open_work(self.chain_time)}
            self._restart_sessions(
                attempt
                for attempt in self.attempts.values()
                if attempt.terms is None and attempt.work.started not in still_open
            )

    def on_block(self, head: HeadAdvanced) -> None:
        """Advance the sessions' clocks, and reconcile the sessions with the attempts that are open on-chain."""
        before = self.chain_time
        now = head.now
        if before is not None and now < before - MAX_STEP_BACK_S:
            # A session's clock is monotonic, so it may have expired on a wrong timestamp. Restart all sessions.
            log.warning("an endpoint has told a false time", kind=self.name, told=before, now=now)
            self._restart_sessions(self.attempts.values())
        self.chain_time = now
        if self.speculation is not None:
            self.speculation.block_at = self.now
        self.turns.set_block_time(head.block_s)
        self.edges.changes.notify()
        if self.turns.pace.load.admission.waiting:
            for attempt in self.attempts.values():
                if attempt.ticket is not None:
                    attempt.ticket.check_deadline(attempt.work.started.deadline - now, attempt.left_s)
        if now != before:
            for driver in self.drivers.values():
                driver.advance_chain_time(now)
        self._reconcile(now, is_first=before is None)
        if self._has_missed_events(now - head.block.timestamp):
            self.request_resync()

    def on_allowlist_read(self) -> None:
        """Restart each session whose copy of the aggregator allowlist is outdated."""
        listed = self.turns.allowlist
        self._restart_sessions(
            attempt
            for attempt in self.attempts.values()
            if attempt.driver is not None
            and attempt.terms is None
            and attempt.driver.session.terms.aggregators != listed
        )

    def close_all(self) -> None:
        """Close all sessions at shutdown.

        Transactions that were already sent are allowed to finish. Other aggregators take over the unfinished attempts.
        """
        for attempt in self.attempts.values():
            attempt.end()
        self.attempts.clear()

    def _reconcile(self, now: ChainTime, is_first: bool = False) -> None:
        wanted = {work.slot: work for work in self.source.list_open_work(now)}
        for slot, known in list(self.attempts.items()):
            if (
                known.is_discarded
                or known.matches(wanted.get(slot), now)
                or self._is_speculative_and_pending(known)
            ):
                continue
            del self.attempts[slot]
            known.end()
            if known.terms is not None and slot in wanted:
                self._discard_speculation(known)
        for slot, work in wanted.items():
            if slot not in self.attempts:
                # Skip the failover delay at startup: these attempts may already have waited a long time.
                self.attempts[slot] = self._new_attempt(work, now, at_once=is_first)
        self.wakeup.set()

    def _is_speculative_and_pending(self, attempt: OpenAttempt) -> bool:
        """Return True if the attempt is speculative and its phase has not started on-chain yet."""
        return attempt.terms is not None and self.source.is_pending(attempt.work.slot)

    def _discard_speculation(self, failed: OpenAttempt) -> None:
        """Discard a wrongly predicted phase and the speculative phases that depend on it. They can then be opened
        again.

        No valid signature is lost, because operators store their signatures and resend them on request.
        """
        assert self.speculation is not None
        execution_id = failed.work.slot.execution_id
        stale = [failed.work.slot.phase_index]
        failed.is_discarded = True
        # A phase is opened after its dependencies, so one pass finds all descendants.
        for slot, attempt in list(self.attempts.items()):
            if attempt.terms is None or slot.execution_id != execution_id:
                continue
            if self._is_speculative_and_pending(attempt) and set(stale) & set(
                attempt.terms.phase.dependencies
            ):
                stale.append(slot.phase_index)
                attempt.is_discarded = True
                del self.attempts[slot]
                attempt.end()
        for index in stale:
            self.speculation.discard(execution_id, index)
        log.info("discarded speculative phases", execution=execution_id.hex(), phases=stale)

    def open_speculative_attempt(self, terms: AttemptContext) -> None:
        """Open an attempt for a phase that has not started on-chain yet, but will start once pending certificates are
        mined.
        """
        if terms.slot in self.attempts:
            return
        work = OpenWork(terms.slot, terms.started)
        self.attempts[terms.slot] = OpenAttempt(work, RetryState(self.now, SESSION_RETRY_POLICY), terms=terms)
        self.wakeup.set()

    def _new_attempt(self, work: OpenWork, now: ChainTime, at_once: bool) -> OpenAttempt:
        attempt = OpenAttempt(
            work, RetryState(self.now, SESSION_RETRY_POLICY), left_s=work.started.deadline - now
        )
        if not at_once and self.turns.allowlist and self.source.can_defer_to_leader(work):
            attempt.predecessors = self.turns.predecessors(work.slot.execution_id, work.slot.phase_index)
            if attempt.predecessors:
                self.failover.add(work.slot, attempt.predecessors[0])
        return attempt

    def _restart_sessions(self, attempts: Iterable[OpenAttempt]) -> None:
        for attempt in attempts:
            if attempt.driver is not None:
                attempt.needs_restart = True
                attempt.driver.close()
            elif attempt.ticket is not None and attempt.ticket.is_shed:
                attempt.end()  # The scheduler starts it again.

    def _has_missed_events(self, behind_s: float) -> bool:
        """Return True if the RPC endpoint seems to have omitted the event that ended an attempt.

        This is assumed when the contract reported the attempt as closed long ago, and the event has still not arrived.
        Without the event, the following phases would stall forever. `behind_s` is the age of the latest block that the
        node has read.
        """
        timeout_s = MISSING_EVENT_TIMEOUT_S + 2 * behind_s
        overruled = [
            driver
            for attempt in self.attempts.values()
            if (driver := attempt.driver) is not None
            and driver.reported_closed_at is not None
            # Back off: some endpoints always omit the same event, and a reread blocks new events for minutes.
            and self.now - driver.reported_closed_at
            > timeout_s + RESYNC_BACKOFF_S * (2**driver.resync_count - 1)
        ]
        for stalled in overruled:
            stalled.resync_count += 1
        return bool(overruled)

    # ── Running sessions ──────────────────────────────────────────────────────────────────────────────────

    def pending_items(self) -> Iterable[OpenAttempt]:
        """Return all open attempts."""
        return self.attempts.values()

    def earliest_start_time(self, attempt: OpenAttempt) -> float:
        """Return the time at which this node starts the attempt. The leader starts at once, and a backup waits for its
        turn.
        """
        if not attempt.predecessors:
            return attempt.progress.since
        delay_s = len(attempt.predecessors) * self.turns.pace.turn_length_s(
            len(self.turns.allowlist), attempt.left_s
        )
        return self.failover.failover_at(
            attempt.progress.since, delay_s, attempt.left_s, attempt.predecessors
        )

    async def process_item(self, attempt: OpenAttempt) -> None:
        """Read the attempt's parameters and run its session until the attempt closes."""
        slot = attempt.work.slot
        now = self.now
        waited_s = self.failover.take_over(slot, attempt.progress.since, now)
        is_backup = bool(attempt.predecessors)
        attempt.predecessors = ()
        ticket = attempt.ticket = PhaseTicket(attempt.work, self.turns.pace)
        spans = AttemptSpans.start(self.edges.tracer, slot)
        attempt.driver = None
        attempt.reading = asyncio.current_task()
        try:
            log_fields = self.log_fields(attempt)
            if not attempt.work.started.waiting:
                prepare = partial(ticket.prepare, self.source, is_backup, attempt.terms is not None)
                await retry_forever(prepare, **log_fields)
                await ticket.wait(attempt.work.started.deadline - (self.chain_time or 0), attempt.left_s)
            with spans.step_span("read chain"):
                terms = attempt.terms
                if terms is None:
                    terms = await retry_forever(partial(self.source.read_context, attempt.work), **log_fields)
            absent = self.edges.proofs.non_responders_in_execution(slot.execution_id)
            terms = replace(
                terms, delay_s=waited_s * is_backup, absent_before=absent, admitted_for=ticket.owner
            )
            session = PhaseSession(terms, self.turns.pace)
            if ticket.claim is not None:
                session.places.add(WHOLE_PHASE, ticket.claim)
            attempt.driver = SessionDriver(session, self.edges, StepTimes(), spans, opened_by=self.chain_time)
            attempt.driver.put(SessionOpened())
            if self.chain_time is not None:
                attempt.driver.advance_chain_time(self.chain_time)
            self.drivers[slot] = attempt.driver
            if terms.phase.is_stream and not terms.is_declined:
                self.edges.running_streams.add(slot)
            await attempt.driver.run()
        finally:
            ticket.release()
            if ticket.is_shed:
                self.shed[slot] = self.turns.pace.load.admission.describe_limit()
            is_decided = attempt.driver is not None and attempt.driver.session.decision is not None
            spans.end(is_decided)
            if attempt.driver is not None:
                is_kept = attempt.terms is None or (is_decided and not attempt.is_discarded)
                self._on_session_ended(slot, attempt.driver, is_kept)
            if attempt.terms is not None and not is_decided and not attempt.is_discarded:
                self._on_speculation_failed(attempt, attempt.terms)
            if attempt.needs_restart:
                attempt.needs_restart = False
                attempt.progress.retry_now(self.now)

    def _on_speculation_failed(self, attempt: OpenAttempt, terms: AttemptContext) -> None:
        """Handle a speculative attempt that ended without a certificate.

        The phase is retried in the next speculative round if possible. Otherwise it waits until it starts on-chain.
        """
        if self.attempts.get(terms.slot) is attempt:
            del self.attempts[terms.slot]
            following = None if attempt.driver is None else attempt.driver.session.next_speculative_round
            if following is not None:
                self.open_speculative_attempt(replace(terms, speculative_round=following))
                return
        if self.speculation is not None:
            self.speculation.on_session_failed(
                terms, attempt.driver is not None and attempt.driver.session.is_speculation_unsupported
            )

    def log_fields(self, attempt: OpenAttempt) -> dict[str, object]:
        """Return the fields that identify the attempt in logs."""
        return {"execution": attempt.work.slot.execution_id.hex(), "phase": attempt.work.slot.phase_index}

    def _on_session_ended(self, slot: ObservationSlot, driver: SessionDriver, is_kept: bool) -> None:
        self.turns.pace.load.unanswered.discard(id(driver))
        self.turns.pace.load.open_ticks.discard(id(driver))
        driver.session.release_places(self.now)
        if self.drivers.get(slot) is driver:
            if is_kept and _has_given_up(driver.session):
                self._given_up[slot.execution_id] = self.given_up_phases(slot.execution_id)
            del self.drivers[slot]
            self.edges.running_streams.discard(slot)
            if is_kept:
                self.edges.metrics.record_closed_attempt(driver.steps, driver.session.decision is not None)
                self._retain_closed_session(slot, driver)

    def _retain_closed_session(self, slot: ObservationSlot, driver: SessionDriver) -> None:
        """Add a closed session to the history, and evict expired sessions.

        If the history is full, one more session is evicted: the oldest session of the busiest operator set. Rarely used
        operator sets therefore stay in the statistics.
        """
        self._evict_closed_session(slot)
        self.closed_sessions[slot] = driver
        self._remembered_by_set[driver.session.terms.operator_set] += 1
        for old in list(
            takewhile(
                lambda slot: self.closed_sessions[slot].seconds_since_close > CLOSED_SESSION_TTL_S,
                self.closed_sessions,
            )
        ):
            self._evict_closed_session(old)
        if len(self.closed_sessions) > MAX_CLOSED_SESSIONS:
            ((busiest, _),) = self._remembered_by_set.most_common(1)
            known = self.closed_sessions.items()
            self._evict_closed_session(
                next(
                    slot
                    for slot, remembered_driver in known
                    if remembered_driver.session.terms.operator_set == busiest
                )
            )

    def _evict_closed_session(self, slot: ObservationSlot) -> None:
        driver = self.closed_sessions.pop(slot, None)
        if driver is not None:
            self._remembered_by_set[driver.session.terms.operator_set] -= 1

    # ── Routing responses to sessions ─────────────────────────────────────────────────────────────────────

    def route(
        self, response: ResponseEvent, slot: ObservationSlot, traceparent: str | None = None
    ) -> Reason | None:
        """Pass an operator's response to the session of its phase attempt, which `slot` identifies.

        Returns None normally. If this node does not know the attempt, returns the reason for rejecting the response.
        """
        if slot.attempt == PROBE_ATTEMPT:
            self.on_probe_answered(response.message)
            return None
        driver = self.drivers.get(slot)
        closed_driver = None
        if driver is None:
            closed_driver = self.closed_sessions.get(slot)
        elif driver.closed_at is not None:
            closed_driver = driver
            driver = None
        if self.compare_rounds is not None and isinstance(response.message, Attestation):
            known = driver or closed_driver
            if known is not None:
                self.compare_rounds(response.message, known.session.terms)
        if driver is not None:
            driver.spans.record_response(response.message, traceparent)
            driver.put(response)
        elif closed_driver is not None:
            # The driver has stopped, so update the session directly. It still records late and outvoted operators.
            closed_driver.spans.record_response(response.message, traceparent)
            closed_driver.answers.record(response, self.now)
            try:
                closed_driver.session.receive(response, self.now)
                closed_driver.edges.changes.notify(slot.execution_id)
            except Exception:
                # A failure in a closed session must not stop the processing of other sessions' responses.
                log.exception("a session failed", execution=slot.execution_id.hex(), phase=slot.phase_index)
                self._evict_closed_session(slot)
        elif slot not in self.attempts:
            if response.message.slot.tick and isinstance(self.source, PhaseSource):
                self.source.add_hint(response.message.operator, slot)
            return self.source.missing_session_reason(slot)
        return None

    def add_conflict_to_status(self, evidence: Equivocation) -> None:
        """Show evidence of equivocation across rounds in the attempt's status, if the attempt is still in memory."""
        slot = evidence.slot.observation_slot.at_tick(Tick(0))
        driver = self.drivers.get(slot) or self.closed_sessions.get(slot)
        if driver is None:
            return
        event = ConflictProven(evidence.operator, evidence.slot.tick)
        if driver.closed_at is None:
            driver.put(event)
        else:
            driver.session.receive(event, self.now)
            self.edges.changes.notify(slot.execution_id)

    def on_result_delivered(self, execution_id: ExecutionId) -> None:
        """Handle the delivery of a result. Phases that wait for a delivery resend their requests immediately."""
        for slot, driver in self.drivers.items():
            if slot.execution_id == execution_id and driver.session.terms.awaits_delivery:
                driver.put(DeliveryConfirmed())

    def given_up_phases(self, execution_id: ExecutionId) -> set[int]:
        """Return the execution's phases in which this node saw `PermanentError` prevent a quorum."""
        return (self._given_up.get(execution_id) or set()) | {
            slot.phase_index
            for slot, driver in self.drivers.items()
            if slot.execution_id == execution_id and _has_given_up(driver.session)
        }

    def delayed_attempts(self) -> dict[ObservationSlot, str]:
        """Return the open attempts that an overload delays, each with a sentence that names the limiting nodes."""
        now = self.now
        limit = self.turns.pace.load.admission.describe_limit()
        return {slot: limit for slot, attempt in self.attempts.items() if attempt.is_delayed(now)}

    def all_drivers(self) -> Iterator[SessionDriver]:
        """Yield the drivers of the remembered closed sessions, then those of the running sessions."""
        yield from self.closed_sessions.values()
        yield from self.drivers.values()
