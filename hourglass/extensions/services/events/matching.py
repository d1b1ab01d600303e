"""Finds the logs that match a service's schedules, the starts that name them, and the author's dismissals."""

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple

from hourglass.certificate.digests import workflow_id
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.one_reading import further_budget
from hourglass.chain.executions.dismissals import is_dismissal
from hourglass.chain.port import ChainLog
from hourglass.common.keccak import keccak
from hourglass.extensions.schedules.contracts.events import meets_minimum
from hourglass.extensions.schedules.contracts.port import EventSchedule, ScheduleOverview
from hourglass.extensions.services.events import searches
from hourglass.extensions.services.events.facts import EventStart, TriggerLog, digest_log, digest_payload
from hourglass.extensions.services.events.memory import AccountMemory
from hourglass.extensions.services.events.periods import Period, ScheduleChange, find_periods
from hourglass.extensions.services.events.searches import LogSearch, follow_executions
from hourglass.extensions.services.runs import MACHINE, longest_days
from hourglass.extensions.services.sources import ServiceSources, Window, fields_of
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.encoding.log_filters import MAX_ALTERNATIVES, Emitters, TopicFilter
from hourglass.workflow.identifiers import (
    ADDRESS_BYTES,
    WORD_BYTES,
    Address,
    BlockNumber,
    ExecutionId,
    WorkflowId,
)
from hourglass.workflow.schedules.terms import DAY_S
from hourglass.workflow.starting_event import (
    LOGGED_TOPIC_COUNT,
    MAX_OWED_AGE_S,
    PHASE_COMPLETED_TOPIC,
    decode_event_payload,
    is_phase_result_log,
    name_topics_of,
)

SCHEDULE = "EventSchedule"
CHANGE_EVENTS = "PausedSet", "LimitsSet"
END_EVENTS = "WorkflowCompleted", "WorkflowFailed", "WorkflowCancelled"
MAX_SCHEDULES = MAX_ALTERNATIVES - 1
"""The most event schedules of a service that are accounted for. One query names them all, and the creator."""


class MatchedLog(NamedTuple):
    """An event, with a schedule that has had to start it."""

    log: TriggerLog
    schedule: EventSchedule
    is_watched: bool
    """True if that schedule can still start it."""


class Starter(NamedTuple):
    """The account that made a schedule start an execution."""

    execution: bytes
    account: Address
    is_paid: bool
    """True if the schedule reimbursed it, as it does only for its owner and for aggregators."""


class EventGroup(NamedTuple):
    """The equal logs of one transaction, which only a receipt tells apart, and the starts that name them."""

    logs: tuple[MatchedLog, ...]
    starts: tuple[tuple[EventStart, int], ...]
    """Each start, oldest first, with the position in the transaction that it or the retried execution claims."""


@dataclass(frozen=True, slots=True)
class Matches:
    """The events of a service, in the blocks that every search has covered."""

    groups: Sequence[EventGroup]
    starters: Mapping[bytes, Starter]
    dismissals: Mapping[Address, tuple[int, int]]
    """The block and the log index of each dismissal."""
    cut_at: int | None
    """The block before which events may be missing, or None if none is."""


