"""Runs a node until it is told to stop, then waits for its clean-up."""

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

INSIST_S = 2.0
"""Pause between repeated cancellations: a library that swallows one would keep the node alive for ever."""

RARELY = (50_000, 20, 20)
"""New objects until the collector looks at them, and looks until it looks at older ones."""

CLEAN_UP_S = 10.0
"""Longer than any clean-up: a node that still runs has swallowed its cancellation."""


@dataclass(slots=True)
class Stop:
    """Asks a node to finish its work, with a time limit."""

    asked: asyncio.Event = field(default_factory=asyncio.Event)
    grace_s: float = 0.0
    """0 until the node works, as it has nothing to finish before."""


def say_ready(port: int | None) -> None:
    """Print `ready` for the process that started the node. The node works on if the output can't be written."""
    try:
        typer.echo("ready" if port is None else f"ready {port}")
    except OSError:
        # Unwritten output would be flushed again at exit, and turn that into a failure.
        with Path(os.devnull).open("wb") as nowhere:
            os.dup2(nowhere.fileno(), sys.stdout.fileno())


def run_node(node: Coroutine[Any, Any, None], stop: Stop) -> None:
    """Run it until it is told to stop, as `until_told_to_stop` does, on the faster of two event loops."""
    new_event_loop: Callable[[], asyncio.AbstractEventLoop] = asyncio.new_event_loop
    with suppress(ImportError):  # it has no wheel for every platform
        new_event_loop = import_module("uvloop").new_event_loop
    # A node makes few cycles of objects, and Python looks for them after every 700 new ones.
    gc.set_threshold(*RARELY)
    with asyncio.Runner(loop_factory=new_event_loop) as runner:
        runner.run(until_told_to_stop(node, stop=stop))


async def until_told_to_stop(
    node: Coroutine[Any, Any, None], grace_s: float = 0.0, stop: Stop | None = None
) -> None:
    """Run the node until SIGINT, SIGTERM or SIGHUP, then cancel it and wait for its clean-up.

    With a `stop`, the first signal asks the node to finish within `grace_s`; the end of that time, or a second signal,
    cancels it. Tasks that still run some seconds later are cancelled repeatedly until all have ended.
    """
    loop = asyncio.get_running_loop()
    task = asyncio.create_task(node)
    me = asyncio.current_task()

    def handle() -> None:
        if stop is None or stop.asked.is_set():
            end()
        else:
            stop.asked.set()
            loop.call_later(stop.grace_s, end)

    def end() -> None:
        task.cancel()
        loop.call_later(grace_s + INSIST_S, insist)
        loop.call_later(grace_s + CLEAN_UP_S, task.cancel)

    def insist() -> None:
        if task.done():
            return
        for one in asyncio.all_tasks(loop) - {task, me}:
            one.cancel()
        loop.call_later(INSIST_S, insist)

    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        # nohup ignores SIGHUP on purpose.
        if signal.getsignal(number) is not signal.SIG_IGN:
            loop.add_signal_handler(number, handle)
    try:
        await task
    except asyncio.CancelledError:
        if not task.cancelled():
            raise
