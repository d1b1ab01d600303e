"""The wait of an alarm that has not cleared follows from the chain's history."""

from collections.abc import Sequence

import pytest
from simulation.keeper_network import keeper

from aggregator.attempt.alarm_backoff import AlarmBackoff, find_alarm_backoff
from hourglass.extensions.schedules.contracts.budget import SPARE_STARTS, default_daily_limit
from hourglass.records.stream_health import is_alarm_uncleared
from hourglass.workflow.encoding.calls import Call
from hourglass.workflow.encoding.value_codecs import BOOL, INT, INTS
from hourglass.workflow.execution.events import PhaseCompleted
from hourglass.workflow.execution.history import History
from hourglass.workflow.execution.state import ExecutionState, PhaseState
from hourglass.workflow.schedules.terms import DAY_S
from hourglass.workflow.streams.actions import CallTerms, encode_calls
from hourglass.workflow.streams.alarms import Found, encode_found
from hourglass.workflow.streams.latest import StreamValue

SCHEDULE, OTHER, V1, V2 = b"s" * 20, b"o" * 20, b"1" * 32, b"2" * 32
TRUE = BOOL.encode(True)


def ended(
    time: int,
    value: bytes | None = TRUE,
    action: bytes = TRUE,
    initiator: bytes = SCHEDULE,
    version: bytes = V2,
    ticks: int = 9,
) -> ExecutionState:
    """Build an execution whose stream ended with this value, or without a result if it is None."""
    results = () if value is None else (encode_found(Found(value, 1_000 + time, ticks)), action)
    phases = {index: PhaseState(completed=completion(result)) for index, result in enumerate(results)}
    return ExecutionState(time.to_bytes(32, "big"), version, initiator, b"", phases=phases)


def completion(result: bytes) -> PhaseCompleted:
    return PhaseCompleted(**dict.fromkeys(PhaseCompleted.__slots__) | {"result": result})


def wait_s(earlier: Sequence[ExecutionState], max_backoff: str = "1h", depth: int = 3) -> int | None:
    current = ended(10**6, None)
    executions = {execution.execution_id: execution for execution in (*earlier, current)}
    history = History(executions, names={V1: "keeper", V2: "keeper"})
    backoff = find_alarm_backoff(
        history, current, 0, keeper(max_backoff=max_backoff, depth=depth).compile().phases[0]
    )
    return backoff and backoff.wait_s


@pytest.mark.parametrize(
    ("alarm", "depth", "short_waits"),
    [(INTS.encode([7]), 3, 1), (TRUE, 3, 6), (TRUE, 0, 1)],
    ids=["list", "backlog", "earlier definition"],
)
def test_the_wait_doubles_up_to_its_limit_and_stays_there(alarm: bytes, depth: int, short_waits: int) -> None:
    executions, time, waits = [], 0, []
    for _ in range(23 + short_waits):
        executions.append(ended(time, alarm))
        waits.append(wait_s(executions, depth=depth))
        time += waits[-1] + 12
    assert waits == [*[60] * short_waits, 120, 240, 480, 960, 1_920, *[3_600] * 18]


@pytest.mark.parametrize(
    ("earlier", "expected"),
    [
        pytest.param([], None, id="first execution"),
        pytest.param([ended(0), ended(60, b"")], None, id="idle since"),
        pytest.param([ended(0, initiator=OTHER)], None, id="another initiator"),
        pytest.param([ended(0), ended(30, None)], 60, id="cancelled since"),
        pytest.param([ended(run * 60, version=V1) for run in range(10)], 60, id="new release"),
        pytest.param([ended(run * 36) for run in range(12)], 60, id="cleared and came back early"),
        pytest.param([ended(hour * 3_600) for hour in range(20)], 60, id="hourly upkeep"),
        pytest.param([ended(run * 60, action=INTS.encode([run])) for run in range(12)], 60, id="progress"),
        pytest.param([ended(run * 900, ticks=1) for run in range(10)], 960, id="slow action"),
        pytest.param([ended(run * 60, INT.encode(5 + run)) for run in range(7)], 120, id="drifting number"),
    ],
)
def test_only_a_repetition_of_the_same_work_lengthens_the_wait(
    earlier: Sequence[ExecutionState], expected: int | None
) -> None:
    assert wait_s(earlier) == expected


def test_equal_calls_with_other_dates_are_the_same_work() -> None:
    calls = encode_calls(Call(OTHER, b"\x01" * 4))
    runs = [ended(run * 60, action=CallTerms(600, 1_000 + run * 60).encode() + calls) for run in range(7)]
    assert wait_s(runs) == 120


def test_a_limit_of_zero_turns_the_backoff_off() -> None:
    assert wait_s([ended(0)], "0s") is None


def test_a_list_with_other_items_waits_only_for_the_first_backoff() -> None:
    backoff = AlarmBackoff(0, INTS.encode([7]), 3_600)
    assert [backoff.wait_for(StreamValue(0, 1, INTS.encode(items))) for items in ([7], [7, 9])] == [3_600, 60]


@pytest.mark.parametrize(("depth", "worst_day"), [(0, 29), (3, 34)])
def test_a_persistent_alarm_alerts_within_eight_starts_and_fits_the_default_limit(
    depth: int, worst_day: int
) -> None:
    times, executions = [0], []
    while times[-1] < 4 * DAY_S:
        executions.append(ended(times[-1]))
        times.append(times[-1] + wait_s(executions, depth=depth))
    assert is_alarm_uncleared({"alarm": {"backoff_s": times[7] - times[6]}})
    assert max(sum(first <= time < first + DAY_S for time in times) for first in times) == worst_day
    workflow = keeper(is_scheduled=True, timeout="2d", depth=depth)
    assert default_daily_limit(workflow.compile(), workflow.schedules[0], 0, 1, 0) == worst_day + SPARE_STARTS
