"""Finds the stretches that a test of an outage may skip.

The rule knows nothing about the nodes' timers. A skip is only a few times as long as the calm before it, so a backoff
of any length ends at most that much later than it should. Nodes are awake around each deadline.
"""

from life.chain import now
from life.launch import BLOCK_S, DAY, MINUTE

from hourglass.workflow.execution.state import ExecutionStatus

AWAKE_S = 3 * BLOCK_S
"""The time for which nodes run between two skips."""
SETTLE_S = 90
"""The time for which nodes run after a change. It lets a backup replace a leader."""
GROWTH = 3
LONGEST_SKIP_S = 2 * DAY


def skippable_s(world) -> int:
    """Return the length of the stretch that may be skipped now, in whole slots."""
    if now() < max(world.woke_at + AWAKE_S, world.changed_at + SETTLE_S, world.awake_until):
        return 0
    if world.tables.is_awaiting_refresh or world.chain.ledger._executable_transactions():
        return 0
    calm_s = now() - world.changed_at
    moments = [now() + min(GROWTH * calm_s, LONGEST_SKIP_S), *world.moments]
    moments += [time - world.chain.epoch for time in _due_times(world)]
    next_moment = min(moment for moment in moments if moment > now() - AWAKE_S)
    seconds = int(next_moment - 2 * BLOCK_S - now()) // BLOCK_S * BLOCK_S
    return seconds if seconds > 2 * BLOCK_S else 0


def _due_times(world):
    yield from (due_at + 3 * BLOCK_S for due_at in world.tables.due_times())
    state = world.chain.state
    for execution in state.executions.values():
        if execution.status is ExecutionStatus.RUNNING:
            for index in execution.open_phases:
                deadline = execution.phase(index).started.deadline
                # Operators need a last chance to certify a result, and a backup one to send the timeout.
                yield from (deadline - 2 * MINUTE, deadline, deadline + MINUTE)
