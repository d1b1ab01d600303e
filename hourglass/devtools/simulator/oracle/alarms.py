"""The rules for a keeper's executions. `signatures.py` checks what operators sign for them."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass

from hourglass.devtools.simulator.oracle.history import timetable_of
from hourglass.devtools.simulator.oracle.values import (
    decode_alarm,
    has_until,
)
from hourglass.devtools.simulator.workflows import (
    KEEPER_BACKOFF_S,
    KEEPER_INTERVAL_S,
    MAX_ALARM_LAG_S,
    alarm_periods,
)
from hourglass.testing.fakes.chain.rules import ContractState
from hourglass.workflow.execution.state import ExecutionState, ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import PhaseIndex

STREAM = PhaseIndex(0)
ACTION = PhaseIndex(1)
NOTICED_WITHIN_S = 4 * KEEPER_INTERVAL_S
"""An alarm that lasts this long must end its stream. Brief faults and a Byzantine aggregator can spoil some ticks."""
OUTCOME_LABELS = {
    True: "keeper executions that ended at an alarm",
    False: "keeper executions that ended idle",
    None: "keeper executions that a handover cancelled or a fault failed",
}


@dataclass(frozen=True, slots=True)
class AlarmOracle:
    """Checks a keeper's executions in the final state of a simulation."""

    state: ContractState
    epoch: int
    """The Unix time from which the alarms' times count."""
    calm_since: float
    is_faultless: bool
    """True if all aggregators are honest and never restart. Only then is every backoff kept."""

    def find_violations(self, counts: Counter[str]) -> Iterator[str]:
        """Yield the violations, and count the executions by outcome."""
        previous_at = 0
        for execution in self.state.executions.values():
            if not has_until(self.state.workflows[execution.workflow_id].definition.phases[STREAM]):
                continue
            completed = execution.phase(STREAM).completed
            alarm = None if completed is None else decode_alarm(completed.result)
            counts[OUTCOME_LABELS[None if completed is None else alarm is not None]] += 1
            if completed is None:
                continue
            problems = (
                self._check_idle(execution, previous_at)
                if alarm is None
                else self._check_alarm(execution, alarm.time, previous_at)
            )
            yield from (f"The keeper's 0x{execution.execution_id.hex()[:8]} {text}." for text in problems)
            previous_at = 0 if alarm is None else alarm.time

    def _check_idle(self, execution: ExecutionState, previous_at: int) -> Iterator[str]:
        is_skipped = execution.phase(ACTION).status is PhaseStatus.SKIPPED
        if execution.status is not ExecutionStatus.COMPLETED or not is_skipped:
            yield "had no alarm, but did not complete and skip its action"
        ticks = timetable_of(self.state, execution.execution_id, STREAM)
        for start, end in self._periods(execution) if ticks.first_at >= self.calm_since else ():
            since = max(start + MAX_ALARM_LAG_S, ticks.first_at, previous_at + KEEPER_BACKOFF_S)
            if min(end, ticks.timestamp(ticks.total)) - since >= NOTICED_WITHIN_S:
                yield f"ended idle, though every honest operator saw an alarm from {since}"

    def _check_alarm(self, execution: ExecutionState, time: int, previous_at: int) -> Iterator[str]:
        if execution.phase(ACTION).status is PhaseStatus.SKIPPED:
            yield "skipped its action after an alarm"
        if not self.is_faultless:
            return
        periods = self._periods(execution)
        if not any(start - 1 <= time <= end + MAX_ALARM_LAG_S for start, end in periods):
            yield f"ended at {time}, when there was no alarm"
        is_uncleared = any(start + MAX_ALARM_LAG_S <= previous_at and time < end for start, end in periods)
        if is_uncleared and time < previous_at + KEEPER_BACKOFF_S:
            yield f"acted again after {time - previous_at} s on an alarm that had not cleared"

    def _periods(self, execution: ExecutionState) -> list[tuple[int, int]]:
        return [(self.epoch + start, self.epoch + end) for start, end in alarm_periods(execution.payload)]
