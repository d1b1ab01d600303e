"""Decides whether a service works. This module does no I/O.

A service is healthy only with evidence that it would act now: operators and an aggregator are alive, and nothing that
the chains show would reject its next start, result or delivery.
"""

from collections.abc import Iterator, Sequence

from hourglass.extensions.services.facts import (
    Run,
    ServiceFacts,
    separate_payloads,
)
from hourglass.extensions.services.health import ServiceHealth, ServiceProblem, ServiceState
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
    judge_vault_switch,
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
from hourglass.records.progress import PhaseProgress

OpenPhases = Sequence[tuple[Run, PhaseProgress]]
"""Each open phase's execution, and the report on that phase."""


def judge_service(facts: ServiceFacts) -> ServiceHealth:
    """Return the verdict on a service. Anything that could not be read makes it unknown at best."""
    unread = [build_problem(UNKNOWN, Reason.HEALTH_UNKNOWN, text) for text in facts.unread]
    if facts.latest is None:
        detail = f"{facts.creator} has not published {facts.name!r} on this network."
        problems = unread or [build_problem(UNHEALTHY, Reason.SERVICE_STOPPED, detail)]
        return ServiceHealth(facts.name, facts.creator, problems[0].state, tuple(problems), facts.now)
    open_phases = report_open_phases(facts)
    outlook = _judge_outlook(facts)
    is_idle = not (running_runs(facts) or any(trigger.schedule.is_active for trigger in facts.triggers))
    result_times = [end.at for run in facts.runs for end in run.completions.values()]
    problems = [*_find_obstacles(facts, open_phases, outlook), *unread]
    if not is_idle:
        problems += judge_nodes(facts, open_phases, max(result_times, default=0))
    # An alert names only the first problem, and an old loss must not hide what stops the service now.
    problems += judge_account(facts)
    problems = sorted(dict.fromkeys(problems), key=lambda problem: problem.state.rank)
    return ServiceHealth(
        facts.name,
        facts.creator,
        _choose_state(problems, is_idle=is_idle),
        tuple(problems),
        facts.now,
        facts.latest.version,
        max((*_list_check_times(facts, open_phases), *result_times), default=None),
        find_last_effect(facts, open_phases),
        facts.searched_since,
        facts.funds,
        tuple(f"{note.detail} {note.advice}" for note in outlook if note.state is NOTE),
        facts.events,
    )


def _find_obstacles(
    facts: ServiceFacts, open_phases: OpenPhases, outlook: Sequence[ServiceProblem]
) -> Iterator[ServiceProblem]:
    """Yield what keeps the service from acting. Of two equally grave problems, the verdict lists the earlier first."""
    if facts.is_paused:
        yield build_problem(UNHEALTHY, Reason.PAUSED, Reason.PAUSED.summary)
    # A running stream or watcher still acts, so whatever prevents only the next start is a risk.
    start_state = AT_RISK if _is_watching(facts, open_phases) else UNHEALTHY
    yield from judge_triggers(facts, start_state)
    for receiver in facts.receivers:
        yield from judge_receiver(facts, receiver)
    for receiver in facts.receivers:
        yield from judge_calls(facts, receiver)
    yield from (problem for problem in outlook if problem.state is not NOTE)
    for use in facts.tables:
        yield from judge_table_use(use, start_state)
    yield from judge_open_phases(open_phases)
    yield from judge_outcomes(facts, open_phases)
    for payload in separate_payloads(trigger.schedule for trigger in facts.triggers):
        yield from judge_outcomes(*only_payload(facts, open_phases, payload))
    yield from judge_retries(facts)
    yield from judge_unreported(facts, open_phases)
    for missing in facts.missing_receivers:
        detail = f"The project declares {missing}, but the latest version has none."
        yield build_problem(UNHEALTHY, Reason.SERVICE_STOPPED, detail, PUBLISH_ADVICE)
    yield from judge_funds(facts)


def _judge_outlook(facts: ServiceFacts) -> list[ServiceProblem]:
    """Return the problems that lie ahead, and the notes, without duplicates."""
    outlook = [problem for receiver in facts.receivers for problem in judge_outlook(facts, receiver)]
    outlook += judge_shared_budget(facts)
    outlook += judge_vault_switch(facts)
    outlook += judge_coverage(facts)
    outlook += note_harmless_failure(facts)
    outlook += note_failures_by_hand(facts)
    outlook += judge_release(facts)
    return list(dict.fromkeys(outlook))


def _is_watching(facts: ServiceFacts, open_phases: OpenPhases) -> bool:
    """Return True if an aggregator reports a check. Without a current report, an open stream counts instead."""
    if any(has_check(phase) for _, phase in open_phases):
        return True
    return not current_reports(facts) and any(map(has_open_stream, facts.runs))


def _list_check_times(facts: ServiceFacts, open_phases: OpenPhases) -> list[int]:
    """Return the chain time of each open phase's last check."""
    ages_s = (phase["checked_s_ago"] for _, phase in open_phases)
    return [facts.now - age_s for age_s in ages_s if age_s is not None]


def _choose_state(ranked: Sequence[ServiceProblem], *, is_idle: bool) -> ServiceState:
    if ranked:
        return ranked[0].state
    return ServiceState.IDLE if is_idle else ServiceState.HEALTHY
