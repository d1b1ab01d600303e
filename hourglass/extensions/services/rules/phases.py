"""The rules for phases, and for the nodes that serve them."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from hourglass.errors import DefinitionError
from hourglass.extensions.services.facts import Run, ServiceFacts, find_permanent_errors
from hourglass.extensions.services.health import ServiceProblem, ServiceState
from hourglass.extensions.services.rules.common import (
    AT_RISK,
    GRACE_S,
    UNHEALTHY,
    UNKNOWN,
    build_problem,
    has_open_stream,
    running_runs,
    why_advice,
)
from hourglass.reasons import Reason, reason_by_code
from hourglass.records.progress import PhaseProgress, Progress
from hourglass.workflow.conditions.stored_waits import decode_whole_condition
from hourglass.workflow.conditions.trigger_rules import evaluate_from_results
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.execution.state import PhaseStatus
from hourglass.workflow.execution.watching import watches_present
from hourglass.workflow.identifiers import ChainTime, PhaseIndex
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.streams.series import decode_continuous_metadata

EVIDENCE_S = 300
"""The time for which a result on the chain shows that operators and an aggregator are running."""
HARMLESS = frozenset({Reason.OPERATOR_ABSENT, Reason.KEYS_DROPPED})
"""The problems of a stream that leave it working. The AVS's own alerts cover them."""
LESSER = {Reason.KEY_STALE: AT_RISK, Reason.WORK_SHED: AT_RISK, Reason.NO_VALUES: UNKNOWN}
"""A stale key or an overload leaves the rest working, and a stream without keys may be a closed market."""


def current_reports(facts: ServiceFacts) -> list[Progress]:
    """Return the reports of the aggregators that follow the chain, and if possible only of those that can work."""
    current = [report for report in facts.reports if facts.now - (report["chain_time"] or 0) <= GRACE_S]
    return [report for report in current if "obstacle" not in report] or current


def has_check(phase: PhaseProgress) -> bool:
    """Return True if operators are ticking or polling in this phase."""
    stopped = Reason.STREAM_STALLED.code
    return phase["checked_s_ago"] is not None and all(
        problem["reason"] != stopped for problem in phase["problems"]
    )


def report_open_phases(facts: ServiceFacts) -> list[tuple[Run, PhaseProgress]]:
    """Return the best report on each phase that is open on the chain. One working aggregator is enough."""

    def rank(phase: PhaseProgress) -> tuple[bool, int, bool]:
        is_shed = any(problem["reason"] == Reason.WORK_SHED.code for problem in phase["problems"])
        return not has_check(phase), phase["checked_s_ago"] or 0, is_shed

    reported = [phase for report in current_reports(facts) for phase in report["phases"]]
    open_phases = []
    for run in facts.runs:
        for index in run.state.open_phases:
            matches = [
                progress
                for progress in reported
                if (progress["execution"], progress["phase"]) == (run.label, index)
            ]
            matches = [
                _add_missed_tick(run.version.definition.phases[index], progress) for progress in matches
            ]
            if matches:
                best = min(matches, key=rank)
                # Aggregators deliver to different chains, so each may know a problem that the others do not.
                peers = [progress for progress in matches if has_check(progress)] or [best]
                problems = {problem["reason"]: problem for peer in peers for problem in peer["problems"]}
                open_phases.append((run, best | {"problems": list(problems.values())}))
    return open_phases


def _add_missed_tick(definition: PhaseDefinition, phase: PhaseProgress) -> PhaseProgress:
    """Add a problem if a slow stream's tick is overdue. Aggregators wait for a second interval, which may be hours."""
    age_s = phase["checked_s_ago"]
    codes = {problem["reason"] for problem in phase["problems"]}
    if not definition.is_stream or age_s is None or not has_check(phase) or Reason.NO_VALUES.code in codes:
        return phase
    interval_s = decode_continuous_metadata(definition.metadata).interval_s
    if interval_s <= GRACE_S or age_s <= interval_s + GRACE_S:
        return phase
    detail = f"The tick that was due {age_s - interval_s:,} s ago has not been certified."
    return phase | {
        "problems": [{"reason": Reason.STREAM_STALLED.code, "detail": detail}, *phase["problems"]]
    }


