"""Explains the failures that an execution's main explanation omits, because the execution moved on from them."""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, replace

from hourglass.errors import ChainError
from hourglass.reasons import HANDLER_FAILURE_REASONS, Reason
from hourglass.records.chain import LoggedAttempt, read_attempt
from hourglass.records.event_log import EventLog
from hourglass.records.explanation import Explanation, explain_execution
from hourglass.records.sources import Sources
from hourglass.records.story import Gate
from hourglass.records.verdict import Verdict
from hourglass.records.verdict_text import VerdictText
from hourglass.workflow.execution.state import PhaseStatus
from hourglass.workflow.identifiers import ExecutionId, PhaseIndex

MAX_EXAMINED = 16
"""The most attempts that are examined. Each takes a query to every aggregator, and a read of the bus."""
HANDLER_CODES = frozenset(reason.code for reason in (*HANDLER_FAILURE_REASONS, Reason.HANDLER_TIMED_OUT))


@dataclass(frozen=True, slots=True)
class PhaseFailure:
    """An attempt that failed or is failing, or a phase that could not start."""

    phase: PhaseIndex
    attempt: int | None
    """None if the phase could not start."""
    explanation: Explanation
    is_given_up: bool = False
    """True if the execution continued without a result of the phase."""


async def explain_other_failures(
    log: EventLog,
    sources: Sources,
    execution_id: ExecutionId,
    main: Explanation,
    phase: PhaseIndex | None = None,
    delivered_at: Mapping[int, int] | None = None,
) -> list[PhaseFailure]:
    """Explain the failures of one phase or of all, in order. Raises ChainError.

    The result omits the subject of `main`, and an attempt that failed in the same way as a later one.
    """
    execution = log.execution(execution_id)
    log = log.for_executions({execution_id})
    definition = (await log.workflow_of(execution)).definition
    indexes = sorted(index for index in execution.phases if phase in (None, index))
    gates = {index: Gate(execution, definition, index, delivered_at or {}) for index in indexes}
    explained = main.verdict and (main.verdict.attempt.slot.phase_index, main.verdict.attempt.slot.attempt)
    attempts = [
        attempt
        for attempt in log.attempts()
        if attempt.started.phase_index in gates
        and attempt.completion_event is None
        and not attempt.started.waiting
        and (attempt.started.phase_index, attempt.started.attempt) != explained
    ]
    # Each phase's latest attempts come first, so that one phase's many attempts do not use up the limit.
    attempts.sort(key=lambda attempt: _count_later_attempts(gates[attempt.started.phase_index], attempt))
    failures = list[PhaseFailure]()
    seen = {_identify(main.verdict)} if main.verdict else set()
    for events in attempts[:MAX_EXAMINED]:
        if (
            failure := await _explain_attempt(log, sources, gates[events.started.phase_index], events)
        ) is None:
            continue
        if (verdict := failure.explanation.verdict) is None:
            failures.append(failure)
        elif (identity := _identify(verdict)) not in seen:
            seen.add(identity)
            failures.append(failure)
    for index in (
        candidate for candidate in indexes if execution.phase(candidate).status is PhaseStatus.FAILED
    ):
        unstarted = await explain_execution(log, sources, execution_id, index, None, delivered_at)
        if unstarted.cause is not Reason.CONDITION_RULED_OUT and unstarted.sentence not in main.sentence:
            failures.append(PhaseFailure(index, None, unstarted, execution.phase(index).given_up))
    return sorted(failures, key=lambda entry: (entry.phase, entry.attempt is None, entry.attempt))


def _count_later_attempts(gate: Gate, events: LoggedAttempt) -> int:
    return (gate.execution.phase(gate.index).started or events.started).attempt - events.started.attempt


async def _explain_attempt(
    log: EventLog, sources: Sources, gate: Gate, events: LoggedAttempt
) -> PhaseFailure | None:
    """Explain an attempt without a result. Return None if it only waits, or waited, for operators or its condition."""
    number = events.started.attempt
    is_latest = not _count_later_attempts(gate, events)
    try:
        attempt = await read_attempt(log, events)
    except ChainError as error:
        name = gate.definition.phases[gate.index].name
        sentence = (
            f"Phase {gate.index} ({name}) has no result in attempt {number}, whose operators are unknown:"
        )
        return PhaseFailure(gate.index, number, Explanation(f"{sentence} {error.detail}", None))
    verdict = await sources.build_verdict(
        replace(attempt, condition_holds=gate.holds) if is_latest else attempt, is_latest
    )
    has_ended = attempt.status in (PhaseStatus.TIMED_OUT, PhaseStatus.SKIPPED)
    has_failed = has_ended and verdict.cause not in (None, Reason.CONDITION_UNMET)
    message = _find_handler_message(verdict)
    if not has_failed and message is None:
        return None
    is_given_up = is_latest and has_failed and (gate.has_expired or gate.execution.phase(gate.index).given_up)
    sentences = [
        VerdictText(verdict, sources.names).summary_sentence(),
        # The message is untrusted. `repr` delimits it, and escapes line breaks and terminal codes.
        f"The handler's message is {message!r}." if message and not verdict.tracebacks else "",
        "The execution continued without its result." if is_given_up else _describe_sequel(gate, is_latest),
    ]
    explanation = Explanation(" ".join(filter(None, sentences)), verdict.cause, verdict)
    return PhaseFailure(gate.index, number, explanation, is_given_up)


def _describe_sequel(gate: Gate, is_latest: bool) -> str:
    if not is_latest:
        return "A later attempt followed."
    if (fallback := gate.execution.phase(gate.index).fallback) is not None:
        return f"Its fallback, phase {fallback} ({gate.definition.phases[fallback].name}), replaced it."
    return ""


def _find_handler_message(verdict: Verdict) -> str | None:
    """Return the most common error of the author's code, which may be empty, or None if no operator reported one."""
    misses = (miss for part in (verdict, *verdict.ticks) for miss in part.misses)
    details = Counter(miss.problem.detail for miss in misses if miss.problem.code in HANDLER_CODES)
    if verdict.tracebacks:
        return str(verdict.tracebacks[0]["exception"])
    return details.most_common(1)[0][0] if details else None


def _identify(verdict: Verdict) -> tuple[PhaseIndex, str, str | None]:
    return verdict.attempt.slot.phase_index, verdict.code, _find_handler_message(verdict)
