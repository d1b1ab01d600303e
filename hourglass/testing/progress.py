"""Shows the progress of a long test, even while pytest captures its output."""

import sys
import time
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from contextvars import ContextVar
from dataclasses import dataclass, field

INTERVAL_S = 10.0
uncaptured: ContextVar[Callable[[], AbstractContextManager[object]]] = ContextVar(
    "uncaptured", default=nullcontext
)
"""Returns a context in which standard error reaches the user. The pytest plugin sets it."""


def show(text: str) -> None:
    """Write a line for the user."""
    with uncaptured.get()():
        sys.stderr.write(f"\n{text}")
        sys.stderr.flush()


@dataclass(slots=True)
class ProgressLines:
    """Shows a line at most every `INTERVAL_S` of real time."""

    _shown_at: float = field(default_factory=time.monotonic)

    def update(self, describe: Callable[[], str]) -> None:
        """Show the text that `describe` returns, if a line is due."""
        if time.monotonic() >= self._shown_at + INTERVAL_S:
            self._shown_at = time.monotonic()
            show(describe())
