"""The longest stop of an event loop is seen by every reader, and forgotten after a while."""

import asyncio
import time

from support.waiting import eventually

from hourglass.monitoring.event_loop import INTERVAL_S, WINDOW_S, EventLoopLag


async def test_a_task_that_stops_the_loop_is_measured() -> None:
    lag, stop_s = EventLoopLag(), 0.3
    assert lag.max_lag_s is None
    with lag.measure_lag():
        await asyncio.sleep(0)  # The measuring task starts its first interval.
        # Real time: blocking the loop is the injected fault.
        time.sleep(stop_s)  # noqa: ASYNC251
        await eventually(lambda: lag.max_lag_s >= stop_s - INTERVAL_S, "a sample of the stop")
    assert lag.max_lag_s is not None
    assert lag.max_lag_s >= stop_s - INTERVAL_S


def test_the_longest_stop_is_kept_for_at_least_a_window_and_at_most_two() -> None:
    lag = EventLoopLag()
    lag.record(0.0, 0.0)
    lag.record(2.0, WINDOW_S - 1)
    lag.record(0.1, WINDOW_S + 1)
    lag.record(0.1, 2 * WINDOW_S)
    assert lag.max_lag_s == 2.0
    lag.record(0.2, 2 * WINDOW_S + 2)
    assert lag.max_lag_s == 0.2
