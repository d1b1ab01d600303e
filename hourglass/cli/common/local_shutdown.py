"""Runs a command that owns a local network, and ends it within a fixed time after Ctrl-C."""

import asyncio
import faulthandler
import os
import signal
import sys
import threading
from collections.abc import Coroutine
from contextlib import suppress
from typing import Any

from hourglass.cli.common.signals import run_until_signal

FORCED_EXIT_S = 30.0
"""Seconds from the first signal until the process exits, whatever it still waits for."""
FORCED_EXIT_CODE = 128 + signal.SIGINT


def run_local_network(network: Coroutine[Any, Any, None], grace_s: float = 0.0) -> None:
    """Run a local network with `run_until_signal`.

    Cancellation cannot end a thread or a blocking call in the author's `story.py`, so a timer ends the process instead.
    That is safe, because nothing of a local network is kept and its servers die with the process.
    """
    # A script's shell makes a command that it starts with `&` ignore SIGINT. The network would outlive the script.
    if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.default_int_handler)
    timer = threading.Timer(FORCED_EXIT_S, _force_exit)
    timer.daemon = True

    def start_timer() -> None:
        if timer.ident is None:
            timer.start()

    try:
        asyncio.run(run_until_signal(network, grace_s, on_signal=start_timer))
    finally:
        timer.cancel()


def _force_exit() -> None:
    with suppress(OSError, ValueError):  # After SIGHUP, there is no terminal.
        sys.stderr.write(
            f"The network had not stopped after {FORCED_EXIT_S:g} s, and is killed. It waited here:\n"
        )
        sys.stderr.flush()
        faulthandler.dump_traceback()
    os._exit(FORCED_EXIT_CODE)
