"""A sampling CPU profiler for nodes. Python imports this module at startup if its directory is on PYTHONPATH.

The fork server (`hourglass.localnet.fork_server`) loads it, and each forked node writes its own stack counts to a file
named after its process ID. The module imports nothing from Hourglass, so it can profile any version.
"""

import json
import os
import signal
import sys
from collections import Counter
from pathlib import Path
from types import FrameType

OUTPUT_DIR_VARIABLE = "BENCH_STACKS"
"""Name of the environment variable that sets the output directory."""
SAMPLE_INTERVAL_S = 0.01
"""Sampling interval, in CPU time summed over all threads."""
IDLE_FUNCTIONS = frozenset({"_worker", "select", "wait", "run", "_run_once", "_do_waitpid", "monitor"})
"""Function names that mark a thread as idle when they are at the top of its stack."""

_stacks: Counter[str] = Counter()


def _format_stack(frame: FrameType | None) -> str:
    """Format a stack as a semicolon-separated string, outermost frame first."""
    names = []
    while frame is not None:
        names.append(f"{frame.f_code.co_filename}:{frame.f_code.co_qualname}")
        frame = frame.f_back
    return ";".join(reversed(names))


def _sample_stacks(_number: int, frame: FrameType | None) -> None:
    if frame is not None and frame.f_code.co_name in IDLE_FUNCTIONS:
        others = (
            thread_frame
            for thread_frame in sys._current_frames().values()
            if thread_frame.f_code.co_name not in (*IDLE_FUNCTIONS, _sample_stacks.__name__)
        )
        frame = next(others, frame)
    _stacks[_format_stack(frame)] += 1


def _write_stack_counts(_number: int, _frame: FrameType | None) -> None:
    """Write the stack counts atomically. The benchmark requests this with SIGUSR2."""
    file = Path(os.environ[OUTPUT_DIR_VARIABLE], f"{os.getpid()}.json")
    file.with_suffix(".part").write_text(json.dumps(_stacks), "utf-8")
    file.with_suffix(".part").replace(file)


def _start_sampling() -> None:
    if signal.getsignal(signal.SIGPROF) is _sample_stacks:
        return  # a node is forking to exec another program, which SIGPROF would kill
    signal.signal(signal.SIGUSR2, _write_stack_counts)
    signal.signal(signal.SIGPROF, _sample_stacks)
    signal.setitimer(signal.ITIMER_PROF, SAMPLE_INTERVAL_S, SAMPLE_INTERVAL_S)


if OUTPUT_DIR_VARIABLE in os.environ:
    os.register_at_fork(after_in_child=_start_sampling)
