"""Decides whether a service works. This module does no I/O.

A service is healthy only with evidence that it would act now: operators and an aggregator are alive, and nothing that
the chains show would reject its next start, result or delivery.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from hourglass.certificate.table_rule import judge_table
from hourglass.common.amounts import format_gwei
from hourglass.extensions.schedules.contracts.budget import DELIVERY_GAS
from hourglass.extensions.schedules.contracts.status import (
    BALANCE_ADVICE,
    BUDGET_ADVICE,
    LOW_DEPOSIT_WARNING_S,
    describe_schedule,
    format_ether,
    format_time,
)
from hourglass.extensions.services.facts import (
    Receiver,
    Run,
    ServiceFacts,
    TableUse,
    Trigger,
    separate_payloads,
)
from hourglass.extensions.services.health import ServiceEffect, ServiceHealth, ServiceProblem, ServiceState
from hourglass.reasons import Reason, reason_by_code
from hourglass.records.progress import PhaseProgress, Progress
from hourglass.records.typed_results import decode_result
from hourglass.workflow.execution import ExecutionStatus, PhaseStatus, status_at
from hourglass.workflow.identifiers import ChainTime, PhaseIndex
from hourglass.workflow.watching import watches_present

UNHEALTHY, AT_RISK, UNKNOWN = ServiceState.UNHEALTHY, ServiceState.AT_RISK, ServiceState.UNKNOWN
GRACE_S = 180
"""The time that a delivery, a feed update or an aggregator may be late. It allows for one failover."""
FINALITY_S = 1_800
"""The further time for a result that a destination chain receives only once it is final on Ethereum."""
EVIDENCE_S = 300
"""The time for which a result on the chain shows that operators and an aggregator are running."""
SHORT_NOTICE_S = 6 * 3_600
"""The notice of a table's expiry on a chain whose tables have no known interval."""
PUBLISH_ADVICE = "Run `hourglass release publish` again, which completes an interrupted publication."
STARTER_ADVICE = "The owner of its policy must list the schedule, with `hourglass policy allow-starter`."
HARMLESS = frozenset({Reason.OPERATOR_ABSENT, Reason.KEYS_DROPPED})
"""The problems of a stream that leave it working. The AVS's own alerts cover them."""
LESSER = {Reason.KEY_STALE: AT_RISK, Reason.NO_VALUES: UNKNOWN}
"""A stale key leaves the rest of a stream working, and a stream without keys may be a closed market."""


def judge_service(facts: ServiceFacts) -> ServiceHealth:
    """Return the verdict on a service. Anything that could not be read makes it unknown at best."""
    unread = [_problem(UNKNOWN, Reason.HEALTH_UNKNOWN, text) for text in facts.unread]
    if facts.latest is None:
        detail = f"{facts.creator} has not published {facts.name!r} on this network."
        problems = unread or [_problem(UNHEALTHY, Reason.SERVICE_STOPPED, detail)]
        return ServiceHealth(facts.name, facts.creator, problems[0].state, tuple(problems), facts.now)
    open_phases = _open_phases(facts)
    checks = [facts.now - age for _, phase in open_phases if (age := phase["checked_s_ago"]) is not None]
    is_checking = any(_is_checking(phase) for _, phase in open_phases)
    # A running stream or watcher still acts, so whatever prevents only the next start is a risk.
    is_watching = is_checking or (not _current_reports(facts) and any(map(_has_open_stream, facts.runs)))
    start_state = AT_RISK if is_watching else UNHEALTHY
    problems = [
        *_judge_triggers(facts, start_state),
        *(problem for receiver in facts.receivers for problem in _judge_receiver(facts, receiver)),
        *(problem for use in facts.tables for problem in _judge_table(use, start_state)),
        *_judge_open_phases(open_phases),
        *_judge_outcomes(facts, open_phases),
        *(
            problem
            for payload in separate_payloads(
                (each.schedule for each in facts.triggers), facts.runs, facts.now
            )
            for problem in _judge_outcomes(*_only_payload(facts, open_phases, payload))
        ),
        *_judge_unreported(facts, open_phases),
        *(
            _problem(
                UNHEALTHY,
                Reason.SERVICE_STOPPED,
                f"The project declares {each}, but the latest version has none.",
                PUBLISH_ADVICE,
            )
            for each in facts.missing_receivers
        ),
        *_judge_funds(facts),
        *unread,
    ]
    if facts.is_paused:
        problems.insert(0, _problem(UNHEALTHY, Reason.PAUSED, Reason.PAUSED.summary))
    is_idle = not (_running(facts) or any(trigger.schedule.is_active for trigger in facts.triggers))
    results = [end.at for run in facts.runs for end in run.completions.values()]
    if not is_idle:
        problems += _judge_nodes(facts, is_checking, max(results, default=0))
    problems = sorted(dict.fromkeys(problems), key=lambda problem: problem.state.rank)
    return ServiceHealth(
        facts.name,
        facts.creator,
        problems[0].state if problems else ServiceState.IDLE if is_idle else ServiceState.HEALTHY,
        tuple(problems),
        facts.now,
        facts.latest.version,
        max((*checks, *results), default=None),
        _last_effect(facts, open_phases),
        facts.searched_since,
        facts.funds,
    )


