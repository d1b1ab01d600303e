"""Explains the current state or the outcome of an execution or one of its phases."""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime

from hourglass.chain.reverts.contract_errors import reason_for_failed_start
from hourglass.errors import ChainError, ConfigError
from hourglass.reasons import RETRYABLE_RPC_REASONS, Reason
from hourglass.records.attempt import PhaseAttempt
from hourglass.records.chain import read_phase_attempts
from hourglass.records.event_log import EventLog
from hourglass.records.names import NO_NAMES, Names
from hourglass.records.sources import Sources
from hourglass.records.status_answers import best_snapshot_per_phase, describe_progress
from hourglass.records.story import Gate
from hourglass.records.stream_health import MAX_NAMES, absent_operators
from hourglass.records.verdict import Verdict
from hourglass.records.verdict_text import VerdictText, format_duration, inline_summary
from hourglass.workflow.conditions.stored_waits import wait_of
from hourglass.workflow.definition import FailurePolicy
from hourglass.workflow.execution.after_deadline import DeadlineAction, action_after_deadline
from hourglass.workflow.execution.events import PhaseFailed, PhaseSkipped, WorkflowEvent, WorkflowFailed
from hourglass.workflow.execution.state import OPEN, ExecutionState, ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import Address, ChainTime, ExecutionId, PhaseIndex

REPLACE_ADVICE = (
    "Execute the workflow again with the same payload, because a new execution uses the latest table, and then cancel "
    "this one. This execution continues only if the former operators run their agents and have access to the bus, "
    "which `hourglass bus init` grants unless they are revoked."
)


@dataclass(frozen=True, slots=True)
class Explanation:
    """A short explanation, with its cause and the supporting verdict."""

    sentence: str
    cause: Reason | None
    verdict: Verdict | None = None
    """The verdict on the explained attempt. None if the phase has no attempt or its operators are unknown."""
    advice: str = ""
    """The next step, if the cause's usual advice does not apply."""


async def explain_execution(
    log: EventLog,
    sources: Sources,
    execution_id: ExecutionId,
    phase: PhaseIndex | None = None,
    attempt: int | None = None,
    delivered_at: Mapping[int, int] | None = None,
    names: Names = NO_NAMES,
) -> Explanation:
    """Explain the state or outcome of a phase.

    `phase` defaults to the phase that failed or blocks the execution, and `attempt` to the latest attempt.
    `delivered_at` has the time of each phase's delivery. Raises ChainError, or ConfigError(UNKNOWN_NAME) if there is no
    such execution or attempt.
    """
    execution = log.execution(execution_id)
    workflow = await log.workflow_of(execution)
    execution_log = log.for_executions({execution_id})
    if (phase, attempt) == (None, None) and execution.status is ExecutionStatus.CANCELLED:
        return Explanation("The execution was cancelled by its initiator.", Reason.EXECUTION_CANCELLED)
    index = (
        _most_relevant_phase(execution, [logged.event for logged in execution_log.events])
        if phase is None
        else phase
    )
    definition = workflow.definition
    gates = [
        Gate(execution, definition, PhaseIndex(phase_index), delivered_at or {}, names)
        for phase_index in range(len(definition.phases))
    ]
    try:
        if (phase, attempt) == (None, None) and execution.status is not ExecutionStatus.FAILED:
            for gate in (other for other in gates if other.has_expired and other.holds is not False):
                explanation = await _explain_phase(execution_log, sources, gates, gate.index)
                if gate.holds or explanation.cause is not Reason.CONDITION_UNMET:
                    return explanation
        if attempt is None:
            return await _explain_phase(execution_log, sources, gates, index)
        attempts = await read_phase_attempts(execution_log, execution_id, index)
    except ChainError as error:
        state = execution.phase(index)
        if error.reason in RETRYABLE_RPC_REASONS or state.started is None:
            raise
        # The phase's status can be read from the chain even without its operator table.
        status = execution.status_of(index, execution_log.now)
        status_sentence = (
            f"Phase {index} ({definition.phases[index].name}): {status.name.lower().replace('_', ' ')}."
        )
        cause = Reason.QUORUM_NOT_REACHED if status is PhaseStatus.TIMED_OUT else None
        return Explanation(f"{status_sentence} The missing operators are unknown: {error.detail}", cause)
    for candidate in attempts:
        if candidate.slot.attempt == attempt:
            return await explain_attempt(sources, candidate, is_latest=candidate is attempts[-1])
    raise ConfigError(Reason.UNKNOWN_NAME, f"Phase {index} has had no attempt {attempt}.")


