"""The aggregator job that starts scheduled executions when they are due.

The schedule contracts determine what is due, and accept each start only once. This job therefore keeps only retry
state. If a start is lost to a reorg or a dropped transaction, the contract still reports the occurrence as due.

Anyone can create a schedule that is slow to read. To limit the effect on other schedules, the job polls time-based and
event schedules separately. It also polls third parties' schedules separately from those of workflow creators.
"""

import asyncio
from collections.abc import Callable, Coroutine, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, assert_never

import structlog

from aggregator.extensions.schedules.jobs.due_starts import DueStart, DueStarts
from aggregator.extensions.schedules.jobs.event_reader import EventReader
from aggregator.extensions.schedules.jobs.failed_executions import FailedExecutions
from aggregator.extensions.schedules.jobs.forecasts import Forecasts
from aggregator.extensions.schedules.jobs.missed_runs import MissedRuns
from aggregator.extensions.schedules.jobs.payments import MAX_UNPAID_STARTS, PaymentWork
from aggregator.extensions.schedules.jobs.pending_actions import DELIVERY_POLL_S, PendingActions
from aggregator.extensions.schedules.jobs.start_budget import StartBudget
from aggregator.extensions.schedules.jobs.stream_skips import StreamSkips
from aggregator.read_retries import retry_forever
from aggregator.session_driver import SendCall
from aggregator.supervision import supervise
from aggregator.work.address_backoff import AddressBackoff
from aggregator.work.base import Work
from aggregator.work.retries import MAX_RECHECK_INTERVAL_S
from aggregator.work.retry_policies import SCHEDULE_RETRY_POLICY
from hourglass.chain.block_time import require_block
from hourglass.chain.events.watcher import HeadAdvanced
from hourglass.chain.executions.authorization import Authorization
from hourglass.chain.port import Block
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.schedules.contracts.listing import rank_schedules
from hourglass.extensions.schedules.contracts.long_events import describe_long_events
from hourglass.extensions.schedules.contracts.overviews import share_balances
from hourglass.extensions.schedules.contracts.port import (
    MAX_WATCHED,
    LongEvent,
    Occurrence,
    ScheduleOverview,
    Schedules,
    Skip,
    StartOccurrence,
    StartRejection,
)
from hourglass.extensions.schedules.contracts.skips import (
    check_upstream,
)
from hourglass.extensions.schedules.contracts.start_rejections import (
    TERMINAL_ERRORS,
    format_unpaid_starts,
    name_obstacle,
)
from hourglass.extensions.schedules.contracts.status import (
    RECREATE_ADVICE,
    MissedOccurrence,
)
from hourglass.reasons import Reason
from hourglass.workflow.call_marks import owes_calls
from hourglass.workflow.execution.events import (
    LoggedEvent,
    WorkflowCompleted,
    WorkflowExecutionStarted,
    WorkflowFailed,
)
from hourglass.workflow.execution.state import ExecutionState
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber, ExecutionId
from hourglass.workflow.schedules.terms import ScheduleKind
from hourglass.workflow.starting_event import max_start_delay_s

LIST_REFRESH_S = 30.0
"""Maximum interval between refreshes of the schedule lists."""
LIST_REFRESH_POLLS = 30
"""The number of chain polls between two refreshes of the schedule lists.

A local network polls the chain often, and therefore finds new schedules quickly.
"""
MIN_LIST_REFRESH_S = 1.0
DUE_CHECK_INTERVAL_S = 1.0
"""Maximum seconds between two checks for due occurrences."""
DUE_CHECK_POLLS = 20
MAX_QUERIES_PER_POLL = 50
"""Maximum number of schedules queried per poll for a due occurrence. Each query costs one request."""
MAX_REVERT_BACKOFF_S = 3_600.0
"""Maximum seconds for which the job pauses an owner's schedules after their starts have repeatedly reverted."""
MAX_REPORTED = 10_000
MIN_RECHECK_S = 2.0
"""The least time between two checks of an event that waits for a chain time, which advances only with blocks."""

log = structlog.get_logger(__name__)


