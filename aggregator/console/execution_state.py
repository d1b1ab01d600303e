"""Summarizes an execution for its badge and its facts: what it is doing, and which code it runs."""

from collections.abc import Sequence

from aggregator.console.formats import ALARM, EXECUTIONS, IDLE, WATCHING, DisplayState, Icon
from hourglass.records.names import Names
from hourglass.records.result_text import DecodedResult
from hourglass.records.typed_results import decode_result
from hourglass.workflow.definition import PhaseDefinition, WorkflowDefinition
from hourglass.workflow.execution.state import ExecutionState, ExecutionStatus
from hourglass.workflow.release import release_of
from hourglass.workflow.streams.alarms import decode_found
from hourglass.workflow.streams.series import alarm_plan_of

QUORUM_FAILING = DisplayState(Icon.FAILED, "Quorum failing")
ACTING = DisplayState(Icon.RUNNING, "Alarm")
MISSED = DisplayState(Icon.FAILED, "Missed its deadline")
PHASE_MISSED = DisplayState(Icon.FAILED, "Phase missed")
"""The display states of a phase that the contract skipped although it should have run, and of its execution."""
RELEASE_DIGITS = 12
"""The length of the digest's prefix that the `hourglass release` commands print and accept."""


def execution_display_state(
    execution: ExecutionState, phases: Sequence[DisplayState], is_failing: bool
) -> DisplayState:
    """Return an execution's display state, given the display states of its phases."""
    if execution.status is ExecutionStatus.RUNNING:
        if is_failing:
            return QUORUM_FAILING
        if ALARM in phases:
            return ACTING
        if {state for state in phases if state.icon is Icon.RUNNING} == {WATCHING}:
            return WATCHING
    if execution.status is ExecutionStatus.COMPLETED and MISSED in phases:
        return PHASE_MISSED
    is_idle = IDLE in phases and all(state.icon is Icon.STOPPED for state in phases)
    return IDLE if is_idle and execution.status is ExecutionStatus.COMPLETED else EXECUTIONS[execution.status]


def decode_alarm(phase: PhaseDefinition, result: bytes) -> tuple[DisplayState, DecodedResult] | None:
    """Return the display state and the value of a stream with `until`, or None for any other result."""
    if alarm_plan_of(phase) is None:
        return None
    try:
        value = decode_found(result).value
    except ValueError:
        return None
    return (
        (ALARM, decode_result(value, phase)) if value else (IDLE, DecodedResult(result, "idle", "no alarm"))
    )


def decode_phase_result(result: bytes, planned: PhaseDefinition | None, names: Names) -> DecodedResult:
    """Decode a phase's on-chain result. `planned` is None if the phase's definition is unknown."""
    alarm = None if planned is None else decode_alarm(planned, result)
    return decode_result(result, planned, names=names) if alarm is None else alarm[1]


def release_label(definition: WorkflowDefinition | None) -> str:
    """Return the short digest of the definition's release, or "" if it has none or is unknown."""
    digest = None if definition is None else release_of(definition)
    return "" if digest is None else f"0x{digest.hex()[:RELEASE_DIGITS]}"