def _problem(state: ServiceState, reason: Reason, detail: str, advice: str = "") -> ServiceProblem:
    return ServiceProblem(state, reason, detail, advice or reason.advice)


def _why(execution: str) -> str:
    return f"`hourglass why {execution}` has the details."


def _running(facts: ServiceFacts) -> list[Run]:
    return [run for run in facts.runs if run.state.status is ExecutionStatus.RUNNING]


def _has_open_stream(run: Run) -> bool:
    return any(run.version.definition.phases[index].is_stream for index in run.state.open_phases)


# ── Starts ────────────────────────────────────────────────────────────────────────────────────────────


def _judge_triggers(facts: ServiceFacts, state: ServiceState) -> Iterator[ServiceProblem]:
    for trigger in facts.triggers:
        if trigger.schedule.is_active:
            yield from _judge_trigger(facts, trigger, state)
    active = sum(trigger.schedule.is_active for trigger in facts.triggers)
    if active >= max(1, facts.declared_triggers):
        return
    if paused := next((each.schedule for each in facts.triggers if each.schedule.is_paused), None):
        status = describe_schedule(paused, facts.now)
        yield _problem(state, Reason.SERVICE_STOPPED, status.sentence, status.advice)
    elif facts.declared_triggers and not facts.unread:
        partial = f"Only {active} of its {facts.declared_triggers} triggers have a schedule on the chain."
        detail = partial if active else "No schedule on the chain starts it."
        yield _problem(state, Reason.SERVICE_STOPPED, detail)


def _judge_trigger(facts: ServiceFacts, trigger: Trigger, state: ServiceState) -> Iterator[ServiceProblem]:
    schedule = trigger.schedule
    if not trigger.is_trusted:
        detail = f"The creator does not trust its schedule {schedule.schedule} to start executions."
        advice = PUBLISH_ADVICE
        yield _problem(state, Reason.START_UNAUTHORIZED, detail, advice)
    if (
        (limits := schedule.limits)
        and schedule.usage
        and schedule.usage.gas_price_wei >= limits.max_gas_price_wei
    ):
        detail = (
            f"Gas costs more than the {format_gwei(limits.max_gas_price_wei)} that its schedule pays at most."
        )
        advice = (
            f"Wait for cheaper gas, or run `hourglass schedule limit {schedule.schedule} --max-gas-price …`. If "
            "`hourglass release publish` was interrupted, run it again."
        )
        yield _problem(state, Reason.SCHEDULE_UNPAID, detail, advice)
        return
    # An occurrence that waits for the previous execution is not missed, and must not hide a lack of funds.
    waiting = (
        schedule if schedule.next_at is None else replace(schedule, next_at=max(schedule.next_at, facts.now))
    )
    statuses = [describe_schedule(waiting, facts.now)]
    if trigger.due is not None:
        statuses.insert(0, describe_schedule(waiting, facts.now, trigger.due, trigger.refusal))
    for status in sorted(statuses, key=lambda status: status.cause is Reason.SCHEDULE_RUNS_DRY):
        if status.cause is Reason.SCHEDULE_RUNS_DRY:
            until = format_time(max(schedule.lasts_until or 0, facts.now))
            detail = (
                f"The {format_ether(schedule.funds_wei)} that pay for its starts last until about {until}."
            )
            yield _problem(AT_RISK, status.cause, detail, status.advice)
            return
        if status.cause not in (None, Reason.NOT_DUE):
            yield _problem(state, status.cause, status.sentence, status.advice)
            return


