"""The pure verdict on a service, and the alerts that follow from it."""

from dataclasses import replace

import pytest
from support.samples import phase, streaming

from hourglass.certificate.table_rule import TableFacts, TableLimits
from hourglass.chain.fees.at_cost import PayerAccount
from hourglass.cli.common.schedule_rows import schedule_state
from hourglass.cli.executions.services import format_services
from hourglass.extensions.schedules.contracts.budget import Usage
from hourglass.extensions.schedules.contracts.port import EventSchedule, ScheduleOverview, SpendingLimits
from hourglass.extensions.schedules.contracts.status import PossibleStart
from hourglass.extensions.services.facts import (
    FeedFacts,
    Obstacle,
    OperatorPresence,
    PhaseEnd,
    Receiver,
    Run,
    ServiceFacts,
    TableUse,
    Trigger,
    Undelivered,
)
from hourglass.extensions.services.health import ServiceEffect, ServiceFunds, ServiceState
from hourglass.extensions.services.verdict import judge_service
from hourglass.monitoring.alerts.alert_group import webhook_payload
from hourglass.operations.services.alerting import ServiceAlerts
from hourglass.reasons import Reason
from hourglass.records.progress import parse_progress
from hourglass.workflow.definition import RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.execution.events import PhaseCompleted, PhaseStarted
from hourglass.workflow.execution.state import ExecutionState, ExecutionStatus, PhaseState, PhaseStatus
from hourglass.workflow.identifiers import Address, OperatorSetId
from hourglass.workflow.schedules.occurrences import next_occurrence_after
from hourglass.workflow.schedules.terms import RecentSpending, Schedule, build_schedule
from hourglass.workflow.streams.series import encode_continuous_metadata

NOW, HOUR, DAY, ETHER, GWEI = 1_800_000_000, 3_600, 86_400, 10**18, 10**9
CREATOR, SCHEDULE, CONSUMER = (Address(bytes([number]) * 20) for number in (1, 2, 3))
DEFINITION = WorkflowDefinition("keeper", (streaming(name="due"), phase(name="perform", dependencies=(0,))))
VERSION = RegisteredWorkflow(b"\x04" * 32, CREATOR, 2, bytes(32), CREATOR, (), DEFINITION)
OVERVIEW = ScheduleOverview(
    SCHEDULE,
    CREATOR,
    CREATOR,
    "keeper",
    NOW + 60,
    False,
    ETHER,
    limits=SpendingLimits(ETHER, 500 * GWEI),
    usage=Usage(NOW, None, RecentSpending(0, 0, 0, 0), ETHER, GWEI),
    start_wei=ETHER // 10,
)
RECEIVER = Receiver(1, CONSUMER, 1, ServiceEffect(NOW - HOUR, "delivered"))
FEED = Receiver(1, CONSUMER, 0, ServiceEffect(NOW - 600, "updated"), feed=FeedFacts(HOUR, False))
TABLE = TableFacts(
    as_of=NOW,
    timestamp=NOW - DAY,
    latest=NOW - DAY,
    total_stake=100,
    staleness_s=12 * DAY,
    interval_s=7 * DAY,
)


def run_of(
    number, *statuses, status=ExecutionStatus.RUNNING, version=VERSION, at=NOW - HOUR, deadline=NOW + DAY
):
    execution, phases, completions = bytes([number]) * 32, {}, {}
    for index, each in enumerate(statuses):
        ends_at = deadline if each is PhaseStatus.ACTIVE else at
        started = PhaseStarted(execution, index, 1, OperatorSetId(CREATOR, 1), 0, ends_at, bytes(32))
        completed = None
        if each is PhaseStatus.COMPLETED:
            completed, completions[index] = (
                PhaseCompleted(execution, index, 1, 0, (7).to_bytes(32), 1, 1, CREATOR),
                PhaseEnd(1, at),
            )
        phases[index] = PhaseState(each, started, completed)
    return Run(
        ExecutionState(execution, version.workflow_id, SCHEDULE, b"", status, phases),
        version,
        at,
        at,
        completions,
    )


