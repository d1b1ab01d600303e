"""Builds a service's account of events with bulk queries, and lookups only for events that have not acted."""

from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from itertools import chain
from typing import NamedTuple

from hourglass.chain.port import Block
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.schedules.contracts.status import format_time
from hourglass.extensions.services.events.connections import ConnectionReader
from hourglass.extensions.services.events.deliveries import DeliveryReader
from hourglass.extensions.services.events.executions import ExecutionReader, has_miss
from hourglass.extensions.services.events.facts import (
    ACCOUNT_DAYS,
    Delivery,
    DeliveryState,
    EventExecution,
    EventHistory,
    TriggerLog,
)
from hourglass.extensions.services.events.followers import Followers
from hourglass.extensions.services.events.matching import MAX_SCHEDULES, EventGroup, EventMatcher, Matches
from hourglass.extensions.services.events.memory import AccountMemory, LookupsSpentError
from hourglass.extensions.services.events.needs import NeedReader
from hourglass.extensions.services.events.outcomes import judge_event
from hourglass.extensions.services.events.upstream import UpstreamReader
from hourglass.extensions.services.health import EventAccount, EventOutcome, ServiceEvent
from hourglass.extensions.services.sources import ServiceSources, Window
from hourglass.monitoring.event_loop import LoopThrottle
from hourglass.reasons import Reason
from hourglass.records.event_log import REORG_DEPTH
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.execution.recovery import Need, Step
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import Address, ChainId, ExecutionId, PhaseIndex
from hourglass.workflow.schedules.terms import DAY_S

MAX_KEPT_ITEMS = 300_000
"""The logs and entries that are kept for all services but the one that was read last."""
MAX_PAYLOADS = 20
"""The latest lost events for which a receipt is read to give the command that runs them by hand."""
SETTLED = EventOutcome.ACTED, EventOutcome.NOT_NEEDED


class AccountReading(NamedTuple):
    """An account, with the facts behind it."""

    account: EventAccount
    gaps: tuple[str, ...]
    """A sentence for each part that could not be covered."""
    histories: dict[TriggerLog, EventHistory]
    """The events that no earlier reading had settled."""
    executions: frozenset[ExecutionId]
    """The executions that name one of the events."""
    blind_spots: tuple[str, ...] = ()
    """Those gaps that can hide an execution or a delivery of an event that has been read in full."""

    def list_serving(self) -> frozenset[ExecutionId]:
        """Return the events' executions, except those that operators refuse."""
        refused = (
            execution.start.execution
            for history in self.histories.values()
            for execution in history.executions
            if history.is_refused(execution)
        )
        return frozenset(chain.from_iterable(entry.executions for entry in self.account.entries)).difference(
            refused
        )


@dataclass(slots=True)
class AccountReader:
    """Reads the accounts of one network's services. Keep it between reads, because it caches what is final."""

    sources: ServiceSources
    _memories: dict[tuple[Address, str], AccountMemory] = field(default_factory=dict)
    """The least recently read service comes first."""

    async def read(
        self,
        window: Window,
        open_window: Callable[[ChainId], Awaitable[Window]],
        latest: RegisteredWorkflow,
        schedules: Sequence[ScheduleOverview],
        urgent: Collection[bytes] = (),
    ) -> AccountReading:
        """Return the account of these event schedules. Raises ChainError.

        `open_window` opens a destination chain. The events of the `urgent` transactions are read first.
        """
        key = latest.creator, latest.definition.name
        memory = self._memories.pop(key, None) or AccountMemory()
        while sum(kept.count_items() for kept in self._memories.values()) > MAX_KEPT_ITEMS:
            del self._memories[next(iter(self._memories))]
        self._memories[key] = memory
        memory.begin_reading()
        since = max(_first_day(window.head), window.not_before)
        first = max(window.floor, await window.cache.first_block_at(since, window.head))
        # The active schedules are kept, and then the latest.
        chosen = sorted(schedules, key=lambda overview: overview.is_active)[-MAX_SCHEDULES:]
        matches = await EventMatcher(self.sources, window, memory, latest, since, first).find(chosen)
        executions = ExecutionReader(window, memory, latest, matches.starters)
        starts = [start for group in matches.groups for start, _ in group.starts]
        connections = ConnectionReader(self.sources, window, memory)
        await connections.search(await executions.list_versions(starts))
        deliveries = DeliveryReader(self.sources, window, memory, connections, open_window)
        upstream = UpstreamReader(self.sources, window, memory, latest.creator, first)
        overviews = {overview.schedule: overview for overview in schedules}
        needs = NeedReader(
            self.sources,
            window,
            memory,
            latest,
            executions,
            deliveries,
            upstream,
            matches.dismissals,
            overviews,
        )
        followers = Followers(await self.sources.list_every_schedule(), window.chain.state_machine, latest)
        audit = _Audit(
            window, memory, latest, matches, executions, deliveries, needs, followers, frozenset(urgent)
        )
        entries = await audit.run()
        blind_spots = []
        if len(schedules) > MAX_SCHEDULES:
            blind_spots.append(
                f"Only {MAX_SCHEDULES} of the service's {len(schedules)} event schedules were read."
            )
        if not connections.is_complete:
            blind_spots.append(
                "The search for the service's consumers reached its limit, so some may be missing."
            )
        gaps = [*dict.fromkeys(deliveries.failures), *blind_spots]
        if matches.cut_at is not None:
            cut_at = format_time(await window.time_of(matches.cut_at))
            gaps.append(f"The search for events reached its limit, so those before {cut_at} may be missing.")
        if any(entry.reason is Reason.HEALTH_UNKNOWN for entry in entries):
            gaps.append("Some events could not be read in full within the limits of one reading.")
        memory.end_reading()
        named = frozenset(start.execution for start in starts)
        account = EventAccount(since, tuple(entries), not gaps)
        return AccountReading(account, tuple(gaps), audit.histories, named, tuple(blind_spots))


