"""The aggregator job that starts the executions that schedules have due.

The schedule contracts determine what is due and accept each start only once, so this job keeps only retry state. After
a restart, a reorg or a dropped transaction, the contract still reports the occurrence as due.

Anyone can create schedules. To keep slow reads from delaying other schedules, the job polls time-based and event
schedules separately, and also separates workflow creators' schedules from third-party schedules.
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
"""Maximum interval between refreshes of the schedule lists."""
LIST_EVERY_POLLS = 30
"""The list refresh interval in chain polls, which makes new schedules start quickly on a fast local network."""
LEAST_LIST_S = 1.0
LOOK_EVERY_S = 1.0
"""Upper bound on the pause between checks for due occurrences. Occurrences have a resolution of one second."""
LOOK_EVERY_POLLS = 20
MOST_ASKED = 50
"""Maximum number of schedules queried per poll for a due occurrence. Each query costs one request."""
LONGEST_REST_S = 3_600.0
"""Maximum backoff for an owner whose starts repeatedly revert on chain."""
MISSED_LAST_S = 30.0
"""Cache lifetime of a schedule's missed occurrences, which are used only for display."""
MISSED_WITHIN = Span(4_000, 2_000)
"""How far back to search for missed occurrences."""
PATIENCE_S = 0.5
"""Timeout for reading missed occurrences. It is short because a console page is waiting for the result."""
MOST_KEPT = 1_000
"""Maximum number of schedules whose missed occurrences are cached."""

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class MissedRuns:
    """Reads and caches skipped or missed occurrences and their causes, for display in the console."""

    schedules: Schedules
    refused: dict[Address, tuple[int, str]] = field(default_factory=dict)
    """For each schedule, the time and error of the latest occurrence that could not be started."""
    _known: BoundedCache[Address, tuple[float, LeftOut | None]] = field(
        default_factory=lambda: BoundedCache(MOST_KEPT)
    )
    """For each schedule, the time of the last read and its result."""

    async def latest(self, schedule: Address, head: Block | None, block_s: float) -> LeftOut | None:
        """Return the schedule's latest occurrence if it was skipped or missed. Falls back to the cache on timeout."""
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
        """Return the error that this node got when it tried to start the missed occurrence, or None."""
        at, refusal = self.refused.get(schedule, (0, ""))
        return refusal if missed.until is not None and missed.at <= at < missed.until else None


@dataclass(frozen=True, slots=True)
class Scheduled:
    """A schedule's state as displayed in the console."""

    stands: Overview
    error: str
    """The reason why the due occurrence has not started, or an empty string if nothing prevents it."""
    due: PossibleStart | None = None
    """The first occurrence that is waiting to be started, if any."""


