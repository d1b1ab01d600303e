"""Decides whether an agent may begin a tick before an aggregator has requested it. Performs no I/O.

Normally it may: that saves a round trip, and shows a restarted aggregator which streams run. While aggregators shed
ticks, the work would be wasted. Requests are unsigned, but a false one only makes a tick wait for its request.
"""

from dataclasses import dataclass, field, replace
from math import inf

from agent.rules.checks import ChainSnapshot
from hourglass.certificate.slots import ObservationSlot
from hourglass.common.bounded_cache import BoundedCache
from hourglass.workflow.identifiers import ZERO_ADDRESS, Tick
from messages.types import PhaseRequest

MAX_ATTEMPTS = 4_096
PACED_S = 15.0
"""Seconds after a paced request for any stream during which every tick needs an invitation."""


@dataclass(slots=True)
class Invitations:
    """The ticks that aggregators are known to want. A request that is not paced also invites the following tick."""

    _latest: BoundedCache[ObservationSlot, int] = field(default_factory=lambda: BoundedCache(MAX_ATTEMPTS))
    paced_at: float = -inf

    def record(self, request: PhaseRequest, now: float) -> None:
        """Record an aggregator's request for a tick."""
        attempt = request.slot.at_tick(Tick(0))
        tick = request.slot.tick
        if request.paced:
            self.paced_at = now
        invited = tick if request.paced else max(tick + 1, self._latest.get(attempt, 0))
        self._latest.put_most_recent(attempt, invited)

    def may_begin(self, slot: ObservationSlot, now: float) -> bool:
        """Return True if the agent may begin this tick unasked."""
        return now > self.paced_at + PACED_S or slot.tick <= self._latest.get(slot.at_tick(Tick(0)), 0)


def next_tick(request: PhaseRequest, snapshot: ChainSnapshot) -> tuple[PhaseRequest, float] | None:
    """Return a request for the next tick and the seconds until it is due, or None after the last tick.

    `request` must be a verified request for a tick that is already due.
    """
    schedule = snapshot.schedule
    now = snapshot.tick_time
    tick = schedule.tick_at(now)
    if tick >= schedule.tick_count:
        return None
    next_slot = request.slot.at_tick(Tick(tick + 1))
    next_request = replace(request, slot=next_slot, wanted=(), aggregator=ZERO_ADDRESS)
    return next_request, schedule.due_time(tick + 1) - now