@dataclass(slots=True)
class EventMatcher:
    """One reading's searches on the source chain. Every coroutine may raise ChainError."""

    sources: ServiceSources
    window: Window
    memory: AccountMemory
    latest: RegisteredWorkflow
    since: int
    first: BlockNumber
    """The time and the block at which the account begins."""
    _cut_at: list[int] = field(default_factory=list)

    async def find(self, schedules: Sequence[ScheduleOverview]) -> Matches:
        """Return the events of these event schedules."""
        awaited = [overview.awaits for overview in schedules if overview.awaits]
        addresses = tuple(sorted(event_schedule.address for event_schedule in awaited))
        initiators = tuple(map(_as_topic, (*addresses, self.latest.creator)))
        topics = load_contract(MACHINE).event_topic("WorkflowExecutionStarted"), None, None, initiators
        starts = await self._search(self.window.chain.state_machine, topics, _decode_start)
        dismissals = await self._search_dismissals()
        kinds = tuple(map(load_contract(SCHEDULE).event_topic, ("Started", *CHANGE_EVENTS)))
        # With narrow ranges, one scan serves all of the network's contracts, but no schedule and no event's emitter.
        with further_budget():
            records = await self._search(addresses, (kinds,), _decode_schedule_log)
        changes = [record for record in records if isinstance(record, ScheduleChange)]
        # Without its executions and its dismissal, an event would seem to be lost.
        first = max(self._cut_at, default=self.first)
        periods = await self._find_periods(schedules, changes)
        logs = dict[TriggerLog, MatchedLog]()
        live = [event_schedule for event_schedule in awaited if periods[event_schedule.address]]
        for schedule in live:
            with further_budget():
                own = await self._find_logs(
                    schedule, periods[schedule.address], first, searches.MAX_LOGS // len(live)
                )
            for log in own:
                period = next(
                    (candidate for candidate in periods[schedule.address] if candidate.contains(*log[:2])),
                    None,
                )
                # A schedule and its successor overlap during a replacement.
                if period is not None and (period.is_open or log not in logs):
                    logs[log] = MatchedLog(log, schedule, period.is_open)
        return Matches(
            group_events(sorted(logs.values(), key=lambda matched: matched.log[:2]), starts),
            {record.execution: record for record in records if isinstance(record, Starter)},
            {address: position for address, position in dict(dismissals).items() if position},
            max(self._cut_at, default=None),
        )

    async def _search[T](
        self,
        emitter: Emitters,
        topics: TopicFilter,
        convert: Callable[[ChainLog], T | None],
        first: int | None = None,
    ) -> list[T]:
        search: LogSearch[T] = self.memory.search(emitter, topics, first is None)
        first = self.first if first is None else first
        await search.extend(self.window, first, self.window.head.number, convert)
        self._note_coverage(search, first, self.window.head.number)
        return search.items

    def _note_coverage[T](self, search: LogSearch[T], first: int, last: int) -> None:
        if not search.covers(first, last):
            self._cut_at.append(search.first if search.last >= last else last + 1)

    async def _search_dismissals(self) -> list[tuple[Address, tuple[int, int] | None]]:
        if (deliveries := self.sources.deliveries) is None:
            return []
        topics = load_contract("Deliveries").event_topic("StarterSet"), _as_topic(self.latest.creator)
        return await self._search(deliveries.address, topics, _decode_dismissal)

    async def _find_periods(
        self, schedules: Sequence[ScheduleOverview], changes: Sequence[ScheduleChange]
    ) -> dict[Address, list[Period]]:
        """Return each schedule's periods that reach into the account, given the changes in the account's time."""
        periods = {
            overview.schedule: [Period(overview.awaits.since)] if overview.is_active else []
            for overview in schedules
            if overview.awaits
        }
        since = {
            overview.schedule: overview.awaits.since
            for overview in schedules
            if overview.awaits and (not overview.is_active or overview.awaits.since > self.first)
        }
        changed = tuple(sorted({change.schedule for change in changes}.intersection(since)))
        if not changed:
            return periods
        # A change's meaning depends on those before it.
        lifetime = await self.window.with_earlier_blocks(self.window.not_before)
        gaps = len(self._cut_at)
        if lifetime.first < self.first:
            kinds = tuple(map(load_contract(SCHEDULE).event_topic, CHANGE_EVENTS))
            with further_budget():
                changes = await self._search(changed, (kinds,), _decode_change, lifetime.first)
        elif self._cut_at:
            # The first of the known changes need not be the schedule's creation.
            return periods
        for address in changed if not self._cut_at[gaps:] else ():
            own = [change for change in changes if change.schedule == address]
            periods[address] = [
                period for period in find_periods(own, since[address]) if period.end[0] >= self.first
            ]
        return periods

    async def _find_logs(
        self, schedule: EventSchedule, periods: Sequence[Period], first: int, max_logs: int
    ) -> list[TriggerLog]:
        assert self.sources.schedules is not None
        at_least = await self.sources.schedules.minimum_event_value(schedule.address)
        first = max(first, periods[0].first)
        last = int(min(periods[-1].end[0], self.window.head.number))
        if is_phase_result_log(schedule.topics):
            return [log for log in await self._find_results(schedule, at_least) if log.block >= first]
        search: LogSearch[TriggerLog] = self.memory.search(
            schedule.emitter, schedule.topics, schedule.address
        )
        if first > last:
            return []
        await search.extend(self.window, first, last, partial(_decode_trigger, at_least), max_logs)
        self._note_coverage(search, first, last)
        return search.items

    async def _find_results(self, schedule: EventSchedule, at_least: int | None) -> list[TriggerLog]:
        """Return the results of the upstream phase. A result's log names neither its workflow nor its phase."""
        versions = await self._list_upstream_versions(schedule)
        if not versions:
            return []
        machine = self.window.chain.for_state_machine(schedule.emitter)
        window = self.window
        contract = load_contract(MACHINE)
        (_, phase_name) = name_topics_of(schedule.topics)
        latest = await machine.workflow(versions[-1])
        # An outage can hold an execution for much longer than its timeouts.
        longest_s = MAX_OWED_AGE_S + (longest_days(latest) if latest else 0) * DAY_S
        oldest = await machine.workflow(versions[0])
        since = max(self.since - longest_s, oldest.registered_at if oldest else 0)
        first = await window.cache.first_block_at(since, window.head)
        topics = contract.event_topic("WorkflowExecutionStarted"), None, tuple(versions)
        starts = await self._search(schedule.emitter, topics, _decode_upstream_start, first)
        trails = {
            execution: self.memory.trail(block, schedule.address, execution, block)
            for block, execution, _ in starts
        }
        kinds = PHASE_COMPLETED_TOPIC, *map(contract.event_topic, END_EVENTS)
        unread = await follow_executions(
            window,
            schedule.emitter,
            kinds,
            trails,
            partial(_decode_upstream_step, at_least),
            lambda _, steps: bool(steps) and steps[-1].phase is None,
        )
        self._cut_at += [window.head.number + 1] * bool(unread)
        awaited = dict[WorkflowId, set[int]]()
        for version in {version for *_, version in starts}:
            workflow = await machine.workflow(version)
            names = [keccak(phase.name.encode()) for phase in workflow.definition.phases] if workflow else []
            awaited[version] = {index for index, name in enumerate(names) if name == phase_name}
        return [
            step.log
            for _, execution, version in starts
            for step in trails[execution].items
            if step.phase in awaited[version] and step.log is not None
        ]

    async def _list_upstream_versions(self, schedule: EventSchedule) -> list[WorkflowId]:
        """Return the upstream workflow's latest versions, oldest first. The schedule has only its name's hash."""
        chain = self.window.chain
        creator = schedule.topics[LOGGED_TOPIC_COUNT] or bytes(WORD_BYTES)
        machine = chain.for_state_machine(schedule.emitter)
        (wanted, _) = name_topics_of(schedule.topics)
        owner = Address(creator[-ADDRESS_BYTES:])
        subject = f"workflow name {schedule.emitter} {owner} {wanted!r}"
        if (name := self.memory.recall(self.window, subject)) is None:
            topics = load_contract(MACHINE).event_topic("WorkflowRegistered"), None, creator
            gaps = len(self._cut_at)
            names = await self._search(
                schedule.emitter,
                topics,
                lambda log: fields_of(MACHINE, log)["name"],
                await machine.start_block(),
            )
            if (
                name := next((candidate for candidate in names if keccak(candidate.encode()) == wanted), None)
            ) is None:
                # Any of the results may be missing.
                self._cut_at[gaps:] = [self.window.head.number + 1] * bool(self._cut_at[gaps:])
                return []
            del self._cut_at[gaps:]
            self.memory.remember(self.window, subject, name)
        latest = await machine.latest_workflow(owner, name)
        numbers = range(1, latest.version + 1)[-MAX_ALTERNATIVES:] if latest else ()
        return [workflow_id(chain.chain_id, schedule.emitter, owner, name, number) for number in numbers]


