"""Finds the stretches in which nothing can happen, so that a life can skip them.

Nodes are not restarted, and all their clocks advance. They wake shortly before anything is due on the chain or in the
life, and at least once in MAX_SKIP_S.
"""

from itertools import takewhile
from math import inf

from hourglass.testing.fakes.chain.schedule_state import TimedScheduleState
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.schedules.terms import Overlap
from hourglass.workflow.streams.series import tick_schedule_of
from life import memory_books
from life.chain import now
from life.launch import BLOCK_S, HOUR, MINUTE
from life.oracle import NOTICE_S, RESUME_S, TABLE_TOO_OLD, deadline_of
from life.skipped_ticks import count_ticks

WAKE_S = 2 * BLOCK_S
"""The time that nodes get to catch up after a skip. Alerts are not evaluated meanwhile."""
SETTLE_S = 3 * BLOCK_S
"""The time for which nodes keep running after an event or a transaction."""
CATCH_UP_S = 3 * MINUTE
"""The time that the manual allows a tick. If its leader is down, it needs a second round."""
MAX_SKIP_S = 24 * HOUR


def skippable_s(world) -> int:
    """Return the length of the quiet stretch that begins now, in whole slots."""
    if now() < max(world.woke_at + WAKE_S, world.changed_at + SETTLE_S) or world.chain.ledger._pool:
        return 0
    if is_catching_up(world) or world.awake_until > now() or world.tables.is_awaiting_refresh:
        return 0
    is_blocked = _is_blocked(world)
    calm_s, service = now() - world.changed_at, world.service
    if not is_blocked and calm_s < 2 * RESUME_S and (_is_busy(world) or _is_recovering(world)):
        return 0
    moments = [now() + MAX_SKIP_S, *world.moments, *(time - world.chain.epoch for time in _due_times(world))]
    moments += [deadline_of(work, service.within_s, world.periods) - MINUTE for work in service.outstanding]
    if calm_s < NOTICE_S if is_blocked else _awaited_work(world):
        moments.append(now() + (4 * calm_s if calm_s > NOTICE_S else 7 * MINUTE))
    if world.alerts.has_pending:
        moments.append(now() + 6 * MINUTE)
    next_moment = min(moment for moment in moments if moment > now() - SETTLE_S)
    seconds = int(_align_with_slow_ticks(world, next_moment - WAKE_S) - now()) // BLOCK_S * BLOCK_S
    return seconds if seconds > WAKE_S else 0


def is_catching_up(world) -> bool:
    """Return True while nodes still work on the tick of a slow stream that began before they woke."""
    if now() > world.woke_at + CATCH_UP_S or world.latest_value is None or _is_blocked(world):
        return False
    age_s = world.chain.epoch + now() - world.latest_value.time
    streams = (ticks for _, _, ticks in _open_phases(world.chain.state) if ticks is not None)
    return any(RESUME_S < ticks.interval_s < age_s for ticks in streams)


def _is_blocked(world) -> bool:
    """Return True if nodes can do nothing. They keep trying a call that does not help."""
    return any(cause.is_obstacle and not cause.is_in_target for cause in world.current)


def _awaited_work(world):
    """Return the outstanding work, unless it is so late that it no longer keeps the nodes awake."""
    service = world.service
    return [
        work
        for work in service.outstanding
        if now() < deadline_of(work, service.within_s, world.periods) + HOUR
    ]


def _align_with_slow_ticks(world, wake_at):
    """Wake early in a long tick, because endpoints prune the block that it reads."""
    epoch = world.chain.epoch
    for _, _, ticks in _open_phases(world.chain.state):
        if ticks is not None:
            due = ticks.due_time(ticks.tick_at(epoch + wake_at)) - epoch
            if now() < due < wake_at - NOTICE_S:
                return due + MINUTE
    return wake_at


def _open_phases(state):
    """Yield each open phase's state, and its ticks if it is a stream."""
    for execution in state.executions.values():
        if execution.status is ExecutionStatus.RUNNING:
            for index in execution.open_phases:
                phase, ticks = execution.phase(index), None
                definition = state.workflows[execution.workflow_id].definition.phases[index]
                if definition.is_stream:
                    started_at = state.attempt_starts[execution.execution_id, index].at
                    ticks = tick_schedule_of(definition.metadata, started_at, phase.started.deadline)
                yield index, phase, ticks


def _is_recovering(world) -> bool:
    """Return True if a skip would stretch a node's recovery from minutes to hours."""
    ended = {period.cause for period in world.periods if 0 <= now() - period.end < RESUME_S + MINUTE}
    if world.service.project.workflow.awaited:
        return (
            TABLE_TOO_OLD in ended
        )  # Rejected events are in their backoff, also those that lead to no work.
    if world.service.forwarder is not None and any(cause.is_obstacle for cause in ended):
        return True  # Nothing is outstanding while an idle keeper's start or renewal is in its backoff.
    recent = takewhile(lambda firing: firing.at > now() - MINUTE, reversed(world.alerts.firings))
    return bool(ended) and any(firing.text.startswith("AgentMissesTicks") for firing in recent)


def _is_busy(world) -> bool:
    time, is_awaiting_tick = world.chain.epoch + now(), False
    definition = world.service.first_phase
    for index, phase, ticks in _open_phases(world.chain.state):
        if ticks is None:
            if index or (definition.timeout_s < 2 * HOUR and phase.started.attempt == 1):
                return True
        elif (
            world.latest_value is None
            or time - world.latest_value.time > ticks.interval_s + MINUTE
            or time - ticks.started_at < MINUTE
        ):
            return True
        else:
            is_awaiting_tick = ticks.interval_s > RESUME_S
    return bool(_awaited_work(world)) and not is_awaiting_tick


def _due_times(world):
    """Yield the chain times at which a node has something to do."""
    state, time = world.chain.state, world.chain.epoch + now()
    phases = list(_open_phases(state))
    yield world.chain.table.reference_timestamp + world.tables.usable_age_s
    # Nodes wake after a refresh has become due, so that their first poll finds it.
    yield from (due_at + WAKE_S + BLOCK_S for due_at in world.tables.due_times())
    yield from memory_books.due_times(state)
    for escrow in state.at_cost.escrows.values():
        # A backup's turn for a recount comes after the leader's.
        for ended_at in filter(None, (*escrow.result_times.values(), escrow.ended_at)):
            yield from range(ended_at + MINUTE, ended_at + 3 * MINUTE, MINUTE)
    for _, phase, ticks in phases:
        yield phase.started.deadline
        if ticks is not None:
            yield from (ticks.due_time(ticks.tick_count - back) for back in range(2))
            if world.service.outstanding and ticks.interval_s > RESUME_S:
                yield from (ticks.due_time(ticks.tick_at(time) + ahead) for ahead in range(2))
    for schedule in state.schedules.values():
        kind = schedule.kind
        if isinstance(kind, TimedScheduleState):
            if world.service.is_thinned:
                yield kind.next_at if world.service.outstanding else inf
            elif kind.schedule.overlap is Overlap.START:
                yield kind.next_at
            elif not phases and not _is_blocked(world) and now() - world.changed_at < 2 * RESUME_S:
                yield time


def count_skipped_ticks(world, seconds):
    running = {
        phase.started.execution_id: ticks for _, phase, ticks in _open_phases(world.chain.state) if ticks
    }
    for operator in (operator for operator in world.operators if operator.node is not None):
        can_work = operator.is_online and not _is_blocked(world)
        count_ticks(operator.node, running, world.chain.epoch + now(), seconds, can_work)