@dataclass(eq=False, kw_only=True)
class StartWork(Work[DueStart]):
    """Polls schedules and starts their due occurrences. Must only be used from the event loop."""

    max_concurrency = 64
    reserved_for_sponsored = 16

    name: str = "schedules"
    schedules: Schedules
    authorization: Authorization
    send: SendCall
    payments: PaymentWork
    poll_interval_s: float
    actions: PendingActions | None = None
    find_streaming: Callable[[], Mapping[Address, ExecutionId]] = dict
    """Returns the executions whose streams are producing values, by initiator."""
    known_execution: Callable[[ExecutionId], ExecutionState | None] = lambda _: None
    """Returns an execution's state if this node has read its events."""
    head: Block | None = None
    """The latest known head block. Due occurrences change only with a new block."""
    starts: DueStarts = field(default_factory=DueStarts)
    started: int = 0
    """The number of occurrences that this node has started since the process began."""
    abandoned: int = 0
    """The number of events that creators' own schedules have given up since the process began."""
    timed: dict[Address, ScheduleOverview] = field(default_factory=dict)
    """The last known state of the time-based schedules."""
    for_events: dict[Address, ScheduleOverview] = field(default_factory=dict)
    _list_refreshes: int = 0
    """A counter of the refreshes of the schedule lists. Each increase makes the job check for due occurrences."""
    _unpaid_backoff: AddressBackoff = field(
        default_factory=lambda: AddressBackoff(
            SCHEDULE_RETRY_POLICY.initial_backoff_s, SCHEDULE_RETRY_POLICY.max_backoff_s
        )
    )
    """Backoff for schedules that cannot pay for a start."""
    _revert_backoff: AddressBackoff = field(
        default_factory=lambda: AddressBackoff(SCHEDULE_RETRY_POLICY.initial_backoff_s, MAX_REVERT_BACKOFF_S)
    )
    """The retry delays after starts that passed simulation but reverted on-chain.

    A schedule that belongs to its workflow's creator has its own delay. Other schedules share one delay per owner.
    """
    _missed: MissedRuns = field(init=False)
    _logged_debtors: set[Address] = field(default_factory=set)
    """Schedules for which a warning about unpaid starts has already been logged."""
    _events: EventReader = field(init=False)
    _failed: FailedExecutions = field(init=False)
    _reported: BoundedCache[tuple[Occurrence, ExecutionId | None], None] = field(
        default_factory=lambda: BoundedCache(MAX_REPORTED)
    )
    """The events that this node has reported as lost, each with its last execution. A retry can fail again."""
    _forecasts: Forecasts = field(init=False)
    _budget: StartBudget = field(init=False)
    _obstacles: dict[Address, StartRejection] = field(default_factory=dict)
    """The reason why each schedule's last start was rejected. It outlasts the occurrence, because a frequent schedule
    gets new occurrences during its backoff.
    """
    _stream_skips: StreamSkips = field(init=False)
    _skipping: dict[bool, dict[Address, Skip | None]] = field(default_factory=dict)
    """The schedules that are not polled while their streams run. The key is True for the creators' own schedules."""

    def __post_init__(self) -> None:
        self._forecasts = Forecasts(self.schedules)
        self._budget = StartBudget(self.schedules, self.starts, self.turns, self.find_schedule)
        self._missed = MissedRuns(self.schedules, self.authorization.chain)
        self._stream_skips = StreamSkips(self.schedules)
        self._events = EventReader(
            self.schedules,
            self.starts,
            self._wait_for_change,
            self.wakeup,
            lambda: self.turns.pace.block_s,
            self._abandon_long_events,
            self._acts_for_creator,
        )
        self._failed = FailedExecutions(
            self.authorization.chain,
            self.known_execution,
            self._events.is_watched,
            self._check_again,
            lambda schedule: schedule in self.timed and self.timed[schedule].is_creator_owned,
            self._abandon_owed_calls,
        )

    # ── Polling for due occurrences ───────────────────────────────────────────────────────────────────

    def on_block(self, head: HeadAdvanced) -> None:
        """Record the new head block, which triggers the next poll of the schedules."""
        self.head = head.block

    def add(self, logged: Any) -> None:
        """Record that a schedule may have a new latest execution, or that an event may need another."""
        match logged:
            case LoggedEvent(event=WorkflowExecutionStarted() as started):
                self._stream_skips.record_start(started.initiator)
                self._budget.record_start(started)
            case LoggedEvent(event=WorkflowCompleted(execution_id) | WorkflowFailed(execution_id)):
                self._failed.record_end(execution_id)

    async def reset_from_block(self, first: BlockNumber) -> None:
        """Look for old events again, because the ends of executions before this block are not dispatched as new."""
        self._events.catch_up_again()

    async def _acts_for_creator(self, overview: ScheduleOverview) -> bool:
        trusted = overview.schedule, overview.owner
        return overview.is_creator_owned or await self.authorization.has_authorized_any(
            overview.creator, *trusted
        )

    def _check_again(self, occurrence: Occurrence) -> None:
        overview = self.find_schedule(occurrence.schedule)
        if overview is None or overview.awaits is None or occurrence.at < overview.awaits.since:
            return
        self.starts.check_again(occurrence, self.now)
        self.wakeup.set()

    def background_pollers(self) -> Iterable[Coroutine[Any, Any, None]]:
        """Return the background tasks that refresh the schedule lists and poll for due occurrences."""
        return (
            *(self._refresh_schedules(kind) for kind in ScheduleKind),
            *(poller for kind in ScheduleKind for poller in self._occurrence_pollers(kind)),
            self._failed.run(),
            supervise("forecasts", self._refresh_forecasts),
        )

    async def _refresh_schedules(self, kind: ScheduleKind) -> None:
        """Keep the list of one kind's schedules current.

        `find_schedule`, `overview` and `_finish_list_refresh` must each read the lists of all kinds.
        """
        match kind:
            case ScheduleKind.TIMED:
                await self._refresh_timed_schedules()
            case ScheduleKind.EVENT:
                await self._refresh_event_schedules()
            case _:
                assert_never(kind)

    def _occurrence_pollers(self, kind: ScheduleKind) -> Iterable[Coroutine[Any, Any, None]]:
        """Return the background tasks that find the due occurrences of one kind's schedules."""
        match kind:
            case ScheduleKind.TIMED:
                return self._poll_timed_schedules(is_own=True), self._poll_timed_schedules(is_own=False)
            case ScheduleKind.EVENT:
                return (self._events.run(),)
            case _:
                assert_never(kind)

    async def _refresh_forecasts(self) -> None:
        while True:
            await asyncio.sleep(self._list_refresh_s)
            await self._forecasts.refresh(self.overview, self.now)

    @property
    def _list_refresh_s(self) -> float:
        return min(LIST_REFRESH_S, max(MIN_LIST_REFRESH_S, LIST_REFRESH_POLLS * self.poll_interval_s))

    def _retry_changed(self, overviews: Iterable[ScheduleOverview]) -> None:
        """End the backoff of blocked schedules that have started, or have more ether or other limits."""
        for overview in overviews:
            schedule = overview.schedule
            if schedule not in self._obstacles or (before := self.find_schedule(schedule)) is None:
                continue
            has_started = overview.next_at != before.next_at
            if has_started:
                del self._obstacles[schedule]
            if has_started or _has_more_funds(overview, before) or overview.limits != before.limits:
                self._unpaid_backoff.clear(schedule)
                for start in self.starts.by_schedule.get(schedule, {}).values():
                    if not start.is_started:
                        start.progress.retry_no_later_than(self.now)
                self.wakeup.set()

    async def _list_schedules(self, what: str, kind: ScheduleKind) -> tuple[ScheduleOverview, ...]:
        read = partial(self.schedules.list_served_schedules, kind)
        self._retry_changed(listed := await retry_forever(read, what=what))
        return listed

    async def _refresh_timed_schedules(self) -> None:
        while True:
            listed = await self._list_schedules("schedules", ScheduleKind.TIMED)
            self.timed = {overview.schedule: overview for overview in listed}
            await self._finish_list_refresh()

    async def _refresh_event_schedules(self) -> None:
        while True:
            listed = await self._list_schedules("schedules for events", ScheduleKind.EVENT)
            self.for_events = {overview.schedule: overview for overview in listed}
            active = [
                overview
                for overview in listed
                if overview.is_active and (overview.is_creator_owned or _may_start(overview))
            ]
            watched = [
                overview
                for overview in rank_schedules(active)[:MAX_WATCHED]
                if overview.funds_wei or overview.sponsor is not None
            ]
            self._events.watch(watched)
            owing = [
                overview.awaits
                for overview in watched
                if overview.awaits is not None and overview.awaits.at_least is None
            ]
            self.payments.watch(owing)
            self._log_unpaid_schedules(watched)
            await self._finish_list_refresh()

    def _log_unpaid_schedules(self, watched: Iterable[ScheduleOverview]) -> None:
        owing = {
            overview.schedule: debt for overview in watched if (debt := self._unpaid_error(overview.schedule))
        }
        for schedule, debt in owing.items():
            if schedule not in self._logged_debtors:
                log.warning(
                    "a schedule has to pay before more is started",
                    schedule=str(schedule),
                    reason=Reason.SCHEDULE_UNPAID.code,
                    detail=debt,
                    advice=RECREATE_ADVICE,
                )
        self._logged_debtors = set(owing)

    async def _finish_list_refresh(self) -> None:
        self.starts.retain_schedules(self.timed.keys() | self.for_events.keys())
        self._obstacles = {
            address: why for address, why in self._obstacles.items() if self.find_schedule(address)
        }
        self._list_refreshes += 1
        await asyncio.sleep(self._list_refresh_s)

    async def _wait_for_change(self, before: object = None) -> object:
        """Wait for a new block or a refresh of the schedule lists, and return a marker of the current state.

        `before` is the marker that the previous call returned.
        """
        if before is not None:
            await asyncio.sleep(min(DUE_CHECK_INTERVAL_S, DUE_CHECK_POLLS * self.poll_interval_s))
        while self.head is not None and (self.head, self._list_refreshes) == before:
            await asyncio.sleep(self.poll_interval_s)
        return self.head, self._list_refreshes

    async def _poll_timed_schedules(self, is_own: bool) -> None:
        """Poll one group of time-based schedules for due occurrences.

        The group is either the schedules that workflow creators own, or the schedules that third parties own.
        """
        poll_token = await self._wait_for_change()
        offset = 0
        while True:
            now = None if self.head is None else self.head.timestamp
            known = rank_schedules(
                overview for overview in self.timed.values() if overview.is_creator_owned == is_own
            )
            candidates = [overview for overview in known if _may_be_due(overview, now)]
            idle = [overview.schedule for overview in known if not _may_be_due(overview, now)]
            self._skipping[is_own] = skipping = await self._find_stream_skips(candidates, now)
            candidates = [overview for overview in candidates if overview.schedule not in skipping]
            # Rotate through the candidates, because many schedules may be due but unable to start.
            batch = (candidates[offset:] + candidates[:offset])[:MAX_QUERIES_PER_POLL]
            offset = (
                (offset + MAX_QUERIES_PER_POLL) % len(candidates)
                if len(candidates) > MAX_QUERIES_PER_POLL
                else 0
            )
            addresses = [overview.schedule for overview in batch]
            overviews = (
                await retry_forever(partial(self.schedules.read_overviews, addresses), what="schedules")
                if addresses
                else ()
            )
            self._retry_changed(overviews)
            for overview in overviews:
                if overview.schedule in self.timed:
                    before = self.timed[overview.schedule]
                    self.timed[overview.schedule] = replace(overview, is_registered=before.is_registered)
            due = [
                Occurrence(overview.schedule, overview.due_at)
                for overview in overviews
                if overview.due_at is not None
            ]
            if self.starts.update_timed_occurrences([*addresses, *idle, *skipping], due, self.now):
                self.wakeup.set()
            poll_token = await self._wait_for_change(poll_token)

    async def _find_stream_skips(
        self, due: list[ScheduleOverview], now: int | None
    ) -> dict[Address, Skip | None]:
        if now is None or not due:
            return {}
        streaming = self.find_streaming()
        addresses = (overview.schedule for overview in due)
        running = {address: streaming[address] for address in addresses if address in streaming}
        return await self._stream_skips.find(running, now)

    # ── Starting executions ───────────────────────────────────────────────────────────────────────────

    def pending_items(self) -> Iterable[DueStart]:
        """Return all tracked occurrences, including started ones, because a reorg may undo a start."""
        return self.starts.iter_occurrences()

    def earliest_start_time(self, start: DueStart) -> float:
        """Return the time at which this node may start the occurrence, given backoff and the leader rotation."""
        schedule = start.occurrence.schedule
        # Every aggregator backs off from an unpaid schedule, perhaps until the same moment, so the turns begin then.
        unpaid_until = self._unpaid_backoff.retry_at(schedule)
        turn_at = self.turns.turn_starts_at(
            start.progress, rotation_seed(start.occurrence), not_before=unpaid_until
        )
        return max(turn_at, self._revert_backoff.retry_at(self._backoff_key(schedule)))

    def fairness_group(self, start: DueStart) -> Hashable:
        """Group by schedule, so that one schedule cannot starve another."""
        return start.occurrence.schedule

    def group_concurrency_limit(self, start: DueStart) -> float:
        """Return how many starts of this schedule may run at once. The limit is lower if the schedule might not pay."""
        schedule = start.occurrence.schedule
        return (
            MAX_UNPAID_STARTS - self.payments.count_unpaid_starts(schedule)
            if self._may_reimburse_late(schedule)
            else self.max_concurrency
        )

    def is_unsponsored(self, start: DueStart) -> bool:
        """Return True unless the schedule is known to be owned by its workflow's creator."""
        known = self.find_schedule(start.occurrence.schedule)
        return known is None or not known.is_creator_owned

    def _may_reimburse_late(self, schedule: Address) -> bool:
        """Return True if the schedule may reimburse a start late or not at all.

        This applies to event schedules that come from the contract's first release and are owned by a third party.
        """
        overview = self.find_schedule(schedule)
        return (
            overview is not None
            and overview.awaits is not None
            and overview.awaits.at_least is None
            and not overview.is_creator_owned
        )

    def _backoff_key(self, schedule: Address) -> Address:
        overview = self.find_schedule(schedule)
        return schedule if overview is None or overview.is_creator_owned else overview.owner

    async def process_item(self, start: DueStart) -> None:
        """Simulate the start and send it if the simulation succeeds."""
        occurrence = start.occurrence
        schedule = start.occurrence.schedule
        began_at = self.now
        if await self._budget.still_holds(start):
            return
        try:
            ready = await self._prepare_start(occurrence)
            start.rejection = ready if isinstance(ready, StartRejection) else None
            if isinstance(ready, StartRejection):
                self._handle_start_rejection(start, ready)
                return
            self._obstacles.pop(schedule, None)
            if occurrence.event is None and self.actions and await self.actions.delays_start(schedule):
                # The turns begin again, or all aggregators would send the start once the delivery lands.
                start.progress.restart_turns(self.now)
                start.progress.retry_at(self.now + DELIVERY_POLL_S)
                return
            if await self._budget.holds(start) or self.stopping.is_set():
                return
            if occurrence.event is not None and self.turns.me not in self.turns.allowlist:
                # The contract reimburses only aggregators on the state machine's allowlist.
                ready = replace(ready, is_paid=False)
            receipt = await self.send(ready)
        except RevertedError as error:
            if error.was_mined:
                # Usually another aggregator was faster, but an owner could also cause reverts on purpose to waste our
                # gas.
                self._revert_backoff.record_failure(self._backoff_key(schedule), self.now, began_at)
            if error.error_name not in TERMINAL_ERRORS:
                raise
            self._mark_started(start, may_restart=occurrence.event is not None)
            return
        except ChainError as error:
            if error.reason is Reason.STRANGERS_CAPPED:
                # Back off the whole schedule, because its other due occurrences would hit the same spending limit.
                self._unpaid_backoff.record_failure(schedule, self.now)
            raise
        self.started += 1
        self._unpaid_backoff.record_success(schedule)
        self._revert_backoff.record_success(self._backoff_key(schedule))
        if self._may_reimburse_late(schedule):
            self.payments.record_start(schedule, receipt)
        start.progress.forget_rechecks()
        self._mark_started(start, may_restart=occurrence.event is not None)
        log.info("started by schedule", gas_used=receipt.gas_used, **self.log_fields(start))

    async def _prepare_start(self, occurrence: Occurrence) -> StartOccurrence | StartRejection:
        if occurrence.event is not None:
            known = self.find_schedule(occurrence.schedule)
            if known is None:
                return StartRejection(Reason.NOT_DUE, "The schedule is no longer served.")
            if known.awaits is not None and occurrence.at < known.awaits.since:
                return StartRejection(
                    Reason.NOT_DUE, "The schedule was resumed after the event.", is_over=True
                )
            if (rejection := await check_upstream(self.authorization, known.creator, occurrence)) is not None:
                may_restart = rejection.may_restart and await self._may_start_later(known, occurrence)
                return replace(rejection, may_restart=may_restart)
        return await self.schedules.prepare_start(occurrence, self.turns.me, self.authorization.accounts)

    async def _may_start_later(self, overview: ScheduleOverview, occurrence: Occurrence) -> bool:
        """Return True if the event is still alive, so that a change of trust can start it without a restart."""
        assert occurrence.event is not None
        if not await self._acts_for_creator(overview):
            return False
        chain = self.authorization.chain
        if (version := await chain.latest_workflow(overview.creator, overview.workflow)) is None:
            return False
        block = await require_block(chain, BlockNumber(occurrence.at))
        life_s = max_start_delay_s(occurrence.event.topics, owes_calls(version.definition))
        return (await chain.head()).timestamp <= block.timestamp + life_s

    def _handle_start_rejection(self, start: DueStart, refusal: StartRejection) -> None:
        occurrence = start.occurrence
        before = start.progress.error
        if refusal.is_over:
            if not start.is_started:
                self._obstacles.pop(occurrence.schedule, None)
            if refusal.skip is not None:
                self._missed.refused[occurrence.schedule] = occurrence.at, refusal.detail
            is_lost = refusal.is_abandoned and (occurrence, refusal.execution) not in self._reported
            if is_lost:
                self._reported[occurrence, refusal.execution] = None
            if is_lost or (refusal.reason is Reason.START_UNAUTHORIZED and not start.is_started):
                self.log_event(
                    start, "an event starts no execution", refusal.reason, refusal.detail, is_bad=is_lost
                )
            self.abandoned += is_lost and not self.is_unsponsored(start)
            self._mark_started(start, refusal.may_restart)
            if refusal.check_in_s is not None:
                wait_s = min(max(refusal.check_in_s, MIN_RECHECK_S), MAX_RECHECK_INTERVAL_S)
                start.progress.retry_at(self.now + wait_s)
            return
        self._missed.refused[occurrence.schedule] = occurrence.at, refusal.detail
        self._obstacles[occurrence.schedule] = refusal
        if refusal.reason in (Reason.SCHEDULE_UNPAID, Reason.BALANCE_SPENT):
            self._unpaid_backoff.record_failure(occurrence.schedule, self.now)
        start.progress.record_rejection(self.now, refusal.detail)
        if refusal.detail != before:
            self.log_event(
                start, "a schedule cannot start its execution", refusal.reason, refusal.detail, is_bad=True
            )

    def _abandon_owed_calls(self, schedule: Address, detail: str) -> None:
        self.abandoned += 1
        log.warning("a timer's owed call is lost", kind=self.name, detail=detail, schedule=str(schedule))

    def _abandon_long_events(self, overview: ScheduleOverview, events: Sequence[LongEvent]) -> None:
        # Anyone can create a schedule for their own events, which must not raise an alert or a warning.
        self.abandoned += len(events) if overview.is_creator_owned else 0
        (log.warning if overview.is_creator_owned else log.info)(
            "an event starts no execution",
            kind=self.name,
            reason=Reason.EVENT_TOO_LONG.code,
            detail=describe_long_events(events),
            schedule=str(overview.schedule),
            occurrence=events[-1].block,
        )

    def _mark_started(self, start: DueStart, may_restart: bool) -> None:
        """Mark the occurrence as started. The job checks it again later, in case of a reorg or a failed execution."""
        start.may_restart = may_restart
        start.progress.mark_done(self.now)

    def log_fields(self, start: DueStart) -> dict[str, object]:
        """Return the log fields that identify the occurrence."""
        return {"schedule": str(start.occurrence.schedule), "occurrence": start.occurrence.at}

    # ── Status for the console and metrics ────────────────────────────────────────────────────────────

    def start_error(self, start: DueStart) -> str:
        """Return the reason why a due occurrence has not started, or an empty string if nothing prevents it."""
        schedule = start.occurrence.schedule
        obstacle = self._obstacles.get(schedule)
        return start.progress.error or (self._unpaid_error(schedule) if obstacle is None else obstacle.detail)

    def failure_cause(self, start: DueStart) -> str:
        """Return the name of the obstacle to a due start, or an empty string if none is known."""
        if (obstacle := self._obstacles.get(start.occurrence.schedule, start.rejection)) is not None:
            return name_obstacle(obstacle)
        return "transaction" if start.progress.error else ""

    def current_skip(self, schedule: Address) -> Skip | None:
        """Return the skip of the schedule's current occurrence, or None if no skip is known."""
        for skipping in self._skipping.values():
            if schedule in skipping:
                return skipping[schedule]
        return next(
            (due.skip for due in self.starts.by_schedule.get(schedule, {}).values() if due.skip), None
        )

    def find_schedule(self, schedule: Address) -> ScheduleOverview | None:
        """Return the schedule's state as of the last poll, or None if the schedule is not served."""
        return self.timed.get(schedule) or self.for_events.get(schedule)

    @property
    def overview(self) -> tuple[ScheduleOverview, ...]:
        """The last known state of all served schedules."""
        return tuple(
            share_balances(map(self._forecasts.apply, (*self.timed.values(), *self.for_events.values())))
        )

    def _unpaid_error(self, schedule: Address) -> str:
        """Return the error for a schedule that is blocked by unpaid starts, or an empty string if it is not blocked."""
        unpaid = self.payments.count_unpaid_starts(schedule)
        return (
            format_unpaid_starts(unpaid)
            if unpaid >= MAX_UNPAID_STARTS and self._may_reimburse_late(schedule)
            else ""
        )

    async def latest_missed_occurrence(self, schedule: Address) -> MissedOccurrence | None:
        """Return the schedule's latest occurrence if it was skipped or missed, for display in the console."""
        if (skip := self.current_skip(schedule)) is not None:
            return MissedOccurrence(skip.outcome)
        return await self._missed.latest(schedule, self.head, self.turns.pace.block_s)


