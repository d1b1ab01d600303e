"""The words in which the command and the console describe a service. The text is not escaped."""

from collections.abc import Iterator
from dataclasses import replace
from shlex import quote

from hourglass.extensions.schedules.contracts.status import format_ether, format_time
from hourglass.extensions.services.health import (
    EventAccount,
    EventOutcome,
    ServiceFunds,
    ServiceHealth,
    ServiceProblem,
    ServiceState,
)
from hourglass.extensions.services.rules.events import advise_on_loss, name_event
from hourglass.records.names import Names
from hourglass.records.result_text import truncate
from hourglass.workflow.schedules.runway import is_running_out
from hourglass.workflow.schedules.terms import DAY_S

IMMINENT_S = 600
MAX_PROBLEMS = 5
MAX_LOST_EVENTS = 10
MAX_RESULT_CHARS = 160
PROBLEM_LABELS = {
    ServiceState.UNHEALTHY: "blocked by",
    ServiceState.AT_RISK: "at risk",
    ServiceState.UNKNOWN: "unknown",
}
OUTCOME_WORDS = {
    EventOutcome.ACTED: "acted",
    EventOutcome.NOT_NEEDED: "needed nothing",
    EventOutcome.IN_PROGRESS: "in progress",
    EventOutcome.LOST: "lost",
    EventOutcome.DISMISSED: "dismissed",
}
UNITS = ((DAY_S, "days"), (3_600, "hours"), (60, "min"))


def with_names(health: ServiceHealth, names: Names) -> ServiceHealth:
    """Return the verdict with its last effect and its contracts' errors in the author's words."""
    if (effect := health.last_effect) is not None and (receiver := effect.receiver) is not None:
        description = effect.description.replace(str(receiver), names.label(receiver))
        result = names.describe_calls(effect.calls) if effect.calls else effect.result
        effect = replace(effect, description=description, result=result)
    problems = tuple(replace(problem, detail=names.explain(problem.detail)) for problem in health.problems)
    if (events := health.events) is not None:
        entries = (
            replace(event, detail=names.explain(event.detail)) if event.reason else event
            for event in events.entries
        )
        events = replace(events, entries=tuple(entries))
    return replace(health, last_effect=effect, problems=problems, events=events)


def describe_state(state: ServiceState) -> str:
    """Return a state as words."""
    return state.value.replace("_", " ")


def describe_span(seconds: int) -> str:
    """Return a length of time in the largest unit of which it has at least two."""
    return next(
        (f"{seconds // size:,} {unit}" for size, unit in UNITS if seconds >= 2 * size), f"{max(seconds, 0)} s"
    )


def describe_last_check(health: ServiceHealth) -> str:
    """Return the age of the last check."""
    if health.last_check is None:
        return "unknown" if health.state is ServiceState.UNKNOWN else "none"
    return f"{describe_span(health.as_of - health.last_check)} ago"


def describe_last_effect(health: ServiceHealth) -> str:
    """Return the age of the last effect, with its receiver and result."""
    if (effect := health.last_effect) is not None:
        result = f": {truncate(effect.result, MAX_RESULT_CHARS)}" if effect.result else ""
        return f"{describe_span(health.as_of - effect.at)} ago, {effect.description}{result}"
    return "unknown" if health.searched_since is None else f"none since {format_time(health.searched_since)}"


def describe_problem(problem: ServiceProblem) -> str:
    """Return a problem with its reason code and remedy."""
    return f"{problem.detail.rstrip('.')} ({problem.reason.code}). {problem.advice}"


def describe_events(events: EventAccount) -> str:
    """Return the count of each outcome."""
    counts = {outcome: len(events.with_outcome(outcome)) for outcome in EventOutcome}
    parts = [
        f"{counts[outcome]:,} {words}"
        for outcome, words in OUTCOME_WORDS.items()
        if counts[outcome] or outcome is not EventOutcome.DISMISSED
    ]
    return f"{', '.join(parts)} since {format_time(events.since)}" + ", as far as they were read" * (
        not events.is_complete
    )