def judge_open_phases(open_phases: Sequence[tuple[Run, PhaseProgress]]) -> Iterator[ServiceProblem]:
    """Yield the problems that aggregators report, unless another execution does the same work."""

    def stream_of(run: Run, phase: PhaseProgress) -> tuple[str, bytes]:
        return run.version.definition.phases[phase["phase"]].name, run.state.payload

    working = {
        stream_of(run, phase): run.version.version
        for run, phase in sorted(open_phases, key=lambda entry: entry[0].version.version)
        if has_check(phase)
        and all(reason_by_code(reported["reason"]) in HARMLESS for reported in phase["problems"])
    }
    for run, phase in open_phases:
        definition = run.version.definition.phases[phase["phase"]]
        covered_by = working.get(stream_of(run, phase), 0) if definition.is_stream else 0
        if covered_by >= run.version.version:
            continue  # An overlapping execution does the same work.
        reasons = [
            (reason_by_code(reported["reason"]) or Reason.QUORUM_NOT_REACHED, reported)
            for reported in phase["problems"]
        ]
        absences = [reported["detail"] for reason, reported in reasons if reason is Reason.OPERATOR_ABSENT]
        for reason, problem in reasons:
            if run.is_void and reason is Reason.EVENT_UNSEEN:
                # The refusals are right. An aggregator reports them only if they fall short of a quorum.
                reason = Reason.QUORUM_NOT_REACHED
                problem = problem | {"detail": "Too few operators respond."}
            if reason not in HARMLESS:
                detail = " ".join((f"Phase {definition.name!r}: {problem['detail']}", *absences))
                # An earlier version's stream covers for its successor only until it ends.
                yield build_problem(
                    AT_RISK if covered_by else LESSER.get(reason, UNHEALTHY),
                    reason,
                    detail,
                    reason.advice if reason is Reason.WORK_SHED else why_advice(run.label),
                )


def judge_outcomes(
    facts: ServiceFacts, open_phases: Sequence[tuple[Run, PhaseProgress]]
) -> Iterator[ServiceProblem]:
    """Yield each phase that failed when it last ended, and has not worked since."""
    settled = {
        run.version.definition.phases[phase["phase"]].name for run, phase in open_phases if has_check(phase)
    }
    for run, index in _list_outcomes(facts):
        workflow = run.version.definition
        name = workflow.phases[index].name
        status = run.state.status_of(index, ChainTime(facts.now))
        if name in settled or not _is_recorded(facts, run, index, status):
            continue
        if (failure := _judge_failure(facts, run, index, status)) is not None:
            settled.add(name)
            yield failure
        elif status in (PhaseStatus.COMPLETED, PhaseStatus.SKIPPED):
            # A fallback's earlier failure no longer matters once its primary phase has worked.
            settled.update(workflow.phases[link].name for link in workflow.fallback_chain(index))


def _list_outcomes(facts: ServiceFacts) -> list[tuple[Run, PhaseIndex]]:
    """Return the phases whose outcomes count, the latest end first."""
    phases = [
        (run, index) for run in facts.runs for index in run.state.phases if _outcome_counts(facts, run, index)
    ]
    # Executions overlap, so the one that started last need not have the latest outcome.
    return sorted(phases, key=lambda outcome: outcome[0].end_of(outcome[1]), reverse=True)


def _is_recorded(facts: ServiceFacts, run: Run, index: PhaseIndex, status: PhaseStatus) -> bool:
    """Return True if the chain has recorded this status, or an aggregator has had the time to record it."""
    phase = run.state.phases[index]
    return phase.status is status or (
        phase.started is not None and facts.now > phase.started.deadline + GRACE_S
    )


