"""Computes the next tick, so that an agent can observe it on schedule without waiting for a request."""

from dataclasses import replace

from agent.rules.checks import ChainSnapshot
from hourglass.workflow.identifiers import ZERO_ADDRESS, Tick
from messages.types import PhaseRequest


def next_tick(request: PhaseRequest, snapshot: ChainSnapshot) -> tuple[PhaseRequest, float] | None:
    """Return a request for the next tick and the seconds until it is due, or None after the last tick.

    `request` must be a verified request for a tick that is already due.
    """
    schedule, now = snapshot.schedule, snapshot.tick_time
    tick = schedule.tick_at(now)
    if tick >= schedule.tick_count:
        return None
    next_slot = request.slot.at_tick(Tick(tick + 1))
    next_request = replace(request, slot=next_slot, wanted=(), aggregator=ZERO_ADDRESS)
    return next_request, schedule.due_time(tick + 1) - now
