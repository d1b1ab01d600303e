"""Explains an attempt in which handlers raised `PermanentError`. No certificate proves that, so the chain waits."""

from collections import Counter
from dataclasses import replace
from datetime import UTC, datetime

from hourglass.reasons import Reason
from hourglass.records.attempt import PhaseAttempt
from hourglass.records.story import Gate
from hourglass.records.verdict import Verdict
from hourglass.records.verdict_text import format_duration
from hourglass.workflow.definition import FailurePolicy
from hourglass.workflow.execution.after_deadline import DeadlineAction, action_after_deadline
from hourglass.workflow.identifiers import ChainTime


def describe_permanent_errors(verdict: Verdict, gate: Gate, execution_deadline: ChainTime | None) -> str:
    """Return the handlers' most common message and what follows. The verdict must have a `PERMANENT_ERROR`."""
    attempt, misses = verdict.attempt, verdict.misses_by_code[Reason.PERMANENT_ERROR.code]
    ((message, _),) = Counter(miss.problem.detail for miss in misses).most_common(1)
    # The message is untrusted. `repr` delimits it, and escapes line breaks and terminal codes.
    text = f"The handler's message is {message!r}." if message else "The handler's message is unknown."
    if not attempt.is_open:
        return text
    if attempt.has_quorum(attempt.table.members - {miss.operator for miss in misses}):
        return f"{text} The other operators can still reach the quorum."
    end, outcome = _predict_end(attempt, gate, execution_deadline)
    return (
        f"{text} No quorum is possible, and those operators have stopped running the handler. The chain must wait "
        f"until {datetime.fromtimestamp(end, UTC):%Y-%m-%d %H:%M:%S} UTC (in {format_duration(end - attempt.as_of)}), "
        f"and then {outcome}."
    )


def _predict_end(attempt: PhaseAttempt, gate: Gate, limit: ChainTime | None) -> tuple[int, str]:
    """Return the earliest end of the phase's last attempt, and what the contract does then."""
    options, end = attempt.phase.options, int(attempt.deadline)
    # The contract knows only what the dependencies' results prove, and nothing of deliveries.
    is_met, state = replace(attempt, condition_holds=None).is_condition_met, gate.execution.phase(gate.index)
    if action_after_deadline(attempt.phase, state, ChainTime(end + 1), limit, is_met) is DeadlineAction.SKIP:
        return end, "the phase is skipped"
    end += (options.effective_max_attempts - attempt.slot.attempt) * attempt.phase.timeout_s
    if limit is not None and end >= limit:
        return limit, "the execution fails at its own deadline"
    if (fallback := attempt.phase.fallback) is not None:
        return end, f"the fallback, phase {fallback} ({gate.definition.phases[fallback].name}), starts"
    if options.on_failure is FailurePolicy.CONTINUE:
        return end, "the execution continues without this phase's result"
    return end, "the execution fails"
