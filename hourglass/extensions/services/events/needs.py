"""Collects the inputs of `find_need` for a service's events. Every coroutine may raise ChainError."""

from bisect import bisect_right
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import NamedTuple

from hourglass.chain.executions.dismissals import dismissal_address
from hourglass.chain.executions.event_life import MAX_VERSIONS_SINCE_EVENT, read_event_life_s
from hourglass.chain.executions.execution_workflow import versions_back_from
from hourglass.chain.executions.objections import objection_to_automatic_resume
from hourglass.chain.executions.resume_plan import Objection
from hourglass.errors import ChainError
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.services.events.deliveries import DeliveryReader
from hourglass.extensions.services.events.executions import ExecutionReader, has_miss, read_event
from hourglass.extensions.services.events.facts import Delivery, DeliveryState, EventExecution, EventHistory
from hourglass.extensions.services.events.memory import AccountMemory
from hourglass.extensions.services.events.upstream import UpstreamReader
from hourglass.extensions.services.sources import ServiceSources, Window
from hourglass.reasons import Reason
from hourglass.records.story import Gate
from hourglass.workflow.conditions.trigger_conditions import ResultDelivered
from hourglass.workflow.conditions.waiting import awaited_conditions
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.execution.recovery import EventFacts, Need, Step, find_need
from hourglass.workflow.identifiers import Address, PhaseIndex
from hourglass.workflow.starting_event import (
    MAX_DATA_BYTES,
    MAX_EVENT_AGE_S,
    MAX_GUARDED_RESULT_AGE_S,
    MAX_OWED_AGE_S,
    encode_event_payload,
    is_phase_result_log,
    max_retry_delay_s,
    upstream_trust_of,
)

RESUME_LOOKUPS = 10
"""The lookups that the check of one resume counts as."""
MAX_EXACT_TIMES = 16
"""The most blocks in a row whose times are read although the outcomes of their events do not depend on them."""


class _ResumeCheck(NamedTuple):
    block: int
    objection: str = ""
    is_final: bool = False