def giving_up(run, index):
    phases = {**run.state.phases, index: replace(run.state.phases[index], given_up=True)}
    return replace(run, state=replace(run.state, phases=phases))


def with_payload(run, payload):
    return replace(run, state=replace(run.state, payload=payload))


def report(*reasons, run=1, index=0, age=5, chain_time=NOW):
    problems = [{"reason": reason.code, "detail": reason.summary} for reason in reasons]
    entry = {
        "execution": "0x" + f"{run:02x}" * 32,
        "phase": index,
        "checked_s_ago": age,
        "problems": problems,
    }
    return {"chain_time": chain_time, "phases": [entry]}


def trigger(**changes):
    return (Trigger(replace(OVERVIEW, **changes)),)


WATCHING = run_of(1, PhaseStatus.ACTIVE)
DONE = run_of(2, PhaseStatus.COMPLETED, PhaseStatus.COMPLETED, status=ExecutionStatus.COMPLETED)
ACTION_FAILED = run_of(3, PhaseStatus.COMPLETED, PhaseStatus.TIMED_OUT, status=ExecutionStatus.FAILED)
STREAM_FAILED = run_of(4, PhaseStatus.TIMED_OUT, status=ExecutionStatus.FAILED)
POOR = {"obstacle": {"reason": "insufficient_funds", "detail": "It has 0 ether."}}
NO_PHASES = {"chain_time": NOW, "phases": []}
HEALTHY = ServiceFacts(
    name="keeper",
    creator=CREATOR,
    now=NOW,
    declared_triggers=1,
    latest=VERSION,
    searched_since=NOW - 7 * DAY,
    triggers=trigger(),
    runs=(WATCHING, DONE),
    receivers=(RECEIVER,),
    tables=(TableUse("Phase 'due'", TABLE, TableLimits(needed_s=2 * DAY), is_for_start=True),),
    funds=(ServiceFunds(1, "schedule deposit", SCHEDULE, ETHER, lasts_until=NOW + 50 * DAY),),
    reports=(report(),),
    presence=OperatorPresence(True, ""),
)
WAITING = {"runs": (DONE,), "reports": (NO_PHASES,)}
"""The changes for a service between two executions."""


STREAMS = WorkflowDefinition("keeper", (streaming(timeout_s=DAY + 120),))
STREAMING = {
    "latest": replace(VERSION, definition=STREAMS),
    "runs": (),
    "receivers": (),
    "reports": (NO_PHASES,),
}


def daily(next_at):
    return trigger(
        next_at=next_at, usage=replace(OVERVIEW.usage, timing=Schedule(when="1d", cron=None, interval_s=DAY))
    )


def hourly(age):
    metadata = encode_continuous_metadata(HOUR, 0, "stake_weighted_median", keeps_latest=True)
    version = replace(VERSION, definition=WorkflowDefinition("keeper", (streaming(metadata=metadata),)))
    runs = (run_of(1, PhaseStatus.ACTIVE, version=version),)
    return {"latest": version, "runs": runs, "receivers": (), "reports": (report(age=age),)}


def attempt(number):
    run = run_of(1, PhaseStatus.COMPLETED, PhaseStatus.ACTIVE)
    action = replace(run.state.phase(1), started=replace(run.state.phase(1).started, attempt=number))
    state = replace(run.state, phases={**run.state.phases, 1: action})
    return {"runs": (replace(run, state=state),), "reports": (report(index=1, age=None),)}


def undelivered(age, **changes):
    return (replace(RECEIVER, undelivered=Undelivered(bytes(32), NOW - age, **changes)),)


def table(limits=None, **changes):
    return (TableUse("Phase 'perform'", replace(TABLE, **changes), limits or TableLimits()),)


