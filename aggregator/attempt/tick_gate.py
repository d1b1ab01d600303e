"""Decides which ticks of one attempt this node opens, and sheds the others. Performs no I/O.

A stream that has shed a tick is *paced* for some time. Agents then begin none of its ticks unasked, and
only a tick's leader admits it, so that several aggregators do not each add their own choice of ticks. The others
collect the signatures without asking.
"""

from collections.abc import Callable, Container
from dataclasses import dataclass, field
from math import inf

from aggregator.admission.claims import Claim, Urgency, tick_urgency
from aggregator.admission.window import CALM_S
from aggregator.attempt.places import Places
from aggregator.attempt.ticks import TickTracker
from hourglass.workflow.execution.aggregator_order import submission_order
from hourglass.workflow.identifiers import Tick
from hourglass.workflow.streams.latest import RETAINED_TICKS
from hourglass.workflow.streams.tick_clock import TOLERANCE_S

START_S = 1.0
"""The time after it is due in which a tick may always begin, however slow its handler."""


@dataclass(slots=True)
class TickGate:
    """The admission of one attempt's ticks. `now` is event loop time, and `tick_time` comes from the tick clock."""

    ticks: TickTracker
    places: Places
    on_granted: Callable[[], None] = field(default=lambda: None, repr=False)
    """Called when the waiting tick may open. The driver then wakes the session."""
    shed: int = 0
    """The number of ticks that this node leads and has shed."""
    shed_at: float = -inf
    is_closed: bool = False
    _urgency: Urgency = field(init=False)
    _position: int | None = field(init=False)
    """This node's position in the rotation of ticks, or None if it is not on the allowlist."""
    _waiting: Claim | None = None
    _waits_from: int = 0
    """The first tick of the current wait that has not been counted as shed."""
    _first_tick: int = 0
    """The tick that was current when this node opened the attempt."""
    _clock_offset: float = 0.0
    _clock_read_at: float = -inf

    def __post_init__(self) -> None:
        terms = self.ticks.terms
        order = submission_order(terms.aggregators, terms.slot.execution_id, terms.slot.phase_index)
        self._position = order.index(terms.me) if terms.me in order else None
        self._urgency = tick_urgency(terms.phase)

    @property
    def is_waiting(self) -> bool:
        """True while a tick waits for its place. The session needs no timer for the next tick meanwhile."""
        return self._waiting is not None

    def is_paced(self, now: float) -> bool:
        """Return True if the stream has recently shed a tick, or is still waiting for one that has ended."""
        schedule = self.ticks.schedule
        if self.is_waiting and schedule.tick_at(now + self._clock_offset) > self._waits_from:
            return True
        is_congested = self.places.admission.is_congested(self.ticks.terms.owner)
        return now < self.shed_at + CALM_S + (schedule.interval_s if is_congested else 0)

    def may_shed_next(self, now: float) -> bool:
        """Return True if agents should not begin the next tick unasked."""
        is_routine = self._urgency is not Urgency.ALARM
        return self.is_paced(now) or (
            is_routine and self.places.admission.is_backlogged(self.ticks.terms.owner)
        )

    def set_clock(self, tick_time: float, now: float) -> None:
        """Record a reading of the tick clock."""
        self._clock_offset = tick_time - now
        self._clock_read_at = now
        self._first_tick = self._first_tick or self.ticks.schedule.tick_at(tick_time)

    def skip_ended(self, opened: Container[Tick], tick_time: float, now: float) -> None:
        """Abandon the ticks that have ended without a place, and the earlier ticks for which there is no room."""
        if self._is_clock_stale(now):
            return
        ticks = self.ticks
        admission = self.places.admission
        current = ticks.schedule.tick_at(tick_time)
        is_running = not ticks.is_window_closed(current, tick_time)
        if self.is_waiting:
            ended = [Tick(tick) for tick in range(self._waits_from, current + (not is_running))]
            self._waits_from += len(ended)
            if lost := sum(self._leads(t) and t not in opened and t not in ticks.certified for t in ended):
                self.shed += lost
                self.shed_at = now
                admission.record_shed(lost, 0, now, ticks.schedule.interval_s)
        lacks_room = ticks.schedule.keeps_latest and is_running and not admission.has_room_for_past_ticks
        if self.is_paced(now) or lacks_room:
            ticks.abandoned.update(
                tick
                for tick in ticks.open_ticks_at(tick_time)
                if tick not in opened
                and ticks.is_window_closed(tick, tick_time)
                and not self._must_recover(tick, tick_time)
            )

    def admit(self, opened: Container[Tick], tick_time: float, now: float) -> list[Tick]:
        """Return the further ticks that open now. The current tick may have to wait."""
        if self.is_closed or self._is_clock_stale(now):
            return []
        due = [tick for tick in self.ticks.open_ticks_at(tick_time) if tick not in opened]
        ended = [tick for tick in due if self.ticks.is_window_closed(tick, tick_time)]
        if len(ended) < len(due) and self._may_ask(due[-1], now):
            if not self._ask(due[-1], now):
                return []
        else:
            due = ended
            if self._waiting is not None and (self._waiting.granted_at is not None or not self.is_paced(now)):
                self.stop_waiting(now)
        for tick in ended:
            self.places.add(tick, claim := self._new_claim())
            self.places.admission.admit(claim, now)
        return due

    def try_admit(self, tick: Tick, now: float) -> bool:
        """Give a tick a place if it need not wait."""
        claim = self._new_claim()
        may_ask = not (self.is_closed or self.is_waiting) and self._may_ask(tick, now)
        if not may_ask or not self.places.admission.try_admit(claim, now):
            return False
        self.places.add(tick, claim)
        return True

    def follow(self, tick: Tick, now: float) -> bool:
        """Leave a recent tick of a paced stream to its leader, and return True if its signatures should be collected.

        The caller has only an unverified attestation, which must not keep a leader from requesting its own tick.
        """
        newest = self.ticks.schedule.tick_at(now + self._clock_offset + TOLERANCE_S)
        is_recent = newest - RETAINED_TICKS < tick <= newest and tick not in self.ticks.certified
        if not is_recent or self._may_ask(tick, now):
            return False
        self.ticks.abandoned.add(tick)
        return True

    def stop_waiting(self, now: float) -> None:
        """Give up the claim for the next place."""
        if (claim := self._waiting) is not None:
            self._waiting = None
            self.places.admission.release(claim, now)

    def _ask(self, tick: Tick, now: float) -> bool:
        """Return True if the tick has a place. Otherwise the stream waits for one."""
        if self.try_admit(tick, now):
            return True
        if self._waiting is None:
            self._waiting = self._new_claim()
            self._waits_from = tick
            self.places.admission.enqueue(self._waiting, now)
        if self._waiting.granted_at is None:
            return False
        self.places.add(tick, self._waiting)
        self._waiting = None
        return True

    def _must_recover(self, tick: Tick, tick_time: float) -> bool:
        """Return True if the tick may have been certified before a restart, and no later tick replaces it."""
        schedule = self.ticks.schedule
        may_be_alarm = self._urgency is Urgency.ALARM and tick_time < schedule.alarm_expiry(tick)
        return tick <= self._first_tick and (may_be_alarm or not schedule.keeps_latest)

    def _is_clock_stale(self, now: float) -> bool:
        """Return True if ticks may have passed unnoticed, because the session has waited without a timer."""
        return self.is_waiting and now > self._clock_read_at

    def _new_claim(self) -> Claim:
        terms = self.ticks.terms
        is_new = not self.places.has_settled
        urgency = min(self._urgency, Urgency.PHASE) if is_new else self._urgency
        return Claim(terms.owner, urgency, terms.workflow_name, is_new, self.on_granted, self._is_ready)

    def _is_ready(self, now: float) -> bool:
        tick_time = now + self._clock_offset
        schedule = self.ticks.schedule
        tick = schedule.tick_at(tick_time)
        lead_s = self.places.lead_s
        # Agents stop a handler when its tick ends, so a slow one waits for the next tick rather than start late.
        is_late = tick_time > max(schedule.due_time(tick) + START_S, schedule.close_time(tick) - lead_s)
        has_ended = tick_time >= schedule.last_window_end  # The stream must wake to finish.
        return has_ended or (self._may_ask(tick, now) and not is_late)

    def _may_ask(self, tick: Tick, now: float) -> bool:
        return self._leads(tick) or not self.is_paced(now)

    def _leads(self, tick: Tick) -> bool:
        return self._position is None or tick % len(self.ticks.terms.aggregators) == self._position