@dataclass(slots=True)
class NeedReader:
    """One reading's needs. A coroutine that serves one event may also raise LookupsSpentError."""

    sources: ServiceSources
    window: Window
    memory: AccountMemory
    latest: RegisteredWorkflow
    executions: ExecutionReader
    deliveries: DeliveryReader
    upstream: UpstreamReader
    dismissals: Mapping[Address, tuple[int, int]]
    schedules: Mapping[Address, ScheduleOverview]
    _times: dict[int, int] = field(default_factory=dict)
    _dismissed: frozenset[Address] = field(init=False)

    def __post_init__(self) -> None:
        self._dismissed = frozenset(self.dismissals)

    async def prepare(self, histories: Sequence[EventHistory]) -> None:
        """Date the events that have failed or have not started, as exactly as their outcomes require."""
        blocks = sorted({history.log.block for history in histories if not _is_plain(history)})
        if not blocks:
            return
        now = self.window.head.timestamp
        earliest = await self.window.time_of(blocks[0])
        limits = [now - age_s for age_s in (MAX_GUARDED_RESULT_AGE_S, MAX_EVENT_AGE_S, MAX_OWED_AGE_S)]
        async for version in versions_back_from(self.window.chain, self.latest, MAX_VERSIONS_SINCE_EVENT):
            if version.registered_at <= earliest:
                break
            limits.append(version.registered_at)
        await self._date(blocks, sorted(limits))

    async def _date(self, blocks: Sequence[int], limits: Sequence[int]) -> None:
        """Read the times of the blocks near a limit, and interpolate between two limits."""
        first = await self.window.time_of(blocks[0])
        last = await self.window.time_of(blocks[-1])
        if len(blocks) <= MAX_EXACT_TIMES:
            self._times |= {block: await self.window.time_of(block) for block in blocks}
        elif bisect_right(limits, first) == bisect_right(limits, last):
            span = blocks[-1] - blocks[0]
            self._times |= {block: first + (last - first) * (block - blocks[0]) // span for block in blocks}
        else:
            await self._date(blocks[: len(blocks) // 2], limits)
            await self._date(blocks[len(blocks) // 2 :], limits)

    async def add_dismissal(self, history: EventHistory) -> EventHistory:
        """Add whether the creator has dismissed the event."""
        log = history.log
        index = history.index
        if not self.dismissals:
            return history
        if index is None and not history.is_alone:
            index = await self.executions.read_index(log)
        # A transaction's only event needs no receipt: its position there is at most that in its block.
        key = "dismissal", log, index, self._dismissed
        if (matches := self.memory.get(*key)) is None:
            address_of = partial(dismissal_address, history.workflow, log.transaction)
            candidates = range(log.log_index + 1) if index is None else (index,)
            matches = self.memory.put(self._dismissed.intersection(map(address_of, candidates)), *key)
        return replace(
            history, index=index, dismissed_at=max(map(self.dismissals.__getitem__, matches), default=None)
        )

    async def add_need(self, history: EventHistory) -> EventHistory:
        """Add the event's need, and omit the third parties' executions that have no bearing on it."""
        log = history.log
        topics = history.schedule.topics
        now = self.window.head.timestamp
        if log.data_bytes > MAX_DATA_BYTES:
            detail = (
                f"It has {log.data_bytes:,} bytes of data, so it started no execution. "
                f"The limit is {MAX_DATA_BYTES:,} bytes."
            )
            return replace(history, need=Need(Step.LOST, Reason.EVENT_TOO_LONG, detail), executions=())
        time = self._times.get(log.block, now)
        life_s = (
            0 if _is_plain(history) else await read_event_life_s(self.window.chain, self.latest, topics, time)
        )
        executions = tuple(
            [
                execution
                for execution in history.executions
                if await self._counts(execution, log.block, life_s)
            ]
        )
        runs = [execution.run for execution in executions if not execution.is_manual]
        need = find_need(
            EventFacts(time, topics, life_s, runs, history.is_dismissed, history.is_watched), now
        )
        # Anyone can start a rejected upstream result, and operators then refuse the execution.
        is_accepted = any(run.is_sponsored or run.results for run in runs)
        may_be_rejected = is_phase_result_log(topics) and not (is_accepted or history.is_dismissed)
        if may_be_rejected and (rejected := await self.upstream.find_need(history)):
            need = rejected
            runs = []
            executions = tuple(execution for execution in executions if execution.is_manual)
        history = replace(history, executions=executions)
        is_retryable = now - time <= max_retry_delay_s(topics, life_s) and self._has_open_schedule(executions)
        if runs and not _is_plain(history) and await self._is_of_first_release(history.schedule.address):
            is_retryable = False
            if need.step in (Step.RESTART, Step.RESUME):
                detail = f"{need.detail} Its schedule is of the first release, which restarts nothing."
                need = Need(Step.LOST, need.reason or Reason.SERVICE_STOPPED, detail.strip(), need.cause)
        if need.step in (Step.START, Step.RESTART, Step.RESUME):
            need = _after_manual_run(need, history) or await self._check_resume(need, history)
        return replace(history, need=need, is_retryable=is_retryable)

    def _has_open_schedule(self, executions: Sequence[EventExecution]) -> bool:
        """Return True if the schedule of the last scheduled execution has not ended. No other can retry it."""
        scheduled = [
            self.schedules[execution.start.initiator] for execution in executions if not execution.is_manual
        ]
        return bool(scheduled) and ((limits := scheduled[-1].limits) is None or limits.runs > 0)

    async def _is_of_first_release(self, schedule: Address) -> bool:
        assert self.sources.schedules is not None
        return await self.sources.schedules.minimum_event_value(schedule) is None

    async def _check_resume(self, need: Need, history: EventHistory) -> Need:
        """Return the need, or a loss if no aggregator may run the event again."""
        if (objection := await self._find_objection(history)) is None:
            return need
        step = Step.LOST if objection.is_final else need.step
        return replace(need, step=step, detail=f"{need.detail} {objection.detail}")

    async def _find_objection(self, history: EventHistory) -> Objection | None:
        """Return the objection to a resume. The previous check stands if it was final, or the lookups are spent."""
        chain = self.window.chain
        views = []
        earlier = _list_resumed(history)
        if not earlier or self.sources.initiators is None:
            return None
        if (check := self._recall_check(earlier)) and (check.is_final or self.memory.lookups_left <= 0):
            return Objection(check.objection, check.is_final) if check.objection else None
        self.memory.spend(RESUME_LOOKUPS)
        for execution in earlier:
            if (view := await chain.execution(execution.start.execution)) is None:
                raise ChainError(Reason.ENDPOINT_LAGS, f"The endpoint lacks execution {execution.label}.")
            views.append(view)
        objection = await objection_to_automatic_resume(chain, views, self.sources.initiators)
        check = _ResumeCheck(self.window.head.number)
        if objection is not None:
            check = check._replace(objection=objection.detail, is_final=objection.is_final)
        self.memory.remember(self.window, self._name_check(earlier), check)
        return objection

    def checked_at(self, history: EventHistory) -> int:
        """Return the block at which the event's resume was last checked, or -1. Events take turns in this order."""
        earlier = _list_resumed(history) if any(map(has_miss, history.executions)) else []
        return check.block if earlier and (check := self._recall_check(earlier)) else -1

    def _recall_check(self, earlier: Sequence[EventExecution]) -> _ResumeCheck | None:
        stored = self.memory.recall(self.window, self._name_check(earlier))
        return None if stored is None else _ResumeCheck(*stored)

    def _name_check(self, earlier: Sequence[EventExecution]) -> str:
        return f"resume of {earlier[-1].label} after {earlier[-1].events[-1].tx_hash.hex()}"

    async def _counts(self, execution: EventExecution, event_block: int, life_s: int) -> bool:
        """Return False for a third party's execution that has no result, and that operators will give none."""
        if execution.is_sponsored or execution.run.results:
            return True
        start = execution.start
        if start.is_retry or execution.is_strangers_failure:
            return False
        # A start that operators refuse would keep a lost event in progress, or settle it with a skip.
        if (awaits := self.schedules[start.initiator].awaits) and event_block < awaits.since <= start.block:
            return False
        return await self.window.time_of(start.block) <= await self.window.time_of(event_block) + life_s

    async def add_payload(self, history: EventHistory) -> EventHistory:
        """Add the payload of a manual execution, unless operators would refuse one."""
        if history.log.data_bytes > MAX_DATA_BYTES or upstream_trust_of(history.schedule.topics) is not None:
            return history
        if (event := self.memory.get("event", history.log)) is None:
            self.memory.spend()
            event = self.memory.put(await read_event(self.window, history), "event", history.log)
        return replace(history, index=event.index, payload=encode_event_payload(event))

    async def add_late_waits(self, history: EventHistory) -> EventHistory:
        """Add the phases that were skipped for want of a delivery, which has come since or still can."""
        late = [
            (execution.start.execution, index)
            for execution in history.executions
            for index in execution.causes
            if await self._has_waited_in_vain(execution, index, history.deliveries)
        ]
        return replace(history, late_waits=frozenset(late)) if late else history

    async def _has_waited_in_vain(
        self, execution: EventExecution, index: PhaseIndex, deliveries: Sequence[Delivery]
    ) -> bool:
        definition = execution.version.definition
        started = execution.state.phase(index).started
        leaves = awaited_conditions(definition.phases[index].trigger_condition)
        source = self.window.chain.chain_id
        awaited = {
            (leaf.phase_index, leaf.chain_id or source)
            for leaf in leaves
            if isinstance(leaf, ResultDelivered)
        }
        # The condition is judged as if every result had been delivered at once.
        gate = Gate(execution.state, definition, index, dict.fromkeys(execution.run.results, 0))
        if not awaited or not gate.has_expired or started is None or gate.holds is False:
            return False
        for delivery in deliveries:
            is_awaited = (
                delivery.execution.start == execution.start and (delivery.phase, delivery.chain_id) in awaited
            )
            if not is_awaited or delivery.state is DeliveryState.VOID:
                continue
            if gate.holds or delivery.block is None:
                return True
            if (
                await (await self.deliveries.window_of(delivery.chain_id)).time_of(delivery.block)
                > started.deadline
            ):
                return True
        return False


def _after_manual_run(need: Need, history: EventHistory) -> Need | None:
    """Return the need of an event that aggregators no longer start, because the creator's execution has a result."""
    if not (
        manual := next(
            (execution for execution in history.executions if execution.is_manual and execution.run.results),
            None,
        )
    ):
        return None
    if need.step is Step.START:
        detail = (
            f"It was run by hand, as execution {manual.label}, so aggregators do not start it. Anyone else still can, "
            f"and it would then act twice. Prevent that with `hourglass workflow cancel --dismiss {manual.label}`."
        )
        return Need(Step.WAIT, Reason.SCHEDULE_UNSERVED, detail)
    detail = f"{need.detail} It was then run by hand, as execution {manual.label}, which ends its recovery."
    return Need(Step.LOST, need.reason or Reason.QUORUM_NOT_REACHED, detail.strip(), need.cause)


def _list_resumed(history: EventHistory) -> list[EventExecution]:
    return [
        execution for execution in history.executions if execution.run.results and not execution.is_manual
    ]


def _is_plain(history: EventHistory) -> bool:
    """Return True if the event's age cannot matter, because its schedule's executions have missed nothing."""
    executions = history.executions
    return (
        any(not execution.is_manual for execution in executions)
        and all(
            (execution.is_sponsored or execution.run.results)
            and not has_miss(execution)
            and not execution.is_cancelled
            for execution in executions
        )
        and all(
            delivery.state is DeliveryState.DELIVERED
            for delivery in history.deliveries
            if delivery.is_expected
        )
    )
