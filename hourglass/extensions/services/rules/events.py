"""The rules for the account of events."""

from collections import defaultdict
from collections.abc import Iterator, Sequence

from hourglass.extensions.services.facts import ServiceFacts
from hourglass.extensions.services.health import EventOutcome, ServiceEvent, ServiceProblem
from hourglass.extensions.services.rules.common import (
    UNHEALTHY,
    UNKNOWN,
    WAITING_ADVICE,
    build_problem,
    why_advice,
)
from hourglass.extensions.services.rules.outlook import NOTE
from hourglass.reasons import Reason

SHORT_DIGITS = 12
EXECUTE_COMMAND = "hourglass workflow execute"
"""Unlike a retry, this command starts an execution that the event's schedule does not record."""
GAP_ADVICE = (
    "`hourglass status --watch` continues with each reading, and so does each run that keeps its cache."
)


def judge_account(facts: ServiceFacts) -> Iterator[ServiceProblem]:
    """Yield a problem for each reason for which events are delayed or lost, and for each gap in the account."""
    if facts.events is None:
        return
    for reason, events in _by_reason(facts.events.with_outcome(EventOutcome.IN_PROGRESS)):
        if reason is not Reason.HEALTH_UNKNOWN:
            event = events[0]
            others = _count_others(events, "later", "delayed")
            detail = f"{name_event(event)} is delayed. {event.detail}{others}"
            yield build_problem(UNHEALTHY, reason, detail, f"{_explain(event)} {WAITING_ADVICE}".strip())
    for reason, events in _by_reason(facts.events.with_outcome(EventOutcome.LOST)):
        event = events[-1]
        others = _count_others(events, "earlier", "lost")
        detail = f"{name_event(event)} is lost. {event.detail}{others}"
        yield build_problem(UNHEALTHY, reason, detail, advise_on_loss(event))
    for gap in facts.event_gaps:
        yield build_problem(UNKNOWN, Reason.HEALTH_UNKNOWN, gap, GAP_ADVICE)


def note_harmless_failure(facts: ServiceFacts) -> Iterator[ServiceProblem]:
    """Yield a note if the latest event that has been served had a failure."""
    entries = facts.events.entries if facts.events else ()
    served = (
        entry for entry in reversed(entries) if entry.outcome in (EventOutcome.ACTED, EventOutcome.NOT_NEEDED)
    )
    if (event := next(served, None)) is not None and event.reason is not None:
        yield build_problem(NOTE, event.reason, event.detail, _explain(event))


def note_failures_by_hand(facts: ServiceFacts) -> Iterator[ServiceProblem]:
    """Yield a note for each reason for which the creator's executions of dismissed events have not served them."""
    for reason, events in _by_reason(
        facts.events.with_outcome(EventOutcome.DISMISSED) if facts.events else ()
    ):
        event = events[-1]
        others = _count_others(events, "earlier", "unserved")
        detail = (
            f"{name_event(event)} is dismissed, and its execution by hand has not served it. {event.detail}"
        )
        yield build_problem(NOTE, reason, detail + others, _explain(event))


def name_event(event: ServiceEvent) -> str:
    """Return an event as the subject of a sentence. If it has an execution, commands take that ID instead."""
    digits = event.transaction_hash.hex()
    return f"The event in transaction 0x{digits[:SHORT_DIGITS] + '…' if event.executions else digits}"


def advise_on_loss(event: ServiceEvent) -> str:
    """Return the commands that end the report of a lost event."""
    if not event.dismiss_command:
        retry = (
            f"Remove the cause, and retry it with `{event.retry_command}`. " if event.retry_command else ""
        )
        return f"{retry}It can be dismissed only once its certified calls have acted or been dropped."
    if not event.retry_command:
        return (
            f"First dismiss the event with `{event.dismiss_command}`, which shows what has acted. "
            "Then do the rest by hand, if it is still needed."
        )
    if event.retry_command.startswith(EXECUTE_COMMAND):
        return (
            f"First dismiss the event with `{event.dismiss_command}`, which shows what has acted. If the work is still "
            f"needed, remove the cause and run `{event.retry_command}`. A trust policy that lists starters must list "
            "your account before that."
        )
    return f"Remove the cause, and retry it with `{event.retry_command}`, or dismiss it with `{event.dismiss_command}`."


def _by_reason(events: Sequence[ServiceEvent]) -> list[tuple[Reason, list[ServiceEvent]]]:
    groups = defaultdict[Reason, list[ServiceEvent]](list)
    for event in events:
        if event.reason is not None:
            groups[event.reason].append(event)
    # An alert names only the first problem, and whoever can emit the event can make it too long.
    return sorted(groups.items(), key=lambda group: group[0] is Reason.EVENT_TOO_LONG)


def _count_others(events: Sequence[ServiceEvent], order: str, state: str) -> str:
    if len(events) == 1:
        return ""
    subject = f"One {order} event is" if len(events) == 2 else f"{len(events) - 1:,} {order} events are"
    return f" {subject} {state} for the same reason."


def _explain(event: ServiceEvent) -> str:
    return why_advice(f"0x{event.executions[-1].hex()}") if event.executions else ""