def group_events(logs: Sequence[MatchedLog], starts: Sequence[EventStart]) -> list[EventGroup]:
    """Join logs and starts, both in chain order. A start whose event is fabricated or orphaned joins no group."""
    by_content = defaultdict(list)
    claims = defaultdict(list)
    for matched in logs:
        by_content[matched.log.transaction, matched.log.digest].append(matched)
    roots = dict[bytes, EventStart]()
    for start in starts:
        root = roots.get(start.transaction) if start.is_retry else start
        if root is not None and root.digest == start.digest:
            roots[start.execution] = root
            claims[root.transaction, root.digest].append((start, root.position))
    return [EventGroup(tuple(own), tuple(claims.get(key, ()))) for key, own in by_content.items()]


class _UpstreamStep(NamedTuple):
    """An upstream execution's result, or with the phase None, its end."""

    phase: int | None
    log: TriggerLog | None = None


def _as_topic(address: Address) -> bytes:
    return bytes(address).rjust(WORD_BYTES, b"\0")


def _decode_trigger(at_least: int | None, log: ChainLog) -> TriggerLog | None:
    if not meets_minimum(at_least, log):
        return None
    digest = digest_log(log.emitter, log.topics, log.data)
    return TriggerLog(log.block, log.log_index, log.tx_hash, digest, len(log.data))


