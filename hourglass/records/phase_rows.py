"""Builds the phase rows of `hourglass status` from contract events and aggregator snapshots."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from hourglass.certificate.stake_tally import FULL_BASIS_POINTS
from hourglass.chain.tasks.values import TaskStatus, TaskView
from hourglass.reasons import Reason, reason_by_code
from hourglass.records.names import NO_NAMES, Names
from hourglass.records.status_answers import (
    Snapshot,
    best_snapshot_per_phase,
    describe_progress,
    is_event_confirmed,
    operator_codes,
    tally_snapshot,
)
from hourglass.records.story import Gate
from hourglass.records.stream_health import STOPPED_REASONS, describe_problems, describe_state
from hourglass.records.typed_results import decode_payload, decode_result
from hourglass.workflow.conditions.stored_waits import wait_of
from hourglass.workflow.definition import PhaseDefinition, WorkflowDefinition
from hourglass.workflow.execution.events import LoggedEvent
from hourglass.workflow.execution.state import OPEN, ExecutionState, PhaseStatus
from hourglass.workflow.identifiers import WORD_BYTES, Address, ChainTime, PhaseIndex
from hourglass.workflow.limits import SKIPPED_RESULT
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.starting_event import decode_event_payload
from hourglass.workflow.streams.actions import decode_calls, holds_calls

UNDECIDED = OPEN | {PhaseStatus.PENDING}
"""The on-chain statuses of phases that have no outcome yet. For these phases, an aggregator may know more than the
chain.
"""


def phase_rows(
    execution: ExecutionState,
    events: Iterable[LoggedEvent],
    definition: WorkflowDefinition,
    now: ChainTime,
    snapshots: Iterable[Snapshot] = (),
    names: Mapping[str, str] | None = None,
    authored: Names = NO_NAMES,
    delivered_at: Mapping[int, int] | None = None,
) -> list[dict[str, Any]]:
    """Return one row per phase, including the full result. `events` must be the events of this execution.

    `names` are the operators' names, and `delivered_at` has the time of each phase's delivery.
    """
    snapshots = list(snapshots)
    snapshot_by_phase = best_snapshot_per_phase(snapshots)
    events_by_phase: dict[int, list[LoggedEvent]] = {}
    for logged in events:
        if (index := getattr(logged.event, "phase_index", None)) is not None:
            events_by_phase.setdefault(index, []).append(logged)
    denials = [code == Reason.EVENT_UNSEEN.code for code in operator_codes(snapshots)]
    rows = []
    for index, phase in enumerate(definition.phases):
        row = _chain_columns(index, phase, execution, events_by_phase.get(index, ()), now)
        is_undecided = PhaseStatus[row["status"]] in UNDECIDED
        gate = Gate(execution, definition, PhaseIndex(index), delivered_at or {}, authored)
        row |= _story_columns(
            gate, operator_codes(reported for reported in snapshots if reported["phase"] == index)
        )
        row["event confirmed"] = bool(row["event"]) and is_event_confirmed(execution, denials)
        snapshot = None if row["status"] == PhaseStatus.INTERRUPTED.name else snapshot_by_phase.get(index)
        rows.append(row | _aggregator_columns(snapshot, names or {}, is_undecided))
    return rows


def _story_columns(gate: Gate, codes: Sequence[str]) -> dict[str, Any]:
    """Return the columns in the author's words. `contracts` has the address behind each name in them."""
    names = gate.names
    payload = gate.execution.payload
    phase = gate.definition.phases[gate.index]
    event = decode_event_payload(payload)
    completed = gate.execution.phase(gate.index).completed
    result = b"" if completed is None else completed.result
    calls = decode_calls(result) if holds_calls(result) else []
    addresses = [*([event.emitter] if event else []), *(call.to for call in calls)]
    text = decode_result(result, phase, names=names).text if completed else ""
    if wait_of(phase) is not None and result == SKIPPED_RESULT:
        text = "skipped"
    # Of all CONTINUOUS phases, only an idle stream with `until` has a result of one word.
    is_idle = phase.phase_type is PhaseType.CONTINUOUS and len(result) == WORD_BYTES
    return {
        "event": decode_payload(payload, names).text if event else "",
        "event transaction": f"0x{event.transaction_hash.hex()}" if event and not event.is_retry else "",
        "retry of": f"0x{event.transaction_hash.hex()}" if event and event.is_retry else "",
        "condition": gate.describe(codes),
        "missed": gate.is_missed(codes),
        "result text": "no alarm" if is_idle else text,
        "calls": list(map(names.describe_call, calls)),
        "contracts": {
            str(address): names.contracts[address] for address in addresses if address in names.contracts
        },
    }