async def explain_attempt(sources: Sources, attempt: PhaseAttempt, is_latest: bool = True) -> Explanation:
    """Explain the state or outcome of a phase attempt or a TaskMailbox task."""
    verdict = await sources.build_verdict(attempt, is_latest)
    return Explanation(VerdictText(verdict, sources.names).full_text(), verdict.cause, verdict)


async def _explain_phase(
    log: EventLog, sources: Sources, gates: Sequence[Gate], index: PhaseIndex
) -> Explanation:
    """Explain the phase's latest attempt, and any dependency that the phase waits for or was skipped with."""
    gate = gates[index]
    definition = gate.definition
    execution = gate.execution
    if gate.skipped_with is not None:
        explanation = await _explain_phase(log, sources, gates, gate.skipped_with)
        sentence = f"Phase {index} ({definition.phases[index].name}) was {gate.describe()}."
        return replace(explanation, sentence=f"{sentence} {explanation.sentence}")
    if execution.phase(index).status not in (PhaseStatus.PENDING, PhaseStatus.FAILED):
        attempts = await read_phase_attempts(log, execution.execution_id, index)
        if attempts:  # A skipped phase may have no attempts.
            latest = replace(attempts[-1], condition_holds=gate.holds)
            explanation = _add_condition(await explain_attempt(sources, latest), gate)
            earlier_verdicts = [
                await sources.build_verdict(attempt, is_latest=False) for attempt in attempts[:-1]
            ]
            sentence = explanation.sentence + _describe_earlier_causes(earlier_verdicts, explanation.cause)
            if (verdict := explanation.verdict) and Reason.PERMANENT_ERROR.code in verdict.misses_by_code:
                view = await log.chain.execution(execution.execution_id)
                sentence += " " + describe_permanent_errors(verdict, gate, view.deadline if view else None)
            if latest.status is PhaseStatus.INTERRUPTED and execution.status is ExecutionStatus.CANCELLED:
                explanation = replace(explanation, cause=Reason.EXECUTION_CANCELLED)
            return replace(explanation, sentence=sentence)
    not_started = _explain_unstarted_phase([logged.event for logged in log.events], gate)
    if isinstance(not_started, Explanation):
        return not_started
    sentence, waits_for = not_started
    snapshot = best_snapshot_per_phase(await sources.fetch_snapshots(execution.execution_id)).get(index)
    if snapshot is not None and (progress_text := describe_progress(snapshot)):
        return Explanation(f"Phase {index} ({definition.phases[index].name}) is {progress_text}.", None)
    explanation = await _explain_phase(log, sources, gates, waits_for)
    return replace(explanation, sentence=f"{sentence} {explanation.sentence}")


def _add_condition(explanation: Explanation, gate: Gate) -> Explanation:
    """Tell what a phase waits for instead of listing operators that wait with it, or add the state of its condition."""
    verdict = explanation.verdict
    assert verdict is not None
    attempt = verdict.attempt
    text = gate.describe()
    is_routine = set(verdict.misses_by_code) == {Reason.CONDITION_UNMET.code} == {verdict.code}
    if attempt.is_open and is_routine and text.startswith("waits"):
        left = format_duration(attempt.deadline - attempt.as_of)
        return replace(
            explanation, sentence=f"Phase {gate.index} ({attempt.phase.name}) {text}, with {left} left."
        )
    if attempt.status is PhaseStatus.SKIPPED and gate.holds is not None and text:
        return replace(explanation, sentence=f"{explanation.sentence} The chain shows that {text}.")
    return explanation


def _describe_earlier_causes(earlier: Sequence[Verdict], cause: Reason | None) -> str:
    """Return a sentence about the phase's earlier attempts that failed for a reason other than `cause`.

    Returns an empty string if no such attempt is known.
    """
    others = [
        f"attempt {verdict.attempt.slot.attempt}: {inline_summary(verdict.code)}"
        for verdict in earlier
        if verdict.cause not in (None, Reason.FORGOTTEN, cause)
    ]
    return f" It had failed before for another reason ({'; '.join(others)})." if others else ""


def _most_relevant_phase(execution: ExecutionState, events: Sequence[WorkflowEvent]) -> PhaseIndex:
    """Choose which phase to explain when the user did not name one.

    A failed phase is preferred. Next comes the open phase with the earliest deadline, and finally the phase that was
    active last.
    """
    failed = next((event.phase_index for event in events if isinstance(event, WorkflowFailed)), None)
    if failed is not None:
        return failed
    ends = {
        index: phase.started.deadline
        for index, phase in execution.phases.items()
        if phase.status in OPEN and phase.started is not None
    }
    if ends:
        return min(ends, key=lambda index: (ends[index], index))
    return next(event.phase_index for event in reversed(events) if hasattr(event, "phase_index"))