def _first_day(head: Block) -> int:
    return max(0, head.timestamp // DAY_S - ACCOUNT_DAYS) * DAY_S


@dataclass(slots=True)
class _Audit:
    """One reading's judgement of the matched events. Every coroutine may raise ChainError."""

    window: Window
    memory: AccountMemory
    latest: RegisteredWorkflow
    matches: Matches
    executions: ExecutionReader
    deliveries: DeliveryReader
    needs: NeedReader
    followers: Followers
    urgent: frozenset[bytes]
    histories: dict[TriggerLog, EventHistory] = field(default_factory=dict)
    _throttle: LoopThrottle = field(default_factory=LoopThrottle)

    async def run(self) -> list[ServiceEvent]:
        """Return every event's entry, oldest first."""
        entries = dict[EventGroup, list[ServiceEvent]]()
        groups = list[EventGroup]()
        for group in self.matches.groups:
            entries[group] = self.memory.get(*self._key_of(group)) or []
            if not entries[group]:
                groups.append(group)
            await self._throttle.pause()
        executions = await self.executions.read(start for group in groups for start, _ in group.starts)
        # Failures get the lookups first, so that no number of harmless events can hide one.
        groups.sort(key=lambda group: (_rank(group, executions), -group.logs[0].log.block))
        groups.sort(key=lambda group: group.logs[0].log.transaction not in self.urgent)
        counts = Counter(matched.log.transaction for group in self.matches.groups for matched in group.logs)
        histories = [
            event_history for group in groups for event_history in await self._open(group, executions, counts)
        ]
        histories = await self._add_deliveries(histories)
        await self.needs.prepare(histories)
        histories.sort(
            key=lambda event_history: (
                event_history.log.transaction not in self.urgent,
                self.needs.checked_at(event_history),
            )
        )
        for history in histories:
            self.histories[history.log] = await self._complete(history)
            await self._throttle.pause()
        await self._add_examinations()
        await self._add_payloads()
        for group in groups:
            own = [self.histories[matched.log] for matched in group.logs]
            judged = entries[group] = [
                judge_event(event_history, self.window.head.timestamp) for event_history in own
            ]
            if all(entry.outcome in SETTLED for entry in judged) and all(map(self._is_settled, own)):
                self.memory.put(judged, *self._key_of(group))
            await self._throttle.pause()
        return sorted(chain.from_iterable(entries.values()), key=lambda entry: (entry.block, entry.log_index))

    def _key_of(self, group: EventGroup) -> tuple[EventGroup, int]:
        """Return the key of a group's settled entries, which a further start or a phase's first consumer changes."""
        connections = self.deliveries.connections
        return group, sum(connections.count_slots(start.workflow_id) for start, _ in group.starts)

    async def _open(
        self, group: EventGroup, executions_by_id: dict[ExecutionId, EventExecution], counts: Counter[bytes]
    ) -> list[EventHistory]:
        """Return the events of a group, each with its executions."""
        is_unread = any(start.execution in self.executions.unread for start, _ in group.starts)
        try:
            indices = await self.executions.find_indices(group, executions_by_id)
        except LookupsSpentError:
            indices = [None] * len(group.logs)
            is_unread = True
        histories = []
        for matched, index in zip(group.logs, indices, strict=True):
            own = (
                executions_by_id.get(start.execution) for start, claimed in group.starts if claimed == index
            )
            # Operators refuse an execution that precedes its event, as one can after a reorg.
            executions = tuple(
                execution
                for execution in own
                if execution and (execution.start.block >= matched.log.block or execution.run.results)
            )
            histories.append(
                EventHistory(
                    self.latest.definition.name,
                    matched.log,
                    matched.schedule,
                    Need(Step.WAIT),
                    index,
                    executions,
                    followed=self.followers.find(executions),
                    is_watched=matched.is_watched,
                    is_alone=counts[matched.log.transaction] == 1,
                    is_unread=is_unread,
                )
            )
        return histories

    async def _add_deliveries(self, histories: Sequence[EventHistory]) -> list[EventHistory]:
        by_execution = defaultdict[ExecutionId, list[Delivery]](list)
        for delivery in await self.deliveries.find(
            [execution for own in histories for execution in own.executions]
        ):
            by_execution[delivery.execution.start.execution].append(delivery)
        return [
            replace(
                own,
                deliveries=tuple(
                    run_delivery
                    for run in own.executions
                    for run_delivery in by_execution[run.start.execution]
                ),
            )
            for own in histories
        ]

    async def _complete(self, history: EventHistory) -> EventHistory:
        """Add the event's dismissal, the causes of its failures, and its need."""
        if history.is_unread:
            return history
        try:
            history = await self.needs.add_dismissal(history)
            executions = [await self._explain(execution, history) for execution in history.executions]
            return await self.needs.add_need(replace(history, executions=tuple(executions)))
        except LookupsSpentError:
            return replace(history, is_unread=True)

    async def _explain(self, execution: EventExecution, history: EventHistory) -> EventExecution:
        if not execution.is_strangers_failure:
            execution = await self.executions.add_causes(execution)
        if execution.is_running or (
            any(delivery.is_expected for delivery in history.deliveries) and not execution.causes
        ):
            return execution
        consumers = set[PhaseIndex]()
        for index in map(PhaseIndex, range(len(execution.version.definition.phases))):
            connections = await self.deliveries.connections.find(execution, index)
            if any(connection.original for connection in connections.values()):
                consumers.add(index)
        return replace(execution, consumers=frozenset(consumers))

    async def _add_examinations(self) -> None:
        """Find out why results are undelivered, and then which waits for them were cut short."""
        pending = list[Delivery]()
        dismissed = set[str]()
        urgent = set[str]()
        for log, history in self.histories.items():
            own = [delivery for delivery in history.deliveries if delivery.state is DeliveryState.PENDING]
            is_done = history.need.step is Step.NOTHING and not history.is_dismissed
            # A consumer that was connected later costs a finished event no examination.
            if not is_done or any(delivery.is_expected or delivery.execution.causes for delivery in own):
                pending += own
                dismissed.update(delivery.key for delivery in own if _is_given_up(history, delivery))
                urgent.update(delivery.key for delivery in own if log.transaction in self.urgent)
        examined = {
            delivery.key: delivery for delivery in await self.deliveries.examine(pending, dismissed, urgent)
        }
        for log, history in self.histories.items():
            deliveries = tuple(examined.get(delivery.key, delivery) for delivery in history.deliveries)
            is_unread = any(
                delivery.execution.start.execution in self.deliveries.unread for delivery in deliveries
            )
            history = replace(history, deliveries=deliveries, is_unread=history.is_unread or is_unread)
            self.histories[log] = await self.needs.add_late_waits(history)
            await self._throttle.pause()

    async def _add_payloads(self) -> None:
        now = self.window.head.timestamp
        count = 0
        for log, history in sorted(self.histories.items(), reverse=True):
            entry = judge_event(history, now)
            if entry.outcome is EventOutcome.LOST and not entry.retry_command and count < MAX_PAYLOADS:
                count += 1
                with suppress(LookupsSpentError):
                    self.histories[log] = await self.needs.add_payload(history)
            await self._throttle.pause()

    def _is_settled(self, history: EventHistory) -> bool:
        """Return True if no reorg can change the event's logs or deliveries."""
        last = max(
            (execution.events[-1].block for execution in history.executions), default=history.log.block
        )
        is_old = last < self.window.head.number - REORG_DEPTH
        return (
            is_old
            and self.deliveries.connections.is_complete
            and not any(
                execution.start.execution in self.deliveries.unsettled for execution in history.executions
            )
        )


def _is_given_up(history: EventHistory, delivery: Delivery) -> bool:
    """Return True if the event was dismissed, and the result is not from the creator's own execution since then."""
    execution = delivery.execution
    return history.dismissed_at is not None and not (
        execution.is_manual and execution.start[:2] > history.dismissed_at
    )


def _rank(group: EventGroup, executions_by_id: dict[ExecutionId, EventExecution]) -> int:
    """Return 0 for an event with a failed execution, 1 for one with a timeout, and 2 for any other."""
    executions = [
        executions_by_id[start.execution] for start, _ in group.starts if start.execution in executions_by_id
    ]
    own = [execution for execution in executions if execution.is_sponsored]
    if any(execution.state.status is ExecutionStatus.FAILED for execution in own):
        return 0
    return 1 if any(map(has_miss, own)) else 2