def _describe_lost_events(health: ServiceHealth) -> Iterator[tuple[str, str]]:
    """Yield the lost events that no shown problem has the commands for, latest first."""
    lost = health.events.with_outcome(EventOutcome.LOST) if health.events else ()
    advice = {problem.advice for problem in health.problems[:MAX_PROBLEMS]}
    others = [lost_event for lost_event in reversed(lost) if advise_on_loss(lost_event) not in advice]
    for event in others[:MAX_LOST_EVENTS]:
        assert event.reason is not None
        detail = f"{name_event(event)}: {event.detail}"
        yield (
            "lost event",
            describe_problem(
                ServiceProblem(ServiceState.UNHEALTHY, event.reason, detail, advise_on_loss(event))
            ),
        )
    if (more := len(others) - MAX_LOST_EVENTS) > 0:
        yield "", f"and {more:,} more, which `hourglass status --check -o json` lists"
    if (count := sum(bool(lost_event.dismiss_command) for lost_event in lost)) > 1:
        command = f"hourglass workflow cancel --dismiss --workflow {quote(health.name)} --lost"
        share = f"all {count:,}" if count == len(lost) else f"{count:,} of the {len(lost):,}"
        yield "", f"`{command}` dismisses {share}."


def describe_money(health: ServiceHealth) -> list[str]:
    """Return the total and the time at which the first part runs out, followed by a line for each part."""
    if not health.funds:
        return ["unknown" if health.funds is None else "none"]
    parts = [_describe_funds(funds, health.as_of) for funds in health.funds]
    if len(parts) == 1:
        return parts
    until = min((funds.lasts_until for funds in health.funds if funds.lasts_until is not None), default=None)
    total = format_ether(sum(funds.wei for funds in health.funds))
    is_too_early = any(funds.is_too_early for funds in health.funds) and not is_running_out(
        until, health.as_of
    )
    return [f"{total} in all{_describe_duration(until, health.as_of, is_too_early)}", *parts]


def _describe_funds(funds: ServiceFunds, now: int) -> str:
    place = "locked for executions" if funds.kind == "locked" else f"in the {funds.kind}"
    shared = " (shared by the account's services)" if funds.is_shared else ""
    duration = _describe_duration(funds.lasts_until, now, funds.is_too_early)
    is_left = funds.kind == "earlier vault"
    remedy = (
        f". Once no execution runs there, run `hourglass fees withdraw --vault {funds.address}`"
        if is_left
        else ""
    )
    return f"{format_ether(funds.wei)} {place} on chain {funds.chain_id}{shared}{duration}{remedy}"


def _describe_duration(until: int | None, now: int, is_too_early: bool) -> str:
    if is_too_early:
        return ", with too little history for a forecast"
    if until is None:
        return ""
    return (
        f", enough for about {describe_span(until - now)}"
        if until > now + IMMINENT_S
        else ", which is about to run out"
    )


def describe_service(health: ServiceHealth) -> Iterator[tuple[str, str]]:
    """Yield the labelled lines below a service's name and state. A continued line has an empty label."""
    if health.version is not None:
        yield "last check", describe_last_check(health)
        yield "last effect", describe_last_effect(health)
    if health.events is not None:
        yield "events", describe_events(health.events)
    for problem in health.problems[:MAX_PROBLEMS]:
        yield PROBLEM_LABELS[problem.state], describe_problem(problem)
    if (more := len(health.problems) - MAX_PROBLEMS) > 0:
        yield "", f"and {more} more, which `hourglass status --check -o json` lists"
    yield from _describe_lost_events(health)
    if not health.problems:
        yield (
            "blocked by",
            "nothing" if health.state is ServiceState.HEALTHY else "nothing, but no schedule starts it",
        )
    for note in health.notes:
        yield "note", note
    if health.version is not None:
        for number, line in enumerate(describe_money(health)):
            yield "" if number else "money", line
