"""Judges a life by its effects. It knows what really happened, and nothing about the nodes' state.

1. Work that is due is done once, within the service's stated time.
2. While an obstacle makes that impossible, an alert names it: beforehand, if it can be foreseen.
3. Once the obstacle ends, the work is done within RESUME_S more.
4. Every alert has a cause.
5. Operators are paid without sending a transaction (`pay.py`).
6. `hourglass status` says what is true (`status.py`).

One loss is a stated limit, and is counted as "expired": an event that a missed table delays for more than a day.
"""

import re
from collections import Counter
from dataclasses import dataclass, field
from math import inf

from life.launch import DAY, HOUR, MINUTE

RESUME_S = 5 * MINUTE
NOTICE_S = 15 * MINUTE
"""The time within which an alert must name an obstacle that holds up work."""
FOREWARNING_S = 12 * HOUR
EVENT_LIFE_S = DAY - 30 * MINUTE
LINGER_FACTOR = 3
"""An alert may outlast its cause by RESUME_S and this many stated times, because it looks back over several ticks."""


@dataclass(frozen=True)
class Cause:
    """Something that is wrong. The patterns match an alert's name, followed by its reason code."""

    name: str
    named_by: str
    symptoms: str = "$"
    is_obstacle: bool = False
    is_foreseeable: bool = False


ABSENCE = "StreamOperatorAbsent|AgentMissesTicks|OperatorSilent|ThresholdAtRisk|PhaseAtRisk"
STALL = f"EventAbandoned|StreamStalled|StreamNotStarted|{ABSENCE}"
NODE_DOWN = Cause("a node is down", "NodeDown", ABSENCE)
ENDPOINT_DOWN = Cause(
    "an endpoint is down",
    "NodeNotReady chain_unreachable",
    f"ChainLags|FeedStands|ScheduleStands chain_unreachable|{STALL}",
)
BUS_DOWN = Cause("the bus is down", "NodeNotReady bus_unreachable", f"BusLags|{STALL}", is_obstacle=True)
NO_QUORUM = Cause(
    "too few nodes are online", f"{NODE_DOWN.named_by}|{ENDPOINT_DOWN.named_by}", STALL, is_obstacle=True
)
OPERATORS_LEFT = Cause("operators have left", "StreamOperatorAbsent", STALL, is_obstacle=True)
OPERATOR_GONE = Cause("a running stream's table has an operator that has left", "StreamOperatorAbsent")
VOTE_UNCOVERED = Cause("operators are missing from a vote that has yet to end", "PhaseAtRisk")
VOTE_STRANDED = Cause(
    "a vote has no quorum until its next daily attempt", "PhaseAtRisk", ABSENCE, is_obstacle=True
)
TABLE_LATE = Cause("the weekly table is overdue", "TableOverdue|TableGoingStale")
TABLE_TOO_OLD = Cause(
    "the latest table would expire during a new phase",
    TABLE_LATE.named_by,
    "(ScheduleStands|TableRejected) table_stale|EventAbandoned",
    is_obstacle=True,
    is_foreseeable=True,
)
DEPOSIT_LOW = Cause("a deposit is low", "ScheduleRunsDry|GasDepositLow")
UNCOVERED = "ResultUncovered|DeliveryUnpaid"
FUNDS_SPENT = Cause(
    "the author's balance or budget cannot pay for a start",
    f"ScheduleStands balance_spent|ScheduleRunsDry|{UNCOVERED}",
    f"EventAbandoned|{STALL}",
    is_obstacle=True,
)
GAS_ABOVE_CAP = Cause("gas costs more than the fee vault reimburses", f"ScheduleRunsDry|{UNCOVERED}")
RESERVE_LOW = Cause("the reserve could not pay for a halt", "FeedReserveLow")
AGGREGATORS_POOR = Cause("the aggregators could not advance the gas of a halt", "HaltUnaffordable")
GAS_UNPAID = Cause(
    "a due update costs more than the author has agreed to pay", "FeedUnpaid", is_obstacle=True
)
HALTED = Cause("the price is beyond the bounds of the halted feed", "FeedHalted", is_obstacle=True)
SOURCES_DOWN = Cause(
    "most price sources are down",
    "StreamOperatorAbsent handler_failed|AgentMissesTicks|StreamIdle",
    STALL,
    is_obstacle=True,
)
RISKS = (TABLE_LATE, DEPOSIT_LOW, GAS_ABOVE_CAP, RESERVE_LOW)
"""The causes that will stop a service if they last."""


