"""Shows a temporary progress spinner on stderr, if stderr is a terminal."""

import sys
from collections.abc import Awaitable, Iterator
from contextlib import contextmanager
from threading import Timer
from typing import TYPE_CHECKING, TypeVar

if TYPE_CHECKING:
    from rich.status import Status

T = TypeVar("T")
SOON_S = 0.4
"""Delay before the spinner appears. Faster steps show nothing, which avoids flicker and the import of Rich."""


class _Step:
    """A step in progress, with its label and spinner."""

    def __init__(self, label: str) -> None:
        self.what = label
        self.drawn: Status | None = None

    def draw(self) -> None:
        from hourglass.cli.common.screen import err

        self.drawn = err.status(f"{self.what} …")
        self.drawn.start()


_shown: list[_Step] = []
"""The step currently displayed. There is at most one, because the spinner occupies the terminal's last line."""


@contextmanager
def working(label: str) -> Iterator[None]:
    """Show a spinner with this label while the block runs. The block must not print to stdout or prompt the user."""
    if _shown or sys.stderr is None or not sys.stderr.isatty():
        yield
        return
    step = _Step(label)
    timer = Timer(SOON_S, step.draw)
    timer.daemon = True
    _shown.append(step)
    timer.start()
    try:
        yield
    finally:
        timer.cancel()
        # The timer thread may be drawing the spinner right now, so wait for it.
        timer.join()
        if step.drawn is not None:
            step.drawn.stop()
        _shown.clear()


async def during(label: str, work: Awaitable[T]) -> T:
    """Await `work` while showing a spinner with this label."""
    with working(label):
        return await work


def got_to(done: int, total: int) -> None:
    """Update the progress of the step on display, if any."""
    for step in _shown:
        if step.drawn is not None:
            share = f" {done * 100 // total} %" if 0 < done < total else ""
            step.drawn.update(f"{step.what} …{share}")