def _judge_table(use: TableUse, start_state: ServiceState) -> Iterator[ServiceProblem]:
    state = start_state if use.is_for_start else UNHEALTHY
    if (table := use.table) is None:
        yield _problem(state, Reason.TABLE_UNAVAILABLE, f"{use.subject} has no operator table yet.")
        return
    verdict = judge_table(table, use.limits)
    if not verdict.is_accepted:
        yield _problem(state, verdict.reason, f"{use.subject} cannot work. {verdict.detail}", verdict.advice)
    elif verdict.valid_until is not None:
        is_overdue = table.overdue_at is not None and table.as_of > table.overdue_at
        if is_overdue or verdict.valid_until < (table.overdue_at or table.as_of + SHORT_NOTICE_S):
            detail = f"{use.subject} needs a newer operator table by {format_time(verdict.valid_until)}."
            yield _problem(AT_RISK, Reason.TABLE_OVERDUE if is_overdue else Reason.TABLE_STALE, detail)


def _judge_funds(facts: ServiceFacts) -> Iterator[ServiceProblem]:
    # A running execution has locked the gas of its results, but not that of their delivery.
    has_deliveries = any(each.is_on_source and each.feed is None for each in facts.receivers)
    for schedule in (trigger.schedule for trigger in facts.triggers if has_deliveries and _running(facts)):
        if (payer := schedule.sponsor) is None or schedule.usage is None:
            continue
        if payer.available < (cost_wei := max(1, DELIVERY_GAS * schedule.usage.gas_price_wei)):
            is_empty = payer.balance < cost_wei
            left = "the balance" if is_empty else "the rest of today's budget"
            detail = f"A delivery costs about {format_ether(cost_wei)}, but {left} is {format_ether(payer.available)}."
            yield _problem(
                UNHEALTHY, Reason.BALANCE_SPENT, detail, BALANCE_ADVICE if is_empty else BUDGET_ADVICE
            )
    for funds in facts.funds or ():
        until = funds.lasts_until
        if funds.kind == "gas deposit" and until is not None and until <= facts.now + LOW_DEPOSIT_WARNING_S:
            detail = (
                f"The gas deposit of {format_ether(funds.wei)} on chain {funds.chain_id} lasts until about "
                f"{format_time(until)}."
            )
            yield _problem(AT_RISK, Reason.FEED_UNPAID, detail, "Add ether with `hourglass gas deposit`.")


# ── Operators and aggregators ─────────────────────────────────────────────────────────────────────────


def _current_reports(facts: ServiceFacts) -> list[Progress]:
    """Return the reports of the aggregators that follow the chain, and if possible only of those that can work."""
    current = [report for report in facts.reports if facts.now - (report["chain_time"] or 0) <= GRACE_S]
    return [report for report in current if "obstacle" not in report] or current


def _is_checking(phase: PhaseProgress) -> bool:
    stopped = Reason.STREAM_STALLED.code
    return phase["checked_s_ago"] is not None and all(each["reason"] != stopped for each in phase["problems"])


def _open_phases(facts: ServiceFacts) -> list[tuple[Run, PhaseProgress]]:
    """Return the best report on each phase that is open on the chain. One working aggregator is enough."""

    def rank(phase: PhaseProgress) -> tuple[bool, int]:
        return not _is_checking(phase), phase["checked_s_ago"] or 0

    reported = [phase for report in _current_reports(facts) for phase in report["phases"]]
    found = []
    for run in facts.runs:
        for index in run.state.open_phases:
            matches = [each for each in reported if (each["execution"], each["phase"]) == (run.label, index)]
            if matches:
                best = min(matches, key=rank)
                # Aggregators deliver to different chains, so each may know a problem that the others do not.
                peers = [each for each in matches if _is_checking(each)] or [best]
                problems = {each["reason"]: each for peer in peers for each in peer["problems"]}
                found.append((run, best | {"problems": list(problems.values())}))
    return found


def _judge_open_phases(open_phases: Sequence[tuple[Run, PhaseProgress]]) -> Iterator[ServiceProblem]:
    def stream_of(run: Run, phase: PhaseProgress) -> tuple[str, bytes]:
        return run.version.definition.phases[phase["phase"]].name, run.state.payload

    working = {
        stream_of(run, phase)
        for run, phase in open_phases
        if _is_checking(phase)
        and all(reason_by_code(each["reason"]) in HARMLESS for each in phase["problems"])
    }
    for run, phase in open_phases:
        definition = run.version.definition.phases[phase["phase"]]
        if definition.is_stream and stream_of(run, phase) in working:
            continue  # An overlapping execution does the same work.
        reasons = [
            (reason_by_code(each["reason"]) or Reason.QUORUM_NOT_REACHED, each) for each in phase["problems"]
        ]
        absences = [each["detail"] for reason, each in reasons if reason is Reason.OPERATOR_ABSENT]
        for reason, problem in reasons:
            if reason not in HARMLESS:
                detail = " ".join((f"Phase {definition.name!r}: {problem['detail']}", *absences))
                yield _problem(LESSER.get(reason, UNHEALTHY), reason, detail, _why(run.label))


