"""Decides how long an alarm that has not cleared waits before it ends another execution. Performs no I/O.

The first wait gives the earlier action time to take effect, and the later ones limit the cost of an action that has
none. The wait follows from the chain's history, so all aggregators compute the same. Agents do not enforce it: like
any delay, it is an aggregator's policy.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice, pairwise

from hourglass.common.backoff import Backoff
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.execution.history import History
from hourglass.workflow.execution.state import ExecutionState
from hourglass.workflow.identifiers import WORD_BYTES, PhaseIndex
from hourglass.workflow.streams.actions import split_terms
from hourglass.workflow.streams.alarms import FIRST_BACKOFF_S, decode_found, fast_actions
from hourglass.workflow.streams.latest import StreamValue
from hourglass.workflow.streams.series import ContinuousPlan, alarm_plan_of
from hourglass.workflow.streams.tick_depth import read_delay_s

MAX_EARLIER_EXECUTIONS = 64
"""The number of executions that are read. An alarm that outlasts them starts again at the first wait."""
REPEAT_SLACK_S = 120
"""An alarm counts as a repetition if it came within an interval and this many seconds after its wait."""


@dataclass(frozen=True, slots=True)
class AlarmBackoff:
    """The previous execution's alarm, and the time that its repetition must wait."""

    time: int
    value: bytes
    wait_s: int
    depth: int = 0

    def release_time(self, wait_s: int, started_at: int) -> int:
        """Return the due time from which a tick reads a state that is `wait_s` later than the previous alarm.

        A tick with a depth reads an older state, but none from before its attempt's start.
        """
        time = self.time + wait_s
        return time if time <= started_at else time + read_delay_s(self.depth)

    def wait_for(self, alarm: StreamValue) -> int:
        """Return the seconds after the previous alarm from which this alarm may end the stream."""
        is_repeated = _subject(alarm.value) == _subject(self.value)
        return self.wait_s if is_repeated else min(self.wait_s, FIRST_BACKOFF_S)


@dataclass(frozen=True, slots=True)
class _PastAlarm:
    time: int
    value: bytes
    work: object
    """Equal for two executions that found the same alarm and acted in the same way."""
    is_first_value: bool
    """True if the stream had no value before the alarm, so the alarm was never seen to clear."""


def find_alarm_backoff(
    history: History, execution: ExecutionState, index: PhaseIndex, phase: PhaseDefinition
) -> AlarmBackoff | None:
    """Return the backoff of a stream with `until`, or None unless its previous execution ended at an alarm."""
    plan = alarm_plan_of(phase)
    if plan is None or not plan.max_backoff_s:
        return None
    alarms = list(_recent_alarms(history, execution, index))[::-1]
    if not alarms:
        return None
    return AlarmBackoff(alarms[-1].time, alarms[-1].value, _wait_after(alarms, plan), plan.depth)


def _wait_after(alarms: list[_PastAlarm], plan: ContinuousPlan) -> int:
    """Double the wait for each alarm that came back as soon as it could, and caused the same work."""
    backoff = Backoff(FIRST_BACKOFF_S, plan.max_backoff_s)
    wait_s = backoff.next_delay_s()
    actions = 1
    for earlier, later in pairwise(alarms):
        late_s = later.time - earlier.time - wait_s
        # An action that outlasts the wait delays the next execution, whose first value then repeats the alarm.
        is_prompt = (
            later.is_first_value or late_s <= plan.interval_s + read_delay_s(plan.depth) + REPEAT_SLACK_S
        )
        is_repeated = later.work == earlier.work and late_s >= 0 and is_prompt
        actions = actions + 1 if is_repeated else 1
        may_be_backlog = not _subject(later.value) and actions < fast_actions(plan.depth)
        if not is_repeated or may_be_backlog:
            backoff.reset()
        wait_s = backoff.next_delay_s()
    return int(wait_s)


def _recent_alarms(history: History, current: ExecutionState, index: PhaseIndex) -> Iterator[_PastAlarm]:
    """Yield the alarms since the last idle execution, latest first. They end with the first of another version."""
    name = history.names.get(current.workflow_id)
    earlier = (
        other
        for other in reversed(history.executions.values())
        if (other.initiator, other.payload) == (current.initiator, current.payload)
        and other.execution_id != current.execution_id
        and (
            other.workflow_id == current.workflow_id
            or (name and history.names.get(other.workflow_id) == name)
        )
    )
    for other in islice(earlier, MAX_EARLIER_EXECUTIONS):
        results = {
            number: state.completed.result for number, state in other.phases.items() if state.completed
        }
        if index not in results:
            continue  # cancelled or failed while it was watching
        try:
            alarm = decode_found(results[index])
        except ValueError:
            return  # an earlier version had another phase in this place
        if not alarm:
            return
        subjects = {number: _subject(result) for number, result in (results | {index: alarm.value}).items()}
        yield _PastAlarm(alarm.time, alarm.value, (other.workflow_id, subjects), alarm.count == 1)
        if other.workflow_id != current.workflow_id:
            return


def _subject(value: bytes) -> bytes:
    """Return what a value says about the work to do. A list names the work, whereas a number can drift forever.

    The terms before a list of calls are omitted, because they hold a date.
    """
    return b"" if len(value) == WORD_BYTES else split_terms(value)[1]
