"""Reads what a workflow declares without executing its files in this process.

`hourglass dev` plans its network before it deploys the project's contracts, and needs the workflows again with the
deployed addresses. A second execution in one process would repeat side effects, such as registering a metric.
"""

import os
import pickle
import sys
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")


def call_in_child(function: Callable[[], T]) -> T:
    """Return the result of calling the function in a forked process. Call this before starting threads.

    If the child fails, the function runs in this process, so that its exception reaches the caller unchanged.
    """
    sys.stdout.flush()
    read_end, write_end = os.pipe()
    if (child := os.fork()) == 0:
        try:
            # The parent shows the output of its own import.
            silent = os.open(os.devnull, os.O_WRONLY)
            os.dup2(silent, 1)
            os.dup2(silent, 2)
            with os.fdopen(write_end, "wb") as pipe:
                pickle.dump(function(), pipe)
        finally:
            os._exit(0)
    os.close(write_end)
    try:
        with os.fdopen(read_end, "rb") as pipe:
            result: T = pickle.load(pipe)
    except (EOFError, pickle.UnpicklingError):
        return function()
    finally:
        os.waitpid(child, 0)
    return result
