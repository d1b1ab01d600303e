"""Checks that schedules start executions and spend funds according to their configuration."""

from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Any

from hourglass.chain.encoding.codec import load_contract
from hourglass.devtools.simulator.oracle.causes import TriggerEvent, is_authorized, trigger_events_in_block
from hourglass.devtools.simulator.oracle.vault_books import read_entries
from hourglass.testing.fakes.chain.ledger import Ledger, MinedBlock
from hourglass.testing.fakes.chain.schedule_rules import DAY_S
from hourglass.testing.fakes.chain.schedule_state import (
    EventScheduleState,
    StoredSchedule,
    TimedScheduleState,
)
from hourglass.workflow.execution.recovery import MAX_FAILED_EXECUTIONS
from hourglass.workflow.execution.state import ExecutionState, ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId
from hourglass.workflow.schedules.terms import Overlap
from hourglass.workflow.starting_event import StartingEvent, decode_event_payload

TIMED_STARTS_LABEL = "executions started by schedules at certain times"
EVENT_STARTS_LABEL = "executions started by schedules for events"
FALSE_EVENT_STARTS_LABEL = "executions started for fake or reorged events, which operators may ignore"
SKIPPED = "occurrences skipped because the previous execution was still running"
MISSED = "occurrences missed by their schedule's rules"


