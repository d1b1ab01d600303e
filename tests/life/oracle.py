"""Judges a life by its effects. It knows what really happened, and nothing about the nodes' state.

1. Work that is due is done once, within the service's stated time.
2. While an obstacle makes that impossible, an alert names it: beforehand, if it can be foreseen.
3. Once the obstacle ends, the work is done within RESUME_S more.
4. Every alert has a cause.
5. Operators are paid without sending a transaction (`pay.py`).
6. `hourglass status` says what is true (`status.py`).
7. The author pays for certified work and needed gas, and for nothing else (`bill.py`).
8. A need that has passed is no longer owed. A call for it comes soon or not at all (`target.py`).
9. Aggregators refresh the AVS's own table within minutes of a cause (`tables.py`).

One loss is a stated limit with EigenLayer's tables, and is counted as "expired": an event that a missed table delays
for more than a day, unless its workflow owes calls.
"""

import re
from collections import Counter
from dataclasses import dataclass, field, replace
from math import inf

from life.launch import DAY, HOUR, MINUTE

RESUME_S = 5 * MINUTE
NOTICE_S = 15 * MINUTE
"""The time within which an alert must name an obstacle that holds up work."""
FOREWARNING_S = 12 * HOUR
EVENT_LIFE_S, OWED_EVENT_LIFE_S = DAY - 30 * MINUTE, 30 * DAY - 30 * MINUTE
LINGER_FACTOR = 3
"""An alert may outlast its cause by RESUME_S and this many stated times, because it looks back over several ticks."""


@dataclass(frozen=True)
class Cause:
    """Something that is wrong. The first two patterns match an alert's name, followed by its reason code."""

    name: str
    named_by: str | None
    """None if only `status` reports the cause, because no node's owner could repair it."""
    symptoms: str = "$"
    is_obstacle: bool = False
    is_foreseeable: bool = False
    codes: str = ""
    """The reason codes with which `status` names the cause."""
    side_codes: str = ""
    """The reason codes of its consequences."""
    shown_within_s: float = inf
    """The time from which `status` must name the cause, plus one interval of a slow stream."""
    is_unhealthy: bool = False
    """True if `status` must then say "unhealthy", and not only name a risk."""
    is_in_target: bool = False
    """True if nodes keep working, and notice its end only by retrying."""
    is_one_event: bool = False
    """True if it concerns only events that are lost already, so that it excuses no other work."""
    linger_s: int = 0
    """The time for which its alerts look back."""

    @property
    def changes_pace(self) -> bool:
        """True if a service spends more or less than usual."""
        return self.is_obstacle or self in (GAS_SPIKE, NEIGHBOUR_NOISY)