CASES = {
    "a ticking watcher": ({}, "healthy", None),
    "between executions": (WAITING, "healthy", None),
    "not published": ({"latest": None}, "unhealthy", "service_stopped"),
    "chain unreadable": ({"latest": None, "unread": ("Down.",)}, "unknown", "health_unknown"),
    "one part unreadable": ({"unread": ("Down.",)}, "unknown", "health_unknown"),
    "unreadable and broken": ({"unread": ("Down.",), "is_paused": True}, "unhealthy", "paused"),
    "no aggregator": ({"reports": ()}, "unknown", "health_unknown"),
    "lagging aggregator": ({"reports": (report(chain_time=NOW - HOUR),)}, "unknown", "health_unknown"),
    "no first tick": ({"reports": (report(age=None),)}, "unknown", "health_unknown"),
    "report on another execution": ({"reports": (report(run=9),)}, "unknown", "health_unknown"),
    "report on a phase that does not exist": ({"reports": (report(index=70),)}, "unknown", "health_unknown"),
    "no bus between executions": (
        WAITING | {"presence": OperatorPresence(None, "Down.")},
        "unknown",
        "health_unknown",
    ),
    "no bus while ticking": ({"presence": None}, "healthy", None),
    "operators offline": (
        WAITING | {"presence": OperatorPresence(False, "None.")},
        "unhealthy",
        "operator_absent",
    ),
    "operators offline and no aggregator": (
        {"reports": (), "presence": OperatorPresence(False, "None.")},
        "unhealthy",
        "operator_absent",
    ),
    "the only aggregator cannot pay": ({"reports": (report() | POOR,)}, "unhealthy", "insufficient_funds"),
    "another aggregator can pay": ({"reports": (report() | POOR, report())}, "healthy", None),
    "the aggregator that can pay is stalled": (
        {"reports": (report() | POOR, report(Reason.STREAM_STALLED))},
        "unhealthy",
        "stream_stalled",
    ),
    "another payload's stream is not reported": (
        {"runs": (WATCHING, with_payload(run_of(6, PhaseStatus.ACTIVE, deadline=NOW + 60), b"A"))},
        "unknown",
        "health_unknown",
    ),
    "the action was given up": (
        {"runs": (WATCHING, giving_up(ACTION_FAILED, 1), DONE)},
        "unhealthy",
        "quorum_not_reached",
    ),
    "an earlier phase was given up": (
        WAITING
        | {
            "runs": (
                giving_up(
                    run_of(7, PhaseStatus.TIMED_OUT, PhaseStatus.COMPLETED, status=ExecutionStatus.COMPLETED),
                    0,
                ),
            )
        },
        "at_risk",
        "quorum_not_reached",
    ),
    "no stream until tomorrow": (STREAMING | {"triggers": daily(NOW + HOUR)}, "unhealthy", "service_stopped"),
    "a stream is about to start": (STREAMING | {"triggers": daily(NOW + 60)}, "healthy", None),
    "a stream begins next month": (STREAMING | {"triggers": daily(NOW + 30 * DAY)}, "healthy", None),
    "only the earlier version ticks": (
        {
            "runs": (run_of(8, PhaseStatus.ACTIVE), replace(WATCHING, version=replace(VERSION, version=1))),
            "reports": (report(), report(Reason.STREAM_NOT_STARTED, run=8, age=None)),
        },
        "at_risk",
        "stream_not_started",
    ),
    "closed market": ({"reports": (report(Reason.NO_VALUES),)}, "unknown", "no_values"),
    "one operator absent": ({"reports": (report(Reason.OPERATOR_ABSENT),)}, "healthy", None),
    "stalled": ({"reports": (report(Reason.STREAM_STALLED),)}, "unhealthy", "stream_stalled"),
    "stalled on one aggregator": ({"reports": (report(Reason.STREAM_STALLED), report())}, "healthy", None),
    "disarmed on one aggregator": (
        {"reports": (report(), report(Reason.STREAM_DISARMED, age=9))},
        "unhealthy",
        "stream_disarmed",
    ),
    "stale key": ({"reports": (report(Reason.KEY_STALE),)}, "at_risk", "key_stale"),
    "action failed": ({"runs": (WATCHING, ACTION_FAILED, DONE)}, "unhealthy", "quorum_not_reached"),
    "action worked since": ({"runs": (WATCHING, DONE, ACTION_FAILED)}, "healthy", None),
    "failure of an earlier version": (
        {"runs": (WATCHING, replace(ACTION_FAILED, version=replace(VERSION, workflow_id=bytes(32))))},
        "healthy",
        None,
    ),
    "another payload worked since": (
        {
            "triggers": (
                *trigger(),
                *trigger(
                    usage=replace(
                        OVERVIEW.usage, timing=Schedule(when="1m", cron=None, interval_s=60, payload=b"A")
                    )
                ),
            ),
            "runs": (WATCHING, DONE, with_payload(ACTION_FAILED, b"A")),
        },
        "unhealthy",
        "quorum_not_reached",
    ),
    "a payload that no schedule has failed earlier": (
        {"runs": (WATCHING, DONE, with_payload(ACTION_FAILED, b"A"))},
        "healthy",
        None,
    ),
    "declared consumer missing": (
        {"receivers": (), "missing_receivers": ("a feed",)},
        "unhealthy",
        "service_stopped",
    ),
    "no aggregator works on the action": (
        WAITING | {"runs": (run_of(5, PhaseStatus.COMPLETED, PhaseStatus.ACTIVE, deadline=NOW + 60),)},
        "unknown",
        "health_unknown",
    ),
    "stream failed and ticks again": ({"runs": (WATCHING, STREAM_FAILED)}, "healthy", None),
    "stream failed": (WAITING | {"runs": (STREAM_FAILED,)}, "unhealthy", "quorum_not_reached"),
    "delivery reverts": (
        {"receivers": undelivered(1, refusal=Obstacle(Reason.CONSUMER_FAILED, "No."))},
        "unhealthy",
        "consumer_failed",
    ),
    "delivery on its way": ({"receivers": undelivered(30)}, "healthy", None),
    "delivery overdue": ({"receivers": undelivered(600)}, "unhealthy", "delivery_overdue"),
    "delivery awaits finality": ({"receivers": undelivered(HOUR, awaits_finality=True)}, "healthy", None),
    "current feed": ({"receivers": (FEED,)}, "healthy", None),
    "halted feed": ({"receivers": (replace(FEED, feed=FeedFacts(HOUR, True)),)}, "unhealthy", "feed_halted"),
    "old feed": ({"receivers": (replace(FEED, feed=FeedFacts(300, False)),)}, "unhealthy", "feed_overdue"),
    "feed never updated": ({"receivers": (replace(FEED, last_effect=None),)}, "unhealthy", "feed_overdue"),
    "deposit below a start": (
        WAITING | {"triggers": trigger(balance_wei=ETHER // 100)},
        "unhealthy",
        "schedule_unpaid",
    ),
    "deposit below the next start": (
        {"triggers": trigger(balance_wei=ETHER // 100)},
        "at_risk",
        "schedule_unpaid",
    ),
    "daily limit reached": (
        WAITING | {"triggers": trigger(spent_today_wei=ETHER)},
        "unhealthy",
        "schedule_unpaid",
    ),
    "limit renews before the start": (
        WAITING | {"triggers": trigger(spent_today_wei=ETHER, next_at=NOW + DAY)},
        "healthy",
        None,
    ),
    "empty balance": (
        WAITING | {"triggers": trigger(sponsor=PayerAccount(0, ETHER, 0, 0), can_pay=False)},
        "unhealthy",
        "balance_spent",
    ),
    "no budget for a watcher's delivery": (
        {"triggers": trigger(sponsor=PayerAccount(ETHER, ETHER, ETHER, 1, has_overdraft=False))},
        "unhealthy",
        "balance_spent",
    ),
    "an overdraft for a watcher's delivery": (
        {"triggers": trigger(sponsor=PayerAccount(ETHER, ETHER, ETHER, 1))},
        "healthy",
        None,
    ),
    "no overdraft left for a watcher's delivery": (
        {"triggers": trigger(sponsor=PayerAccount(ETHER, ETHER, 3 * ETHER, 1))},
        "unhealthy",
        "balance_spent",
    ),
    "funds end tomorrow": ({"triggers": trigger(lasts_until=NOW + DAY)}, "at_risk", "schedule_runs_dry"),
    "gas deposit ends tomorrow": (
        {"funds": (ServiceFunds(1, "gas deposit", CONSUMER, 1, True, NOW + DAY),)},
        "at_risk",
        "feed_unpaid",
    ),
    "gas above the cap": (
        WAITING | {"triggers": trigger(limits=SpendingLimits(ETHER, GWEI))},
        "unhealthy",
        "schedule_unpaid",
    ),
    "paused schedule": (WAITING | {"triggers": trigger(is_paused=True)}, "unhealthy", "service_stopped"),
    "closed": (WAITING | {"triggers": trigger(next_at=None)}, "unhealthy", "service_stopped"),
    "one of two triggers paused": (
        WAITING | {"triggers": (*trigger(), *trigger(is_paused=True)), "declared_triggers": 2},
        "unhealthy",
        "service_stopped",
    ),
    "one of two triggers missing": (WAITING | {"declared_triggers": 2}, "unhealthy", "service_stopped"),
    "a paused schedule of an earlier trigger": (
        {"triggers": (*trigger(), *trigger(is_paused=True))},
        "healthy",
        None,
    ),
    "unpaid destination": (
        {"receivers": (Receiver(2, CONSUMER, 1, is_paid=False),)},
        "unknown",
        "delivery_unpaid",
    ),
    "destination served by agreement": ({"receivers": (replace(RECEIVER, is_paid=False),)}, "healthy", None),
    "on demand": (WAITING | {"triggers": (), "declared_triggers": 0}, "idle", None),
    "untrusted schedule": (
        WAITING | {"triggers": (Trigger(OVERVIEW, False),)},
        "unhealthy",
        "start_unauthorized",
    ),
    "start waits for the execution": (
        {
            "triggers": (
                Trigger(
                    replace(OVERVIEW, next_at=NOW - DAY), True, PossibleStart(NOW - DAY), "StillRunning(0x01)"
                ),
            )
        },
        "healthy",
        None,
    ),
    "an action that failed after a later execution's had worked": (
        WAITING | {"runs": (DONE, run_of(3, PhaseStatus.COMPLETED, PhaseStatus.TIMED_OUT, at=NOW - 600))},
        "unhealthy",
        "quorum_not_reached",
    ),
    "an action that worked after a later execution's had failed": (
        WAITING | {"runs": (ACTION_FAILED, run_of(2, *[PhaseStatus.COMPLETED] * 2, at=NOW - 600))},
        "healthy",
        None,
    ),
    "an execution for an orphaned event": (
        WAITING | {"runs": (replace(ACTION_FAILED, is_void=True), DONE)},
        "healthy",
        None,
    ),
    "an event that too few operators see": (
        {"reports": (report(Reason.EVENT_UNSEEN),)},
        "unhealthy",
        "event_unseen",
    ),
    "an orphaned event that too few operators deny": (
        {"runs": (replace(WATCHING, is_void=True),), "reports": (report(Reason.EVENT_UNSEEN),)},
        "unhealthy",
        "quorum_not_reached",
    ),
    "a paused event schedule while a vote is polled": (
        {
            "triggers": trigger(
                is_paused=True, next_at=None, awaits=EventSchedule(SCHEDULE, "keeper", CONSUMER, (), 0)
            )
        },
        "unhealthy",
        "service_stopped",
    ),
    "an hourly stream between ticks": (hourly(HOUR - 60), "healthy", None),
    "an hourly stream that missed a tick": (hourly(HOUR + 600), "unhealthy", "stream_stalled"),
    "an hourly stream whose operators have stopped": (
        hourly(600) | {"presence": OperatorPresence(False, "None is online.")},
        "unhealthy",
        "operator_absent",
    ),
    "an hourly stream without the bus": (hourly(600) | {"presence": None}, "unknown", "health_unknown"),
    "a first attempt": (attempt(1), "healthy", None),
    "a retry that aggregators have not judged yet": (attempt(2), "unhealthy", "quorum_not_reached"),
    "nobody starts it": (
        WAITING | {"triggers": (Trigger(OVERVIEW, True, PossibleStart(NOW - HOUR)),)},
        "unhealthy",
        "schedule_unserved",
    ),
    "table overdue": (
        {"tables": table(timestamp=NOW - 8 * DAY, latest=NOW - 8 * DAY)},
        "at_risk",
        "table_overdue",
    ),
    "table expired": (
        {"tables": table(timestamp=NOW - 13 * DAY, latest=NOW - 13 * DAY)},
        "unhealthy",
        "table_stale",
    ),
    "too little stake": (
        {"tables": table(TableLimits(min_stake=101))},
        "unhealthy",
        "required_stake_not_met",
    ),
}


@pytest.mark.parametrize(("changes", "state", "reason"), CASES.values(), ids=CASES)
def test_service_facts_determine_the_state_and_its_first_reason(changes, state, reason):
    health = judge_service(replace(HEALTHY, **changes)).to_json()
    assert (health["state"], next((problem["reason"] for problem in health["problems"]), None)) == (
        state,
        reason,
    )


@pytest.mark.parametrize("changes", [changes for changes, *_ in CASES.values()], ids=CASES)
def test_a_failed_read_never_improves_a_verdict(changes):
    facts = replace(HEALTHY, **changes)
    assert judge_service(replace(facts, unread=("Down.",))).state.needs_attention


@pytest.mark.parametrize(
    ("changes", "state"),
    [
        ({}, ServiceState.UNKNOWN),
        (WAITING, ServiceState.UNKNOWN),
        ({"receivers": undelivered(DAY)}, ServiceState.UNKNOWN),
        ({"is_paused": True}, ServiceState.UNHEALTHY),
        ({"latest": replace(VERSION, definition=STREAMS), "receivers": ()}, ServiceState.HEALTHY),
        (
            {"latest": replace(VERSION, definition=STREAMS), "receivers": (replace(FEED, last_effect=None),)},
            ServiceState.UNKNOWN,
        ),
    ],
)
def test_without_all_its_history_only_a_running_stream_is_healthy(changes, state):
    health = judge_service(replace(HEALTHY, cut_at=NOW - HOUR, lacks_history=True, **changes))
    assert health.state is state
    assert "were not searched" in f"{health.problems} {health.notes}"


MONDAY = NOW // DAY * DAY - 4 * DAY
OFFICE_HOURS = "0 9-17 * * *"


def reports_missing_stream(timing, stream_hours, hour, started_hour=None):
    """Return True if the lack of a stream is a problem this many hours after Monday's midnight."""
    now = MONDAY + round(hour * HOUR)
    definition = WorkflowDefinition("keeper", (streaming(timeout_s=stream_hours * HOUR),))
    version = replace(VERSION, definition=definition)
    runs = ()
    if started_hour is not None:
        at = MONDAY + started_hour * HOUR
        runs = (run_of(1, PhaseStatus.COMPLETED, status=ExecutionStatus.COMPLETED, version=version, at=at),)
    triggers = trigger(
        next_at=next_occurrence_after(timing, now), usage=replace(OVERVIEW.usage, timing=timing)
    )
    changes = STREAMING | {"now": now, "latest": version, "runs": runs, "triggers": triggers}
    problems = judge_service(replace(HEALTHY, **changes)).problems
    return any(problem.reason is Reason.SERVICE_STOPPED for problem in problems)


@pytest.mark.parametrize(
    ("when", "stream_hours", "hours"),
    [
        (OFFICE_HOURS, 3, (0, 6.5, 8.9, 20, 23)),
        ("0 0 * * 1-5", 36, (-1, -24, -36)),
        ("*/5 * 12 * *", 3, (23, 23.9)),
        ("0 */4 * * *", 3, (0.1, 2, 3.5)),
        ("4h", 3, (0.1, 2, 3.5)),
        ("0 9,17 * * *", 3, (8, 10, 16, 18)),
    ],
)
def test_no_stream_is_expected_in_a_pause_that_the_timer_plans(when, stream_hours, hours):
    timing = build_schedule(when)
    assert [hour for hour in hours if reports_missing_stream(timing, stream_hours, hour)] == []


@pytest.mark.parametrize(
    ("when", "stream_hours", "hours"),
    [
        (OFFICE_HOURS, 3, (9, 12.5, 16.9, 17, 19.9)),
        ("0 9-17 * * 1", 3, (9, 16.9)),
        ("0 0,1,4 * * *", 20, (0, 1, 4, 23.9)),
        ("0 0-20 * * *", 3, (22.9,)),
        ("0 */3 * * *", 3, (0, 2.9)),
        ("3h", 3, (0, 2.9)),
    ],
)
def test_a_missing_stream_is_reported_at_once_while_one_should_run(when, stream_hours, hours):
    timing = build_schedule(when)
    assert [hour for hour in hours if not reports_missing_stream(timing, stream_hours, hour)] == []


@pytest.mark.parametrize(
    ("overlap", "started_hour", "ends_hour"),
    [
        ("skip", 15, 18),
        ("skip", 17, 20),
        ("skip", 9, 20),
        ("wait", 18, 21),
        ("wait", 9, 20),
        ("start", 15, 20),
    ],
)
def test_a_pause_begins_when_the_stream_that_covers_the_last_occurrence_ends(
    overlap, started_hour, ends_hour
):
    timing = build_schedule(OFFICE_HOURS, overlap=overlap)
    assert reports_missing_stream(timing, 3, ends_hour - 0.1, started_hour)
    assert not reports_missing_stream(timing, 3, ends_hour, started_hour)


def test_no_stream_is_expected_of_an_occurrence_before_the_schedule_began():
    timing = replace(build_schedule(OFFICE_HOURS), first_at=MONDAY + 17 * HOUR + 60)
    assert not reports_missing_stream(timing, 3, 18)


def test_a_cron_that_begins_after_the_year_9999_is_healthy():
    usage = replace(OVERVIEW.usage, timing=build_schedule(OFFICE_HOURS))
    changes = STREAMING | {"triggers": trigger(next_at=10**12, usage=usage)}
    assert judge_service(replace(HEALTHY, **changes)).state is ServiceState.HEALTHY


def test_a_stalled_stream_is_not_also_said_to_lack_a_first_tick():
    health = judge_service(replace(HEALTHY, reports=(report(Reason.STREAM_STALLED, age=600),)))
    assert [problem.reason for problem in health.problems] == [Reason.STREAM_STALLED]


def test_the_last_check_is_the_latest_tick_and_the_last_effect_the_latest_delivery():
    health = judge_service(HEALTHY)
    assert (health.last_check, health.last_effect) == (NOW - 5, RECEIVER.last_effect)
    assert judge_service(replace(HEALTHY, receivers=())).last_effect.result == "7"


@pytest.mark.parametrize(
    ("changes", "state"),
    [
        ({}, "running"),
        ({"balance_wei": ETHER // 100}, "out of money"),
        ({"balance_wei": ETHER // 100, "credit_wei": ETHER}, "running"),
        ({"spent_today_wei": ETHER}, "out of money"),
        ({"start_wei": 2 * ETHER, "balance_wei": 9 * ETHER, "next_at": NOW + DAY}, "out of money"),
    ],
)
def test_a_schedule_is_running_only_if_it_can_pay_for_its_next_start(changes, state):
    assert schedule_state(replace(OVERVIEW, **changes)) == state


def test_text_from_a_contract_or_an_aggregator_cannot_forge_a_line():
    refusal = Obstacle(Reason.CONSUMER_FAILED, "\n✓ keeper v2: healthy\x1b[2J")
    text = format_services([judge_service(replace(HEALTHY, receivers=undelivered(1, refusal=refusal)))])
    assert "\x1b[2J" not in text
    assert sum(not line.startswith("  ") for line in text.splitlines()) == 1


@pytest.mark.parametrize("response", [{}, {"error": "no"}, {"chain_time": 1, "phases": [{}]}, report(age=-1)])
def test_a_response_that_is_no_report_is_ignored(response):
    assert parse_progress(response) is None


def notices(alerts, changes, now):
    alerts.evaluate([judge_service(replace(HEALTHY, **changes))], now)
    found = []
    for group in alerts.groups:
        if notice := group.next_notification(now):
            group.acknowledge(notice, now)
            found += [
                (each["labels"]["alertname"], each["status"]) for each in webhook_payload(notice)["alerts"]
            ]
    return found


def test_an_alert_fires_once_a_problem_lasts_and_resolves_after_it():
    alerts, broken = ServiceAlerts(), {"is_paused": True}
    timeline = [{}, broken, {}, broken, broken, broken, broken, {}, {}]
    sent = {
        minute: found
        for minute, changes in enumerate(timeline)
        if (found := notices(alerts, changes, NOW + 60 * minute))
    }
    assert sent == {
        5: [("HourglassServiceUnhealthy", "firing")],
        8: [("HourglassServiceUnhealthy", "resolved")],
    }


@pytest.mark.parametrize(
    ("other", "name"),
    [
        ({"latest": None, "unread": ("Down.",)}, "HourglassServiceUnhealthy"),
        ({"triggers": trigger(lasts_until=NOW)}, "HourglassServiceAtRisk"),
    ],
    ids=["unknown", "at risk"],
)
def test_a_service_that_alternates_between_bad_states_raises_an_alert_that_stays(other, name):
    alerts, timeline = ServiceAlerts(), [{}, *[{"is_paused": True}, {"is_paused": True}, other] * 10]
    sent = [
        each
        for minute, changes in enumerate(timeline)
        for each in notices(alerts, changes, NOW + 60 * minute)
    ]
    assert sent == [(name, "firing")]


def test_a_standing_risk_does_not_let_a_silent_aggregator_resolve_the_critical_alert():
    alerts, low = ServiceAlerts(), {"triggers": trigger(lasts_until=NOW)}
    timeline = [low | {"reports": (report(Reason.STREAM_STALLED),)}, *[low | {"reports": ()}] * 10]
    sent = [
        each
        for minute, changes in enumerate(timeline)
        for each in notices(alerts, changes, NOW + 60 * minute)
    ]
    assert sent == [("HourglassServiceUnhealthy", "firing"), ("HourglassServiceUnknown", "firing")]


def test_one_bad_reading_of_a_service_that_is_always_unknown_raises_no_critical_alert():
    alerts, unknown = ServiceAlerts(), {"reports": ()}
    timeline = [unknown, unknown | {"is_paused": True}, *[unknown] * 10]
    sent = [
        each
        for minute, changes in enumerate(timeline)
        for each in notices(alerts, changes, NOW + 60 * minute)
    ]
    assert sent == [("HourglassServiceUnknown", "firing")]


@pytest.mark.parametrize("state", [state for state in ServiceState if state.needs_attention])
def test_a_problem_at_the_first_read_is_sent_at_once(state):
    changes = next(changes for changes, expected, _ in CASES.values() if expected == state.value)
    name = "HourglassService" + state.value.title().replace("_", "")
    assert notices(ServiceAlerts(), changes, NOW) == [(name, "firing")]
