"""Decides whether a service works. This module does no I/O.

A service is healthy only with evidence that it would act now: operators and an aggregator are alive, and nothing that
the chains show would reject its next start, result or delivery.
"""

from hourglass.extensions.services.facts import (
    ServiceFacts,
    separate_payloads,
)
from hourglass.extensions.services.health import ServiceHealth, ServiceState
from hourglass.extensions.services.rules.common import (
    AT_RISK,
    PUBLISH_ADVICE,
    UNHEALTHY,
    UNKNOWN,
    build_problem,
    has_open_stream,
    running_runs,
)
from hourglass.extensions.services.rules.effects import find_last_effect, judge_calls, judge_receiver
from hourglass.extensions.services.rules.events import (
    judge_account,
    note_failures_by_hand,
    note_harmless_failure,
)
from hourglass.extensions.services.rules.outlook import (
    NOTE,
    judge_coverage,
    judge_outlook,
    judge_shared_budget,
)
from hourglass.extensions.services.rules.phases import (
    current_reports,
    has_check,
    judge_nodes,
    judge_open_phases,
    judge_outcomes,
    judge_retries,
    judge_unreported,
    only_payload,
    report_open_phases,
)
from hourglass.extensions.services.rules.releases import judge_release
from hourglass.extensions.services.rules.starts import (
    judge_funds,
    judge_table_use,
    judge_triggers,
)
from hourglass.reasons import Reason


def judge_service(facts: ServiceFacts) -> ServiceHealth:
    """Return the verdict on a service. Anything that could not be read makes it unknown at best."""
    unread = [build_problem(UNKNOWN, Reason.HEALTH_UNKNOWN, text) for text in facts.unread]
    if facts.latest is None:
        detail = f"{facts.creator} has not published {facts.name!r} on this network."
        problems = unread or [build_problem(UNHEALTHY, Reason.SERVICE_STOPPED, detail)]
        return ServiceHealth(facts.name, facts.creator, problems[0].state, tuple(problems), facts.now)
    open_phases = report_open_phases(facts)
    checks = [facts.now - age for _, phase in open_phases if (age := phase["checked_s_ago"]) is not None]
    is_checking = any(has_check(phase) for _, phase in open_phases)
    # A running stream or watcher still acts, so whatever prevents only the next start is a risk.
    is_watching = is_checking or (not current_reports(facts) and any(map(has_open_stream, facts.runs)))
    start_state = AT_RISK if is_watching else UNHEALTHY
    outlook = dict.fromkeys(each for receiver in facts.receivers for each in judge_outlook(facts, receiver))
    outlook |= dict.fromkeys(
        (
            *judge_shared_budget(facts),
            *judge_coverage(facts),
            *note_harmless_failure(facts),
            *note_failures_by_hand(facts),
            *judge_release(facts),
        )
    )
    problems = [
        *judge_triggers(facts, start_state),
        *(problem for receiver in facts.receivers for problem in judge_receiver(facts, receiver)),
        *(problem for receiver in facts.receivers for problem in judge_calls(facts, receiver)),
        *(problem for problem in outlook if problem.state is not NOTE),
        *(problem for use in facts.tables for problem in judge_table_use(use, start_state)),
        *judge_open_phases(open_phases),
        *judge_outcomes(facts, open_phases),
        *(
            problem
            for payload in separate_payloads(each.schedule for each in facts.triggers)
            for problem in judge_outcomes(*only_payload(facts, open_phases, payload))
        ),
        *judge_retries(facts),
        *judge_unreported(facts, open_phases),
        *(
            build_problem(
                UNHEALTHY,
                Reason.SERVICE_STOPPED,
                f"The project declares {each}, but the latest version has none.",
                PUBLISH_ADVICE,
            )
            for each in facts.missing_receivers
        ),
        *judge_funds(facts),
        *unread,
    ]
    if facts.is_paused:
        problems.insert(0, build_problem(UNHEALTHY, Reason.PAUSED, Reason.PAUSED.summary))
    is_idle = not (running_runs(facts) or any(trigger.schedule.is_active for trigger in facts.triggers))
    results = [end.at for run in facts.runs for end in run.completions.values()]
    if not is_idle:
        problems += judge_nodes(facts, open_phases, max(results, default=0))
    # An alert names only the first problem, and an old loss must not hide what stops the service now.
    problems += judge_account(facts)
    problems = sorted(dict.fromkeys(problems), key=lambda problem: problem.state.rank)
    return ServiceHealth(
        facts.name,
        facts.creator,
        problems[0].state if problems else ServiceState.IDLE if is_idle else ServiceState.HEALTHY,
        tuple(problems),
        facts.now,
        facts.latest.version,
        max((*checks, *results), default=None),
        find_last_effect(facts, open_phases),
        facts.searched_since,
        facts.funds,
        tuple(f"{each.detail} {each.advice}" for each in outlook if each.state is NOTE),
        facts.events,
    )