def _decode_start(log: ChainLog) -> EventStart | None:
    fields = fields_of(MACHINE, log)
    if (event := decode_event_payload(fields["payload"])) is None:
        return None
    return EventStart(
        log.block,
        log.log_index,
        ExecutionId(log.topics[1]),
        WorkflowId(log.topics[2]),
        Address(log.topics[3][-ADDRESS_BYTES:]),
        event.transaction_hash,
        event.index,
        digest_payload(event),
        event.is_retry,
    )


def _decode_schedule_log(log: ChainLog) -> Starter | ScheduleChange:
    if log.topics[0] != load_contract(SCHEDULE).event_topic("Started"):
        return _decode_change(log)
    fields = fields_of(SCHEDULE, log)
    return Starter(log.topics[2], fields["starter"], bool(fields["spent"]))


def _decode_dismissal(log: ChainLog) -> tuple[Address, tuple[int, int] | None] | None:
    """Return a dismissal's address, with the log's position unless the log lifts the dismissal."""
    fields = fields_of("Deliveries", log)
    position = (log.block, log.log_index) if fields["trusted"] else None
    return (fields["starter"], position) if is_dismissal(fields["starter"]) else None


def _decode_change(log: ChainLog) -> ScheduleChange:
    change = ScheduleChange(log.block, log.log_index, log.emitter)
    fields = fields_of(SCHEDULE, log)
    if "isPaused" in fields:
        return change._replace(is_paused=fields["isPaused"])
    *_, runs = fields["limits"]
    return change._replace(has_runs=runs > 0)


def _decode_upstream_start(log: ChainLog) -> tuple[BlockNumber, bytes, WorkflowId]:
    return log.block, log.topics[1], WorkflowId(log.topics[2])


def _decode_upstream_step(at_least: int | None, log: ChainLog) -> _UpstreamStep:
    if log.topics[0] != PHASE_COMPLETED_TOPIC or len(log.topics) != LOGGED_TOPIC_COUNT:
        return _UpstreamStep(None)
    return _UpstreamStep(int.from_bytes(log.topics[2]), _decode_trigger(at_least, log))