def _judge_outcomes(
    facts: ServiceFacts, open_phases: Sequence[tuple[Run, PhaseProgress]]
) -> Iterator[ServiceProblem]:
    """Yield each phase of the latest version that failed when it last ended, and has not worked since."""
    assert facts.latest is not None
    settled = {PhaseIndex(phase["phase"]) for _, phase in open_phases if _is_checking(phase)}
    for run in facts.runs:
        if run.version.workflow_id != facts.latest.workflow_id:
            continue
        for index, phase in run.state.phases.items():
            definition, status = run.version.definition.phases[index], status_at(phase, ChainTime(facts.now))
            is_cancelled = run.state.status is ExecutionStatus.CANCELLED and phase.status is not status
            is_recorded = phase.status is status or (
                phase.started is not None and facts.now > phase.started.deadline + GRACE_S
            )
            if index in settled or is_cancelled or not is_recorded:
                continue
            if status in (PhaseStatus.COMPLETED, PhaseStatus.SKIPPED):
                # A fallback's earlier failure no longer matters once its primary phase has worked.
                settled.update(run.version.definition.fallback_chain(index))
            elif status in (PhaseStatus.TIMED_OUT, PhaseStatus.FAILED) and phase.fallback is None:
                is_idle_watch = watches_present(definition) and not definition.is_stream
                # A stream's later execution is judged by its own ticks.
                is_replaced = definition.is_stream and any(
                    index in each.state.open_phases for each in _newer(facts, run)
                )
                if not (is_idle_watch or is_replaced):
                    settled.add(index)
                    outcome = "timed out" if status is PhaseStatus.TIMED_OUT else "could not start"
                    detail = f"Phase {definition.name!r} {outcome} in execution {run.label}, and has not worked since."
                    # With `on_failure="continue"`, later phases may still act without this one.
                    has_effect = index == len(run.version.definition.phases) - 1 or any(
                        each.phase == index for each in facts.receivers
                    )
                    state = AT_RISK if phase.given_up and not has_effect else UNHEALTHY
                    yield _problem(state, Reason.QUORUM_NOT_REACHED, detail, _why(run.label))


def _only_payload(
    facts: ServiceFacts, open_phases: Sequence[tuple[Run, PhaseProgress]], payload: bytes
) -> tuple[ServiceFacts, Sequence[tuple[Run, PhaseProgress]]]:
    runs = tuple(run for run in facts.runs if run.state.payload == payload)
    return replace(facts, runs=runs), [
        (run, phase) for run, phase in open_phases if run.state.payload == payload
    ]


def _judge_unreported(
    facts: ServiceFacts, open_phases: Sequence[tuple[Run, PhaseProgress]]
) -> Iterator[ServiceProblem]:
    """Yield the phases that have long been open, although no aggregator that responds works on them."""
    reported = {(run.label, phase["phase"]) for run, phase in open_phases}
    streams = {
        (run.state.payload, run.version.definition.phases[phase["phase"]].name) for run, phase in open_phases
    }
    for run in _running(facts) if _current_reports(facts) else ():
        for index in run.state.open_phases:
            definition, started = run.version.definition.phases[index], run.state.phase(index).started
            is_old = started is not None and facts.now - (started.deadline - definition.timeout_s) > GRACE_S
            is_covered = definition.is_stream and (run.state.payload, definition.name) in streams
            if is_old and not is_covered and (run.label, index) not in reported:
                detail = f"No aggregator reports on phase {definition.name!r}, which is open."
                yield _problem(UNKNOWN, Reason.HEALTH_UNKNOWN, detail, _why(run.label))
                return


def _newer(facts: ServiceFacts, run: Run) -> Sequence[Run]:
    return facts.runs[: facts.runs.index(run)]