@dataclass(slots=True)
class ScheduleChecker:
    """Checks all schedules on one chain."""

    ledger: Ledger
    report_violation: Callable[[str], None]
    counts: Counter[str]
    """Counts how the schedules' occurrences and events were handled, by outcome."""
    _events: dict[bytes, list[TriggerEvent]] = field(default_factory=dict)
    """Cache of each block's trigger events, by block hash."""

    # ── Final checks ──

    def pending_starts(self) -> list[str]:
        """List the executions that schedules should have started but have not, as descriptions. A start that the
        schedule cannot pay for is left out.
        """
        now = self.ledger.head.timestamp
        pending = []
        for address, schedule in self._creator_schedules():
            if isinstance(schedule.kind, TimedScheduleState):
                due = schedule.kind.due_occurrence(schedule.limits.runs, now).at
                if due is not None and not _is_budget_limited(schedule):
                    pending.append(f"the occurrence at {due} of schedule {address}")
            else:
                started = self._executions_by_event(address)
                pending += [
                    f"the event {_format_event(event)}"
                    for block, event in self._matching_events(schedule)
                    if not self._is_event_handled(started.get(event, []), block)
                ]
        return pending

    def check_final_state(self) -> None:
        """Check that every scheduled occurrence and event has exactly one outcome, and that spending stayed within the
        schedule's limits.
        """
        for description in self.pending_starts():
            self.report_violation(f"A schedule never started an execution for {description}.")
        for address, schedule in self._creator_schedules():
            if isinstance(schedule.kind, TimedScheduleState):
                self._check_occurrences(address, schedule.kind)
            else:
                self._check_events(address, schedule)
            self._check_daily_limit(address)

    def _check_events(self, address: Address, schedule: StoredSchedule) -> None:
        started = self._executions_by_event(address)
        for event, executions in started.items():
            lasting = [execution for execution in executions if not _is_retryable(execution)]
            if len(lasting) > 1:
                self.report_violation(
                    f"{len(lasting)} executions were started for the event {_format_event(event)}."
                )
        paid_for = {schedule.owner, *self.ledger.latest_block.state.aggregators}
        for _, name, fields in self._events_emitted_by(address):
            if name == "Started" and fields["spent"] and Address.parse(fields["starter"]) not in paid_for:
                self.report_violation(
                    f"Schedule {address} reimbursed a start by {fields['starter']}, a third party."
                )
        real = sum(event in started for _, event in self._matching_events(schedule))
        self.counts[EVENT_STARTS_LABEL] += real
        self.counts[FALSE_EVENT_STARTS_LABEL] += len(started) - real

    def _check_occurrences(self, address: Address, times: TimedScheduleState) -> None:
        """Check that each occurrence was started, skipped or missed exactly once, in order, and as configured."""
        terms = times.schedule
        left = list(range(terms.first_at, terms.ends_at, terms.interval_s))
        before: ExecutionId | None = None
        for mined, name, fields in self._events_emitted_by(address):
            now = mined.header.timestamp
            if name == "Missed":
                late = [at for at in left if at < fields["before"]]
                if not late or late[0] != fields["first"]:
                    self.report_violation(
                        f"{address} reports occurrences as missed that are no longer due, from "
                        f"{fields['first']} on."
                    )
                if terms.catch_up_s and late and late[-1] + terms.catch_up_s >= now:
                    self.report_violation(
                        f"Schedule {address} reported occurrence {late[-1]} as missed at {now}, within its "
                        "catch-up window."
                    )
                self.counts[MISSED] += len(late)
                left = left[len(late) :]
                continue
            at = fields["occurrence"]
            if not left or left.pop(0) != at or at > now:
                self.report_violation(
                    f"Schedule {address} {name.lower()} occurrence {at} at {now}, out of order."
                )
            self.counts[SKIPPED if name == "Skipped" else TIMED_STARTS_LABEL] += 1
            if name == "Skipped":
                # The execution may have begun or ended in the same block.
                around = self.ledger.get_block(mined.header.number - 1), mined
                if terms.overlap is not Overlap.SKIP or not any(
                    _is_running(block, before) for block in around
                ):
                    self.report_violation(f"{address} skipped {at}, though no execution was running.")
            else:
                if terms.overlap is not Overlap.START and _is_running(mined, before):
                    self.report_violation(f"{address} started {at} while the previous execution still ran.")
                before = ExecutionId(fields["executionId"])
        self.counts[MISSED] += len(left)

    def _check_daily_limit(self, address: Address) -> None:
        """Check that the schedule's spending never exceeded its daily limit."""
        spent: Counter[int] = Counter()
        for before, after in pairwise(self._iter_blocks()):
            if address in before.state.schedules:
                cost = (
                    before.state.schedules[address].balance_wei - after.state.schedules[address].balance_wei
                )
                cost += sum(
                    entry.fields["amount"]
                    for entry in read_entries(after)
                    if entry.name == "Spent" and entry.fields["spender"] == address
                )
                spent[after.header.timestamp // DAY_S] += cost
        limit = self.ledger.latest_block.state.schedules[address].limits.per_day_wei
        if max(spent.values(), default=0) > limit:
            self.report_violation(
                f"{address} spent {max(spent.values())} wei on one day, but its limit is {limit}."
            )

    # ── Helpers ──

    def _iter_blocks(self) -> Iterator[MinedBlock]:
        return self.ledger.stored_blocks(0, self.ledger.head.number)

    def _creator_schedules(self) -> Iterator[tuple[Address, StoredSchedule]]:
        """Yield the schedules that belong to the creator of their workflow. The protocol gives no guarantees for other
        schedules, so those are not checked.
        """
        schedules = self.ledger.latest_block.state.schedules
        return (
            (address, schedule)
            for address, schedule in schedules.items()
            if schedule.owner == schedule.creator
        )

    def _executions_by_event(self, schedule: Address) -> dict[StartingEvent | None, list[ExecutionState]]:
        started: dict[StartingEvent | None, list[ExecutionState]] = {}
        for execution in self._executions_of(schedule):
            started.setdefault(decode_event_payload(execution.payload), []).append(execution)
        return started

    def _is_event_handled(self, executions: list[ExecutionState], event_block: BlockNumber) -> bool:
        """Return True if the schedule does not need to start another execution for the event.

        An event is handled if one of its executions is running or has a result. It is also handled if no retries
        remain. Executions that started before the event are ignored.
        """
        before = self.ledger.get_block(event_block - 1)
        assert before is not None
        timely = [
            execution for execution in executions if execution.execution_id not in before.state.executions
        ]
        return len(timely) >= MAX_FAILED_EXECUTIONS or not all(map(_is_retryable, timely))

    def _executions_of(self, schedule: Address) -> list[ExecutionState]:
        executions = self.ledger.latest_block.state.executions.values()
        return [execution for execution in executions if execution.initiator == schedule]

    def _matching_events(self, schedule: StoredSchedule) -> list[tuple[BlockNumber, StartingEvent]]:
        assert isinstance(schedule.kind, EventScheduleState)
        blocks = self.ledger.stored_blocks(schedule.kind.since, self.ledger.head.number)
        return [
            (mined.header.number, StartingEvent(*event))
            for mined in blocks
            for event in self._events_in_block(mined)
            if _is_due(event, schedule.kind, mined)
        ]

    def _events_in_block(self, mined: MinedBlock) -> list[TriggerEvent]:
        if mined.header.hash not in self._events:
            self._events[mined.header.hash] = trigger_events_in_block(mined, self.ledger.home.state_machine)
        return self._events[mined.header.hash]

    def _events_emitted_by(self, schedule: Address) -> Iterator[tuple[MinedBlock, str, dict[str, Any]]]:
        contract = load_contract("TimedSchedule")
        for mined in self._iter_blocks():
            for log in mined.logs:
                if (
                    log.emitter == schedule
                    and (decoded := contract.event(list(log.topics), log.data)) is not None
                    and decoded[0] not in ("PausedSet", "LimitsSet")
                ):
                    yield mined, *decoded


def _is_due(event: TriggerEvent, awaited: EventScheduleState, mined: MinedBlock) -> bool:
    """Return True if the schedule should start an execution for this event.

    The event must match the schedule's filter. If the event is another execution's result, the workflow's creator must
    have authorized that execution.
    """
    topics = zip(awaited.topics, event.topics, strict=False)
    if event.emitter != awaited.emitter or any(any(wanted) and wanted != topic for wanted, topic in topics):
        return False
    return event.upstream_execution_id is None or is_authorized(
        mined.state, mined.state.executions[event.upstream_execution_id]
    )


def _is_budget_limited(schedule: StoredSchedule) -> bool:
    """Return True if the schedule's daily spending limit may delay due executions."""
    return schedule.limits.per_day_wei < schedule.balance_wei


def _is_retryable(execution: ExecutionState) -> bool:
    """Return True if the execution ended without any result, so that its event may be retried."""
    has_result = any(phase.status is PhaseStatus.COMPLETED for phase in execution.phases.values())
    return execution.status is not ExecutionStatus.RUNNING and not has_result


def _is_running(mined: MinedBlock | None, execution: ExecutionId | None) -> bool:
    state = None if execution is None or mined is None else mined.state.executions.get(execution)
    return state is not None and state.status is ExecutionStatus.RUNNING


def _format_event(event: StartingEvent | None) -> str:
    return (
        "of nothing"
        if event is None
        else f"{event.index} of transaction 0x{event.transaction_hash.hex()[:8]}"
    )
