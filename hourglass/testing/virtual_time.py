"""A deterministic asyncio event loop with virtual time. Sleeping takes no real time, and a seed determines the order of
tasks.

When no callback is ready, the clock jumps to the next timer. All asyncio timing functions use this clock, so the code
under test needs no changes. Ready callbacks run in a random order, which exposes code that depends on asyncio's usual
order. Work passed to `asyncio.to_thread` runs on the loop's own thread after a random delay.

Sockets, subprocesses and signals are not supported. The loop raises `DeadlockError` if nothing is ready and no timer is
set, or if a task spins without letting time advance.
"""

import asyncio
import selectors
from collections.abc import Awaitable, Callable, Coroutine, Generator
from contextvars import Context
from itertools import count
from math import ulp
from random import Random
from typing import Any

MAX_THREAD_DELAY_S = 0.002
"""The maximum simulated delay of work that would normally run in a thread."""


MAX_ITERATIONS_PER_INSTANT = 100_000
"""The number of event loop iterations after which the clock must have advanced. More iterations indicate a task in an
endless loop. A busy network needs about a thousandth of this limit.
"""


class DeadlockError(RuntimeError):
    """The simulation cannot progress: either every task is blocked forever, or a task spins without letting time
    advance.
    """


class SimulatedTask[T](asyncio.Task[T]):
    """An asyncio task with a deterministic hash. Sets of such tasks, as in a TaskGroup, iterate in the same order in
    every run.
    """

    def __init__(self, number: int, *args: Any, **options: Any) -> None:
        self._number = number
        super().__init__(*args, **options)

    def __hash__(self) -> int:
        return self._number


class VirtualTimeLoop(asyncio.SelectorEventLoop):
    """An event loop that starts at time 0 and never really waits."""

    def __init__(self, seed: int) -> None:
        self._now = 0.0
        self._random = Random(seed)
        self._task_numbers = count()
        self._iterations = 0
        super().__init__(_VirtualTimeSelector(self))
        self._minimize_clock_resolution()
        self.set_task_factory(self._make_task)

    def time(self) -> float:
        """Virtual seconds since the loop was created."""
        return self._now

    def run_in_executor[*Ts, T](
        self, _executor: Any, func: Callable[[*Ts], T], *args: *Ts
    ) -> asyncio.Future[T]:
        """Run the function on the event loop's own thread, after a short simulated delay."""
        future: asyncio.Future[T] = self.create_future()
        self.call_later(self._random.uniform(0.0, MAX_THREAD_DELAY_S), _run_and_resolve, future, func, args)
        return future

    def advance_to_next_timer(self, timeout_s: float | None) -> None:
        """Advance the clock to the next timer. Called when no callback is ready."""
        if timeout_s is None:
            raise DeadlockError("The simulation is deadlocked: no task is ready to run, and no timer is set.")
        self._iterations = 0
        timers = self._scheduled  # type: ignore[attr-defined]
        # Use the timer's exact time: adding differences would drift, and end a sleep too early.
        self._now = timers[0].when() if timers else self._now + timeout_s
        self._minimize_clock_resolution()

    def skip(self, seconds: float, grace_s: float) -> None:
        """Advance the clock without running anything, as if all processes had been suspended.

        Timers keep their order and up to `grace_s` of their remaining time, so a request in flight does not time out.
        """
        before = self._now
        self._now = self._now + seconds
        for timer in self._scheduled:  # type: ignore[attr-defined]
            timer._when = max(timer.when(), self._now + min(timer.when() - before, grace_s))
        self._minimize_clock_resolution()

    def _minimize_clock_resolution(self) -> None:
        # asyncio fires a timer early if it is within the clock's resolution. Minimize the resolution, or two tasks that
        # wait for the same instant could spin just before it.
        self._clock_resolution = ulp(self._now)

    def _run_once(self) -> None:
        self._iterations += 1
        if self._iterations > MAX_ITERATIONS_PER_INSTANT:
            self._iterations = 0
            raise DeadlockError(
                f"A task is spinning without letting virtual time advance, at {self._now:.3f} s."
            )
        # Shuffle the ready callbacks, since programs must not rely on asyncio's FIFO order.
        ready = self._ready  # type: ignore[attr-defined]
        if len(ready) > 1:
            shuffled = list(ready)
            self._random.shuffle(shuffled)
            ready.clear()
            ready.extend(shuffled)
        super()._run_once()  # type: ignore[misc]

    def _make_task[T](
        self,
        loop: asyncio.AbstractEventLoop,
        work: Coroutine[Any, Any, T] | Generator[Any, None, T],
        context: Context | None = None,
        **options: Any,
    ) -> SimulatedTask[T]:
        return SimulatedTask(next(self._task_numbers), work, loop=loop, context=context, **options)


def _run_and_resolve[T, *Ts](future: asyncio.Future[T], func: Callable[[*Ts], T], args: tuple[*Ts]) -> None:
    """Run the function and resolve the future. Like a thread, the function runs even if the future is cancelled."""
    try:
        outcome = func(*args)
    except Exception as error:
        if not future.cancelled():
            future.set_exception(error)
    else:
        if not future.cancelled():
            future.set_result(outcome)


class _VirtualTimeSelector(selectors.SelectSelector):
    """Selector that advances the virtual clock instead of blocking, and never reports I/O."""

    def __init__(self, loop: VirtualTimeLoop) -> None:
        super().__init__()
        self._loop = loop

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        if timeout is None or timeout > 0:
            self._loop.advance_to_next_timer(timeout)
        return []


def run_simulated[T](main: Callable[[], Awaitable[T]], seed: int) -> T:
    """Run `main` to completion on virtual time, like `asyncio.run`. The seed determines the scheduling order.

    Raises DeadlockError if the simulation cannot progress, and propagates exceptions from `main`.
    """
    loop = VirtualTimeLoop(seed)
    try:
        asyncio.set_event_loop(loop)
        return loop.run_until_complete(_as_coroutine(main))
    finally:
        try:
            _cancel_remaining_tasks(loop)
            loop.run_until_complete(loop.shutdown_asyncgens())
        finally:
            asyncio.set_event_loop(None)
            loop.close()


async def _as_coroutine[T](main: Callable[[], Awaitable[T]]) -> T:
    return await main()


def _cancel_remaining_tasks(loop: VirtualTimeLoop) -> None:
    remaining = asyncio.all_tasks(loop)
    for task in remaining:
        task.cancel()
    if remaining:
        loop.run_until_complete(asyncio.gather(*remaining, return_exceptions=True))
