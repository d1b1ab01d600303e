"""Samples where a node's CPU time goes: Python imports this at its start if this folder is on PYTHONPATH.

The template of nodes (`hourglass.testing.fork_server`) does, and each node forked from it counts its own stacks, in
a file named after its process id. It imports nothing of Hourglass, so that any version's nodes can be sampled.
"""

import json
import os
import signal
import sys
from collections import Counter
from pathlib import Path
from types import FrameType

FOLDER = "BENCH_STACKS"
"""The variable that names the folder for the files."""
EVERY_S = 0.01
"""The CPU time between samples, of all threads together."""
IDLE = frozenset({"_worker", "select", "wait", "run", "_run_once", "_do_waitpid", "monitor"})
"""The innermost functions of threads that wait."""

_stacks: Counter[str] = Counter()


def _stack_of(frame: FrameType | None) -> str:
    """The outermost first."""
    names = []
    while frame is not None:
        names.append(f"{frame.f_code.co_filename}:{frame.f_code.co_qualname}")
        frame = frame.f_back
    return ";".join(reversed(names))


def _sample(_number: int, frame: FrameType | None) -> None:
    if frame is not None and frame.f_code.co_name in IDLE:
        others = (
            one for one in sys._current_frames().values() if one.f_code.co_name not in (*IDLE, "_sample")
        )
        frame = next(others, frame)
    _stacks[_stack_of(frame)] += 1


def _write(_number: int, _frame: FrameType | None) -> None:
    """When the benchmark asks for it. The file is there once it is complete."""
    file = Path(os.environ[FOLDER], f"{os.getpid()}.json")
    file.with_suffix(".part").write_text(json.dumps(_stacks), "utf-8")
    file.with_suffix(".part").replace(file)


def _begin() -> None:
    if signal.getsignal(signal.SIGPROF) is _sample:
        return  # a node forks to start another program, which the signal would end
    signal.signal(signal.SIGUSR2, _write)
    signal.signal(signal.SIGPROF, _sample)
    signal.setitimer(signal.ITIMER_PROF, EVERY_S, EVERY_S)


if FOLDER in os.environ:
    os.register_at_fork(after_in_child=_begin)
