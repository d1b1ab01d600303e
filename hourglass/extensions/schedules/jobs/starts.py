"""Executions that schedules have due.

The contract knows what is due, and takes each start once. So nothing is remembered here but what was just tried: after
a restart, a reorg or a lost transaction the contract still says that it is due.

Anybody may create schedules. So schedules with fixed times and those for events are read apart, and so are those of the
workflows' creators and all others: whatever one read meets delays no other.
"""

import asyncio
from collections.abc import Coroutine, Hashable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

import structlog

from aggregator.leader_rotation import START, Rests, insist
from aggregator.session_driver import SendCall
from aggregator.work.base import Work
from hourglass.chain.authorization import Authorization
from hourglass.chain.block_time import Span
from hourglass.chain.port import Block
from hourglass.chain.watcher import HeadAdvanced
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.schedules.contracts.errors import OVER, starts_unpaid
from hourglass.extensions.schedules.contracts.listing import claim
from hourglass.extensions.schedules.contracts.port import (
    MAX_WATCHED,
    NotStarted,
    Occurrence,
    Overview,
    Run,
    Schedules,
    StartOccurrence,
)
from hourglass.extensions.schedules.contracts.status import (
    MAKE_AGAIN,
    LeftOut,
    PossibleStart,
    is_active,
    left_out,
)
from hourglass.extensions.schedules.contracts.upstream import check_upstream
from hourglass.extensions.schedules.jobs.due_starts import DueStart, DueStarts
from hourglass.extensions.schedules.jobs.events import EventReader
from hourglass.extensions.schedules.jobs.payments import MOST_UNPAID, PaymentWork
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber, ExecutionId

LIST_EVERY_S = 30.0
"""Between looks at how all schedules stand."""
LIST_EVERY_POLLS = 30
"""The same where the chain is asked more than once a second, as on a local network: there a new schedule is for now."""
LEAST_LIST_S = 1.0
LOOK_EVERY_S = 1.0
"""At most, where there are several blocks a second: occurrences are due by the second."""
LOOK_EVERY_POLLS = 20
MOST_ASKED = 50
"""Schedules that are asked at a time what they have due: each costs a request."""
LONGEST_REST_S = 3_600.0
"""The longest pause for an owner whose starts fail on the chain, again and again."""
MISSED_LAST_S = 30.0
"""How long it serves what a schedule has missed: for people alone."""
MISSED_WITHIN = Span(4_000, 2_000)
"""How far back missed occurrences are looked for."""
PATIENCE_S = 0.5
"""They wait for a page."""
MOST_KEPT = 1_000
"""Schedules of which that is remembered."""

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class MissedRuns:
    """Occurrences that were skipped or missed, and why, for people."""

    schedules: Schedules
    refused: dict[Address, tuple[int, str]] = field(default_factory=dict)
    """Each schedule's latest occurrence that could not be started, and why."""
    _known: BoundedCache[Address, tuple[float, LeftOut | None]] = field(
        default_factory=lambda: BoundedCache(MOST_KEPT)
    )
    """The latest ones, and when they were read."""

    async def latest(self, schedule: Address, head: Block | None, block_s: float) -> LeftOut | None:
        """Its latest occurrence, if that was skipped or missed and the endpoint says so at once."""
        now = asyncio.get_running_loop().time()
        read_at, known = self._known.get(schedule, (-MISSED_LAST_S, None))
        if head is None or now < read_at + MISSED_LAST_S:
            return known
        since = BlockNumber(max(0, head.number - MISSED_WITHIN.blocks(block_s)))
        with suppress(ChainError, TimeoutError):
            async with asyncio.timeout(PATIENCE_S):
                run = left_out(await self.schedules.runs(schedule, since))
            known = None if run is None else LeftOut(run, self._refusal_of(schedule, run))
        self._known[schedule] = now, known
        return known

    def _refusal_of(self, schedule: Address, missed: Run) -> str | None:
        """Why it could not be started, if this node has tried."""
        at, refusal = self.refused.get(schedule, (0, ""))
        return refusal if missed.until is not None and missed.at <= at < missed.until else None


@dataclass(frozen=True, slots=True)
class Scheduled:
    """A schedule as people see it."""

    stands: Overview
    error: str
    """Why what it has due is not started; empty if nothing is in the way."""
    due: PossibleStart | None = None
    """What it has due."""