def _judge_failure(
    facts: ServiceFacts, run: Run, index: PhaseIndex, status: PhaseStatus
) -> ServiceProblem | None:
    """Return the problem of a phase that has failed, or None if it has not, or if its failure is harmless."""
    name = run.version.definition.phases[index].name
    has_fallback = run.state.phases[index].fallback is not None
    if index in find_permanent_errors(facts.reports, run) and not has_fallback:
        return _permanent_error(_state_after_failure(facts, run, index), run, index)
    if _is_missed(facts, run, index):
        detail = (
            f"Phase {name!r} failed in execution {run.label}: its operators signed no result, so it "
            "was skipped at its deadline. It has not worked since."
        )
        return build_problem(UNHEALTHY, Reason.QUORUM_NOT_REACHED, detail, why_advice(run.label))
    if status not in (PhaseStatus.TIMED_OUT, PhaseStatus.FAILED) or has_fallback:
        return None
    if _is_harmless_end(facts, run, index):
        return None
    outcome = "timed out" if status is PhaseStatus.TIMED_OUT else "could not start"
    detail = f"Phase {name!r} {outcome} in execution {run.label}, and has not worked since."
    state = _state_after_failure(facts, run, index)
    return build_problem(state, Reason.QUORUM_NOT_REACHED, detail, why_advice(run.label))


def _is_harmless_end(facts: ServiceFacts, run: Run, index: PhaseIndex) -> bool:
    """Return True for a watching phase that had nothing to do, and for a stream that a later execution continues."""
    definition = run.version.definition.phases[index]
    if definition.is_stream:
        # A stream's later execution is judged by its own ticks.
        return any(index in later.state.open_phases for later in _newer(facts, run))
    return watches_present(definition)


def _state_after_failure(facts: ServiceFacts, run: Run, index: PhaseIndex) -> ServiceState:
    return AT_RISK if _is_optional(facts, run, index) else UNHEALTHY


def _is_optional(facts: ServiceFacts, run: Run, index: PhaseIndex) -> bool:
    """Return True if later phases may still act without this one, as with `on_failure="continue"`."""
    is_last = index == len(run.version.definition.phases) - 1
    has_effect = is_last or any(receiver.phase == index for receiver in facts.receivers)
    return run.state.phase(index).given_up and not has_effect


def _permanent_error(state: ServiceState, run: Run, index: PhaseIndex) -> ServiceProblem:
    detail = f"Phase {run.version.definition.phases[index].name!r} raised `PermanentError` in execution {run.label}."
    return build_problem(state, Reason.PERMANENT_ERROR, detail, why_advice(run.label))


def _is_missed(facts: ServiceFacts, run: Run, index: PhaseIndex) -> bool:
    """Return True if a failure caused a phase's skip, by the chain or by every aggregator that remembers the phase."""
    records = (record for report in facts.reports for record in report.get("awaited", ()))
    codes = [
        record["reasons"]
        for record in records
        if (record["execution"], record["phase"]) == (run.label, index)
    ]
    gate = run.expired_gates.get(index)
    return gate is not None and all(map(gate.is_missed, codes or [[]]))


def _outcome_counts(facts: ServiceFacts, run: Run, index: PhaseIndex) -> bool:
    """Return False if a new version may have repaired a phase's failure, or the account of events judges it."""
    assert facts.latest is not None
    if run.state.execution_id in facts.accounted and index not in run.completions:
        return False
    return not run.is_void and run.version.workflow_id == facts.latest.workflow_id


def judge_retries(facts: ServiceFacts) -> Iterator[ServiceProblem]:
    """Yield each phase that is open again after a timeout. An aggregator reports only on the new attempt."""
    for run in (run for run in running_runs(facts) if not run.is_void):
        for index in run.state.open_phases:
            definition = run.version.definition.phases[index]
            started = run.state.phase(index).started
            if started is None or started.attempt <= 1 or definition.phase_type is PhaseType.CONTINUOUS:
                continue
            if index in find_permanent_errors(facts.reports, run):
                yield _permanent_error(UNHEALTHY, run, index)
            elif not started.waiting and not _awaits_condition(run, definition):
                detail = (
                    f"Phase {definition.name!r} timed out in execution {run.label}, and is being retried."
                )
                yield build_problem(UNHEALTHY, Reason.QUORUM_NOT_REACHED, detail, why_advice(run.label))


def _awaits_condition(run: Run, definition: PhaseDefinition) -> bool:
    if not definition.trigger_condition:
        return False
    try:
        condition = decode_whole_condition(definition)
    except DefinitionError:
        return False  # Anyone can register a malformed condition, which never holds.
    results = [
        (index, done.result if (done := run.state.phase(index).completed) else None)
        for index in definition.dependencies
    ]
    return evaluate_from_results(condition, results) is not True