ABSENCE = "StreamOperatorAbsent|AgentMissesTicks|OperatorSilent|ThresholdAtRisk|PhaseAtRisk"
STALL = f"EventAbandoned|StreamStalled|StreamNotStarted|{ABSENCE}"
LATE_CODES = "call_overdue call_expired delivery_overdue feed_overdue"
QUORUM_CODES = (
    "stream_stalled stream_not_started operator_absent quorum_not_reached health_unknown chain_unreachable "
    "below_watermark"
)
NO_START_CODES = f"service_stopped schedule_unserved {LATE_CODES}"
SHOWN_S = 6 * MINUTE
"""The manual allows a tick or a result three minutes, and takes one of the last five as a sign of life."""
NODE_DOWN = Cause("a node is down", "NodeDown", ABSENCE)
ENDPOINT_DOWN = Cause(
    "an endpoint is down",
    "NodeNotReady chain_unreachable",
    f"ChainLags|FeedAuditIncomplete|FeedStands|ScheduleStands (chain_unreachable|transaction)|{STALL}",
)
PHASES_MISSED = Cause("no phase has had a result since an endpoint was down", None, ENDPOINT_DOWN.named_by)
"""An agent that has missed three phases in a row is not ready until it signs one."""
TICKS_UNSEEN = Cause("an aggregator may have missed a tick", None, "FeedValueUnverified", linger_s=HOUR)
BUS_DOWN = Cause(
    "the bus is down",
    "NodeNotReady bus_unreachable",
    f"BusLags|{STALL}",
    is_obstacle=True,
    codes=f"bus_unreachable {QUORUM_CODES}",
    side_codes=NO_START_CODES,
    shown_within_s=SHOWN_S,
)
NO_QUORUM = Cause(
    "too few nodes are online",
    f"{NODE_DOWN.named_by}|{ENDPOINT_DOWN.named_by}",
    STALL,
    is_obstacle=True,
    codes=QUORUM_CODES,
    side_codes=NO_START_CODES,
    shown_within_s=SHOWN_S,
)
OPERATORS_LEFT = Cause(
    "operators have left", "StreamOperatorAbsent", STALL, is_obstacle=True, codes=QUORUM_CODES
)
OPERATOR_GONE = Cause("a running stream's table has an operator that has left", "StreamOperatorAbsent")
VOTE_UNCOVERED = Cause("operators are missing from a vote that has yet to end", "PhaseAtRisk")
VOTE_STRANDED = Cause(
    "a vote has no quorum until its next daily attempt",
    "PhaseAtRisk",
    ABSENCE,
    is_obstacle=True,
    codes=QUORUM_CODES,
)
COUNT_UNSIGNED = Cause(
    "operators that were down when a vote began may not sign the first attempt to count it",
    "PhaseAtRisk",
    ABSENCE,
    is_obstacle=True,
    codes="below_watermark",
)
TABLE_LATE = Cause(
    "the weekly table is overdue",
    "TableOverdue|TableGoingStale",
    codes="table_overdue table_stale",
    shown_within_s=4 * HOUR,  # The manual gives a table three hours to arrive.
)
REFRESH_OVERDUE = replace(TABLE_LATE, name="nobody has refreshed the table", shown_within_s=SHOWN_S)
VERIFIER_LOW = Cause("the verifier's balance is low", "VerifierBalanceLow", linger_s=30 * MINUTE)
TABLE_TOO_OLD = Cause(
    "the latest table would expire during a new phase",
    TABLE_LATE.named_by,
    "(ScheduleStands|TableRejected) table_stale|EventAbandoned",
    is_obstacle=True,
    is_foreseeable=True,
    codes="table_overdue table_stale",
    side_codes=f"event_too_old {NO_START_CODES}",
    shown_within_s=SHOWN_S,
)
LOW_CODES = "schedule_runs_dry feed_unpaid balance_spent"
DEPOSIT_LOW = Cause("a deposit is low", "ScheduleRunsDry|GasDepositLow", codes=LOW_CODES)
NEARLY_DRY = Cause("the balance cannot pay for the next start", None, codes=LOW_CODES, shown_within_s=SHOWN_S)
UNCOVERED = "ResultUncovered|DeliveryUnpaid"
FUNDS_SPENT = Cause(
    "the author's balance or budget cannot pay for a start",
    f"ScheduleStands balance_spent|ScheduleRunsDry|{UNCOVERED}",
    f"EventAbandoned|{STALL}",
    is_obstacle=True,
    codes="balance_spent schedule_unpaid schedule_runs_dry delivery_unpaid",
    side_codes=f"quorum_not_reached {NO_START_CODES}",
)
GAS_ABOVE_CAP = Cause(
    "gas costs more than the fee vault reimburses",
    f"ScheduleRunsDry|{UNCOVERED}",
    codes=f"fee_too_low schedule_unpaid {LOW_CODES}",
)
NEIGHBOUR_NOISY = Cause(
    "another service has spent today's budget",
    None,
    "ScheduleStands|ScheduleRunsDry|EventAbandoned",
    codes="schedule_runs_dry",
)
GAS_AT_LIMIT = Cause("gas costs the most that a schedule pays", None, codes="schedule_unpaid")
GAS_TOO_DEAR = Cause(
    "an event waits for gas that its schedule pays",
    None,
    "ScheduleStands|NodeNotReady fee_too_low",
    is_obstacle=True,
    codes="schedule_unpaid",
    side_codes=NO_START_CODES,
    shown_within_s=MINUTE,
    is_unhealthy=True,
)
NEXT_START_PAUSED = Cause("the schedule of a running stream is paused", None, codes="service_stopped")
HANDLER_FAILS = Cause(
    "the handler fails on every operator",
    None,
    ABSENCE,
    is_obstacle=True,
    codes="quorum_not_reached handler_failed",
)
HANDLER_GAVE_UP = Cause(
    "a handler has given an event up",
    None,
    "EventAbandoned|PhaseAtRisk",
    is_obstacle=True,
    codes="permanent_error",
    shown_within_s=4 * MINUTE,
    is_unhealthy=True,
    is_in_target=True,
    is_one_event=True,
)
STARTER_UNTRUSTED = Cause(
    "the author does not trust the schedule", None, is_obstacle=True, codes="start_unauthorized"
)
GAS_SPIKE = Cause("gas is expensive", None)
ENDPOINT_LAGS = Cause("an endpoint lags", None)
RESERVE_LOW = Cause("the reserve could not pay for a halt", "FeedReserveLow", codes="reserve_low")
AGGREGATORS_POOR = Cause("the aggregators could not advance the gas of a halt", "HaltUnaffordable")
GAS_UNPAID = Cause(
    "a due update costs more than the author has agreed to pay",
    "FeedUnpaid",
    is_obstacle=True,
    codes="feed_unpaid",
    side_codes=LATE_CODES,
    shown_within_s=SHOWN_S,
)
HALTED = Cause(
    "the price is beyond the bounds of the halted feed",
    "FeedHalted",
    is_obstacle=True,
    codes="feed_halted",
    side_codes="feed_overdue",
    shown_within_s=MINUTE,
)
SOURCES_DOWN = Cause(
    "most price sources are down",
    "StreamOperatorAbsent handler_failed|AgentMissesTicks|StreamIdle",
    STALL,
    is_obstacle=True,
    codes=f"no_values handler_failed {QUORUM_CODES}",
    side_codes=LATE_CODES,
    shown_within_s=SHOWN_S,
)
RUNS_DRY = Cause(
    "the money lasts less than two days", DEPOSIT_LOW.named_by, codes=LOW_CODES, shown_within_s=SHOWN_S
)
SCHEDULE_PAUSED = Cause(
    "the schedule is paused",
    None,
    is_obstacle=True,
    codes="service_stopped",
    shown_within_s=MINUTE,
    is_unhealthy=True,
)
AGGREGATORS_BROKE = Cause(
    "no aggregator can advance gas",
    "BalanceLow|NodeNotReady",
    f"RefreshFails|FeedStands|ScheduleStands|HaltUnaffordable|{STALL}",
    is_obstacle=True,
    codes="insufficient_funds",
    side_codes=f"quorum_not_reached {NO_START_CODES}",
    shown_within_s=SHOWN_S,
    is_unhealthy=True,
)
FAILED_CALL_CODES = "call_fails call_expired consumer_failed"
FAILED_CALL_ALERTS = "FeedStands|DeliveryGivenUp|AlarmNotCleared"
TARGET_REVERTS = Cause(
    "the target reverts",
    None,
    FAILED_CALL_ALERTS,
    is_obstacle=True,
    codes=FAILED_CALL_CODES,
    side_codes="alarm_not_cleared",
    is_in_target=True,
    linger_s=HOUR,
)
CALL_FAILED = Cause(
    "the latest call failed, and none has succeeded since",
    None,
    codes=f"call_overdue {FAILED_CALL_CODES}",
    shown_within_s=0,
)
CALLS_FAIL = replace(
    CALL_FAILED, name="two needs in a row were not served", shown_within_s=2 * MINUTE, is_unhealthy=True
)
NEED_REMAINS = Cause(
    "the target accepts calls without an effect",
    None,
    "AlarmNotCleared|FeedStands",
    is_obstacle=True,
    codes="call_ineffective alarm_not_cleared",
    shown_within_s=25 * MINUTE,
    is_unhealthy=True,
    is_in_target=True,
    linger_s=HOUR,
)
TRANSACTIONS_LOST = Cause(
    "no transaction is mined",
    None,
    "FeedStands|DeliveryGivenUp|ScheduleStands|PhaseAtRisk|StreamStalled|RefreshFails",
    is_obstacle=True,
    codes=f"quorum_not_reached stream_stalled {NO_START_CODES}",
    linger_s=HOUR,
)


