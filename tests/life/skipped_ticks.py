"""Lets an operator count the ticks that a running stream would have had in a skip, so that its author pays for them."""

from hourglass.workflow.identifiers import Tick
from life.launch import BLOCK_S, MINUTE
from life.oracle import RESUME_S


def count_ticks(node, running, time, seconds, can_work):
    """`running` has the ticks of each running stream's execution, and `time` is the chain's at the skip's start."""
    for slot, count in node.io._stream_counts.items():
        ticks = running.get(slot.execution_id)
        latest = count.latest_tick
        if not ticks:
            continue
        if is_current := time - ticks.due_time(latest) <= ticks.interval_s + MINUTE:
            last = ticks.tick_at(time + seconds - MINUTE) - 1
            if last > latest:
                count.add(Tick(last), count.before(Tick(latest + 1)) + last - latest)
        # After an outage, a slow stream's next tick falls into the skip.
        would_resume = ticks.interval_s > RESUME_S and can_work
        if (own := node.io.missed_ticks._find(slot)) is None:
            continue
        # A renewed stream has no quorum, but its remaining operators keep observing it until its timeout.
        is_observing = time - ticks.due_time(max(own.observed, default=0)) <= ticks.interval_s + BLOCK_S
        if is_current or would_resume or is_observing:
            own.first_tick = ticks.tick_at(time + seconds + BLOCK_S)