@dataclass(eq=False, kw_only=True)
class StartWork(Work[DueStart]):
    """Polls schedules and starts their due occurrences. Must only be used from the event loop."""

    at_once = 64
    for_creators = 16

    name: str = "schedules"
    schedules: Schedules
    authorization: Authorization
    send: SendCall
    payments: PaymentWork
    poll_interval_s: float
    head: Block | None = None
    """The latest known head block. Due occurrences change only with a new block."""
    starts: DueStarts = field(default_factory=DueStarts)
    started: int = 0
    """The number of occurrences that this node has started since the process began."""
    timed: dict[Address, Overview] = field(default_factory=dict)
    """The last known state of the time-based schedules."""
    for_events: dict[Address, Overview] = field(default_factory=dict)
    _lists: int = 0
    """The number of list refreshes so far. A change triggers a poll, because a new schedule may already be due."""
    _unpaid: Rests = field(default_factory=lambda: Rests(START.first_s, START.longest_s))
    """Backoff for schedules that cannot pay for a start."""
    _reverted: Rests = field(default_factory=lambda: Rests(START.first_s, LONGEST_REST_S))
    """Backoff after a start that passed simulation but reverted on chain.

    The key is the owner for third-party schedules, and the schedule itself for schedules of a workflow's creator.
    """
    _missed: MissedRuns = field(init=False)
    _told_debts: set[Address] = field(default_factory=set)
    """Schedules for which a warning about unpaid starts has already been logged."""
    _events: EventReader = field(init=False)

    def __post_init__(self) -> None:
        self._missed = MissedRuns(self.schedules)
        self._events = EventReader(
            self.schedules, self.starts, self._next_look, self.news, lambda: self.turns.pace.block_s
        )

    # ── Polling for due occurrences ───────────────────────────────────────────────────────────────────

    def on_block(self, head: HeadAdvanced) -> None:
        """Record the new head block, which triggers the next poll of the schedules."""
        self.head = head.block

    def reads(self) -> Iterable[Coroutine[Any, Any, None]]:
        """Return the background tasks that refresh the schedule lists and poll for due occurrences."""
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
            self.timed = {overview.schedule: overview for overview in listed}
            await self._listed()

    async def _list_for_events(self) -> None:
        while True:
            listed = await insist(
                partial(self.schedules.served, for_events=True), what="schedules for events"
            )
            self.for_events = {overview.schedule: overview for overview in listed}
            active = [
                overview
                for overview in listed
                if is_active(overview) and (overview.is_own or _may_start(overview))
            ]
            watched = [
                overview for overview in sorted(active, key=claim)[:MAX_WATCHED] if overview.balance_wei
            ]
            self._events.watch(watched)
            owing = [
                overview.awaits
                for overview in watched
                if overview.awaits is not None and overview.awaits.at_least is None
            ]
            self.payments.watch(owing)
            self._tell_debts(watched)
            await self._listed()

    def _tell_debts(self, watched: Iterable[Overview]) -> None:
        owing = {overview.schedule: debt for overview in watched if (debt := self._debt(overview.schedule))}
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
        """Wait for a new block or list refresh since the token `before`, and return a new token."""
        if before is not None:
            await asyncio.sleep(min(LOOK_EVERY_S, LOOK_EVERY_POLLS * self.poll_interval_s))
        while self.head is not None and (self.head, self._lists) == before:
            await asyncio.sleep(self.poll_interval_s)
        return self.head, self._lists

    async def _follow_times(self, is_own: bool) -> None:
        """Poll the time-based schedules of workflow creators, or those of third parties, for due occurrences."""
        poll_token, offset = await self._next_look(), 0
        while True:
            now = None if self.head is None else self.head.timestamp
            known = sorted(
                (overview for overview in self.timed.values() if overview.is_own == is_own), key=claim
            )
            candidates = [overview for overview in known if _may_be_due(overview, now)]
            idle = [overview.schedule for overview in known if not _may_be_due(overview, now)]
            # Rotate through the candidates, because many schedules may be due but unable to start.
            batch = (candidates[offset:] + candidates[:offset])[:MOST_ASKED]
            offset = (offset + MOST_ASKED) % len(candidates) if len(candidates) > MOST_ASKED else 0
            addresses = [overview.schedule for overview in batch]
            found = (
                await insist(partial(self.schedules.stand, addresses), what="schedules") if addresses else ()
            )
            for overview in found:
                if overview.schedule in self.timed:
                    before = self.timed[overview.schedule]
                    self.timed[overview.schedule] = replace(overview, is_registered=before.is_registered)
            due = [
                Occurrence(overview.schedule, overview.due_at)
                for overview in found
                if overview.due_at is not None
            ]
            if self.starts.take_times([*addresses, *idle], due, self.now):
                self.news.set()
            poll_token = await self._next_look(poll_token)

    # ── Starting executions ───────────────────────────────────────────────────────────────────────────

    def due(self) -> Iterable[DueStart]:
        """Return all tracked occurrences, including started ones, because a reorg may undo a start."""
        return self.starts.all()

    def ready_at(self, start: DueStart) -> float:
        """Return the time at which this node may start the occurrence, given backoff and the leader rotation."""
        schedule = start.occurrence.schedule
        backoff_until = max(self._unpaid.until(schedule), self._reverted.until(self._answers_for(schedule)))
        return max(backoff_until, self.turns.begins_at(start.progress, drawn_by(start.occurrence)))

    def group_of(self, start: DueStart) -> Hashable:
        """Group by schedule, so that one schedule cannot starve another."""
        return start.occurrence.schedule

    def places_of(self, start: DueStart) -> float:
        """Return the schedule's concurrency limit, which is lower for schedules that reimburse late or never."""
        schedule = start.occurrence.schedule
        return MOST_UNPAID - self.payments.unpaid(schedule) if self._owes(schedule) else self.at_once

    def is_strangers(self, start: DueStart) -> bool:
        """Return True unless the schedule is known to be owned by its workflow's creator."""
        known = self.known(start.occurrence.schedule)
        return known is None or not known.is_own

    def _owes(self, schedule: Address) -> bool:
        """Return True for a third party's first-release event schedule, which reimburses starts late or never."""
        overview = self.known(schedule)
        return (
            overview is not None
            and overview.awaits is not None
            and overview.awaits.at_least is None
            and not overview.is_own
        )

    def _answers_for(self, schedule: Address) -> Address:
        overview = self.known(schedule)
        return schedule if overview is None or overview.is_own else overview.owner

    async def do(self, start: DueStart) -> None:
        """Simulate the start and send it if the simulation succeeds."""
        occurrence, schedule = start.occurrence, start.occurrence.schedule
        try:
            ready = await self._prepare(occurrence)
            if isinstance(ready, NotStarted):
                self._not_started(start, ready)
                return
            if self.stopping.is_set():
                return
            if occurrence.event is not None and self.turns.me not in self.turns.listed:
                # The contract reimburses only aggregators on the state machine's allowlist.
                ready = replace(ready, is_paid=False)
            receipt = await self.send(ready)
        except RevertedError as error:
            if not error.was_mined and error.error_name in OVER:
                # Another aggregator was faster.
                self._is_started(start, may_restart=occurrence.event is not None)
                return
            if error.was_mined:
                # Usually another aggregator was faster, but an owner could also cause reverts on purpose to waste our
                # gas.
                self._reverted.failed(self._answers_for(schedule), self.now)
            raise
        except ChainError as error:
            if error.reason is Reason.STRANGERS_CAPPED:
                # Back off the whole schedule, because its other due occurrences would hit the same spending limit.
                self._unpaid.failed(schedule, self.now)
            raise
        self.started += 1
        self._unpaid.succeeded(schedule)
        self._reverted.succeeded(self._answers_for(schedule))
        if self._owes(schedule):
            self.payments.expect(schedule, receipt)
        start.progress.looks = 0
        self._is_started(start, may_restart=occurrence.event is not None)
        log.info("started by schedule", gas_used=receipt.gas_used, **self.named(start))

    async def _prepare(self, occurrence: Occurrence) -> StartOccurrence | NotStarted:
        if occurrence.event is not None:
            known = self.known(occurrence.schedule)
            if known is None:
                return NotStarted(Reason.NOT_DUE, "The schedule is no longer served.")
            if (rejection := await check_upstream(self.authorization, known.creator, occurrence)) is not None:
                return rejection
        return await self.schedules.prepare(occurrence, self.turns.me)

    def _not_started(self, start: DueStart, refusal: NotStarted) -> None:
        occurrence, before = start.occurrence, start.progress.error
        if refusal.is_over:
            if refusal.reason in (Reason.EVENT_TOO_OLD, Reason.START_UNAUTHORIZED) and not start.is_started:
                is_lost = refusal.reason is Reason.EVENT_TOO_OLD
                self.tell(
                    start, "an event starts no execution", refusal.reason, refusal.detail, is_bad=is_lost
                )
            self._is_started(start, refusal.may_restart)
            return
        self._missed.refused[occurrence.schedule] = occurrence.at, refusal.detail
        if refusal.reason is Reason.SCHEDULE_UNPAID:
            self._unpaid.failed(occurrence.schedule, self.now)
        start.progress.refused(self.now, refusal.detail)
        if refusal.detail != before:
            self.tell(
                start, "a schedule cannot start its execution", refusal.reason, refusal.detail, is_bad=True
            )

    def _is_started(self, start: DueStart, may_restart: bool) -> None:
        """Mark the occurrence as started. It is rechecked with backoff, in case of a reorg or a failed execution."""
        start.may_restart = may_restart
        start.progress.done(self.now)

    def named(self, start: DueStart) -> dict[str, object]:
        """Return the log fields that identify the occurrence."""
        return {"schedule": str(start.occurrence.schedule), "occurrence": start.occurrence.at}

    # ── Status for the console and metrics ────────────────────────────────────────────────────────────

    def scheduled(self) -> tuple[Scheduled, ...]:
        """Return the display state of all schedules: those of workflow creators first, then by deposit."""
        found = []
        for overview in sorted(self.overview, key=claim):
            waiting = (
                due
                for due in self.starts.by_schedule.get(overview.schedule, {}).values()
                if not due.is_started
            )
            first = next(waiting, None)
            error = "" if first is None else first.progress.error or self._debt(overview.schedule)
            found.append(Scheduled(overview, error, None if first is None else self._possible(first)))
        return tuple(found)

    def known(self, schedule: Address) -> Overview | None:
        """Return the schedule's state as of the last poll, or None if the schedule is not served."""
        return self.timed.get(schedule) or self.for_events.get(schedule)

    @property
    def overview(self) -> tuple[Overview, ...]:
        """The last known state of all served schedules."""
        return *self.timed.values(), *self.for_events.values()

    def _debt(self, schedule: Address) -> str:
        """Return the error for a schedule that is blocked by unpaid starts, or an empty string if it is not blocked."""
        unpaid = self.payments.unpaid(schedule)
        return starts_unpaid(unpaid) if unpaid >= MOST_UNPAID and self._owes(schedule) else ""

    def _possible(self, start: DueStart) -> PossibleStart:
        if start.occurrence.event is None:
            return PossibleStart(start.occurrence.at)
        now = 0 if self.head is None else self.head.timestamp
        return PossibleStart(now - int(self.now - start.progress.since), start.occurrence.at)

    async def left_out(self, schedule: Address) -> LeftOut | None:
        """Return the schedule's latest occurrence if it was skipped or missed, for display in the console."""
        return await self._missed.latest(schedule, self.head, self.turns.pace.block_s)


def _may_start(overview: Overview) -> bool:
    return overview.can_pay and overview.is_registered


def _may_be_due(overview: Overview, now: int | None) -> bool:
    """Return True if the schedule may have a due occurrence at `now` (None if the chain time is unknown).

    A creator's own schedule qualifies even without a deposit, so that the failed start tells the creator what is
    missing.
    """
    if not is_active(overview) or overview.next_at is None or not (overview.is_own or _may_start(overview)):
        return False
    return now is None or overview.next_at <= now


def drawn_by(occurrence: Occurrence) -> ExecutionId:
    """Return the seed of the occurrence's leader rotation: the event's transaction hash, or the schedule and time."""
    if occurrence.event is not None:
        return ExecutionId(occurrence.event.transaction_hash)
    moment = occurrence.at.to_bytes(WORD_BYTES - len(occurrence.schedule), "big")
    return ExecutionId(bytes(occurrence.schedule) + moment)
