"""The rules for schedules, operator tables and funds."""

from collections.abc import Iterator
from dataclasses import replace
from typing import assert_never

from hourglass.certificate.table_rule import Remedy, judge_table
from hourglass.common.amounts import format_gwei
from hourglass.extensions.costs.loads import CONSUMER_GAS
from hourglass.extensions.delivery.contracts.measured_gas import DELIVER
from hourglass.extensions.schedules.contracts.status import (
    describe_schedule,
    format_ether,
    format_time,
)
from hourglass.extensions.schedules.payers.balance import BALANCE_ADVICE, BUDGET_ADVICE
from hourglass.extensions.services.facts import (
    ServiceFacts,
    TableUse,
    Trigger,
)
from hourglass.extensions.services.health import ServiceProblem, ServiceState
from hourglass.extensions.services.rules.common import (
    AT_RISK,
    GRACE_S,
    PUBLISH_ADVICE,
    UNHEALTHY,
    WAITING_ADVICE,
    build_problem,
    has_open_stream,
    running_runs,
)
from hourglass.reasons import Reason
from hourglass.workflow.schedules.occurrences import measure_gap_before, measure_gaps
from hourglass.workflow.schedules.runway import is_running_out
from hourglass.workflow.schedules.terms import Overlap, Schedule, ScheduleKind, longest_stream_s

SHORT_NOTICE_S = 6 * 3_600
"""The notice of a table's expiry on a chain whose tables have no known interval."""


def _state_if_blocked(kind: ScheduleKind, timer_state: ServiceState) -> ServiceState:
    """Return the state that a blocked schedule causes."""
    match kind:
        case ScheduleKind.TIMED:
            return timer_state
        case ScheduleKind.EVENT:
            # No running execution does the work of a new event.
            return UNHEALTHY
        case _:
            assert_never(kind)


def judge_triggers(facts: ServiceFacts, state: ServiceState) -> Iterator[ServiceProblem]:
    """Yield what prevents the next starts. `state` is the state that a blocked timer causes."""
    for trigger in facts.triggers:
        if trigger.schedule.is_active:
            problems = _judge_trigger(facts, trigger, _state_if_blocked(trigger.schedule.kind, state))
            is_waiting = trigger.schedule.is_for_events and trigger.due is not None
            yield from (
                replace(problem, advice=f"{problem.advice} {WAITING_ADVICE}")
                if is_waiting and problem.state is UNHEALTHY
                else problem
                for problem in problems
            )
            yield from _judge_continuity(facts, trigger)
    active = sum(trigger.schedule.is_active for trigger in facts.triggers)
    if active >= max(1, facts.declared_triggers):
        return
    for_events = [trigger.schedule for trigger in facts.triggers if trigger.schedule.is_for_events]
    if any(schedule.is_paused for schedule in for_events) or (
        for_events and not any(schedule.is_active for schedule in for_events)
    ):
        state = UNHEALTHY
    if paused := next(
        (
            service_trigger.schedule
            for service_trigger in facts.triggers
            if service_trigger.schedule.is_paused
        ),
        None,
    ):
        status = describe_schedule(paused, facts.now)
        yield build_problem(state, Reason.SERVICE_STOPPED, status.sentence, status.advice)
    elif facts.declared_triggers and not facts.unread:
        partial = f"Only {active} of its {facts.declared_triggers} triggers have a schedule on the chain."
        detail = partial if active else "No schedule on the chain starts it."
        yield build_problem(state, Reason.SERVICE_STOPPED, detail)


def _judge_continuity(facts: ServiceFacts, trigger: Trigger) -> Iterator[ServiceProblem]:
    """Yield a problem if a timer's streams should follow each other without a gap, and none is running."""
    schedule = trigger.schedule
    version = facts.latest
    timing = schedule.usage and schedule.usage.timing
    if not (version and version.definition.has_only_streams and timing and schedule.next_at):
        return
    runs = [run for run in facts.runs if run.state.payload == timing.payload]
    if facts.lacks_history or any(map(has_open_stream, runs)):
        return
    started_at = max((run.started_at for run in runs), default=0)
    if _expects_stream(timing, longest_stream_s(version.definition), started_at, schedule.next_at, facts.now):
        detail = f"No stream is running, and the next one starts at {format_time(schedule.next_at)}."
        advice = f"`hourglass schedule run-now {schedule.schedule}` starts one."
        yield build_problem(UNHEALTHY, Reason.SERVICE_STOPPED, detail, advice)


def _expects_stream(timing: Schedule, stream_s: int, started_at: int, next_at: int, now: int) -> bool:
    """Return True if a timer should have a stream running now. Its latest stream began at `started_at`, if not 0."""
    wait_s = next_at - now
    gaps = measure_gaps(timing)
    if stream_s < gaps.shortest_s:  # No stream lasts until the next occurrence.
        return False
    # A shorter wait is an ordinary handover. A longer one is a `starts`, which may be beyond Python's calendar.
    if not GRACE_S < wait_s <= gaps.longest_s:
        return False
    gap_s = measure_gap_before(timing, next_at)
    if wait_s > gap_s or (now < timing.first_at and not started_at):  # The schedule has not begun.
        return False
    if gap_s <= stream_s:
        return True
    due_at = next_at - gap_s
    return due_at > timing.first_at and now + GRACE_S < _find_pause(timing, stream_s, started_at, due_at)


