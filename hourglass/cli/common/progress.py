"""Shows a temporary progress spinner on stderr, if stderr is a terminal."""

import sys
from collections.abc import Awaitable, Iterator
from contextlib import contextmanager
from threading import Timer
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from rich.status import Status

SPINNER_DELAY_S = 0.4
"""Delay before the spinner appears. Faster steps show nothing, which avoids flicker and the import of Rich."""


class _Step:
    """A step in progress, with its label and spinner."""

    def __init__(self, label: str) -> None:
        self.label = label
        self.spinner: Status | None = None

    def draw(self) -> None:
        from hourglass.cli.common.screen import err

        self.spinner = err.status(f"{self.label} …")
        self.spinner.start()


_active_steps: list[_Step] = []
"""The step currently displayed. There is at most one, because the spinner occupies the terminal's last line."""


@contextmanager
def show_progress(label: str) -> Iterator[None]:
    """Show a spinner with this label while the block runs. The block must not print to stdout or prompt the user."""
    if _active_steps or sys.stderr is None or not sys.stderr.isatty():
        yield
        return
    from hourglass.chain.endpoints.block_ranges import search_progress

    step = _Step(label)
    timer = Timer(SPINNER_DELAY_S, step.draw)
    timer.daemon = True
    _active_steps.append(step)
    search_progress.set(update_progress)
    timer.start()
    try:
        yield
    finally:
        timer.cancel()
        # The timer thread may be drawing the spinner right now, so wait for it.
        timer.join()
        if step.spinner is not None:
            step.spinner.stop()
        _active_steps.clear()


async def await_with_progress[T](label: str, work: Awaitable[T]) -> T:
    """Await `work` while showing a spinner with this label."""
    with show_progress(label):
        return await work


def update_progress(done: int, total: int) -> None:
    """Update the progress of the step on display, if any."""
    for step in _active_steps:
        if step.spinner is not None:
            share = f" {done * 100 // total} %" if 0 < done < total else ""
            step.spinner.update(f"{step.label} …{share}")