def _has_more_funds(overview: ScheduleOverview, before: ScheduleOverview) -> bool:
    """Return True after a top-up, a raised or renewed budget, a released lock or a change of who pays."""
    account = overview.sponsor
    earlier = before.sponsor
    if account is None or earlier is None:
        return account != earlier or overview.balance_wei > before.balance_wei
    return (
        account.balance > earlier.balance
        or account.budget > earlier.budget
        or account.spent_today < earlier.spent_today
        or account.running < earlier.running
    )


def _may_start(overview: ScheduleOverview) -> bool:
    return overview.can_pay and overview.is_registered


def _may_be_due(overview: ScheduleOverview, now: int | None) -> bool:
    """Return True if the schedule may have a due occurrence. `now` is the chain time, or None if that is unknown.

    A schedule that belongs to its workflow's creator is considered even without a deposit. The start then fails, and
    the error tells the creator what is missing.
    """
    if (
        not overview.is_active
        or overview.next_at is None
        or not (overview.is_creator_owned or _may_start(overview))
    ):
        return False
    return now is None or overview.next_at <= now


def rotation_seed(occurrence: Occurrence) -> ExecutionId:
    """Return the value that determines the order in which aggregators take turns to start this occurrence.

    For an event, the value is the transaction hash. Otherwise it is derived from the schedule and the due time.
    """
    if occurrence.event is not None:
        return ExecutionId(occurrence.event.transaction_hash)
    moment = occurrence.at.to_bytes(WORD_BYTES - len(occurrence.schedule), "big")
    return ExecutionId(bytes(occurrence.schedule) + moment)
