"""A local network ends after Ctrl-C, whatever it waits for and however it was started."""

import signal
import subprocess
import sys

import pytest
from support.waiting import TIMEOUT_S

pytestmark = pytest.mark.processes

PROGRAM = """
import asyncio, contextlib, os, signal, threading
from hourglass.cli.common import local_shutdown

async def network():
    print("ready", flush=True)
    try:
        {waiting}
    finally:
        print("cleaned", flush=True)

async def deaf():
    while True:
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.Event().wait()

signal.signal(signal.SIGINT, signal.SIG_IGN)  # as after `&` in a script
local_shutdown.FORCED_EXIT_S = {limit_s}
local_shutdown.run_local_network(network())
"""


def interrupt(waiting, limit_s):
    command = [sys.executable, "-c", PROGRAM.format(waiting=waiting, limit_s=limit_s)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout.readline() == "ready\n"
            process.send_signal(signal.SIGINT)
            printed, errors = process.communicate(timeout=TIMEOUT_S)
        finally:
            process.kill()
    return process.returncode, printed, errors


def test_a_network_that_a_script_started_in_the_background_stops_in_order():
    assert interrupt("await asyncio.Event().wait()", 2 * TIMEOUT_S) == (0, "cleaned\n", "")


@pytest.mark.parametrize(
    "waiting",
    [
        "await asyncio.to_thread(threading.Event().wait)",
        "threading.Event().wait()",
        "os.read(os.pipe()[0], 1)",
        "await deaf()",
    ],
)
def test_a_network_that_cannot_be_cancelled_is_killed_with_the_reason(waiting):
    code, _, errors = interrupt(waiting, 0.2)
    assert code == 130
    assert "had not stopped after 0.2 s" in errors
    assert "most recent call first" in errors
