"""The rules for consumers, feeds and forwarders.

The chain does not show that the call of a `watch` is due, so aggregators report it.
"""

from collections.abc import Collection, Iterator, Sequence

from hourglass.extensions.delivery.contracts.consumer_errors import error_text
from hourglass.extensions.schedules.contracts.status import (
    format_time,
)
from hourglass.extensions.services.facts import (
    Receiver,
    Run,
    ServiceFacts,
)
from hourglass.extensions.services.health import ServiceEffect, ServiceProblem
from hourglass.extensions.services.rules.common import (
    AT_RISK,
    GRACE_S,
    UNHEALTHY,
    UNKNOWN,
    build_problem,
    why_advice,
)
from hourglass.extensions.services.rules.phases import current_reports, has_check
from hourglass.reasons import Reason
from hourglass.records.progress import CallAttempts, PhaseProgress
from hourglass.records.typed_results import decode_result
from hourglass.workflow.definition import FINALITY_S
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.streams.series import ContinuousPlan, decode_continuous_metadata, sends_calls
from hourglass.workflow.streams.tick_depth import read_delay_s

STARTER_ADVICE = "The owner of its policy must list the schedule, with `hourglass policy allow-starter`."
MISS_NOTICE_S = 86_400
"""The time for which a `watch` that has worked before is at risk after one missed need."""
ENDLESS_ACTIONS = 60
"""The actions without an idle tick after which changing calls are reported. They may be real work, so they go on."""
PACE_ADVICE = (
    f"{Reason.CALL_INEFFECTIVE.advice} If calls are rightly always due, pass `max_backoff=0` to `watch`."
)


def judge_receiver(facts: ServiceFacts, receiver: Receiver) -> Iterator[ServiceProblem]:
    """Yield what blocks a consumer or a feed, and what it has failed to receive."""
    subject = f"{receiver.address} on chain {receiver.chain_id}"
    for obstacle in receiver.obstacles:
        yield build_problem(
            UNHEALTHY,
            obstacle.reason,
            obstacle.detail,
            STARTER_ADVICE if obstacle.reason is Reason.START_UNAUTHORIZED else "",
        )
    if not receiver.is_paid and receiver.last_effect is None:
        detail = f"No gas deposit pays for deliveries to {subject}, and no aggregator has made one lately."
        advice = "Declare `funding.deposit`, or a destination chain in `funding.chains`, and publish."
        yield build_problem(UNKNOWN, Reason.DELIVERY_UNPAID, detail, advice)
    if (missing := receiver.undelivered) is not None:
        execution = "0x" + missing.execution.hex()
        overdue_at = missing.completed_at + GRACE_S + FINALITY_S * receiver.needs_confirmations
        if missing.refusal is not None:
            detail = f"The latest result was not delivered to {subject}: {missing.refusal.detail}"
            yield build_problem(UNHEALTHY, missing.refusal.reason, detail, why_advice(execution))
        elif facts.now > overdue_at and not (missing.awaits_finality or facts.lacks_history):
            detail = f"The result of {format_time(missing.completed_at)} was not delivered to {subject}."
            yield build_problem(UNHEALTHY, Reason.DELIVERY_OVERDUE, detail, why_advice(execution))
    if (feed := receiver.feed) is None:
        return
    if any(obstacle.reason in (Reason.FEED_HALTED, Reason.FEED_OVERDUE) for obstacle in receiver.obstacles):
        return
    if feed.is_halted:
        detail = f"The feed {subject} is halted by a value beyond its bounds, so its reads revert."
        yield build_problem(UNHEALTHY, Reason.FEED_HALTED, detail)
    elif feed.heartbeat_s and facts.runs and (receiver.last_effect or not facts.lacks_history):
        effect = receiver.last_effect
        advice = why_advice(facts.runs[0].label)
        due_at = facts.runs[-1].started_at if effect is None else effect.at + feed.heartbeat_s
        if facts.now > due_at + GRACE_S:
            detail = f"The feed {subject} has been due for an update since {format_time(due_at)}."
            yield build_problem(UNHEALTHY, Reason.FEED_OVERDUE, detail, advice)


