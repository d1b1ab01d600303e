"""Collects what has happened during one story, to explain a failure."""

from collections import deque
from dataclasses import dataclass, field

from hourglass.chain.loop_time import loop_time
from hourglass.testing.life.units import format_span

MAX_LINES = 60
MAX_LINE_CHARS = 300


@dataclass(slots=True)
class Timeline:
    """The latest steps of the story, the service and the faults."""

    began_at: float = 0.0
    _lines: deque[str] = field(default_factory=lambda: deque(maxlen=MAX_LINES))
    _count: int = 0
    _topics: set[object] = field(default_factory=set)

    def restart(self) -> None:
        """Forget every step, and count the time from now."""
        self.began_at = loop_time()
        self._count = 0
        self._lines.clear()
        self._topics.clear()

    def add(self, text: str, once_for: object = None) -> None:
        """Add a step, unless one with the same `once_for` has been added."""
        if once_for is not None and once_for in self._topics:
            return
        self._topics.add(once_for)
        self._count += 1
        shown = text if len(text) <= MAX_LINE_CHARS else text[:MAX_LINE_CHARS] + "…"
        self._lines.append(f"{format_span(loop_time() - self.began_at):>10}  {shown}")

    def lines(self) -> list[str]:
        """Return the steps, oldest first."""
        omitted = self._count - len(self._lines)
        return [*[f"{'…':>10}  {omitted:,} earlier steps"] * bool(omitted), *self._lines]