def _explain_unstarted_phase(
    events: Sequence[WorkflowEvent], gate: Gate
) -> Explanation | tuple[str, PhaseIndex]:
    """Explain a phase that has not started.

    If the phase is waiting for a dependency, return a sentence together with the index of that dependency.
    """
    execution = gate.execution
    index = gate.index
    phase = gate.definition.phases[gate.index]
    name = f"Phase {index} ({phase.name})"
    for event in reversed(events):
        match event:
            case PhaseSkipped(phase_index=skipped) if skipped == index:
                sentence = f"{name} was skipped: {gate.describe()}."
                return Explanation(
                    sentence, Reason.CONDITION_RULED_OUT, advice="Nothing to do if that was intended."
                )
            case PhaseFailed(phase_index=failed) if failed == index:
                cause = reason_for_failed_start(event.error)
                if cause is Reason.CONDITION_RULED_OUT:
                    return Explanation(f"{name} failed: {gate.describe()}.", cause)
                return Explanation(f"{name} could not start: {cause.summary}", cause)
            case _:
                pass
    waits_for = next(
        (dependency for dependency in phase.dependencies if not execution.is_resolved(dependency)), None
    )
    if waits_for is None:
        sentence = f"{name} was not needed: it is the fallback for a phase that has not failed."
        return Explanation(sentence, Reason.PHASE_NOT_OPEN)
    if execution.status is ExecutionStatus.CANCELLED:
        return Explanation(
            f"{name} never started, because its execution was cancelled.", Reason.EXECUTION_CANCELLED
        )
    itself = (
        ", which has not started either" if execution.phase(waits_for).status is PhaseStatus.PENDING else ""
    )
    return f"{name} has not started: it waits for phase {waits_for}{itself}.", waits_for


def describe_permanent_errors(verdict: Verdict, gate: Gate, execution_deadline: ChainTime | None) -> str:
    """Return the handlers' most common message and what follows. The verdict must have a `PERMANENT_ERROR`.

    No certificate proves that handlers raised `PermanentError`, so the chain waits.
    """
    attempt = verdict.attempt
    misses = verdict.misses_by_code[Reason.PERMANENT_ERROR.code]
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
    options = attempt.phase.options
    end = int(attempt.deadline)
    # The contract knows only what the dependencies' results prove, and nothing of deliveries.
    is_met = wait_of(attempt.phase) is not None or replace(attempt, condition_holds=None).is_condition_met
    state = gate.execution.phase(gate.index)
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


@dataclass(frozen=True, slots=True)
class Departures:
    """The operators that an attempt lacks, and that are not in the set's latest table."""

    operators: tuple[Address, ...]
    blocks_quorum: bool
    """True if the attempt's other operators together cannot reach the threshold."""

    def describe(self, names: Mapping[str, str]) -> str:
        """Return the sentences for `hourglass why`. `names` holds operators' names by address."""
        labels = ", ".join(names.get(str(operator), str(operator)) for operator in self.operators[:MAX_NAMES])
        more = f" and {len(self.operators) - MAX_NAMES} more" if len(self.operators) > MAX_NAMES else ""
        effect = "no quorum" if self.blocks_quorum else "a quorum"
        return (
            f"{labels}{more} left the operator set after this phase had pinned its table. "
            f"The table has {effect} without that stake."
        )


def missing_operators(verdict: Verdict) -> frozenset[Address]:
    """Return the operators that an open attempt is known to lack."""
    if not verdict.attempt.is_open or verdict.is_aggregators_fault:
        return frozenset()
    if verdict.stream is not None:
        return absent_operators(verdict.stream)
    # A series reports its misses by tick, and its last tick may have only just opened.
    return frozenset(
        miss.operator
        for checked in (verdict, *verdict.ticks[-2:])
        for miss in checked.misses
        if miss.operator not in checked.signed
    )


def find_departures(verdict: Verdict, latest_members: Collection[Address]) -> Departures | None:
    """Return the missing operators that have left the set, or None if there are none."""
    attempt = verdict.attempt
    departed = attempt.filter_members(missing_operators(verdict).difference(latest_members))
    if not departed:
        return None
    return Departures(departed, not attempt.has_quorum(attempt.table.members.difference(departed)))