def only_payload(
    facts: ServiceFacts, open_phases: Sequence[tuple[Run, PhaseProgress]], payload: bytes
) -> tuple[ServiceFacts, Sequence[tuple[Run, PhaseProgress]]]:
    """Return the facts and the reports of one payload's executions."""
    runs = tuple(run for run in facts.runs if run.state.payload == payload)
    return replace(facts, runs=runs), [
        (run, phase) for run, phase in open_phases if run.state.payload == payload
    ]


def judge_unreported(
    facts: ServiceFacts, open_phases: Sequence[tuple[Run, PhaseProgress]]
) -> Iterator[ServiceProblem]:
    """Yield the phases that have long been open, although no aggregator that responds works on them."""
    if not current_reports(facts):
        return
    reported = {(run.label, phase["phase"]) for run, phase in open_phases}
    streams = {
        (run.state.payload, run.version.definition.phases[phase["phase"]].name) for run, phase in open_phases
    }
    for run in running_runs(facts):
        for index in run.state.open_phases:
            definition = run.version.definition.phases[index]
            started = run.state.phase(index).started
            is_old = started is not None and facts.now - (started.deadline - definition.timeout_s) > GRACE_S
            is_covered = definition.is_stream and (run.state.payload, definition.name) in streams
            if is_old and not is_covered and (run.label, index) not in reported:
                detail = f"No aggregator reports on phase {definition.name!r}, which is open."
                yield build_problem(UNKNOWN, Reason.HEALTH_UNKNOWN, detail, why_advice(run.label))
                return


def _newer(facts: ServiceFacts, run: Run) -> Sequence[Run]:
    return facts.runs[: facts.runs.index(run)]


def judge_nodes(
    facts: ServiceFacts, open_phases: Sequence[tuple[Run, PhaseProgress]], last_result: int
) -> Iterator[ServiceProblem]:
    """Yield a lack of operators or aggregators, or of evidence that they are running."""
    checked = [(phase, age_s) for _, phase in open_phases if (age_s := phase["checked_s_ago"]) is not None]
    is_checking = any(has_check(phase) and age_s <= EVIDENCE_S for phase, age_s in checked)
    if facts.presence is not None and facts.presence.has_quorum is False:
        advice = "`hourglass release status` lists the operators that are not ready."
        yield build_problem(
            AT_RISK if is_checking else UNHEALTHY, Reason.OPERATOR_ABSENT, facts.presence.detail, advice
        )
    # An aggregator without funds still collects ticks.
    obstacles = [report.get("obstacle") for report in current_reports(facts)]
    if obstacles and (obstacle := obstacles[0]):
        reason = reason_by_code(obstacle["reason"]) or Reason.HEALTH_UNKNOWN
        detail = f"No aggregator that responds can work. {obstacle['detail']}"
        yield build_problem(UNHEALTHY, reason, detail, "Report this to the AVS's team.")
    if is_checking:
        return
    is_streaming = any(map(has_open_stream, facts.runs))
    is_recent = facts.now - last_result <= EVIDENCE_S
    if not current_reports(facts) and (is_streaming or not is_recent):
        cause = (
            "The aggregators are behind the chain" if facts.reports else "No aggregator reports its progress"
        )
        yield build_problem(
            UNKNOWN, Reason.HEALTH_UNKNOWN, f"{cause}, so nothing shows that the service is being served."
        )
    elif is_streaming and not checked and not is_recent:
        yield build_problem(
            UNKNOWN,
            Reason.HEALTH_UNKNOWN,
            "No aggregator has a tick of the running stream yet.",
            "Wait for one tick.",
        )
    elif not is_recent and (facts.presence is None or facts.presence.has_quorum is None):
        detail = "Nothing has run lately, so only the bus shows whether operators are online."
        advice = "`hourglass status` asks the bus, with the author's login from the network file."
        yield build_problem(
            UNKNOWN,
            Reason.HEALTH_UNKNOWN,
            f"{detail} {facts.presence.detail}" if facts.presence else detail,
            advice,
        )
