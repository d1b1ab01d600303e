"""Shows a command's progress on standard error, only on a terminal, and removes it afterwards."""

import sys
from collections.abc import Awaitable, Iterator
from contextlib import contextmanager
from threading import Timer
from typing import TYPE_CHECKING, TypeVar

if TYPE_CHECKING:
    from rich.status import Status

T = TypeVar("T")
SOON_S = 0.4
"""Faster steps show nothing, as it would only flicker. They don't load Rich either."""


class _Step:
    """What is under way."""

    def __init__(self, what: str) -> None:
        self.what = what
        self.drawn: Status | None = None

    def draw(self) -> None:
        from hourglass.cli.common.screen import err

        self.drawn = err.status(f"{self.what} …")
        self.drawn.start()


_shown: list[_Step] = []
"""At most one: a terminal has only one last line."""


@contextmanager
def working(what: str) -> Iterator[None]:
    """Show this text while the block runs. The block must not print to stdout, or ask the user anything."""
    if _shown or sys.stderr is None or not sys.stderr.isatty():
        yield
        return
    step = _Step(what)
    timer = Timer(SOON_S, step.draw)
    timer.daemon = True
    _shown.append(step)
    timer.start()
    try:
        yield
    finally:
        timer.cancel()
        # It may be drawing at this moment.
        timer.join()
        if step.drawn is not None:
            step.drawn.stop()
        _shown.clear()


async def during(what: str, work: Awaitable[T]) -> T:
    """Await this while showing the text."""
    with working(what):
        return await work


def got_to(done: int, total: int) -> None:
    """Update the progress of the step on display, if any."""
    for step in _shown:
        if step.drawn is not None:
            share = f" {done * 100 // total} %" if 0 < done < total else ""
            step.drawn.update(f"{step.what} …{share}")
