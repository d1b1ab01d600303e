"""Phase attempts and plain tasks: a session works each of them from its opening until the chain has closed it.

Sessions are opened and closed by comparison with what is open, after every block. So a lost event, a reorg and a
restart are all the same case.
"""

import asyncio
from collections import Counter, OrderedDict
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import takewhile
from typing import Any

import structlog

from aggregator.attempt.events import ConflictProven, Opened, ResultArrived
from aggregator.attempt.session import PhaseSession
from aggregator.attempt.terms import AttemptTerms
from aggregator.attempt.timings import StepTimes
from aggregator.leader_rotation import SESSION, LeftToOthers, Progress, insist
from aggregator.session_driver import Answer, Driver, Edges
from aggregator.sources.port import OpenWork, WorkSource
from aggregator.work.base import Work
from aggregator.work.speculation import AheadOfChain
from hourglass.certificate.evidence import Equivocation
from hourglass.certificate.slots import ObservationSlot
from hourglass.chain.past_events import Earlier
from hourglass.chain.watcher import HeadAdvanced
from hourglass.reasons import Reason
from hourglass.workflow.events import PhaseCompleted
from hourglass.workflow.identifiers import Address, BlockNumber, ChainTime, ExecutionId, OperatorSetId, Tick
from messages.types import Attestation

MAX_REMEMBERED = 256
"""Closed sessions that are kept, for the status API and for late answers."""
REMEMBERED_S = 7 * 86_400
"""And for so long: of whom nothing was asked for a week, nothing is to be said."""
MISSED_S = 60.0
"""So long after the contract has called something over, the event that says so has come, or was left out."""
READ_AGAIN_S = 600.0
"""Until the history is read again for the sake of one attempt; for the same one twice as long each time."""
MAX_STEP_BACK_S = 60
"""So much earlier may the next block be: after a reorg, or where an endpoint steps in that is some blocks behind."""

log = structlog.get_logger(__name__)


@dataclass(slots=True, eq=False)
class OpenAttempt:
    """A phase attempt or task that takes a result, or waits for its gate to open."""

    work: OpenWork
    progress: Progress
    before: tuple[Address, ...] = ()
    """The aggregators that have it to themselves first."""
    left_s: float = 0.0
    """Until its deadline, when this node has first seen it."""
    driver: Driver | None = None
    """Its session's driver, once that has begun."""
    reading: asyncio.Task[Any] | None = None
    """What reads its terms until then."""
    terms: AttemptTerms | None = None
    """Known from the start, if the chain has yet to start the phase: see `ahead.py`."""
    begins_anew: bool = False
    """Is the session to be followed by another, because what it began with was false?"""
    is_discarded: bool = False
    """True for a speculative phase that depends on a failed forecast."""

    def is_still(self, work: OpenWork | None) -> bool:
        """Does the chain have the same open? What was worked ahead has the deadline of its forecast, and goes on while
        its certificate is on its way: else the phase is worked as any, by whomever's turn it is."""
        if work is None or self.terms is None:
            return work is not None and work.started == self.work.started
        is_on_its_way = self.driver is not None and self.driver.session.is_submitting
        return (
            is_on_its_way and replace(work.started, deadline=self.work.started.deadline) == self.work.started
        )

    def end(self) -> None:
        """What opened is over, or is another now: its gate opened, or a reorg started it anew."""
        if self.driver is not None:
            self.driver.close()
        elif self.reading is not None:
            self.reading.cancel()