@dataclass
class Period:
    cause: Cause
    start: float
    end: float = inf


@dataclass
class Work:
    what: str
    due_at: float
    done_at: float = inf
    event_at: float = inf
    """The time of the event that causes the work, if one does."""
    retry_s: int = 0
    """The wait for the next occurrence, if the template does not retry one that an obstacle has spoiled."""
    within_s: int | None = None
    """The stated time, if it differs from the service's."""
    despite: tuple = ()
    """The obstacles that are no excuse."""


@dataclass(frozen=True)
class Firing:
    """An alert that was firing at one evaluation."""

    at: float
    node: str
    text: str


@dataclass
class Verdict:
    counts: Counter = field(default_factory=Counter)
    faults: list = field(default_factory=list)

    def add_fault(self, kind, time, text):
        self.counts[kind] += 1
        self.faults.append(f"{format_time(time)} {kind}: {text}")


def format_time(time: float) -> str:
    time = int(time)
    return f"day {time // DAY:2} {time % DAY // HOUR:02}:{time % HOUR // MINUTE:02}:{time % MINUTE:02}"


def deadline_of(work: Work, within_s: int, periods) -> float:
    """Return the time by which the work must be done. `periods` is ordered by start."""
    within_s = work.within_s or within_s
    deadline = work.due_at + within_s
    for period in periods:
        if period.cause.is_obstacle and period.cause not in work.despite and period.start <= deadline:
            deadline = max(deadline, period.end + RESUME_S + within_s + work.retry_s)
    return deadline


def has_expired(work: Work, periods) -> bool:
    """Return True if no table was usable until the work's event was too old for operators to accept."""
    return any(
        period.cause is TABLE_TOO_OLD
        and period.start < work.due_at + NOTICE_S
        and period.end > work.event_at + EVENT_LIFE_S
        for period in periods
    )


def judge(works, within_s, unwanted, periods, firings, end) -> Verdict:
    verdict, possible = Verdict(), [work for work in works if not has_expired(work, periods)]
    for work in works:
        deadline = deadline_of(work, within_s, periods)
        if work.done_at == inf and deadline > end:
            continue
        verdict.counts["due"] += 1
        if work.done_at <= deadline:
            verdict.counts["on time" if work.done_at <= deadline_of(work, within_s, ()) else "held up"] += 1
        elif work.done_at == inf and has_expired(work, periods):
            verdict.counts["expired"] += 1
        elif work.done_at == inf:
            verdict.add_fault("missed", work.due_at, work.what)
        else:
            verdict.add_fault("late", work.due_at, f"{work.what}, done on {format_time(work.done_at)}")
    for time, what in unwanted:
        verdict.add_fault("unwanted", time, what)
    for period in periods:
        held_up = works if period.cause is TABLE_TOO_OLD else possible
        if period.cause.is_obstacle and not _is_announced(period, held_up, within_s, firings, end):
            verdict.add_fault("unannounced", period.start, period.cause.name)
    latest = {}
    for firing in firings:
        if not any(_explains(period, firing, LINGER_FACTOR * within_s + RESUME_S) for period in periods):
            if firing.at > latest.get(firing.text, -inf) + DAY:
                verdict.add_fault("false alerts", firing.at, f"{firing.text} on {firing.node}")
            latest[firing.text] = firing.at
    verdict.faults.sort()
    return verdict


def _is_announced(period, works, within_s, firings, end) -> bool:
    times = [firing.at for firing in firings if re.match(period.cause.named_by, firing.text)]
    for work in works:
        blocked_at = max(period.start, deadline_of(work, within_s, ()))
        if blocked_at + NOTICE_S < min(period.end, work.done_at, end):
            if period.cause.is_foreseeable:
                return any(period.start - 5 * DAY <= time <= blocked_at - FOREWARNING_S for time in times)
            return any(period.start <= time <= blocked_at + NOTICE_S for time in times)
    return True


def _explains(period, firing, linger_s) -> bool:
    cause = period.cause
    is_current = period.start <= firing.at <= period.end + linger_s
    return is_current and bool(re.match(f"{cause.named_by}|{cause.symptoms}", firing.text))