def _judge_nodes(facts: ServiceFacts, is_checking: bool, last_result: int) -> Iterator[ServiceProblem]:
    if facts.presence is not None and facts.presence.has_quorum is False:
        advice = "`hourglass release status` lists the operators that are not ready."
        yield _problem(
            AT_RISK if is_checking else UNHEALTHY, Reason.OPERATOR_ABSENT, facts.presence.detail, advice
        )
    # An aggregator without funds still collects ticks.
    obstacles = [report.get("obstacle") for report in _current_reports(facts)]
    if obstacles and (obstacle := obstacles[0]):
        reason = reason_by_code(obstacle["reason"]) or Reason.HEALTH_UNKNOWN
        detail = f"No aggregator that responds can work. {obstacle['detail']}"
        yield _problem(UNHEALTHY, reason, detail, "Report this to the AVS's team.")
    if is_checking:
        return
    is_streaming, is_recent = any(map(_has_open_stream, facts.runs)), facts.now - last_result <= EVIDENCE_S
    if not _current_reports(facts) and (is_streaming or not is_recent):
        cause = (
            "The aggregators are behind the chain" if facts.reports else "No aggregator reports its progress"
        )
        yield _problem(
            UNKNOWN, Reason.HEALTH_UNKNOWN, f"{cause}, so nothing shows that the service is being served."
        )
    elif is_streaming and not is_recent:
        yield _problem(
            UNKNOWN,
            Reason.HEALTH_UNKNOWN,
            "No aggregator has a tick of the running stream yet.",
            "Wait for one tick.",
        )
    elif not is_recent and (facts.presence is None or facts.presence.has_quorum is None):
        detail = "Nothing has run lately, so only the bus shows whether operators are online."
        advice = "`hourglass status` asks the bus, with the author's login from the network file."
        yield _problem(
            UNKNOWN,
            Reason.HEALTH_UNKNOWN,
            f"{detail} {facts.presence.detail}" if facts.presence else detail,
            advice,
        )


# ── Effects ───────────────────────────────────────────────────────────────────────────────────────────


def _judge_receiver(facts: ServiceFacts, receiver: Receiver) -> Iterator[ServiceProblem]:
    subject = f"{receiver.address} on chain {receiver.chain_id}"
    for obstacle in receiver.obstacles:
        yield _problem(
            UNHEALTHY,
            obstacle.reason,
            obstacle.detail,
            STARTER_ADVICE if obstacle.reason is Reason.START_UNAUTHORIZED else "",
        )
    if not receiver.is_paid and receiver.last_effect is None:
        detail = f"No gas deposit pays for deliveries to {subject}, and no aggregator has made one lately."
        yield _problem(
            UNKNOWN, Reason.DELIVERY_UNPAID, detail, "Declare the chain in `funding.chains`, and publish."
        )
    if (missing := receiver.undelivered) is not None:
        execution = "0x" + missing.execution.hex()
        overdue_at = missing.completed_at + GRACE_S + FINALITY_S * receiver.needs_confirmations
        if missing.refusal is not None:
            detail = f"The latest result was not delivered to {subject}: {missing.refusal.detail}"
            yield _problem(UNHEALTHY, missing.refusal.reason, detail, _why(execution))
        elif facts.now > overdue_at and not missing.awaits_finality:
            detail = f"The result of {format_time(missing.completed_at)} was not delivered to {subject}."
            yield _problem(UNHEALTHY, Reason.DELIVERY_OVERDUE, detail, _why(execution))
    if (feed := receiver.feed) is None:
        return
    if any(obstacle.reason in (Reason.FEED_HALTED, Reason.FEED_OVERDUE) for obstacle in receiver.obstacles):
        return
    if feed.is_halted:
        detail = f"The feed {subject} is halted by a value beyond its bounds, so its reads revert."
        yield _problem(UNHEALTHY, Reason.FEED_HALTED, detail)
    elif feed.heartbeat_s and facts.runs:
        effect, advice = receiver.last_effect, _why(facts.runs[0].label)
        due_at = facts.runs[-1].started_at if effect is None else effect.at + feed.heartbeat_s
        if facts.now > due_at + GRACE_S:
            detail = f"The feed {subject} has been due for an update since {format_time(due_at)}."
            yield _problem(UNHEALTHY, Reason.FEED_OVERDUE, detail, advice)


def _last_effect(
    facts: ServiceFacts, open_phases: Sequence[tuple[Run, PhaseProgress]]
) -> ServiceEffect | None:
    effects = [receiver.last_effect for receiver in facts.receivers if receiver.last_effect is not None]
    if (
        any(not each.is_pulled for each in facts.receivers)
        or facts.missing_receivers
        or facts.searched_since is None
    ):
        return max(effects, key=lambda effect: effect.at, default=None)
    for run in facts.runs:
        if run.state.status is ExecutionStatus.COMPLETED and run.completions:
            index = max(run.completions)
            completed = run.state.phase(index).completed
            assert completed is not None
            definition = run.version.definition.phases[index]
            effects.append(
                ServiceEffect(
                    run.completions[index].at,
                    f"completed {definition.name!r}",
                    decode_result(completed.result, definition).text,
                )
            )
    effects += [
        ServiceEffect(facts.now - age, "certified a value")
        for run, phase in open_phases
        if (age := phase["checked_s_ago"]) is not None and run.version.definition.has_only_streams
    ]
    return max(effects, key=lambda effect: effect.at, default=None)