@dataclass(eq=False, kw_only=True)
class StartWork(Work[DueStart]):
    """Owned by the event loop."""

    at_once = 64
    for_creators = 16

    name: str = "schedules"
    schedules: Schedules
    authorization: Authorization
    send: SendCall
    payments: PaymentWork
    poll_interval_s: float
    head: Block | None = None
    """The newest block, as far as it is known. Only a new one changes what is due."""
    starts: DueStarts = field(default_factory=DueStarts)
    started: int = 0
    """Occurrences, since the start."""
    timed: dict[Address, Overview] = field(default_factory=dict)
    """Schedules with fixed times, as last seen."""
    for_events: dict[Address, Overview] = field(default_factory=dict)
    _lists: int = 0
    """How often schedules were listed: what is new may have something due."""
    _unpaid: Rests = field(default_factory=lambda: Rests(START.first_s, START.longest_s))
    """Schedules whose deposit does not pay for a start."""
    _reverted: Rests = field(default_factory=lambda: Rests(START.first_s, LONGEST_REST_S))
    """Owners whose starts succeeded when simulated, and then cost gas for nothing. Schedules of a workflow's creator
    rest one by one."""
    _missed: MissedRuns = field(init=False)
    _told_debts: set[Address] = field(default_factory=set)
    """Schedules that have to pay first, as the log says."""
    _events: EventReader = field(init=False)

    def __post_init__(self) -> None:
        self._missed = MissedRuns(self.schedules)
        self._events = EventReader(
            self.schedules, self.starts, self._next_look, self.news, lambda: self.turns.pace.block_s
        )

    # ── What is due ───────────────────────────────────────────────────────────────────────────────────

    def on_block(self, head: HeadAdvanced) -> None:
        """Whoever reads schedules looks at each new block."""
        self.head = head.block

    def reads(self) -> Iterable[Coroutine[Any, Any, None]]:
        """The contract's lists, and what each schedule has due."""
        return (
            self._list_timed(),
            self._list_for_events(),
            self._follow_times(is_own=True),
            self._follow_times(is_own=False),
            self._events.run(),
        )

    async def _list_timed(self) -> None:
        while True:
            listed = await insist(partial(self.schedules.served, for_events=False), what="schedules")
            self.timed = {one.schedule: one for one in listed}
            await self._listed()

    async def _list_for_events(self) -> None:
        while True:
            listed = await insist(
                partial(self.schedules.served, for_events=True), what="schedules for events"
            )
            self.for_events = {one.schedule: one for one in listed}
            active = [one for one in listed if is_active(one) and (one.is_own or _may_start(one))]
            watched = [one for one in sorted(active, key=claim)[:MAX_WATCHED] if one.balance_wei]
            self._events.watch(watched)
            owing = [one.awaits for one in watched if one.awaits is not None and one.awaits.at_least is None]
            self.payments.watch(owing)
            self._tell_debts(watched)
            await self._listed()

    def _tell_debts(self, watched: Iterable[Overview]) -> None:
        owing = {one.schedule: debt for one in watched if (debt := self._debt(one.schedule))}
        for schedule, debt in owing.items():
            if schedule not in self._told_debts:
                log.warning(
                    "a schedule has to pay before more is started",
                    schedule=str(schedule),
                    reason=Reason.SCHEDULE_UNPAID.code,
                    detail=debt,
                    advice=MAKE_AGAIN,
                )
        self._told_debts = set(owing)

    async def _listed(self) -> None:
        self.starts.keep(self.timed.keys() | self.for_events.keys())
        self._lists += 1
        await asyncio.sleep(min(LIST_EVERY_S, max(LEAST_LIST_S, LIST_EVERY_POLLS * self.poll_interval_s)))

    async def _next_look(self, before: object = None) -> object:
        """Wait until something may be due that was not `before`: at a new block, or after a new list."""
        if before is not None:
            await asyncio.sleep(min(LOOK_EVERY_S, LOOK_EVERY_POLLS * self.poll_interval_s))
        while self.head is not None and (self.head, self._lists) == before:
            await asyncio.sleep(self.poll_interval_s)
        return self.head, self._lists

    async def _follow_times(self, is_own: bool) -> None:
        """The schedules of the workflows' creators, or all others."""
        look, turned = await self._next_look(), 0
        while True:
            now = None if self.head is None else self.head.timestamp
            known = sorted((one for one in self.timed.values() if one.is_own == is_own), key=claim)
            may_be = [one for one in known if _may_be_due(one, now)]
            idle = [one.schedule for one in known if not _may_be_due(one, now)]
            # Many may have something due that can't be started.
            asked = (may_be[turned:] + may_be[:turned])[:MOST_ASKED]
            turned = (turned + MOST_ASKED) % len(may_be) if len(may_be) > MOST_ASKED else 0
            which = [one.schedule for one in asked]
            found = await insist(partial(self.schedules.stand, which), what="schedules") if which else ()
            for one in found:
                if one.schedule in self.timed:
                    before = self.timed[one.schedule]
                    self.timed[one.schedule] = replace(one, is_registered=before.is_registered)
            due = [Occurrence(one.schedule, one.due_at) for one in found if one.due_at is not None]
            if self.starts.take_times([*which, *idle], due, self.now):
                self.news.set()
            look = await self._next_look(look)

    # ── Starting it ───────────────────────────────────────────────────────────────────────────────────

    def due(self) -> Iterable[DueStart]:
        """All that is known, started or not: a reorg may take a start back."""
        return self.starts.all()

    def ready_at(self, one: DueStart) -> float:
        """An event's transaction draws the aggregators' order, or schedule and time."""
        schedule = one.occurrence.schedule
        rested = max(self._unpaid.until(schedule), self._reverted.until(self._answers_for(schedule)))
        return max(rested, self.turns.begins_at(one.progress, drawn_by(one.occurrence)))

    def group_of(self, one: DueStart) -> Hashable:
        """None delays another."""
        return one.occurrence.schedule

    def places_of(self, one: DueStart) -> float:
        """One that pays later, or never, has few."""
        schedule = one.occurrence.schedule
        return MOST_UNPAID - self.payments.unpaid(schedule) if self._owes(schedule) else self.at_once

    def is_strangers(self, one: DueStart) -> bool:
        """Does the schedule belong to anybody but its workflow's creator?"""
        known = self.known(one.occurrence.schedule)
        return known is None or not known.is_own

    def _owes(self, schedule: Address) -> bool:
        """Does it pay later, or never?"""
        one = self.known(schedule)
        return one is not None and one.awaits is not None and one.awaits.at_least is None and not one.is_own

    def _answers_for(self, schedule: Address) -> Address:
        one = self.known(schedule)
        return schedule if one is None or one.is_own else one.owner

    async def do(self, one: DueStart) -> None:
        """Simulate and send it."""
        occurrence, schedule = one.occurrence, one.occurrence.schedule
        try:
            ready = await self._prepare(occurrence)
            if isinstance(ready, NotStarted):
                self._not_started(one, ready)
                return
            if self.stopping.is_set():
                return
            if occurrence.event is not None and self.turns.me not in self.turns.listed:
                # The contract pays those alone that the state machine lists.
                ready = replace(ready, is_paid=False)
            receipt = await self.send(ready)
        except RevertedError as error:
            if not error.was_mined and error.error_name in OVER:
                # Another aggregator was faster.
                self._is_started(one, may_restart=occurrence.event is not None)
                return
            if error.was_mined:
                # Most often another aggregator was faster; but an owner can do so on purpose, at our cost.
                self._reverted.failed(self._answers_for(schedule), self.now)
            raise
        except ChainError as error:
            if error.reason is Reason.STRANGERS_CAPPED:
                # All that is due there would meet the same limit.
                self._unpaid.failed(schedule, self.now)
            raise
        self.started += 1
        self._unpaid.succeeded(schedule)
        self._reverted.succeeded(self._answers_for(schedule))
        if self._owes(schedule):
            self.payments.expect(schedule, receipt)
        one.progress.looks = 0
        self._is_started(one, may_restart=occurrence.event is not None)
        log.info("started by schedule", gas_used=receipt.gas_used, **self.named(one))

    async def _prepare(self, occurrence: Occurrence) -> StartOccurrence | NotStarted:
        if occurrence.event is not None:
            known = self.known(occurrence.schedule)
            if known is None:
                return NotStarted(Reason.NOT_DUE, "The schedule is no longer served.")
            if (rejection := await check_upstream(self.authorization, known.creator, occurrence)) is not None:
                return rejection
        return await self.schedules.prepare(occurrence, self.turns.me)

    def _not_started(self, one: DueStart, refusal: NotStarted) -> None:
        occurrence, before = one.occurrence, one.progress.error
        if refusal.is_over:
            if refusal.reason in (Reason.EVENT_TOO_OLD, Reason.START_UNAUTHORIZED) and not one.is_started:
                is_lost = refusal.reason is Reason.EVENT_TOO_OLD
                self.tell(one, "an event starts no execution", refusal.reason, refusal.detail, is_bad=is_lost)
            self._is_started(one, refusal.may_restart)
            return
        self._missed.refused[occurrence.schedule] = occurrence.at, refusal.detail
        if refusal.reason is Reason.SCHEDULE_UNPAID:
            self._unpaid.failed(occurrence.schedule, self.now)
        one.progress.refused(self.now, refusal.detail)
        if refusal.detail != before:
            self.tell(
                one, "a schedule cannot start its execution", refusal.reason, refusal.detail, is_bad=True
            )

    def _is_started(self, one: DueStart, may_restart: bool) -> None:
        """A reorg may take the start back, or the execution fail: so it is looked at again, each time later."""
        one.may_restart = may_restart
        one.progress.done(self.now)

    def named(self, one: DueStart) -> dict[str, object]:
        """What the log calls it."""
        return {"schedule": str(one.occurrence.schedule), "occurrence": one.occurrence.at}

    # ── For people ──────────────────────────────────────────────────────────────────────────────────────

    def scheduled(self) -> tuple[Scheduled, ...]:
        """All schedules: those of workflows' creators first, then by deposit."""
        found = []
        for one in sorted(self.overview, key=claim):
            waiting = (
                due for due in self.starts.by_schedule.get(one.schedule, {}).values() if not due.is_started
            )
            first = next(waiting, None)
            error = "" if first is None else first.progress.error or self._debt(one.schedule)
            found.append(Scheduled(one, error, None if first is None else self._possible(first)))
        return tuple(found)

    def known(self, schedule: Address) -> Overview | None:
        """How a schedule stood at the last look."""
        return self.timed.get(schedule) or self.for_events.get(schedule)

    @property
    def overview(self) -> tuple[Overview, ...]:
        """All schedules, as last seen."""
        return *self.timed.values(), *self.for_events.values()

    def _debt(self, schedule: Address) -> str:
        """Why a schedule that has not paid for its latest starts has to wait; empty if it need not."""
        unpaid = self.payments.unpaid(schedule)
        return starts_unpaid(unpaid) if unpaid >= MOST_UNPAID and self._owes(schedule) else ""

    def _possible(self, one: DueStart) -> PossibleStart:
        if one.occurrence.event is None:
            return PossibleStart(one.occurrence.at)
        now = 0 if self.head is None else self.head.timestamp
        return PossibleStart(now - int(self.now - one.progress.since), one.occurrence.at)

    async def left_out(self, schedule: Address) -> LeftOut | None:
        """Its latest occurrence, if that was skipped or missed and the endpoint says so at once. For people."""
        return await self._missed.latest(schedule, self.head, self.turns.pace.block_s)


def _may_start(one: Overview) -> bool:
    return one.can_pay and one.is_registered


def _may_be_due(one: Overview, now: int | None) -> bool:
    """May the schedule have something due? `now`: None if it isn't known. A creator's own may also without a
    deposit, so that the creator learns why it does not suffice."""
    if not is_active(one) or one.next_at is None or not (one.is_own or _may_start(one)):
        return False
    return now is None or one.next_at <= now


def drawn_by(occurrence: Occurrence) -> ExecutionId:
    """What the order of aggregators follows from."""
    if occurrence.event is not None:
        return ExecutionId(occurrence.event.transaction_hash)
    moment = occurrence.at.to_bytes(WORD_BYTES - len(occurrence.schedule), "big")
    return ExecutionId(bytes(occurrence.schedule) + moment)
