"""Compares one case's calls with the reference interpreter, and the account of its event with those calls."""

from collections import Counter
from dataclasses import dataclass
from math import inf

from life.launch import HOUR, MINUTE
from life.oracle import format_time

from hourglass.extensions.services.health import EventOutcome, ServiceState
from hourglass.reasons import Reason
from outages.outcomes import ABANDONED

LISTED_WITHIN_S = MINUTE
STALLED_S = HOUR
"""The time without progress after which an event's service must not be called healthy."""
RETURN_S = 5 * MINUTE
AWAITED_S = 4 * MINUTE
"""A wait of five minutes must see a delivery that follows its result within this time."""


@dataclass(frozen=True)
class Finding:
    kind: str
    detail: str


class Audit:
    """The findings of one case. `usual_s` is the time that its event takes without a fault."""

    def __init__(self, world, usual_s):
        self.world, self.service, self.plan, self.usual_s = world, world.service, world.service.plan, usual_s
        self.author_acted_at, self.fault_ended_at, self._findings = inf, inf, {}

    @property
    def findings(self) -> list[Finding]:
        return list(self._findings.values())

    def add(self, kind, detail=""):
        """Record the first finding of each kind."""
        self._findings.setdefault(kind, Finding(kind, detail))

    # ── The calls ──

    @property
    def acted(self) -> frozenset[str]:
        return frozenset(name for _, name in self.service.acted)

    @property
    def right_outcomes(self):
        acted_at, certified_at = {name: time for time, name in self.service.acted}, self.service.certified_at
        expiring = self.plan.lifetimes.keys() - self.plan.owed
        late = {name for name in expiring if acted_at.get(name, inf) > certified_at.get(name, 0) + AWAITED_S}
        return self.plan.list_right_outcomes(late)

    @property
    def missing(self) -> frozenset[str]:
        """The calls that have yet to act, in the right outcome that the chain is closest to."""
        acted, outcomes = self.acted, self.right_outcomes
        rests = [calls - acted for calls in outcomes if acted <= calls] or [outcomes[0] - acted]
        return min(rests, key=lambda rest: (len(rest & self.plan.owed), len(rest)))

    def check_calls(self):
        if twice := [name for name, times in Counter(self.service.called_phases).items() if times > 1]:
            self.add("a call acted twice", f"{twice}")
        if not any(self.acted <= calls for calls in self.right_outcomes):
            expected = [sorted(calls) for calls in self.right_outcomes]
            self.add(
                "a call of a branch not taken acted", f"{sorted(self.acted)}, instead of one of {expected}"
            )
        for operator, slot in self.world.hub.signed_twice:
            self.add("an operator signed twice", f"{operator} in {slot}")
        for time, text in self.world.crashes:
            self.add("a node logged an exception", f"{format_time(time)} {text}")

    # ── The account ──

    def find_entry(self, health):
        log, entries = self.service.event_log, health.events.entries if health.events else ()
        return next((each for each in entries if each.transaction_hash == log.tx_hash), None)

    async def check_end(self, is_dismissed=False):
        """Check the status once nothing more will happen without the author."""
        health = await self.world.status.read()
        entry, is_lost = self.find_entry(health), bool(self.missing) and not is_dismissed
        if is_lost and health.state is not ServiceState.UNHEALTHY:
            self.add("a lost call is not reported", f"{sorted(self.missing)}: {describe_health(health)}")
        if not is_lost and health.state is not ServiceState.HEALTHY and not self._may_lack_money(health):
            self.add("a settled event leaves a problem", describe_health(health))
        done = EventOutcome.ACTED if self.acted else EventOutcome.NOT_NEEDED
        expected = EventOutcome.DISMISSED if is_dismissed else EventOutcome.LOST if is_lost else done
        if entry is not None and entry.outcome is not expected:
            self.add("the account ends wrong", f"{entry.outcome.value}, not {expected.value}. {entry.detail}")
        if health.events and len(health.events.entries) != 1 + self.service.false_alarms:
            self.add("the account miscounts the events", f"{len(health.events.entries)}")

    def _may_lack_money(self, health):
        """Return True for a mere risk after a fault that has cost much gas."""
        return health.state is ServiceState.AT_RISK and self.world.author.has_seen_spike_today

    def check_readings(self, readings):
        """Check each reading against the calls that had acted by then, and against those that followed."""
        event_at, outcomes = self.service.event_at, self.right_outcomes
        for reading in (each for each in readings if each.time > event_at):
            health, at = reading.health, format_time(reading.time)
            entry, is_healthy = self.find_entry(health), health.state is ServiceState.HEALTHY
            is_open = reading.calls not in outcomes and reading.time < self.author_acted_at
            if is_healthy and is_open and self._has_stalled(reading.time):
                self.add("healthy while a call is overdue", at)
            if entry is not None:
                self._check_entry(entry, reading, outcomes)
            elif reading.time > event_at + LISTED_WITHIN_S:
                self.add("the account lacks the event", f"{at} {describe_health(health)}")
        firings = (each for each in self.world.alerts.firings if each.text.startswith(ABANDONED))
        # The alert does not name its event, so it may be about a false alarm.
        firing = None if self.service.false_alarms else next(firings, None)
        if firing and (later := self._acted_without_author_after(firing.at)):
            self.add("an abandoned event acted", f"{later}, after the alert of {format_time(firing.at)}")

    def _has_stalled(self, time):
        """Return True if the event has made no progress for long, unless nodes are just returning from the fault."""
        changed_at = max(
            (each for each, _ in self.service.changes if each <= time), default=self.service.event_at
        )
        return time > changed_at + STALLED_S and not 0 <= time - self.fault_ended_at < RETURN_S

    def _check_entry(self, entry, reading, outcomes):
        at, calls = format_time(reading.time), sorted(reading.calls)
        said = f"{at} {entry.outcome.value}, with the calls of {calls}. {entry.detail}"
        if entry.outcome in (EventOutcome.ACTED, EventOutcome.NOT_NEEDED):
            if reading.calls not in outcomes or bool(reading.calls) != (entry.outcome is EventOutcome.ACTED):
                self.add("the account settles an event that has not acted", said)
        elif entry.outcome is EventOutcome.LOST:
            if reading.health.state is not ServiceState.UNHEALTHY:
                self.add("not unhealthy with a lost event", said)
            later = self._acted_without_author_after(reading.time)
            # An expired call is lost, although the event's other calls may still act.
            is_partly_lost = entry.reason is Reason.CALL_EXPIRED and self._has_lacked_a_call()
            if later and not is_partly_lost:
                self.add("a lost event acted without its author", f"{later}, after {said}")

    def _acted_without_author_after(self, time):
        return [name for acted_at, name in self.service.acted if time < acted_at < self.author_acted_at]

    def _has_lacked_a_call(self):
        return frozenset(self._acted_without_author_after(0)) not in self.right_outcomes


def describe_health(health) -> str:
    return f"{health.state.value} {[f'{each.reason.code}: {each.detail}' for each in health.problems]}"