@dataclass
class Period:
    cause: Cause
    start: float
    end: float = inf

    @property
    def backoff_s(self) -> float:
        """The longest wait that can have built up, if it doubles."""
        return min(HOUR, self.end - self.start)


@dataclass
class Work:
    what: str
    due_at: float
    done_at: float = inf
    event_at: float = inf
    """The time of the event that causes the work, if one does."""
    within_s: int | None = None
    """The stated time, if it differs from the service's."""
    despite: tuple = ()
    """The obstacles that are no excuse."""
    backed_off_by: tuple = ()
    """The obstacles during which the wait before the next call doubles, up to an hour."""
    is_hidden: bool = False
    """True if no chain or report shows `status` that the work is due."""
    is_owed: bool = False
    """True if the manual promises that its event lives for 30 days."""
    has_passed: bool = False
    """True if the need ended at `done_at` without the service's action."""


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
        is_excuse = period.cause.is_obstacle and not period.cause.is_one_event
        if is_excuse and period.cause not in work.despite and period.start <= deadline:
            wait_s = period.backoff_s if period.cause in work.backed_off_by else 0
            deadline = max(deadline, period.end + RESUME_S + within_s + wait_s)
    return deadline


def has_expired(work: Work, periods) -> bool:
    """Return True if no table was usable until the work's event was too old for operators to accept."""
    return any(
        period.cause is TABLE_TOO_OLD
        and period.start < work.due_at + NOTICE_S
        and period.end > work.event_at + (OWED_EVENT_LIFE_S if work.is_owed else EVENT_LIFE_S)
        for period in periods
    )


