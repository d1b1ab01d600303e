"""Builds the response of `GET /progress` from the node's open sessions."""

import asyncio
from collections import Counter
from collections.abc import Collection, Mapping, Sequence

from aggregator.attempt.quorum_health import (
    MAX_SILENCE_S,
    WAITING_CODES,
    has_no_cause,
    is_quorum_failing,
    lacks_waiting_quorum,
)
from aggregator.attempt.timings import ResponseKind, Step
from aggregator.console.delivery_notes import DeliveryNote
from aggregator.session_driver import SessionDriver
from aggregator.sources.phases import PhaseSource
from aggregator.status.stream_report import stream_statuses
from aggregator.status_types import StreamStatus
from aggregator.streams.latest import Streams
from aggregator.work.phases import PhaseWork
from hourglass.chain.port import Block
from hourglass.errors import HourglassError
from hourglass.reasons import Reason, reason_by_code
from hourglass.records.progress import MAX_REVERT_BYTES, PhaseProblem, PhaseProgress, Progress
from hourglass.records.stream_health import describe_problems
from hourglass.workflow.identifiers import ExecutionId
from hourglass.workflow.streams.series import TickSchedule


def build_progress(
    phases: PhaseWork,
    source: PhaseSource,
    streams: Streams,
    executions: Collection[ExecutionId],
    head: Block | None,
    obstacle: HourglassError | None,
) -> Progress:
    """Report the open phases of these executions. A stream that a renewal has replaced is left out."""
    drivers = [
        driver for driver in phases.drivers.values() if driver.session.terms.slot.execution_id in executions
    ]
    statuses = stream_statuses(drivers, source.history, streams.tables)
    schedules = {
        ("0x" + session.terms.slot.execution_id.hex(), int(session.terms.slot.phase_index)): ticks.schedule
        for session in (driver.session for driver in drivers)
        if (ticks := session.tick_tracker) is not None
    }
    reports = [
        _describe_stream(status, schedules[status["execution"], status["phase"]], head)
        for status in statuses
        if not status.get("replaced")
    ]
    since = {
        ("0x" + value.execution_id.hex(), int(key[1])): value.calls_since
        for key, value in streams.latest.items()
        if value.calls_since and value.execution_id in executions
    }
    for report in reports:
        if time := since.get((report["execution"], report["phase"])):
            report["calls_since"] = time
    delayed = phases.delayed_attempts()
    for slot in (slot for slot in delayed if slot.execution_id in executions):
        shed = PhaseProblem(reason=Reason.WORK_SHED.code, detail=f"An overload delays it. {delayed[slot]}")
        label = "0x" + slot.execution_id.hex()
        phase = slot.phase_index
        reports.append({"execution": label, "phase": phase, "checked_s_ago": None, "problems": [shed]})
    for driver in drivers:
        terms = driver.session.terms
        if not (terms.phase.is_stream or terms.is_speculative or terms.slot in delayed):
            reports.append(_describe_attempt(driver))
    progress: Progress = {"chain_time": None if head is None else head.timestamp, "phases": reports}
    if given_up := {f"0x{id.hex()}": sorted(own) for id in executions if (own := phases.given_up_phases(id))}:
        progress["permanent_errors"] = given_up
    if obstacle is not None:
        progress["obstacle"] = {"reason": obstacle.reason.code, "detail": obstacle.reason.summary}
    return progress


def add_delivery_problems(progress: Progress, notes: Mapping[ExecutionId, Sequence[DeliveryNote]]) -> None:
    """Add what keeps each phase's due values from its feeds. The chain does not show that a value is due."""
    if attempts := [note.attempts for own in notes.values() for note in own if note.attempts]:
        progress["forwarders"] = attempts
    for phase in progress["phases"]:
        own = notes.get(ExecutionId(bytes.fromhex(phase["execution"].removeprefix("0x"))), ())
        reasons = dict.fromkeys(note.obstacle for note in own if note.phase == phase["phase"])
        phase["problems"] += [
            {"reason": reason.code, "detail": f"A due update is not sent. {reason.cause}"}
            for reason in filter(None, reasons)
        ]
        for note in own:
            if note.phase == phase["phase"] and note.revert_data:
                phase["revert_data"] = "0x" + note.revert_data[:MAX_REVERT_BYTES].hex()


def _describe_stream(status: StreamStatus, schedule: TickSchedule, head: Block | None) -> PhaseProgress:
    health = status["health"]
    problems = list[PhaseProblem]()
    if chains := ", ".join(map(str, status["rejected_on"])):
        detail = f"The stream's proofs fail on chain {chains}."
        problems.append({"reason": Reason.STREAM_TABLE_REJECTED.code, "detail": detail})
    for finding in describe_problems(health, {}):
        problems.append({"reason": finding.reason.code, "detail": finding.summary})
    # After a restart, the node recovers an old tick, so the time of its arrival says too little.
    age_s = 0 if head is None else head.timestamp - schedule.due_time(health["tick"])
    return {
        "execution": status["execution"],
        "phase": status["phase"],
        "checked_s_ago": max(health["silent_s"], age_s) if health["tick"] else None,
        "problems": problems,
    }


def _describe_attempt(driver: SessionDriver) -> PhaseProgress:
    session = driver.session
    answers = driver.answers
    now = asyncio.get_running_loop().time()
    opened_at = driver.steps.at.get(Step.OPENED, now)
    is_failing = is_quorum_failing(session, answers, opened_at, now) or (
        session.terms.awaits_condition and lacks_waiting_quorum(session, answers, opened_at)
    )
    # Operators whose endpoints lag refuse a new attempt at first.
    is_failing = is_failing and now - opened_at > MAX_SILENCE_S
    # Nobody is polled while the timeout of a wait is held back until a delivery.
    is_failing = is_failing and not (session.is_past_deadline and session.is_condition_unmet)
    polls = [at for response, at in answers.latest.values() if response.about == Reason.CONDITION_UNMET.code]
    return {
        "execution": "0x" + session.terms.slot.execution_id.hex(),
        "phase": session.terms.slot.phase_index,
        "checked_s_ago": int(now - max(polls)) if polls and not is_failing else None,
        "problems": [_explain_failure(driver)] if is_failing and not has_no_cause(session, answers) else [],
    }


def _explain_failure(driver: SessionDriver) -> PhaseProblem:
    """Name the most frequent refusal. An operator chooses its code, so only known codes are repeated."""
    refusals = Counter(
        reason
        for response, _ in driver.answers.latest.values()
        if response.said is ResponseKind.REFUSED and response.about not in WAITING_CODES
        if (reason := reason_by_code(response.about)) is not None
    )
    if not refusals:
        detail = "Too few operators respond with the same result."
        return {"reason": Reason.QUORUM_NOT_REACHED.code, "detail": detail}
    ((reason, count),) = refusals.most_common(1)
    members = len(driver.session.terms.table.members)
    return {
        "reason": reason.code,
        "detail": f"{count} of {members} operators refuse to sign. {reason.summary}",
    }
