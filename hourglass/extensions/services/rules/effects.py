"""The rules for consumers and feeds."""

from collections.abc import Iterator, Sequence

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
    GRACE_S,
    UNHEALTHY,
    UNKNOWN,
    build_problem,
    why_advice,
)
from hourglass.reasons import Reason
from hourglass.records.progress import PhaseProgress
from hourglass.records.typed_results import decode_result
from hourglass.workflow.definition import FINALITY_S
from hourglass.workflow.execution.state import ExecutionStatus

STARTER_ADVICE = "The owner of its policy must list the schedule, with `hourglass policy allow-starter`."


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
        elif facts.now > overdue_at and not missing.awaits_finality:
            detail = f"The result of {format_time(missing.completed_at)} was not delivered to {subject}."
            yield build_problem(UNHEALTHY, Reason.DELIVERY_OVERDUE, detail, why_advice(execution))
    if (feed := receiver.feed) is None:
        return
    if any(obstacle.reason in (Reason.FEED_HALTED, Reason.FEED_OVERDUE) for obstacle in receiver.obstacles):
        return
    if feed.is_halted:
        detail = f"The feed {subject} is halted by a value beyond its bounds, so its reads revert."
        yield build_problem(UNHEALTHY, Reason.FEED_HALTED, detail)
    elif feed.heartbeat_s and facts.runs:
        effect, advice = receiver.last_effect, why_advice(facts.runs[0].label)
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