def find_last_effect(
    facts: ServiceFacts, open_phases: Sequence[tuple[Run, PhaseProgress]]
) -> ServiceEffect | None:
    """Return the latest delivery or update, or the latest result if nothing receives any."""
    effects = [receiver.last_effect for receiver in facts.receivers if receiver.last_effect is not None]
    if (
        any(not receiver.is_pulled for receiver in facts.receivers)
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


def judge_calls(facts: ServiceFacts, receiver: Receiver) -> Iterator[ServiceProblem]:
    """Yield what keeps the due calls from acting, and what the aggregators' records show about earlier calls."""
    assert facts.latest is not None
    definition = facts.latest.definition.phases[receiver.phase]
    if not sends_calls(definition):
        return
    # A version that is being replaced may still be the one that acts.
    own = {
        (run.label, index)
        for run in facts.runs
        for index in ((receiver.phase,) if run.version == facts.latest else run.state.open_phases)
        if run.version.definition.phases[index].name == definition.name
    }
    plan = decode_continuous_metadata(definition.metadata)
    reported = (record for report in current_reports(facts) for record in report.get("forwarders", ()))
    records = [record for record in reported if (record["execution"], record["phase"]) in own]
    # An aggregator that has missed the later ticks has not seen the need end.
    fresh = [record for record in records if facts.now - record["checked_at"] <= plan.interval_s + GRACE_S]
    backoff_s, actions = max(((record["backoff_s"], record["actions"]) for record in fresh), default=(0, 0))
    if backoff_s or (actions >= ENDLESS_ACTIONS and plan.max_backoff_s > plan.interval_s):
        detail = f"{_name(receiver)} has acted {actions:,} times, but every check still finds a need."
        if backoff_s:
            detail += f" The same calls are now repeated after {backoff_s:,} s."
        yield build_problem(UNHEALTHY if backoff_s else AT_RISK, Reason.CALL_INEFFECTIVE, detail, PACE_ADVICE)
    if not backoff_s:
        problems = *_judge_misses(facts, receiver, plan, records), *_judge_due(facts, receiver, plan, own)
        yield from {
            problem.reason: problem for problem in sorted(problems, key=lambda problem: -problem.state.rank)
        }.values()


def _name(receiver: Receiver) -> str:
    return f"The forwarder {receiver.address} on chain {receiver.chain_id}"


def _judge_misses(
    facts: ServiceFacts, receiver: Receiver, plan: ContinuousPlan, records: Sequence[CallAttempts]
) -> Iterator[ServiceProblem]:
    """Yield the needs that no action has followed. The chain shows the actions that an aggregator has not seen."""
    served_until = receiver.last_effect.at + read_delay_s(plan.depth) if receiver.last_effect else 0
    misses = [record for record in records if record["missed_at"] > served_until]
    # A restarted aggregator knows fewer needs, and one without an endpoint knows no cause.
    time, error = max(((miss["missed_at"], miss["missed_error"][2:]) for miss in misses), default=(0, ""))
    is_repeated = any(
        miss["missed_needs"] > 1 or miss["missed_at"] > miss["missed_since"] + GRACE_S
        for miss in misses
        if miss["missed_since"] > served_until
    )
    # One brief failure of a keeper that has worked may only be a race that a rival won.
    if misses and (is_repeated or not served_until or facts.now <= time + MISS_NOTICE_S):
        cause = error_text(bytes.fromhex(error)) if error else "they were not sent in time"
        detail = f"{_name(receiver)} has not acted since it missed the calls of {format_time(time)}: {cause}"
        reason = Reason.CALL_FAILS if error else Reason.CALL_EXPIRED
        yield build_problem(UNHEALTHY if is_repeated else AT_RISK, reason, detail)


def _judge_due(
    facts: ServiceFacts, receiver: Receiver, plan: ContinuousPlan, own: Collection[tuple[str, int]]
) -> Iterator[ServiceProblem]:
    """Yield a problem if the latest calls would revert, or if calls have long been certified without an action."""
    phases = [
        phase
        for report in current_reports(facts)
        for phase in report["phases"]
        if (phase["execution"], phase["phase"]) in own and has_check(phase)
    ]
    # An aggregator that has missed the later ticks still reports the calls of its last one.
    latest_s = min((phase["checked_s_ago"] or 0 for phase in phases), default=0)
    phases = [phase for phase in phases if (phase["checked_s_ago"] or 0) <= latest_s + GRACE_S]
    if not (times := [phase["calls_since"] for phase in phases if "calls_since" in phase]):
        return
    due_at = min(times)
    if (effect := receiver.last_effect) is not None and effect.at + read_delay_s(plan.depth) >= due_at:
        # In a backlog, the next action waits for the first tick that has seen this one.
        due_at = effect.at + read_delay_s(plan.depth) + plan.interval_s
    is_overdue = facts.now > due_at + GRACE_S
    if data := next((phase["revert_data"] for phase in phases if "revert_data" in phase), None):
        # One failure may only mean that somebody else did the work after the operators had checked.
        is_repeated = is_overdue and (
            plan.interval_s <= GRACE_S or facts.now > due_at + plan.interval_s + GRACE_S
        )
        detail = f"{_name(receiver)} does not act: {error_text(bytes.fromhex(data[2:]))}"
        yield build_problem(UNHEALTHY if is_repeated else AT_RISK, Reason.CALL_FAILS, detail)
    elif is_overdue:
        detail = f"{_name(receiver)} has not made the calls that have been due since {format_time(due_at)}."
        yield build_problem(UNHEALTHY, Reason.CALL_OVERDUE, detail)