def _find_pause(timing: Schedule, stream_s: int, started_at: int, due_at: int) -> int:
    """Return when an uneven cron's planned pause begins, which is the end of the stream that covers `due_at`."""
    if timing.overlap is Overlap.WAIT:
        return max(started_at, due_at) + stream_s
    was_held_off = timing.overlap is Overlap.SKIP and started_at < due_at < started_at + stream_s
    return (started_at if was_held_off else due_at) + stream_s


def _judge_trigger(facts: ServiceFacts, trigger: Trigger, state: ServiceState) -> Iterator[ServiceProblem]:
    schedule = trigger.schedule
    if not trigger.is_trusted:
        detail = f"The creator does not trust its schedule {schedule.schedule} to start executions."
        yield build_problem(state, Reason.START_UNAUTHORIZED, detail, PUBLISH_ADVICE)
    if (
        (limits := schedule.limits)
        and schedule.usage
        and schedule.usage.gas_price_wei >= limits.max_gas_price_wei
    ):
        detail = (
            f"Gas costs more than the {format_gwei(limits.max_gas_price_wei)} that its schedule pays at most."
        )
        advice = (
            f"Wait for cheaper gas, or run `hourglass schedule limit {schedule.schedule} --max-gas-price …`. If "
            "`hourglass release publish` was interrupted, run it again."
        )
        yield build_problem(state, Reason.SCHEDULE_UNPAID, detail, advice)
        return
    # An occurrence that waits for the previous execution is not missed, and must not hide a lack of funds.
    waiting = (
        schedule if schedule.next_at is None else replace(schedule, next_at=max(schedule.next_at, facts.now))
    )
    statuses = [describe_schedule(waiting, facts.now)]
    if trigger.due is not None:
        statuses.insert(0, describe_schedule(waiting, facts.now, trigger.due, trigger.refusal))
    for status in sorted(statuses, key=lambda status: status.cause is Reason.SCHEDULE_RUNS_DRY):
        if status.cause is Reason.SCHEDULE_RUNS_DRY:
            until = format_time(max(schedule.lasts_until or 0, facts.now))
            detail = (
                f"The {format_ether(schedule.funds_wei)} that pay for its starts last until about {until}."
            )
            yield build_problem(AT_RISK, status.cause, detail, status.advice)
            return
        if status.cause not in (None, Reason.NOT_DUE):
            yield build_problem(state, status.cause, status.sentence, status.advice)
            return


def judge_table_use(use: TableUse, start_state: ServiceState) -> Iterator[ServiceProblem]:
    """Yield a problem if a table is rejected, or will expire before its successor is due."""
    state = start_state if use.is_for_start else UNHEALTHY
    if (table := use.table) is None:
        detail = f"{use.subject} has no operator table yet."
        yield build_problem(
            state, Reason.TABLE_UNAVAILABLE, detail, Remedy.RESET.value if use.is_handed_over else ""
        )
        return
    verdict = judge_table(table, use.limits)
    if not verdict.is_accepted:
        yield build_problem(
            state, verdict.reason, f"{use.subject} cannot work. {verdict.detail}", verdict.advice
        )
    elif verdict.valid_until is not None:
        is_overdue = table.overdue_at is not None and table.as_of > table.overdue_at
        if is_overdue or verdict.valid_until < (table.overdue_at or table.as_of + SHORT_NOTICE_S):
            detail = f"{use.subject} needs a newer operator table by {format_time(verdict.valid_until)}."
            if is_overdue:
                yield build_problem(AT_RISK, Reason.TABLE_OVERDUE, detail, table.remedy_for_age.value)
            else:
                yield build_problem(AT_RISK, Reason.TABLE_STALE, detail)


def judge_funds(facts: ServiceFacts) -> Iterator[ServiceProblem]:
    """Yield a balance that cannot pay for a delivery, and gas deposits that will soon be empty."""
    # A running execution has locked the gas of its results, but not that of their delivery.
    has_deliveries = any(receiver.is_on_source and receiver.feed is None for receiver in facts.receivers)
    owes_delivery = has_deliveries and bool(running_runs(facts))
    for schedule in (trigger.schedule for trigger in facts.triggers if owes_delivery):
        if (payer := schedule.sponsor) is None or schedule.usage is None:
            continue
        cost_wei = max(1, (DELIVER.gas + CONSUMER_GAS) * schedule.usage.gas_price_wei)
        if (left_wei := payer.available_to_finish) < cost_wei:
            is_empty = payer.balance < cost_wei
            left = "the balance" if is_empty else "the rest of today's budget"
            detail = (
                f"A delivery costs about {format_ether(cost_wei)}, but {left} is {format_ether(left_wei)}."
            )
            yield build_problem(
                UNHEALTHY, Reason.BALANCE_SPENT, detail, BALANCE_ADVICE if is_empty else BUDGET_ADVICE
            )
    for funds in facts.funds or ():
        if funds.kind == "gas deposit" and is_running_out(funds.lasts_until, facts.now):
            detail = (
                f"The gas deposit of {format_ether(funds.wei)} on chain {funds.chain_id} lasts until about "
                f"{format_time(funds.lasts_until or facts.now)}."
            )
            remedy = f"Add ether with `hourglass gas deposit ETHER --chain {funds.chain_id}`."
            yield build_problem(AT_RISK, Reason.FEED_UNPAID, detail, remedy)
