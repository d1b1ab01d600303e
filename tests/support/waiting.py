"""The ways in which a test waits. A test never sleeps on a real clock, because no duration suits every machine.

- To wait for something, await its event under `asyncio.timeout(TIMEOUT_S)`, or poll with `eventually`.
- To show that nothing happens, wait for a later marker, such as the next poll or message.
- To test a timer or a latency, run `on_virtual_time`.
"""

import asyncio
import functools
import inspect
import time
from collections.abc import Callable, Coroutine
from typing import Any, NoReturn

import pytest
from support.effort import PATIENCE

from hourglass.testing.virtual_time import run_simulated

TIMEOUT_S = 60.0 * PATIENCE
"""The time after which a wait counts as hung. It is never an assertion about speed."""


async def eventually(
    condition: Callable[[], Any],
    what: str = "",
    *,
    timeout_s: float = TIMEOUT_S,
    details: Callable[[], object] = str,
) -> Any:
    """Poll a plain or async condition, and return its first true value. Works on virtual time too.

    After `timeout_s`, the test fails with `what` and the result of `details`, such as the nodes' logs.
    """
    __tracebackhide__ = True
    clock = asyncio.get_running_loop().time
    began = clock()
    try:
        async with asyncio.timeout(timeout_s) as deadline:
            while True:
                checked = clock()
                value = condition()
                if inspect.isawaitable(value):
                    value = await value
                if value:
                    return value
                await asyncio.sleep(_poll_interval_s(clock() - began, clock() - checked))
    except TimeoutError:
        if not deadline.expired():
            raise
    return _fail(what, timeout_s, details)


def eventually_blocking(
    condition: Callable[[], Any],
    what: str = "",
    *,
    timeout_s: float = TIMEOUT_S,
    details: Callable[[], object] = str,
) -> Any:
    """Poll like `eventually`, in a test that has no event loop."""
    __tracebackhide__ = True
    began = checked = time.monotonic()
    while not (value := condition()):
        if (waited_s := time.monotonic() - began) > timeout_s:
            _fail(what, timeout_s, details)
        time.sleep(_poll_interval_s(waited_s, time.monotonic() - checked))
        checked = time.monotonic()
    return value


def on_virtual_time(test: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
    """Run an async test on virtual time, where sleeping is exact and free.

    The test can use no socket, process or async fixture.
    """

    @functools.wraps(test)
    def run(*arguments: Any, **fixtures: Any) -> None:
        run_simulated(lambda: test(*arguments, **fixtures), seed=0)

    return run


def _poll_interval_s(waited_s: float, check_s: float) -> float:
    # Polling takes CPU time from what the test waits for, above all if each check runs a command.
    return max(0.01, min(waited_s / 4, 0.25), min(2 * check_s, 0.75))


def _fail(what: str, timeout_s: float, details: Callable[[], object]) -> NoReturn:
    __tracebackhide__ = True
    pytest.fail(f"Waited {timeout_s:g} s for {what or 'the condition'}.\n{details()}".rstrip())
