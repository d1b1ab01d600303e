"""Runs a node until it receives a termination signal, then shuts it down gracefully."""

import asyncio
import gc
import os
import signal
import sys
from collections.abc import Callable, Coroutine
from contextlib import suppress
from dataclasses import dataclass, field
from importlib import import_module
from pathlib import Path
from typing import Any

import typer

from hourglass.cli.common.systemd import notify_ready
from hourglass.common.logger import Logger

RECANCEL_INTERVAL_S = 2.0
"""Seconds between repeated cancellations of tasks during shutdown.

A library may ignore the first cancellation, which would block the shutdown.
"""

GC_THRESHOLDS = (50_000, 20, 20)
"""Garbage collector thresholds for `gc.set_threshold`, raised so that collections are infrequent."""

CLEANUP_TIMEOUT_S = 10.0
"""Seconds that a cancelled node gets to clean up. If the node is still running afterwards, it is cancelled again."""

log = Logger()


@dataclass(slots=True)
class ShutdownRequest:
    """A graceful shutdown request, with the time that the node has to drain its work."""

    requested: asyncio.Event = field(default_factory=asyncio.Event)
    grace_s: float = 0.0
    """Seconds that the node gets to finish its current work. The value is 0 until the node has started."""


def print_ready(port: int | None) -> None:
    """Print `ready` for the parent process, and notify systemd. A failed write does not stop the node."""
    try:
        notify_ready()
    except OSError as error:
        log.warning("cannot notify systemd of the start", detail=str(error))
    try:
        typer.echo("ready" if port is None else f"ready {port}")
    except OSError:
        # Redirect stdout to the null device. Otherwise the flush at exit would fail again and change the exit code.
        with Path(os.devnull).open("wb") as devnull:
            os.dup2(devnull.fileno(), sys.stdout.fileno())


def run_node(node: Coroutine[Any, Any, None], stop: ShutdownRequest) -> None:
    """Run a node with `run_until_signal`, on uvloop if it is installed."""
    new_event_loop: Callable[[], asyncio.AbstractEventLoop] = asyncio.new_event_loop
    with suppress(ImportError):  # uvloop has no wheel for some platforms
        new_event_loop = import_module("uvloop").new_event_loop
    # A node creates few reference cycles, so collecting after every 700 allocations (the default) wastes time.
    gc.set_threshold(*GC_THRESHOLDS)
    with asyncio.Runner(loop_factory=new_event_loop) as runner:
        runner.run(run_until_signal(node, stop=stop))


async def run_until_signal(
    node: Coroutine[Any, Any, None],
    grace_s: float = 0.0,
    stop: ShutdownRequest | None = None,
    on_signal: Callable[[], None] | None = None,
) -> None:
    """Run the node until SIGINT, SIGTERM or SIGHUP, then cancel it and wait for its cleanup.

    If `stop` is given, the first signal requests a graceful shutdown. The node is cancelled after `stop.grace_s`, or on
    a second signal. Tasks still running a few seconds after that are cancelled repeatedly until they end.

    `on_signal` is called for each signal, even while a blocking call holds up the event loop.
    """
    loop = asyncio.get_running_loop()
    task = asyncio.create_task(node)
    supervisor = asyncio.current_task()

    def handle() -> None:
        if stop is None or stop.requested.is_set():
            end()
        else:
            stop.requested.set()
            loop.call_later(stop.grace_s, end)

    def end() -> None:
        task.cancel()
        loop.call_later(grace_s + RECANCEL_INTERVAL_S, insist)
        loop.call_later(grace_s + CLEANUP_TIMEOUT_S, task.cancel)

    def insist() -> None:
        if task.done():
            return
        for remaining_task in asyncio.all_tasks(loop) - {task, supervisor}:
            remaining_task.cancel()
        loop.call_later(RECANCEL_INTERVAL_S, insist)

    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        # nohup ignores SIGHUP on purpose.
        if signal.getsignal(number) is not signal.SIG_IGN:
            loop.add_signal_handler(number, handle)
            if on_signal is not None:
                # The loop learns of a signal through its wakeup descriptor, so it does not need Python's handler.
                signal.signal(number, lambda *_: on_signal())
    try:
        await task
    except asyncio.CancelledError:
        if not task.cancelled():
            raise