@dataclass(eq=False, kw_only=True)
class PhaseWork(Work[OpenAttempt]):
    """Every session of one source. Owned by the event loop."""

    source: WorkSource
    edges: Edges
    ahead: AheadOfChain | None = None
    """Works phases before the chain has started them."""
    read_again: Callable[[], None] = lambda: None
    """Has the chain's history read again: events must have been left out."""
    compare_rounds: Callable[[Attestation, AttemptTerms], None] | None = None
    """Receives every attestation of a known attempt, to detect conflicts across rounds."""
    attempts: dict[ObservationSlot, OpenAttempt] = field(default_factory=dict)
    """All that is open, by the whole phase's slot."""
    drivers: dict[ObservationSlot, Driver] = field(default_factory=dict)
    """The sessions that run."""
    remembered: OrderedDict[ObservationSlot, Driver] = field(default_factory=OrderedDict)
    chain_time: ChainTime | None = None
    """The head's, once it has been seen."""
    left_to_others: LeftToOthers = field(default_factory=LeftToOthers)
    _remembered_by_set: Counter[OperatorSetId] = field(default_factory=Counter)

    # ── What the chain has open ───────────────────────────────────────────────────────────────────────

    async def begin(self, first: BlockNumber) -> None:
        """Read the events anew."""
        await self.source.begin(first)

    def add(self, logged: Any) -> None:
        """An event."""
        self.source.add(logged)
        if isinstance(logged.event, PhaseCompleted):
            self.left_to_others.submitted(logged.event.submitter, self.now)

    def add_earlier(self, earlier: Earlier[Any]) -> None:
        """The source may learn of more that is open."""
        self.source.add_earlier(earlier)
        if earlier.events and self.chain_time is not None:
            self._compare(self.chain_time)

    def rewind(self, first_removed: BlockNumber) -> None:
        """An attempt may start once more, at another time. Where its deadline is the execution's own, nothing else
        tells the two apart."""
        self.source.rewind(first_removed)
        if self.chain_time is not None:
            still = {one.started for one in self.source.open_work(self.chain_time)}
            self._begin_anew(
                one for one in self.attempts.values() if one.terms is None and one.work.started not in still
            )

    def on_block(self, head: HeadAdvanced) -> None:
        """Open and close sessions until what is worked is what is open."""
        before, now = self.chain_time, head.now
        if before is not None and now < before - MAX_STEP_BACK_S:
            # Sessions never go back, and may have given up by a time that was false.
            log.warning("an endpoint has told a false time", kind=self.name, told=before, now=now)
            self._begin_anew(self.attempts.values())
        self.chain_time = now
        if self.ahead is not None:
            self.ahead.block_at = self.now
        self.turns.blocks_take(head.block_s)
        self.edges.changes.tell()
        if now != before:
            for driver in self.drivers.values():
                driver.tell_time(now)
        self._compare(now, is_first=before is None)
        if self._has_missed_events(now - head.block.timestamp):
            self.read_again()

    def relisted(self) -> None:
        """A session keeps to the list of aggregators that it began with: those with another one begin anew."""
        listed = self.turns.listed
        self._begin_anew(
            one
            for one in self.attempts.values()
            if one.driver is not None and one.terms is None and one.driver.session.terms.aggregators != listed
        )

    def let_go(self) -> None:
        """The node stops: each session sees its transactions through, and leaves all else to others."""
        for one in self.attempts.values():
            one.end()
        self.attempts.clear()

    def _compare(self, now: ChainTime, is_first: bool = False) -> None:
        wanted = {work.slot: work for work in self.source.open_work(now)}
        for slot, known in list(self.attempts.items()):
            if known.is_discarded or known.is_still(wanted.get(slot)) or self._is_yet_to_start(known):
                continue
            del self.attempts[slot]
            known.end()
            if known.terms is not None and slot in wanted:
                self._discard_speculation(known)
        for slot, work in wanted.items():
            if slot not in self.attempts:
                # What was open at the start may have waited for somebody for long.
                self.attempts[slot] = self._opened(work, now, at_once=is_first)
        self.news.set()

    def _is_yet_to_start(self, one: OpenAttempt) -> bool:
        """Is it worked ahead, and does the chain still have it before it?"""
        return one.terms is not None and self.source.is_pending(one.work.slot)

    def _discard_speculation(self, failed: OpenAttempt) -> None:
        """Discard a failed forecast and the speculative phases that depend on it, so that they can be opened again.

        Signatures that are still valid are not lost: operators repeat them from their journals.
        """
        assert self.ahead is not None
        execution_id, stale = failed.work.slot.execution_id, [failed.work.slot.phase_index]
        failed.is_discarded = True
        # A phase is opened after its dependencies, so one pass finds all descendants.
        for slot, attempt in list(self.attempts.items()):
            if attempt.terms is None or slot.execution_id != execution_id:
                continue
            if self._is_yet_to_start(attempt) and set(stale) & set(attempt.terms.phase.dependencies):
                stale.append(slot.phase_index)
                attempt.is_discarded = True
                del self.attempts[slot]
                attempt.end()
        for index in stale:
            self.ahead.discard(execution_id, index)
        log.info("discarded speculative phases", execution=execution_id.hex(), phases=stale)

    def open_ahead(self, terms: AttemptTerms) -> None:
        """Work a phase that the chain will start as its certificates say."""
        if terms.slot in self.attempts:
            return
        work = OpenWork(terms.slot, terms.started)
        self.attempts[terms.slot] = OpenAttempt(work, Progress(self.now, SESSION), terms=terms)
        self.news.set()

    def _opened(self, work: OpenWork, now: ChainTime, at_once: bool) -> OpenAttempt:
        one = OpenAttempt(work, Progress(self.now, SESSION), left_s=work.started.deadline - now)
        if not at_once and self.turns.listed and self.source.may_wait(work):
            one.before = self.turns.before(work.slot.execution_id, work.slot.phase_index)
            if one.before:
                self.left_to_others.add(work.slot, one.before[0])
        return one

    def _begin_anew(self, attempts: Iterable[OpenAttempt]) -> None:
        for one in attempts:
            if one.driver is not None:
                one.begins_anew = True
                one.driver.close()

    def _has_missed_events(self, behind_s: float) -> bool:
        """Has the contract long decided what its events have open? Some endpoints leave out events now and then, and
        nobody would ever work what follows. `behind_s`: how old the newest event is that counts."""
        patience_s = MISSED_S + 2 * behind_s
        overruled = [
            driver
            for one in self.attempts.values()
            if (driver := one.driver) is not None
            and driver.overruled_at is not None
            # Some leave out the same for good, and whoever reads a long history hears nothing new for minutes.
            and self.now - driver.overruled_at > patience_s + READ_AGAIN_S * (2**driver.read_again - 1)
        ]
        for one in overruled:
            one.read_again += 1
        return bool(overruled)

    # ── Working it ────────────────────────────────────────────────────────────────────────────────────

    def due(self) -> Iterable[OpenAttempt]:
        """All that is open."""
        return self.attempts.values()

    def ready_at(self, one: OpenAttempt) -> float:
        """Others whose turn comes first have it to themselves for a while, longer if they are at work."""
        if not one.before:
            return one.progress.since
        delay_s = len(one.before) * self.turns.pace.turn_of(len(self.turns.listed), one.left_s)
        return self.left_to_others.begins_at(one.progress.since, delay_s, one.left_s, one.before)

    async def do(self, one: OpenAttempt) -> None:
        """From its opening until the chain has closed it."""
        slot, now = one.work.slot, self.now
        signed_at = self.left_to_others.take_over(slot)
        # Since operators have signed for them, those before it may have submitted.
        waited_s = now - (one.progress.since if signed_at is None else signed_at) if one.before else 0.0
        one.before = ()
        spans = self.edges.spans.begin(slot)
        one.driver, one.reading = None, asyncio.current_task()
        try:
            with spans.step("read chain"):
                which = {"execution": slot.execution_id.hex(), "phase": slot.phase_index}
                terms = one.terms
                if terms is None:
                    terms = await insist(partial(self.source.read_terms, one.work), **which)
            absent = self.edges.proofs.absent_in(slot.execution_id)
            session = PhaseSession(replace(terms, delay_s=waited_s, absent_before=absent), self.turns.pace)
            one.driver = Driver(session, self.edges, StepTimes(), spans, opened_by=self.chain_time)
            one.driver.put(Opened())
            if self.chain_time is not None:
                one.driver.tell_time(self.chain_time)
            self.drivers[slot] = one.driver
            await one.driver.run()
        finally:
            is_decided = one.driver is not None and one.driver.session.decision is not None
            spans.end(is_decided)
            if one.driver is not None:
                is_kept = one.terms is None or (is_decided and not one.is_discarded)
                self._ended(slot, one.driver, is_kept)
            if one.terms is not None and not is_decided and not one.is_discarded:
                self._given_up_ahead(one, one.terms)
            if one.begins_anew:
                one.begins_anew, one.progress.next_try = False, self.now

    def _given_up_ahead(self, one: OpenAttempt, terms: AttemptTerms) -> None:
        """Leave an uncertified phase to the next speculative round, or to its start on the chain."""
        if self.attempts.get(terms.slot) is one:
            del self.attempts[terms.slot]
            following = None if one.driver is None else one.driver.session.next_round_ahead
            if following is not None:
                self.open_ahead(replace(terms, round_ahead=following))
                return
        if self.ahead is not None:
            self.ahead.given_up(terms, one.driver is not None and one.driver.session.is_unsuited)

    def named(self, one: OpenAttempt) -> dict[str, object]:
        """What the log calls it."""
        return {"execution": one.work.slot.execution_id.hex(), "phase": one.work.slot.phase_index}

    def _ended(self, slot: ObservationSlot, driver: Driver, is_kept: bool) -> None:
        self.turns.pace.load.unanswered.discard(id(driver))
        if self.drivers.get(slot) is driver:
            del self.drivers[slot]
            if is_kept:
                self.edges.metrics.ended(driver)
                self._remember(slot, driver)

    def _remember(self, slot: ObservationSlot, driver: Driver) -> None:
        """And forget what is too old, and the oldest of the operator set that has most: so a set that is seldom asked
        is seen, and one that is asked no more is not seen for ever."""
        self._forget(slot)
        self.remembered[slot] = driver
        self._remembered_by_set[driver.session.terms.operator_set] += 1
        for old in list(takewhile(lambda slot: self.remembered[slot].over_s > REMEMBERED_S, self.remembered)):
            self._forget(old)
        if len(self.remembered) > MAX_REMEMBERED:
            ((busiest, _),) = self._remembered_by_set.most_common(1)
            known = self.remembered.items()
            self._forget(next(slot for slot, one in known if one.session.terms.operator_set == busiest))

    def _forget(self, slot: ObservationSlot) -> None:
        """If it is remembered."""
        driver = self.remembered.pop(slot, None)
        if driver is not None:
            self._remembered_by_set[driver.session.terms.operator_set] -= 1

    # ── What sessions hear ────────────────────────────────────────────────────────────────────────────

    def route(self, answer: Answer, slot: ObservationSlot, traceparent: str | None = None) -> Reason | None:
        """Give an answer to the session that it is for; why there is none, if so. `slot`: the whole phase's."""
        driver, over = self.drivers.get(slot), None
        if driver is None:
            over = self.remembered.get(slot)
        elif driver.closed_at is not None:
            driver, over = None, driver
        if self.compare_rounds is not None and isinstance(answer.message, Attestation):
            known = driver or over
            if known is not None:
                self.compare_rounds(answer.message, known.session.terms)
        if driver is not None:
            driver.spans.heard(answer.message, traceparent)
            driver.put(answer)
        elif over is not None:
            # Its driver hears no more, so the session is nobody's; it still records who was late or outvoted.
            over.answers.heard(answer, self.now)
            try:
                over.session.receive(answer, self.now)
                over.edges.changes.tell(slot.execution_id)
            except Exception:
                # One phase that is over must not take all others' answers along.
                log.exception("a session failed", execution=slot.execution_id.hex(), phase=slot.phase_index)
                self._forget(slot)
        elif slot not in self.attempts:
            return self.source.why_no_session(slot)
        return None

    def show_conflict(self, evidence: Equivocation) -> None:
        """Add evidence across rounds to the status of its attempt, if that is still known."""
        slot = evidence.slot.observation_slot.at_tick(Tick(0))
        driver = self.drivers.get(slot) or self.remembered.get(slot)
        if driver is None:
            return
        event = ConflictProven(evidence.operator, evidence.slot.tick)
        if driver.closed_at is None:
            driver.put(event)
        else:
            driver.session.receive(event, self.now)
            self.edges.changes.tell(slot.execution_id)

    def result_arrived(self, execution_id: ExecutionId) -> None:
        """Phases that wait for a delivery are asked for at once, and not at their next turn, seconds later."""
        for slot, driver in self.drivers.items():
            if slot.execution_id == execution_id and driver.session.terms.awaits_delivery:
                driver.put(ResultArrived())

    def known(self) -> Iterator[Driver]:
        """Those that are over and still remembered, then those that run."""
        yield from self.remembered.values()
        yield from self.drivers.values()