def _chain_columns(
    index: int,
    phase: PhaseDefinition,
    execution: ExecutionState,
    events: Sequence[LoggedEvent],
    now: ChainTime,
) -> dict[str, Any]:
    state = execution.phase(PhaseIndex(index))
    status = execution.status_of(PhaseIndex(index), now)
    completed = state.completed
    seconds_left = state.started.deadline - now if state.started is not None and status in OPEN else ""
    signed_bps = (
        None if completed is None else completed.signed_weight * FULL_BASIS_POINTS // completed.total_weight
    )
    return {
        "phase": index,
        "name": phase.name,
        "type": phase.phase_type.name,
        "after": list(phase.dependencies),
        "needed bps": phase.consensus_threshold,
        "status": status.name,
        "progress": "",
        "attempt": max((getattr(logged.event, "attempt", 0) for logged in events), default=0) or "",
        "seconds left": seconds_left,
        "result": "0x" + completed.result.hex() if completed is not None and completed.result else "",
        "ticks": "",
        "stake signed": "" if signed_bps is None else f"{signed_bps * 100 / FULL_BASIS_POINTS:.1f} %",
        "signed bps": signed_bps,
        "signed by": [],
        "not counted": "",
        "transactions": [
            {"what": type(logged.event).__name__, "transaction": "0x" + logged.tx_hash.hex()}
            for logged in events
        ],
    }


def task_row(task: TaskView, snapshots: Iterable[Snapshot], names: Mapping[str, str]) -> dict[str, Any]:
    """Return the row of a TaskMailbox task, with the same columns as a phase row."""
    return {
        "phase": 0,
        "name": "task",
        "type": "TASK",
        "after": [],
        "needed bps": task.threshold or 0,
        "status": task.status.name,
        "progress": "",
        "attempt": "",
        "seconds left": max(0, task.deadline - task.as_of) if task.status is TaskStatus.CREATED else "",
        "result": "0x" + task.result.hex() if task.result else "",
        "ticks": "",
        "stake signed": "",
        "signed bps": None,
        "signed by": [],
        "not counted": "",
        "transactions": [],
        "result text": decode_result(task.result).text if task.result else "",
    } | _aggregator_columns(
        best_snapshot_per_phase(snapshots).get(0), names, task.status is TaskStatus.CREATED
    )


def _aggregator_columns(
    phase: Snapshot | None, names: Mapping[str, str], is_undecided: bool
) -> dict[str, Any]:
    if phase is None:
        return {}
    tally = tally_snapshot(phase)
    signers = next(iter(tally.results.values()), ())
    progress = describe_progress(phase) if is_undecided else ""
    problems = [
        f"{names.get(str(operator), str(operator))}: {_format_reason_with_summary(problem.code)}"
        for operator, problem in tally.answers.problems.items()
    ]
    if is_undecided and (health := phase.get("stream")):
        # The open tick has usually only just begun, so show the latest value instead.
        if health["state"] not in STOPPED_REASONS:
            signers = [Address.parse(signer) for signer in health["signers"]]
        progress = describe_state(health)
        problems = [problem.text for problem in describe_problems(health, names)]
    # Avoid dividing by zero if the operator set has no stake.
    stake = tally.stake(signers)[0]
    total = tally.totals[0] or 1
    labels = {operator: names.get(str(operator), str(operator)) for operator in tally.weights}
    return {
        "progress": progress,
        "ticks": _format_ticks(phase["ticks"]),
        "stake signed": f"{stake * 100 / total:.1f} % of {phase['threshold_bps'] * 100 / FULL_BASIS_POINTS:.2f} %",
        "signed bps": stake * FULL_BASIS_POINTS // total,
        "signed by": [labels[operator] for operator in signers],
        "not counted": "\n".join(problems),
    }


def _format_ticks(ticks: Mapping[str, Any] | None) -> str:
    if ticks is None:
        return ""
    missed = sum(tick["missed"] for tick in ticks["known"])
    lost = f", {missed} missed" if missed else ""
    # Aggregators of earlier releases do not report the number of certified ticks.
    certified = ticks.get("certified", len(ticks["known"]) - missed)
    return f"{certified} of {ticks['scheduled']}{lost}"


def _format_reason_with_summary(code: str) -> str:
    reason = reason_by_code(code)
    return f"{code} ({reason.summary})" if reason else code