def judge(works, within_s, unwanted, periods, firings, end) -> Verdict:
    verdict, possible = Verdict(), [work for work in works if not has_expired(work, periods)]
    for work in works:
        deadline = deadline_of(work, within_s, periods)
        if work.done_at == inf and deadline > end:
            continue
        verdict.counts["due"] += 1
        if work.has_passed and work.done_at <= deadline:
            verdict.counts["passed"] += 1
        elif work.done_at <= deadline:
            verdict.counts["on time" if work.done_at <= deadline_of(work, within_s, ()) else "held up"] += 1
        elif has_expired(work, periods):  # A later event may still have served the need.
            verdict.counts["expired"] += 1
        elif work.done_at == inf or work.has_passed:
            verdict.add_fault("missed", work.due_at, work.what)
        else:
            verdict.add_fault("late", work.due_at, f"{work.what}, done on {format_time(work.done_at)}")
    for time, what in unwanted:
        verdict.add_fault("unwanted", time, what)
    for period in periods:
        held_up = works if period.cause is TABLE_TOO_OLD else possible
        needs_alert = period.cause.is_obstacle and period.cause.named_by is not None
        if needs_alert and not _is_announced(period, held_up, within_s, firings, end):
            verdict.add_fault("unannounced", period.start, period.cause.name)
        if period.cause is RUNS_DRY and period.start + NOTICE_S < min(period.end, end):
            texts = (
                firing.text for firing in firings if period.start <= firing.at <= period.start + NOTICE_S
            )
            if not any(re.match(RUNS_DRY.named_by, text) for text in texts):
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
    is_current = period.start <= firing.at <= period.end + linger_s + cause.linger_s
    return is_current and bool(re.match(f"{cause.named_by or '$'}|{cause.symptoms}", firing.text))
